// Package admin implements the doctor, locks and free commands, which inspect nodes and
// force-release locks. Each command takes its arguments and a console, and returns an
// exit status. It returns an error only for invalid arguments, or flag.ErrHelp; the
// caller then prints the error or the text from [Help].
package admin

import (
	"embed"
	"strings"
)

//go:embed help
var helpFiles embed.FS

// Help returns the help text of a command as part of the named program, or "" if this
// package has no such command. The texts refer to the program's "help run" for the
// syntax of -nodes.
func Help(program, command string) string {
	text, _ := helpFiles.ReadFile("help/" + command + ".txt")
	return strings.ReplaceAll(string(text), "$PROGRAM", program)
}
