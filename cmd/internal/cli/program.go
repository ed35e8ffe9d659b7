package cli

import (
	"cmp"
	"errors"
	"flag"
	"fmt"
	"maps"
	"slices"
	"strings"
)

// A Command runs a subcommand and returns its exit status. It returns an error only
// for invalid arguments, or [flag.ErrHelp] if help was requested.
type Command func(args []string, c Console) (status int, err error)

// A Program is a set of subcommands. It adds the help command.
type Program struct {
	Commands map[string]Command        // by name; must include "version"; those without help are hidden
	Default  string                    // runs if the arguments name no command; if empty, that is an error
	Topics   []string                  // help topics other than commands
	Help     func(topic string) string // returns a topic's help text, or "" for an unknown topic
}

// Run runs the command that args select, and returns the exit status.
func (p Program) Run(args []string, c Console) int {
	if rest := skipEmpty(args); len(rest) < len(args) {
		args = rest
		if len(rest) > 0 && !strings.HasPrefix(rest[0], "-") {
			args = slices.Insert(slices.Clone(rest), 1, "") // pass an empty argument on: the command may reject it
		}
	}
	name, all := p.Default, args
	switch {
	case len(args) == 0 && name == "":
		fmt.Fprint(c.Stderr, p.Help("help"))
		return ExitUsage
	case len(args) == 0:
	case args[0] == "-version" || args[0] == "--version":
		name, args = "version", args[1:]
	case !strings.HasPrefix(args[0], "-"):
		name, args = args[0], args[1:]
	}
	commands := maps.Clone(p.Commands)
	commands["help"] = p.printHelp
	names := slices.DeleteFunc(slices.Sorted(maps.Keys(commands)), func(n string) bool { return p.Help(n) == "" })

	var status int
	var err error
	switch run := commands[name]; {
	case run != nil:
		status, err = run(args, c)
	case name == "" && slices.Contains([]string{"-h", "-help", "--help"}, args[0]):
		name, err = "help", checkHelp(args)
	case name == "" && p.Default == "":
		err = fmt.Errorf("the first argument must be a command: %s", OneOf(names))
	default: // do not echo the name: it may be a URL with a password
		name, err = p.Default, fmt.Errorf("unknown command: want %s; flags must start with -, and addresses belong in -nodes", OneOf(names))
	}
	if stray, ok := errors.AsType[ArgError](err); ok && slices.Contains(names, stray.Arg) {
		err = fmt.Errorf("command %q must come before the flags: %s %[1]s [flags]", stray.Arg, c.Program)
	}
	dashes := slices.Index(all, "--")
	hasCommand := dashes >= 0 && dashes < len(all)-1
	if help, ok := errors.AsType[helpWordError](err); ok && p.Help(help.argAfterH) != "" && !hasCommand {
		err = flag.ErrHelp
	}
	if errors.Is(err, flag.ErrHelp) && hasCommand { // status 0 would mean that the command has succeeded
		err = errors.New("flags -h and -help only print the help: remove the flag, or the arguments after --")
	}
	switch {
	case errors.Is(err, flag.ErrHelp):
		fmt.Fprint(c.Stdout, p.Help(name))
		return ExitOK
	case err != nil:
		fmt.Fprintf(c.Stderr, "%s: %v\nRun %q for usage.\n", c.Program, explainDash(all, err), strings.TrimSpace(c.Program+" help "+name))
		return ExitUsage
	}
	return status
}

// printHelp is the help command: it prints the help for the topic in args, or else the general help.
func (p Program) printHelp(args []string, c Console) (int, error) {
	args, err := cutModeFlags(args)
	if err != nil {
		return 0, err
	}
	var topic string
	if len(args) == 1 && !strings.HasPrefix(args[0], "-") {
		topic = args[0]
	}
	text := p.Help(cmp.Or(topic, "help"))
	if len(args) > 1 || text == "" {
		return 0, fmt.Errorf("unknown help topic: want %s", OneOf(append([]string{"one command name"}, p.Topics...)))
	}
	fmt.Fprint(c.Stdout, text)
	return ExitOK, nil
}
