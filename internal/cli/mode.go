package cli

import (
	"cmp"
	"errors"
	"flag"
	"io"
	"slices"
	"strings"
)

// ModeFlags holds the flags -strict and -best-effort. Commands that do not depend on them
// accept them too, so that a script can pass the same one to every command.
type ModeFlags struct{ Strict, BestEffort bool }

// DefineModeFlags defines the [ModeFlags].
func DefineModeFlags(fs *flag.FlagSet) *ModeFlags {
	m := new(ModeFlags)
	fs.BoolVar(&m.Strict, "strict", false, "")
	fs.BoolVar(&m.BestEffort, "best-effort", false, "")
	return m
}

// Check returns an error if both flags are set.
func (m ModeFlags) Check() error {
	if m.Strict && m.BestEffort {
		return errors.New("flags -best-effort and -strict cannot be combined: keep -strict if a second holder would do harm, and -best-effort otherwise")
	}
	return nil
}

// ParseModeOnly checks the arguments of a command that has no flags other than the
// [ModeFlags]. Its errors are those of [ParseFlagsLoosely] and [ModeFlags.Check].
func ParseModeOnly(args []string) error {
	return ParseVersion(args, Console{Stderr: io.Discard})
}

// ParseVersion checks the arguments of the version command. It is like [ParseModeOnly], and
// also prints warnings.
func ParseVersion(args []string, c Console) error {
	fs := flag.NewFlagSet("", flag.ContinueOnError)
	mode := DefineModeFlags(fs)
	parsed, err := ParseFlagsLoosely(fs, args)
	parsed.Warnings.Print(c)
	return cmp.Or(err, mode.Check())
}

// cutModeFlags checks the [ModeFlags] among args, and returns the other arguments that are
// not empty.
func cutModeFlags(args []string) (rest []string, err error) {
	var flags []string
	for _, arg := range args {
		switch name, _, _ := strings.Cut(arg, "="); name {
		case "-strict", "--strict", "-best-effort", "--best-effort":
			flags = append(flags, arg)
		default:
			rest = append(rest, arg)
		}
	}
	return slices.DeleteFunc(rest, func(arg string) bool { return arg == "" }), ParseModeOnly(flags)
}
