package admin

import (
	"cmp"
	"errors"
	"flag"
	"fmt"

	"github.com/quorumlock/quorumlock/cmd/internal/cli"
)

// lockSettings holds the arguments of the locks and free commands.
type lockSettings struct {
	nodes  directNodes // from -nodes or the environment
	prefix cli.Prefix  // the key prefix, from -prefix or the environment
	all    bool        // locks -all: also list keys that are not recognized as locks
	match  string      // locks -match: a glob for the keys to list
	json   string      // locks -json: a file name, "-" for stdout, "" for none
	key    string      // the argument of free: the lock or job to release
	yes    bool        // free -yes: do not ask for confirmation

	warnings cli.Warnings // about suspicious command-line arguments, to be printed
}

// parseLocks parses the arguments of the locks command.
func parseLocks(args []string) (s lockSettings, err error) {
	fs := flag.NewFlagSet("locks", flag.ContinueOnError)
	nodes := cli.AddressFlag(fs, "nodes")
	tlsFlags := cli.DefineTLSFlags(fs)
	mode := cli.DefineModeFlags(fs)
	cli.PrefixFlag(fs, &s.prefix.Text)
	fs.StringVar(&s.match, "match", "*", "run the command once for each pattern")
	fs.BoolVar(&s.all, "all", false, "")
	cli.FileFlag(fs, &s.json, "json")
	parsed, err := cli.ParseFlags(fs, args)
	s.warnings = parsed.Warnings
	if errors.As(err, new(cli.ArgError)) {
		return s, fmt.Errorf("unexpected argument: a key or pattern belongs in -match, as in -match 'stock:*'; "+
			"flags must start with -, and addresses belong in -nodes (quote a list that contains spaces)%.0w", err)
	}
	if err != nil {
		return s, err
	}
	if key := unquoteKey(s.match); key != s.match { // a printed name, not a pattern
		s.match = escapeGlob(key)
	}
	s.prefix = cli.ParsedPrefix(fs)
	s.nodes, err = parseDirectNodes(*nodes, s.prefix, tlsFlags)
	return s, cmp.Or(mode.Check(), err)
}

// parseFree parses the arguments of the free command.
func parseFree(program string, args []string) (s lockSettings, err error) {
	fs := flag.NewFlagSet("free", flag.ContinueOnError)
	nodes := cli.AddressFlag(fs, "nodes")
	tlsFlags := cli.DefineTLSFlags(fs)
	mode := cli.DefineModeFlags(fs)
	cli.PrefixFlag(fs, &s.prefix.Text)
	fs.BoolVar(&s.yes, "yes", false, "")
	key, hasKey, parsed, err := cli.ParseFlagsAndKey(fs, args)
	s.key, s.warnings = key, parsed.Warnings
	if err != nil {
		return s, err
	}
	if !hasKey || s.key == "" {
		return s, fmt.Errorf("want one key, as \"%s locks\" shows it", program)
	}
	s.prefix = cli.ParsedPrefix(fs)
	s.nodes, err = parseDirectNodes(*nodes, s.prefix, tlsFlags)
	return s, cmp.Or(mode.Check(), err)
}

// parseDirectNodes returns the nodes that locks or free reads, given -nodes, -prefix and the TLS flags.
func parseDirectNodes(lists []string, prefix cli.Prefix, tlsFlags *cli.TLSFlags) (directNodes, error) {
	set, err := cli.ParseRemoteNodes(lists)
	if err == nil {
		err = cmp.Or(tlsFlags.Load(&set), set.CheckShardPrefix(prefix))
	}
	return newDirectNodes(set, prefix.Text), err
}
