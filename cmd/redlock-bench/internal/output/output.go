// Package output provides the parts that benchmark reports share: tables, and a heading
// that describes the machine and the software.
package output

import (
	"strings"
)

// EmbeddedNote is the caveat printed with all results from embedded servers.
const EmbeddedNote = "embedded servers: results do not reflect Redis performance"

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
