// Package configflag defines the flags with which commands describe a [redlock.Config].
package configflag

import (
	"errors"
	"flag"
	"fmt"
	"time"

	"github.com/quorumlock/quorumlock/cmd/internal/cli"
	"github.com/quorumlock/quorumlock/redlock"
)

// longestTTL limits -ttl and -max-ttl.
const longestTTL = 24 * time.Hour

// DefineVoting defines the flags that decide which nodes may vote: -max-ttl, -prefix,
// -strict, -best-effort, -fenced, -durable and -allow-unidentified. It sets their fields
// in cfg to the defaults. -max-ttl must be at least minTTL.
func DefineVoting(fs *flag.FlagSet, cfg *redlock.Config, minTTL time.Duration) {
	cfg.MaxTTL = cli.DefaultMaxTTL
	cli.DurationFlag(fs, &cfg.MaxTTL, "max-ttl", minTTL, longestTTL)
	cli.PrefixFlag(fs, &cfg.KeyPrefix)
	fs.BoolVar(&cfg.Strict, "strict", false, "")
	fs.BoolVar(&cfg.BestEffort, "best-effort", false, "")
	fs.BoolVar(&cfg.Fenced, "fenced", false, "")
	fs.BoolVar(&cfg.DurableNodes, "durable", false, "")
	fs.BoolVar(&cfg.AllowUnidentified, "allow-unidentified", false, "")
}

// Define is like [DefineVoting], and also defines -ttl and -fair. It leaves the default
// of -ttl to the caller.
func Define(fs *flag.FlagSet, cfg *redlock.Config, minTTL time.Duration) {
	DefineVoting(fs, cfg, minTTL)
	cli.DurationFlag(fs, &cfg.TTL, "ttl", minTTL, longestTTL)
	fs.BoolVar(&cfg.Fair, "fair", false, "")
}

// Check returns an error if flags contradict each other.
func Check(cfg redlock.Config) error {
	if err := (cli.ModeFlags{Strict: cfg.Strict, BestEffort: cfg.BestEffort}).Check(); err != nil {
		return err
	}
	switch {
	case cfg.TTL > cfg.MaxTTL:
		return fmt.Errorf("invalid value %v for flag -ttl: want at most -max-ttl (%v)", cfg.TTL, cfg.MaxTTL)
	case cfg.BestEffort && cfg.Fenced:
		return errors.New("flags -best-effort and -fenced cannot be combined: fencing tokens stay in order only with quarantines, so drop one of them")
	case cfg.BestEffort && cfg.DurableNodes:
		return errors.New("flags -best-effort and -durable cannot be combined: -best-effort quarantines no node anyway, so drop -durable")
	}
	return nil
}
