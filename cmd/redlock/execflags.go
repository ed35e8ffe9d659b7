package main

import (
	"cmp"
	"errors"
	"flag"
	"fmt"
	"io"
	"os"
	"slices"
	"strings"
	"time"

	"github.com/quorumlock/quorumlock/internal/cli"
	"github.com/quorumlock/quorumlock/internal/configflag"
	"github.com/quorumlock/quorumlock/internal/redisaddr"
	"github.com/quorumlock/quorumlock/redlock"
)

// execSettings holds the arguments of the exec command.
type execSettings struct {
	nodes   cli.NodeSet
	config  redlock.Config
	wait    time.Duration // if zero, try once
	atLeast time.Duration // if zero, there is no minimum hold
	key     string
	command []string
}

// minTTL leaves time to renew a lock, and to stop the command if that fails.
const minTTL = 100 * time.Millisecond

var errExecSyntax = errors.New("want one KEY, then --, then the command, as in: redlock exec backup -- ./backup.sh")

// parseExec parses the arguments of the exec command.
func parseExec(args []string) (s execSettings, err error) {
	cfg := &s.config
	fs := flag.NewFlagSet("exec", flag.ContinueOnError)
	fs.SetOutput(io.Discard)
	nodes := redisaddr.Flag(fs, "nodes")
	tlsFlags := cli.DefineTLSFlags(fs)
	cli.DurationFlag(fs, &s.wait, "wait", 0, 365*24*time.Hour)
	cli.DurationFlag(fs, &s.atLeast, "at-least", minTTL, 24*time.Hour)
	configflag.Define(fs, cfg, minTTL)

	// Requiring "--" keeps a forgotten key from turning the command's first argument
	// into the command. It also lets flags follow the key.
	if i := slices.Index(args, "--"); i >= 0 {
		args, s.command = args[:i], args[i+1:]
	}
	if err := redisaddr.ParseFlags(fs, args); err != nil {
		return s, err
	}
	if fs.NArg() == 0 || len(s.command) == 0 {
		return s, errExecSyntax
	}
	s.key = fs.Arg(0)
	if err := redisaddr.ParseFlags(fs, fs.Args()[1:]); err != nil {
		return s, err
	}

	cfg.TTL = cmp.Or(cfg.TTL, min(cli.DefaultTTL, cfg.MaxTTL))
	switch {
	case fs.NArg() > 0:
		return s, errExecSyntax
	case s.key == "":
		return s, errors.New("KEY is empty")
	}
	if err := configflag.CheckTTL(*cfg); err != nil {
		return s, err
	}
	if s.atLeast > cfg.MaxTTL {
		return s, fmt.Errorf("invalid value %v for flag -at-least: want at most -max-ttl (%v), which must be equal on all clients", s.atLeast, cfg.MaxTTL)
	}
	// Wait longer for replies than the library's default: cron starts many processes
	// at once, and there may be only one attempt.
	cfg.NodeTimeout = min(time.Second, cfg.TTL/5, cmp.Or(s.atLeast, cfg.TTL)/4)
	cfg.Name = holderName()

	if s.nodes, err = cli.ParseRemoteNodes(*nodes); err != nil {
		return s, err
	}
	if err := tlsFlags.Load(&s.nodes); err != nil {
		return s, err
	}
	return s, cmp.Or(s.nodes.CheckStrict(cfg.Strict), s.nodes.CheckPrefix(cfg.KeyPrefix))
}

// holderName returns the name under which other clients see this process.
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
