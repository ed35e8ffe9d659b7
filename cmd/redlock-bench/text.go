package main

import (
	"embed"
	"fmt"
	htmltemplate "html/template"
	"io"
	"strings"
	"text/template"
	"time"
)

//go:embed pages
var pages embed.FS

// inPages are what the texts call.
var inPages = map[string]any{
	"plural": Plural, "ms": FormatMillis, "seconds": seconds, "words": words, "indented": Indent, "shortened": Truncate, "failures": failuresText,
	"embeddedNote": func() string { return EmbeddedNote },
}

var (
	texts    = template.Must(template.New("").Funcs(inPages).ParseFS(pages, "pages/text.txt"))
	htmlPage = htmltemplate.Must(htmltemplate.ParseFS(pages, "pages/compare.html"))
)

// say prints one of the texts.
func say(w io.Writer, text string, about any) {
	var b strings.Builder
	if err := texts.ExecuteTemplate(&b, text, about); err != nil {
		panic(err) // a name that is wrong, which every test of it finds
	}
	io.WriteString(w, b.String())
}

// EmbeddedNote is the caveat printed with all results from embedded servers.
const EmbeddedNote = "embedded servers: this shows that it works, not how fast Redis is"

func failuresText(failed map[string]int64) string {
	var kinds []string
	for _, name := range FailureNames {
		if n := failed[name]; n > 0 {
			kinds = append(kinds, fmt.Sprintf("%s %d", words(name), n))
		}
	}
	if len(kinds) == 0 {
		return "none"
	}
	return strings.Join(kinds, ", ")
}

// words are a name from JSON as text.
func words(name string) string { return strings.ReplaceAll(name, "_", " ") }

// Indent indents all lines of e but the first, to keep a multi-line error together.
func Indent(e string) string { return strings.ReplaceAll(e, "\n", "\n      ") }

// OneLine joins the lines of e with semicolons.
func OneLine(e string) string { return strings.ReplaceAll(e, "\n", "; ") }

// Truncate returns e on one line, cut off with an ellipsis after limit runes.
func Truncate(e string, limit int) string {
	runes := []rune(strings.TrimSpace(OneLine(e)))
	if len(runes) > limit {
		return string(runes[:limit]) + "…"
	}
	return string(runes)
}

// Plural returns n followed by noun, in the plural unless n is 1.
func Plural(n int, noun string) string {
	switch {
	case n == 1:
		return "1 " + noun
	case strings.HasSuffix(noun, "s"):
		return fmt.Sprintf("%d %ses", n, noun)
	}
	return fmt.Sprintf("%d %ss", n, noun)
}

// FormatMillis formats n milliseconds like a time.Duration.
func FormatMillis(n float64) string { return time.Duration(n * float64(time.Millisecond)).String() }

// seconds is a number of seconds to three digits after the point.
func seconds(s float64) string {
	return time.Duration(s * float64(time.Second)).Round(time.Millisecond).String()
}

// FormatMicros formats n microseconds with three significant digits and a unit.
func FormatMicros(n float64) string {
	switch {
	case n < 0:
		return "−" + FormatMicros(-n)
	case n >= 999.5e3:
		return FormatNumber(n/1e6) + " s"
	case n >= 999.5:
		return FormatNumber(n/1e3) + " ms"
	}
	return FormatNumber(n) + " µs"
}

// FormatNumber formats n with three digits, or with its whole integer part if that is
// longer. Thousands are separated by a narrow space.
func FormatNumber(n float64) string {
	switch {
	case n < 0:
		return "−" + FormatNumber(-n)
	case n == 0:
		return "0"
	case n < 0.0995:
		return fmt.Sprintf("%.2g", n)
	case n < 9.995:
		return fmt.Sprintf("%.2f", n)
	case n < 99.95:
		return fmt.Sprintf("%.1f", n)
	}
	whole := fmt.Sprintf("%.0f", n)
	for at := len(whole) - 3; at > 0; at -= 3 {
		whole = whole[:at] + narrow + whole[at:]
	}
	return whole
}
