package cli

import (
	"errors"
	"flag"
	"fmt"
	"regexp"
	"strconv"
	"strings"
)

// nodesAdvice is printed for a flag with which redis-cli describes a server, such as -p. It asks for
// all nodes, because a lock on one of several excludes no other client.
const nodesAdvice = "the host, port and database belong in -nodes, as in -nodes redis://HOST:PORT/0; list all nodes, separated by commas; " +
	"with a password, keep them out of the process list: export " + NodesEnv + "=redis://:PASSWORD@HOST:PORT/0, and write -nodes env"

// A helpWordError reports that -h was followed by a word. Unless the word is a help topic, it is
// probably a host, as for redis-cli. The message omits it, because it may contain a password.
type helpWordError struct{ argAfterH string }

// Error explains that -h takes no value, and that a host belongs in -nodes.
func (helpWordError) Error() string {
	return "flag -h prints the help and takes no value: " + nodesAdvice
}

// checkHelp returns the error for args, which start with a help flag: a helpWordError if that is -h
// followed by a word, and otherwise [flag.ErrHelp].
func checkHelp(args []string) error {
	name, word, _ := splitFlag(args[0])
	if _, err := strconv.ParseBool(word); err == nil { // -h=true
		word = ""
	}
	if rest := skipEmpty(args[1:]); word == "" && len(rest) > 0 {
		word = rest[0]
	}
	if name != "h" || word == "" || strings.HasPrefix(word, "-") {
		return flag.ErrHelp
	}
	return helpWordError{word}
}

var (
	notAlphanumeric = regexp.MustCompile(`[^0-9a-z]`)

	// attachedPassword matches the name in -aPASSWORD, but not a misspelled -at-least or -all.
	attachedPassword = regexp.MustCompile(`^a(?:[^a-z-]|[^lt].*[^a-z-])`)
)

// explainParseError adds the likely cause to err, with which fs rejected args.
func explainParseError(fs *flag.FlagSet, args []string, err error) error {
	if errors.Is(err, flag.ErrHelp) {
		return checkHelp(args[len(args)-fs.NArg()-1:])
	}
	const undefined = "flag provided but not defined: -"
	name, ok := strings.CutPrefix(err.Error(), undefined)
	if !ok {
		return err
	}
	first, _, hasSpace := strings.Cut(name, " ") // the rest may contain a password
	if hasSpace && !strings.Contains(first, "://") {
		return errors.New(undefined + first + " ...: do not quote several arguments as one")
	}
	if attachedPassword.MatchString(name) {
		name = "a..."
	}
	advice := foreignFlagAdvice(fs, name)
	fs.VisitAll(func(f *flag.Flag) {
		if simplifyName(f.Name) == simplifyName(name) && len(name) > 1 {
			advice = "write -" + f.Name
		}
	})
	if advice == "" {
		return errors.New(undefined + name)
	}
	return errors.New(undefined + name + ": " + advice)
}

// simplifyName returns a flag's name without letter case and punctuation.
func simplifyName(name string) string {
	return notAlphanumeric.ReplaceAllString(strings.ToLower(name), "")
}

// foreignFlagAdvice returns what fs offers instead of a flag of flock or redis-cli, or "".
func foreignFlagAdvice(fs *flag.FlagSet, name string) string {
	if fs.Lookup("wait") != nil {
		switch name {
		case "w":
			return "write -wait, as in -wait 5s"
		case "timeout":
			return "to limit the wait for the lock, write -wait, as in -wait 5s; to limit the run, put timeout(1) first, as in timeout --foreground 30m redlock exec"
		case "n", "nb", "nonblock":
			return "to try once, write -wait 0; a database number belongs in the URLs of -nodes"
		case "s":
			return "for a read lock, write -shared"
		}
	}
	switch name {
	case "p", "a", "a...", "u", "host", "port", "user", "pass", "password":
		if fs.Lookup("nodes") != nil {
			return nodesAdvice
		}
	}
	return ""
}

// Word processors replace "-" and "--" with other dashes.
var otherDash = regexp.MustCompile(`^[\x{2010}-\x{2015}\x{2212}]`)

// explainDash adds a cause to err if one of args starts with a dash other than a hyphen.
// The arguments after "--" belong to another program.
func explainDash(args []string, err error) error {
	for _, arg := range args {
		if arg == "--" {
			break
		}
		if dash := otherDash.FindString(arg); dash != "" {
			return fmt.Errorf("%w; an argument starts with the dash %#U: retype it with hyphens, as - or --", err, []rune(dash)[0])
		}
	}
	return err
}
