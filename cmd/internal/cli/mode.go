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

// DefineModeFlags defines -strict and -best-effort in fs, and returns where their values go.
func DefineModeFlags(fs *flag.FlagSet) *ModeFlags {
	m := new(ModeFlags)
	fs.BoolVar(&m.Strict, "strict", false, "")
	fs.BoolVar(&m.BestEffort, "best-effort", false, "")
	return m
}

// Check returns an error if both -strict and -best-effort are set.
func (m ModeFlags) Check() error {
	if m.Strict && m.BestEffort {
		return errors.New("flags -best-effort and -strict cannot be combined: keep -best-effort only if a second holder is harmless")
	}
	return nil
}

// ParseVersion checks the arguments of the version command, which accepts only -strict or
// -best-effort. It prints any warnings to c, and returns the errors of [ParseFlags] and [ModeFlags.Check].
func ParseVersion(args []string, c Console) error {
	fs := flag.NewFlagSet("", flag.ContinueOnError)
	mode := DefineModeFlags(fs)
	parsed, err := ParseFlags(fs, args)
	parsed.Warnings.Print(c)
	return cmp.Or(err, mode.Check())
}

// cutModeFlags returns args without -strict, -best-effort and empty arguments. It returns an error
// if those flags are malformed or both set.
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
	return slices.DeleteFunc(rest, func(arg string) bool { return arg == "" }), ParseVersion(flags, Console{Stderr: io.Discard})
}
