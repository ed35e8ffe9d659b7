// Package admin implements the doctor, init, locks and free commands, which inspect and
// prepare nodes and force-release locks. Each command takes its arguments and a
// console, and returns an exit status. It returns an error only for invalid arguments,
// or flag.ErrHelp; the caller then prints the error or the text from [Help].
package admin

import (
	"embed"
	"strings"
)

//go:embed help
var helpFiles embed.FS

// Help returns the help text of command with the program's name filled in, or
// "" if this package has no such command. For the syntax of -nodes, the text
// refers users to the program's "help run" command.
func Help(program, command string) string {
	text, _ := helpFiles.ReadFile("help/" + command + ".txt")
	return strings.ReplaceAll(string(text), "$PROGRAM", program)
}
