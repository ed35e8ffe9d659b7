package run

import (
	"errors"
	"flag"
	"fmt"
	"strconv"
	"strings"
	"time"

	"github.com/quorumlock/quorumlock/internal/cli"
	"github.com/quorumlock/quorumlock/internal/nodes"
	"github.com/quorumlock/quorumlock/internal/redisaddr"
)

// settings are what a run or a drill was asked for.
type settings struct {
	nodes   cli.NodeSet
	workers int
	length  time.Duration
	ttl     time.Duration
	keys    int // that workers fight for
	hold    time.Duration
	rtt     []time.Duration // added to the way to nodes, in turn
	rate    int             // cycles a second on keys of their own; 0: as many as can be
	seed    uint64
	fenced  bool
	durable bool   // nodes forget nothing in a restart
	json    string // a file name, "-" for stdout, "" for none

	// Of a run.
	cycles  int    // of each phase; 0: as many as fit into length
	busy    int    // goroutines that want one key which is held elsewhere
	history string // a file name, "" for none

	// Of a drill.
	lockers     int
	nodeTimeout time.Duration // 0: the lock's own
	schedule    string        // of faults, a preset's written out
	plan        []nodes.Act   // the same with nodes chosen
}

// define defines the flags that a run and a drill have both. What is set already is what
// they are unless they are given. It returns the values of -nodes.
func (s *settings) define(fs *flag.FlagSet, leastTTL time.Duration) (nodes *[]string) {
	cli.IntFlag(fs, &s.workers, "c", 4096)
	cli.DurationFlag(fs, &s.length, "d", time.Millisecond, 24*time.Hour)
	cli.DurationFlag(fs, &s.ttl, "ttl", leastTTL, time.Hour)
	cli.IntFlag(fs, &s.keys, "keys", 100_000)
	cli.DurationFlag(fs, &s.hold, "hold", 0, time.Hour)
	fs.Func("rtt", "", s.parseRTT)
	cli.IntFlag(fs, &s.rate, "rate", 10_000_000)
	fs.Func("seed", "", func(text string) (err error) {
		if s.seed, err = strconv.ParseUint(text, 10, 64); err != nil {
			return errors.New("want a whole number from 0 to 18446744073709551615")
		}
		return nil
	})
	fs.BoolVar(&s.fenced, "fenced", false, "")
	fs.BoolVar(&s.durable, "durable", false, "")
	fs.StringVar(&s.json, "json", "", "")
	return redisaddr.Flag(fs, "nodes")
}

// mostAway is the longest round trip that -rtt takes.
const maxRTT = 10 * time.Second

func (s *settings) parseRTT(text string) error {
	s.rtt = nil
	for _, word := range strings.Split(text, ",") {
		d, err := time.ParseDuration(strings.TrimSpace(word))
		if err != nil || d < 0 || d > maxRTT {
			return fmt.Errorf("want a time with its unit from 0s to %v, such as 1ms, or several with commas between them", maxRTT)
		}
		s.rtt = append(s.rtt, d)
	}
	return nil
}
