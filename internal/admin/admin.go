// Package admin implements the doctor, init, locks and free commands, which inspect and
// prepare nodes and force-release locks. Each command takes its arguments and a
// console, and returns an exit status. It returns an error only for invalid arguments,
// or flag.ErrHelp; the caller then prints the error or the text from [Help].
//
// [Dial] and [ParseNodes] apply the TLS flags for these and the programs' other commands.
package admin

import (
	"embed"
	"strings"
)

//go:embed help
var helpFiles embed.FS

// Help returns the help text for topic with the program's name filled in, or "" if
// there is none. The topics are this package's commands and "nodes".
func Help(program, topic string) string {
	text, _ := helpFiles.ReadFile("help/" + topic + ".txt")
	return strings.ReplaceAll(string(text), "$PROGRAM", program)
}
