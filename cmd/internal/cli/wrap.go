package cli

import (
	"io"
	"strings"
	"unicode"
	"unicode/utf8"
)

// LineWidth is the column at which text is wrapped.
const LineWidth = 100

// maxIndent limits the indentation of continuation lines, so that they have room for text.
const maxIndent = LineWidth / 2

// narrowSpace is the narrow no-break space used as a thousands separator.
const narrowSpace = "\u202f"

// Printable replaces unprintable characters with '?', so that untrusted text cannot
// control the terminal.
func Printable(text string) string {
	return strings.Map(func(r rune) rune {
		if string(r) != narrowSpace && !unicode.IsPrint(r) {
			return '?'
		}
		return r
	}, text)
}

// wrapWriter wraps long lines and replaces unprintable characters. Each write must
// consist of whole lines.
type wrapWriter struct {
	to io.Writer // gets the text, with long lines broken and unprintable characters replaced
}

// Write writes p with lines broken at LineWidth and unprintable characters replaced. It returns len(p).
func (f wrapWriter) Write(p []byte) (int, error) {
	var b strings.Builder
	for line := range strings.Lines(string(p)) {
		text, ended := strings.CutSuffix(line, "\n")
		b.WriteString(Wrap(Printable(text)))
		if ended {
			b.WriteByte('\n')
		}
	}
	_, err := io.WriteString(f.to, b.String())
	return len(p), err
}

// Wrap breaks line at spaces to fit LineWidth and indents continuation lines by two
// more spaces. Table rows, recognized by consecutive spaces, are not wrapped. Neither
// is an ACL command, which users paste. A word is never split.
func Wrap(line string) string {
	if text := strings.TrimSpace(line); strings.Contains(text, "  ") || strings.HasPrefix(text, "ACL SETUSER ") {
		return line
	}
	text := strings.TrimLeft(line, " ")
	column := len(line) - len(text)
	indent := strings.Repeat(" ", min(column+2, maxIndent))
	var b strings.Builder
	b.WriteString(line[:column])
	for i, word := range strings.Split(text, " ") {
		width := utf8.RuneCountInString(strings.TrimSuffix(word, "\n"))
		overflows := width > 0 && column+1+width > LineWidth
		if i > 0 && overflows {
			b.WriteString("\n" + indent)
			column = len(indent)
		} else if i > 0 {
			b.WriteByte(' ')
			column++
		}
		b.WriteString(word)
		column += width
	}
	return b.String()
}
