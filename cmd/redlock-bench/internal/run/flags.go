package run

import (
	"errors"
	"flag"
	"fmt"
	"strconv"
	"strings"
	"time"

	"github.com/quorumlock/quorumlock/cmd/internal/cli"
	"github.com/quorumlock/quorumlock/cmd/internal/configflag"
	"github.com/quorumlock/quorumlock/internal/harness/nodes"
	"github.com/quorumlock/quorumlock/redlock"
)

// settings holds the parsed flags of a run or drill.
type settings struct {
	nodes   cli.NodeSet     // -nodes: the nodes to start or connect to
	workers int             // -c: the number of concurrent workers
	length  time.Duration   // -d: the duration of each phase of a run, or of a drill's load
	ttl     time.Duration   // -ttl: the TTL of each lock
	keys    int             // number of shared keys
	hold    time.Duration   // how long a shared key, or in a drill also a worker's own key, is held
	rtt     []time.Duration // added round-trip delays, assigned to nodes in rotation
	rate    int             // cycles per second on distinct keys; 0 means unlimited
	seed    uint64          // for choosing keys and the nodes to fault
	fenced  bool            // sets Config.Fenced: leases carry fencing tokens
	strict  bool            // sets Config.Strict: nodes must not be old, and all need a marker
	fair    bool            // sets Config.Fair: waiting lockers queue instead of polling
	durable bool            // -durable: nodes keep every key across a restart, which then needs no quarantine
	json    string          // where to write the JSON report: a file name, "-" for stdout, "" for none

	bestEffort bool         // sets Config.BestEffort: no node is quarantined
	warnings   cli.Warnings // warnings from parsing the flags, printed before the session starts

	// Flags of the run command.
	cycles  int    // -n: cycles per phase; if 0, each phase runs for length
	busy    int    // -busy: the number of extra workers that keep trying a held key
	history string // file for the events of all leases; "" for none

	allowUnidentified bool // lets nodes vote that report no server ID, as behind a proxy or without INFO

	// Flags of the drill command.
	lockers     int           // number of lockers that the workers share; 1 in a run
	nodeTimeout time.Duration // limit on the wait for the nodes' replies; 0 means the library's default
	schedule    string        // value of -fault, or the expanded preset
	plan        []nodes.Act   // parsed schedule with target nodes chosen
	lengthGiven bool          // -d was set, so slow faults do not prolong the load
}

// defineFlags registers the flags that run and drill share, using the numeric fields of s as
// defaults. leastTTL is the smallest valid -ttl. It returns a pointer to the values of -nodes.
func (s *settings) defineFlags(fs *flag.FlagSet, leastTTL time.Duration) (nodes *[]string) {
	cli.IntFlag(fs, &s.workers, "c", 4096)
	cli.DurationFlag(fs, &s.length, "d", time.Millisecond, 24*time.Hour)
	cli.DurationFlag(fs, &s.ttl, "ttl", leastTTL, time.Hour)
	cli.IntFlag(fs, &s.keys, "keys", 100_000)
	cli.DurationFlag(fs, &s.hold, "hold", 0, time.Hour)
	fs.Func("rtt", cli.CommaList, s.parseRTT)
	cli.IntFlag(fs, &s.rate, "rate", 10_000_000)
	fs.Func("seed", "", func(text string) (err error) {
		if s.seed, err = strconv.ParseUint(text, 10, 64); err != nil {
			return errors.New("want a whole number from 0 to 18446744073709551615")
		}
		return nil
	})
	fs.BoolVar(&s.fenced, "fenced", false, "")
	fs.BoolVar(&s.strict, "strict", false, "")
	fs.BoolVar(&s.bestEffort, "best-effort", false, "")
	fs.BoolVar(&s.fair, "fair", false, "")
	fs.BoolVar(&s.durable, "durable", false, "")
	cli.FileFlag(fs, &s.json, "json")
	return cli.AddressFlag(fs, "nodes")
}

// checkBestEffort returns an error if -best-effort contradicts another flag.
func (s settings) checkBestEffort() error {
	return configflag.Check(redlock.Config{BestEffort: s.bestEffort, Strict: s.strict, Fenced: s.fenced, DurableNodes: s.durable})
}

// maxRTT is the largest delay that -rtt accepts.
const maxRTT = 10 * time.Second

// parseRTT sets s.rtt from a comma-separated list of durations.
func (s *settings) parseRTT(text string) error {
	s.rtt = nil
	for _, word := range strings.Split(text, ",") {
		d, err := time.ParseDuration(strings.TrimSpace(word))
		if err != nil || d < 0 || d > maxRTT {
			return fmt.Errorf("want a duration from 0s to %v, such as 1ms, or a comma-separated list of durations; "+
				"the units are us, ms and s", maxRTT)
		}
		s.rtt = append(s.rtt, d)
	}
	return nil
}
