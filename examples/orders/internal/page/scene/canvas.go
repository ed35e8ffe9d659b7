package scene

import (
	"fmt"
	"html"
	"strings"
)

// A canvas builds an SVG image. It emits class names and leaves colors and
// fonts to the page's style sheet.
type canvas struct {
	strings.Builder
	width  float64
	labels []label // text drawn so far
}

// A label is a string and its estimated bounding box.
type label struct {
	text                     string
	left, top, right, bottom float64
}

const (
	textSize   = 13.0
	perLetter  = 0.58 * textSize // slightly above the average character width of most fonts
	lineHeight = 16.0
)

func widthOf(text string) float64 { return perLetter * float64(len([]rune(text))) }

func (c *canvas) add(format string, args ...any) { fmt.Fprintf(c, format, args...) }

func (c *canvas) box(class string, x, y, w, h, round float64) {
	c.add(`<rect class="%s" x="%.1f" y="%.1f" width="%.1f" height="%.1f" rx="%g"/>`, class, x, y, max(w, 0), h, round)
}

func (c *canvas) line(class string, x1, y1, x2, y2 float64) {
	c.add(`<path class="%s" d="M%.1f %.1fL%.1f %.1f"/>`, class, x1, y1, x2, y2)
}

// text draws a label that starts at x and is vertically centered on y.
func (c *canvas) text(class string, x, y float64, text string) {
	c.labels = append(c.labels, label{text, x, y - lineHeight/2, x + widthOf(text), y + lineHeight/2})
	c.add(`<text class="%s" x="%.1f" y="%.1f">%s</text>`, class, x, y+4.5, html.EscapeString(text))
}

// fit draws the first of texts that fits between left and right, centered if
// middle is true. It reports whether any text fit.
func (c *canvas) fit(class string, left, right, y float64, middle bool, texts ...string) bool {
	for _, text := range texts {
		w := widthOf(text)
		if w > right-left {
			continue
		}
		if middle {
			left = (left + right - w) / 2
		}
		c.text(class, left, y, text)
		return true
	}
	return false
}

// near draws the first of texts that fits to the right of x or, failing that,
// the first that fits to its left. It reports whether any text fit.
func (c *canvas) near(class string, x, gap, y, least, most float64, texts ...string) bool {
	for _, text := range texts {
		if x+gap+widthOf(text) <= most {
			c.text(class, x+gap, y, text)
			return true
		}
	}
	for _, text := range texts {
		if w := widthOf(text); x-gap-w >= least {
			c.text(class, x-gap-w, y, text)
			return true
		}
	}
	return false
}
