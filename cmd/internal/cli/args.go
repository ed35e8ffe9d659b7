package cli

import (
	"flag"
	"fmt"
	"slices"
	"strings"
)

// CommaList is the [flag.Flag.Usage] of a flag that takes a comma-separated list.
//
// Help comes from files, so Usage is never shown as help. If it is set, repeating the flag with
// another value prints it in a warning. Set it if a user may expect the values to add up. Other flags
// are overridden silently, because that is how scripts replace their defaults.
const CommaList = "separate the values with commas"

// Warnings describe arguments that are valid, but probably do not have the intended effect.
type Warnings []string

// Print writes the warnings to c.Stderr.
func (w Warnings) Print(c Console) {
	for _, text := range w {
		c.warn(text)
	}
}

// Args describes what [ParseFlags] or [ParseFlagsAndKey] found in the arguments of a command.
type Args struct {
	Given      map[string]bool // the names of the flags that were given
	AfterEmpty map[string]bool // by flag name: whether its last use came after a "", a sign of an unset variable
	Attached   map[string]bool // by flag name: whether its last use had the form -name=value
	TookFlag   map[string]bool // by flag name: whether it took the next flag as its value
	BeforeKey  string          // the name of the flag that directly precedes the key, if any
	Warnings   Warnings        // about suspicious arguments, for the caller to print

	values map[string][]string // the distinct values of each flag, in order
	last   string              // the name of the last flag parsed
}

// newArgs returns an Args that has recorded no flags yet, with its maps allocated.
func newArgs() Args {
	return Args{Given: map[string]bool{}, AfterEmpty: map[string]bool{}, Attached: map[string]bool{},
		TookFlag: map[string]bool{}, values: map[string][]string{}}
}

// parse parses the flags at the start of args, records them in a, and reports whether "--" ended them.
// afterEmpty says that an empty argument preceded args; it is only stored in a.AfterEmpty for each flag.
func (a *Args) parse(fs *flag.FlagSet, args []string, afterEmpty bool) (terminated bool, err error) {
	if err := ParseRedacted(fs, args); err != nil {
		return false, explainParseError(fs, args, err)
	}
	for i := 0; i < len(args)-fs.NArg(); i++ {
		if args[i] == "--" {
			return true, nil
		}
		name, value, attached := splitFlag(args[i])
		if !attached && !isBoolFlag(fs.Lookup(name)) {
			i++
			value = args[i]
			a.checkSeparateValue(fs, name, value)
		}
		// Refuse it here, because errors such as those of os.Open would quote all of it.
		isFreeText := name == "nodes" || name == "prefix" || name == "match"
		if !isFreeText && strings.Contains(strings.TrimSpace(strings.ReplaceAll(value, "\r\n", "\n")), "\r") {
			return false, fmt.Errorf("flag -%s: the value has a carriage return, as from a file with CR line endings", name)
		}
		a.Given[name], a.AfterEmpty[name], a.Attached[name] = true, afterEmpty, attached
		a.last = name
		if !slices.Contains(a.values[name], value) {
			a.values[name] = append(a.values[name], value)
		}
	}
	return false, nil
}

// checkSeparateValue adds a warning if the named flag has taken another flag as its value. The value
// stays in effect, because it may be a key prefix that other hosts use too.
func (a *Args) checkSeparateValue(fs *flag.FlagSet, name, value string) {
	if !isFlag(fs, value) {
		return
	}
	a.TookFlag[name] = true
	if other, _, attached := strings.Cut(value, "="); attached {
		value = other + "=..." // the rest may contain a password
	}
	a.Warnings = append(a.Warnings, fmt.Sprintf("flag -%s takes %s as its value, not as a flag: "+
		"check for an empty variable or, if that is intended, write -%[1]s=%[2]s", name, value))
}

// checkRepeats warns of each flag that got several values, of which only the last applies. It skips flags
// whose [flag.Flag.Usage] is empty: here, that field holds the advice for this warning, not help.
func (a *Args) checkRepeats(fs *flag.FlagSet) {
	fs.Visit(func(f *flag.Flag) {
		values := slices.DeleteFunc(a.values[f.Name], func(v string) bool { return v == "" })
		if f.Usage == "" || len(values) < 2 {
			return
		}
		text := fmt.Sprintf("flag -%s is repeated, and only the last one applies: %s", f.Name, f.Usage)
		mayHavePassword := func(v string) bool { return isFlag(fs, v) || strings.Contains(v, "://") }
		if f.Usage == CommaList && !slices.ContainsFunc(values, mayHavePassword) {
			text += fmt.Sprintf(", as in -%s %s", f.Name, Printable(strings.Join(values, ",")))
		}
		a.Warnings = append(a.Warnings, text)
	})
}

// splitFlag returns the parts of an argument of the form -name, --name or -name=value.
func splitFlag(arg string) (name, value string, attached bool) {
	return strings.Cut(strings.TrimPrefix(strings.TrimPrefix(arg, "-"), "-"), "=")
}

// isFlag reports whether fs would take arg for one of its flags.
func isFlag(fs *flag.FlagSet, arg string) bool {
	name, _, _ := splitFlag(arg)
	defined := fs.Lookup(name) != nil || name == "h" || name == "help"
	return defined && strings.HasPrefix(arg, "-")
}

func isBoolFlag(f *flag.Flag) bool {
	_, ok := f.Value.(interface{ IsBoolFlag() bool })
	return ok
}
