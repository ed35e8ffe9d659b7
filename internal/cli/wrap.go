package cli

import (
	"io"
	"strings"
	"unicode"
	"unicode/utf8"
)

// LineWidth is the column at which text is wrapped.
const LineWidth = 100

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
// is an ACL command, which users paste.
func Wrap(line string) string {
	if text := strings.TrimSpace(line); strings.Contains(text, "  ") || strings.HasPrefix(text, "ACL SETUSER ") {
		return line
	}
	indent := strings.Repeat(" ", len(line)-len(strings.TrimLeft(line, " "))+2)
	var b strings.Builder
	for utf8.RuneCountInString(strings.TrimSuffix(line, "\n")) > LineWidth {
		fits := string([]rune(line)[:LineWidth+1])
		at := strings.LastIndexByte(fits, ' ')
		if at < len(indent) { // never split a long word
			next := strings.IndexByte(line[len(fits):], ' ')
			if next < 0 {
				break
			}
			at = len(fits) + next
		}
		b.WriteString(strings.TrimRight(line[:at], " ") + "\n")
		line = indent + strings.TrimLeft(line[at:], " ")
	}
	return b.String() + line
}
