package cli

import (
	"fmt"
	"strings"
	"time"
)

// NoValue is the placeholder for a missing value in a table.
const NoValue = "–"

// Indent indents all lines of e but the first, to keep a multi-line error together.
func Indent(e string) string { return strings.ReplaceAll(e, "\n", "\n      ") }

// ShortenMessage returns a message about one node, without its middle if it is longer than any that a
// sound server causes. The start names the error, and the end may suggest a fix.
func ShortenMessage(text string) string {
	const limit, kept = 2000, 300
	if len(text) <= limit {
		return text
	}
	short := fmt.Sprintf("%s [%d bytes omitted] %s", text[:kept], len(text)-2*kept, text[len(text)-kept:])
	return strings.ToValidUTF8(short, "") // a cut may have split a character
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

// OneOf formats words as a list of alternatives: "a, b or c".
func OneOf[S ~string](words []S) string {
	texts := make([]string, len(words))
	for i, w := range words {
		texts[i] = string(w)
	}
	if len(texts) < 2 {
		return strings.Join(texts, "")
	}
	last := len(texts) - 1
	return strings.Join(texts[:last], ", ") + " or " + texts[last]
}

// Millis returns d in milliseconds.
func Millis(d time.Duration) float64 { return float64(d) / float64(time.Millisecond) }

// FormatMillis formats n milliseconds like a time.Duration.
func FormatMillis(n float64) string { return time.Duration(n * float64(time.Millisecond)).String() }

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
		whole = whole[:at] + narrowSpace + whole[at:]
	}
	return whole
}
