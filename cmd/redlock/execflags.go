package main

import (
	"cmp"
	"errors"
	"flag"
	"fmt"
	"math"
	"os"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/quorumlock/quorumlock/cmd/internal/cli"
	"github.com/quorumlock/quorumlock/cmd/internal/configflag"
	"github.com/quorumlock/quorumlock/internal/stored"
	"github.com/quorumlock/quorumlock/redlock"
)

// execSettings holds the parsed flags and arguments of "redlock exec".
type execSettings struct {
	nodes      cli.NodeSet    // -nodes: the servers to lock on, with their TLS settings
	config     redlock.Config // the Locker's settings, from flags such as -ttl
	prefix     cli.Prefix     // the key prefix, and where it was set
	wait       time.Duration  // -wait: how long to wait for the lock; if zero, try once
	waitUnset  bool           // neither -wait nor -every is given: wait only for a short quarantine
	atLeast    time.Duration  // -at-least: skip the command for this long after a run starts; zero if unset
	every      time.Duration  // -every: the period in which the command must succeed; zero if unset
	shared     bool           // -shared: take a read lock
	slots      int            // -slots: how many holders may run at once, as a semaphore; zero if unset
	heldStatus int            // -E: the exit status if the lock is held or the run is skipped; default exitHeld
	verbose    bool           // -v: report waiting, acquiring, releasing and skipping
	key        string         // the key to lock, without the prefix
	command    []string       // the command's name and arguments
	warnings   cli.Warnings   // warnings about the arguments; printed even if parsing fails
}

// minTTL leaves time to renew a lock, and to stop the command if that fails.
const minTTL = 100 * time.Millisecond

// unlimitedWait is the value of execSettings.wait for -every without -wait. It leaves room for maxLateness.
const unlimitedWait time.Duration = math.MaxInt64 / 2

var errExecSyntax = errors.New("want one KEY, then --, then the command, as in: redlock exec backup -- ./backup.sh")

// parseExec parses the arguments of the exec command.
func parseExec(args []string) (s execSettings, err error) {
	cfg := &s.config
	fs := flag.NewFlagSet("exec", flag.ContinueOnError)
	nodes := cli.AddressFlag(fs, "nodes")
	tlsFlags := cli.DefineTLSFlags(fs)
	cli.DurationFlag(fs, &s.wait, "wait", 0, 365*24*time.Hour)
	cli.DurationFlag(fs, &s.atLeast, "at-least", stored.MinJobHold, stored.MaxJobHold)
	cli.DurationFlag(fs, &s.every, "every", stored.MinJobHold, stored.MaxJobHold)
	fs.BoolVar(&s.shared, "shared", false, "")
	cli.IntFlag(fs, &s.slots, "slots", redlock.MaxSlots)
	fs.BoolVar(&s.verbose, "v", false, "")
	fs.Func("E", "", func(text string) error {
		n, err := strconv.ParseUint(text, 10, 8)
		s.heldStatus = int(n)
		if err != nil {
			return errors.New("want an exit status from 0 to 255")
		}
		return nil
	})
	s.wait, s.heldStatus = unlimitedWait, exitHeld
	configflag.Define(fs, cfg, minTTL)

	// Requiring "--" keeps a forgotten key from turning the command's first argument
	// into the command. It also lets flags follow the key.
	if i := slices.Index(args, "--"); i >= 0 {
		args, s.command = args[:i], args[i+1:]
	}
	key, hasKey, parsed, err := cli.ParseFlagsAndKey(fs, args)
	s.key, s.warnings = key, parsed.Warnings
	switch {
	case errors.Is(err, cli.ErrDetachedBool) && len(s.command) == 0: // the "value" may be the key
		return s, errExecSyntax
	case err != nil:
		return s, err
	case parsed.BeforeKey == "nodes" && cli.ResemblesNode(s.key, *nodes): // not printed: it may contain a password
		return s, errors.New("the argument after -nodes looks like another node: separate the nodes with commas and no spaces, " +
			"as in -nodes A,B KEY; if it is the KEY, write it before -nodes")
	case !hasKey || len(s.command) == 0:
		return s, errExecSyntax
	case s.key == "":
		return s, errors.New("KEY is empty")
	case strings.Contains(s.key, "\r"):
		return s, fmt.Errorf("key %q contains a carriage return, as from a file with CRLF line endings; stop all its clients, then correct it", stored.Excerpt(s.key))
	}

	s.prefix = cli.ParsedPrefix(fs)
	if parsed.TookFlag["prefix"] {
		return s, errors.New("flag -prefix is followed by a flag instead of its value; " + prefixAdvice)
	}
	if err := s.checkName(); err != nil && !parsed.Attached["prefix"] { // other clients may use exactly this name
		return s, err
	}
	cfg.TTL = cmp.Or(cfg.TTL, min(cli.DefaultTTL, cfg.MaxTTL))
	if cfg.TTL > cfg.MaxTTL { // raising -max-ttl can quarantine the nodes for that long
		return s, fmt.Errorf("the lock is renewed while the command runs, so -ttl need not cover the run; "+
			"invalid value %v for flag -ttl: want at most -max-ttl (%v), which must match all other clients", cfg.TTL, cfg.MaxTTL)
	}
	if err := cmp.Or(configflag.Check(*cfg), s.checkMode()); err != nil {
		return s, err
	}
	if s.wait == unlimitedWait && s.every == 0 {
		s.wait, s.waitUnset = 0, true
	}
	cfg.Notice = termMargin(cfg.TTL)
	cfg.Fair = cfg.Fair || s.shared
	cfg.Name = holderName()

	if s.nodes, err = cli.ParseRemoteNodes(*nodes); err != nil {
		return s, err
	}
	// Wait longer for replies than the library's default for several nodes: cron starts
	// many processes at once, and there may be only one attempt.
	if s.nodes.Count > 1 {
		cfg.NodeTimeout = min(time.Second, cfg.TTL/5)
	}
	if err := tlsFlags.Load(&s.nodes); err != nil {
		return s, err
	}
	return s, s.nodes.CheckPrefix(s.prefix)
}

// checkMode returns an error if more than one of -at-least, -every, -shared and -slots is set.
func (s execSettings) checkMode() error {
	var given []string
	for name, set := range map[string]bool{"-at-least": s.atLeast > 0, "-every": s.every > 0, "-shared": s.shared, "-slots": s.slots > 0} {
		if set {
			given = append(given, name)
		}
	}
	slices.Sort(given)
	if len(given) > 1 {
		return fmt.Errorf("flags %s cannot be combined: choose one", strings.Join(given, " and "))
	}
	return nil
}

// holderName returns "host[pid]", which other clients see as the lock's holder (Config.Name).
func holderName() string {
	host, _ := os.Hostname() // the process ID alone is still useful
	host = strings.Map(func(r rune) rune {
		if r <= ' ' || r > '~' {
			return '?' // Config.Name must be printable, and is limited in bytes
		}
		return r
	}, host)
	return fmt.Sprintf("%.100s[%d]", host, os.Getpid())
}

const prefixAdvice = "correcting the prefix renames the keys, so stop all clients first; to keep it, write -prefix=TEXT"

// checkName returns an error if the prefix or key of s probably names another lock than intended.
func (s execSettings) checkName() error {
	switch fault := s.prefix.Fault(); {
	case fault != "":
		return fmt.Errorf("%v %s; %s", s.prefix, fault, prefixAdvice)
	case cli.HasDamagedEnds(s.key):
		return fmt.Errorf("key %+q starts or ends with white space or a byte order mark, or includes its quotation marks; "+
			"stop all its clients, then correct it; to keep it, write -prefix=TEXT, or -prefix= if you use none", stored.Excerpt(s.key))
	case strings.HasSuffix(s.prefix.Text, ":") && strings.HasPrefix(s.key, s.prefix.Text):
		return fmt.Errorf("key %q already starts with the %v, which exec adds again; stop the job on all hosts, then leave the prefix out of the key; "+
			"the job's records stay under the old key, so it may repeat its last run; to keep the key, write -prefix=TEXT", stored.Excerpt(s.key), s.prefix)
	}
	return nil
}
