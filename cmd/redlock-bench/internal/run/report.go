package run

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"time"

	"github.com/quorumlock/quorumlock/cmd/internal/cli"
	"github.com/quorumlock/quorumlock/cmd/redlock-bench/internal/cluster"
	"github.com/quorumlock/quorumlock/cmd/redlock-bench/internal/load"
	"github.com/quorumlock/quorumlock/cmd/redlock-bench/internal/output"
	"github.com/quorumlock/quorumlock/internal/harness/history"
	"github.com/quorumlock/quorumlock/quorum"
	"github.com/quorumlock/quorumlock/redlock"
)

// A report is the result of a run or drill. Its JSON field names are stable,
// but fields may be added. The suffix of a time field gives its unit.
type report struct {
	output.Heading
	Settings    reportSettings     `json:"settings"`              // the flags and derived settings of the session
	Nodes       []reportNode       `json:"nodes"`                 // each node's address and version before the load
	Faults      []reportAct        `json:"faults,omitempty"`      // the acts of a drill, in order
	Timeline    []interval         `json:"timeline,omitempty"`    // one entry for about each second of load
	Quarantines []reportQuarantine `json:"quarantines,omitempty"` // in the order noticed
	Phases      []reportPhase      `json:"phases"`                // results of each workload
	Busy        *reportBusy        `json:"busy,omitempty"`        // results of -busy, whose workers retry a held key
	Outcome     *outcomes          `json:"outcome,omitempty"`     // drill only: how the faults affected locking
	Stopped     string             `json:"stopped,omitempty"`     // why a run with -n ended early
	Competition *reportCompetition `json:"competition,omitempty"` // run only: result of the final competition
	Check       reportCheck        `json:"check"`                 // result of the final correctness check
}

// reportSettings holds the flag values and the settings derived from them.
type reportSettings struct {
	Nodes         string    `json:"nodes"`                     // kind of nodes: embedded, spawn, remote or compose
	Schedule      string    `json:"schedule,omitempty"`        // a drill's faults, in the syntax of -fault
	Workers       int       `json:"workers"`                   // number of concurrent workers, from -c
	Lockers       int       `json:"lockers"`                   // number of lockers that the workers share
	PhaseS        float64   `json:"phase_s,omitempty"`         // duration of each phase; run only; omitted with -n
	LengthS       float64   `json:"length_s,omitempty"`        // a drill's duration, plus any time that slow acts add
	LengthGiven   bool      `json:"-"`                         // whether -d fixed a drill's length
	Cycles        int       `json:"cycles,omitempty"`          // number of cycles in each phase, with -n
	TTLMS         float64   `json:"ttl_ms"`                    // TTL of each lock
	QuarantineS   float64   `json:"quarantine_s"`              // drill only: how long a restarted node cannot vote
	NodeTimeoutMS float64   `json:"node_timeout_ms,omitempty"` // timeout for the nodes' replies; omitted if default
	Keys          int       `json:"keys"`                      // number of keys in the contended phase
	HoldMS        float64   `json:"hold_ms"`                   // hold time in "contended"; in a drill also "distinct"
	Seed          uint64    `json:"seed"`                      // random seed for choosing keys and the nodes to fault
	Fenced        bool      `json:"fenced"`                    // -fenced: leases carry fencing tokens
	Strict        bool      `json:"strict"`                    // -strict: sets Config.Strict
	Fair          bool      `json:"fair"`                      // -fair: waiting lockers queue instead of polling
	Durable       bool      `json:"durable"`                   // -durable: nodes keep every key across a restart
	Proxied       bool      `json:"proxied"`                   // connections go through in-process proxies
	RTTMS         []float64 `json:"rtt_ms,omitempty"`          // round-trip delays added to the nodes in rotation
	Rate          int       `json:"rate,omitempty"`            // cycles scheduled per second, with -rate

	AllowUnidentified bool `json:"allow_unidentified,omitempty"` // nodes may vote without a server ID from INFO
	BestEffort        bool `json:"best_effort,omitempty"`        // -best-effort: no node is quarantined
}

// reportNode describes a node at the start of the session.
type reportNode struct {
	Name   string `json:"name"`             // n1 is the first
	URL    string `json:"url"`              // password redacted
	Server string `json:"server,omitempty"` // version, such as "redis 7.0.15"
	Error  string `json:"error,omitempty"`  // why the node could not be inspected
}

// reportPhase holds the results of one workload.
type reportPhase struct {
	Name     string                   `json:"name"`                   // workload: distinct, contended or kept
	Seconds  float64                  `json:"seconds"`                // duration of the phase
	OK       int64                    `json:"ok"`                     // cycles that succeeded
	Rate     float64                  `json:"cycles_per_s"`           // successful cycles per second
	Due      int64                    `json:"due,omitempty"`          // cycles scheduled by -rate
	Failed   map[string]int64         `json:"failed"`                 // failed cycles, for each of load.FailureNames
	CutShort int64                    `json:"cut_short"`              // cycles interrupted by the end of the phase
	Took     map[string]*load.Latency `json:"latency"`                // of successes: acquire, hold, release, cycle
	Errors   map[string]string        `json:"first_errors,omitempty"` // first error of each kind of failure

	FailedTook  map[string]*load.Latency `json:"failed_latency"`          // of failures: acquire, release; nil if none
	LongestGapS float64                  `json:"longest_gap_s,omitempty"` // longest time without a grant; omitted for renewed leases
	// LongestGapFromS is when the longest time without a grant began, since the load began.
	LongestGapFromS *float64 `json:"longest_gap_from_s,omitempty"`

	ServerCPU []serverLoad `json:"server_cpu,omitempty"` // each node's CPU use during the phase; run only
}

// cycleSteps names the timed parts of a cycle in text and JSON reports.
var cycleSteps = []string{"acquire", "hold", "release", "cycle"}

// Latencies returns the latency percentiles as a text table, or "" if no cycle succeeded or failed.
func (p reportPhase) Latencies() string {
	t := output.Table{Head: []string{"", "p50", "p99", "p99.9", "max"}, TextColumns: 1}
	addRow := func(name string, l *load.Latency) {
		if l != nil {
			t.Rows = append(t.Rows, []string{name, cli.FormatMicros(l.P50), cli.FormatMicros(l.P99), cli.FormatMicros(l.P999), cli.FormatMicros(l.Max)})
		}
	}
	for _, name := range cycleSteps {
		addRow(name, p.Took[name])
	}
	for _, name := range cycleSteps {
		addRow("failed "+name, p.FailedTook[name])
	}
	if t.Rows == nil {
		return ""
	}
	return t.String()
}

// reportCheck holds the result of the correctness check.
type reportCheck struct {
	Clean       bool     `json:"clean"`                  // whether the check passed
	Holds       int      `json:"holds"`                  // number of leases checked
	Keys        int      `json:"keys"`                   // number of distinct keys among the checked leases
	Fenced      int      `json:"fenced"`                 // holds whose fencing token was checked
	Appended    int      `json:"appended,omitempty"`     // writes accepted by a drill's fenced store
	Overlaps    int      `json:"overlaps"`               // times that a key had two holders at once
	FenceFaults int      `json:"fence_faults"`           // duplicate, decreasing or missing fencing tokens
	StoreFaults int      `json:"store_faults,omitempty"` // lost, duplicated or reordered writes
	Left        int      `json:"left"`                   // lock keys left on the nodes
	Asked       int      `json:"nodes_asked"`            // number of nodes scanned for leftover keys
	NotAsked    []string `json:"not_asked,omitempty"`    // nodes that could not be scanned, with the error
	Faults      []string `json:"faults,omitempty"`       // descriptions of violations; a long list is truncated
	Close       string   `json:"close,omitempty"`        // error from closing the lockers
	MarkersLeft []string `json:"markers_left,omitempty"` // errors from deleting the session's marker keys
	Advice      string   `json:"advice,omitempty"`       // notes that explain the result, one per line

	LeaksUntested bool `json:"leaks_untested,omitempty"` // a leaked lock could have vanished before the scan
}

// Total returns r.Check with the competition's violations added to its counts.
func (r report) Total() reportCheck {
	c := r.Check
	if more := r.Competition; more != nil {
		c.Overlaps += more.Overlaps
		c.FenceFaults += more.FenceFaults
		c.Left += more.Left
	}
	return c
}

// report returns a new report with the heading, settings and nodes filled in.
func (s settings) report(found []cluster.NodeState) report {
	r := report{Heading: output.NewHeading(), Settings: reportSettings{
		Nodes: s.nodes.Kind, Schedule: s.schedule, Workers: s.workers, Lockers: s.lockers, Cycles: s.cycles, TTLMS: cli.Millis(s.ttl),
		NodeTimeoutMS: cli.Millis(s.nodeTimeout), Keys: s.keys, HoldMS: cli.Millis(s.hold), Seed: s.seed, Fenced: s.fenced, Durable: s.durable,
		Strict: s.strict, Fair: s.fair, Proxied: s.proxied(), Rate: s.rate, AllowUnidentified: s.allowUnidentified,
		BestEffort: s.bestEffort, LengthGiven: s.lengthGiven,
	}}
	switch {
	case s.isDrill():
		r.Settings.LengthS, r.Settings.QuarantineS = s.length.Seconds(), s.quarantine().Seconds()
	case s.cycles == 0:
		r.Settings.PhaseS = s.length.Seconds()
	}
	if !s.isDrill() {
		r.Competition = new(reportCompetition)
	}
	for _, d := range s.rtt {
		r.Settings.RTTMS = append(r.Settings.RTTMS, cli.Millis(d))
	}
	for i, f := range found {
		n := reportNode{Name: fmt.Sprint("n", i+1), URL: f.URL, Server: f.Server}
		if f.Err != nil {
			n.Error = f.Err.Error()
		}
		r.Nodes = append(r.Nodes, n)
	}
	return r
}

// summarizePhase collects the last cycles of c, which ran from began to end, and reports
// its results. It returns an error if the recording failed.
func summarizePhase(c *phase, began, end time.Duration) (reportPhase, error) {
	c.collect(load.Forever, func(load.Cycle) {})
	if err := c.err(); err != nil {
		return reportPhase{}, err
	}
	took := end - began
	t := c.summary
	r := reportPhase{
		Name: c.Name, Seconds: took.Seconds(), OK: t.OK, Rate: float64(t.OK) / max(took, 1).Seconds(), CutShort: t.Interrupted, Failed: t.Failures,
		Took: make(map[string]*load.Latency), Errors: c.FirstErrors(),
		FailedTook: map[string]*load.Latency{"acquire": t.FailedAcquire.Latency(), "release": t.FailedRelease.Latency()},
	}
	if !c.Renew { // renewed leases are granted rarely by design
		from, to := c.grants.LongestGap(began, end)
		r.LongestGapS, r.LongestGapFromS = (to - from).Seconds(), new(from.Seconds())
	}
	r.Due = int64(took.Seconds() * float64(c.Rate))
	if c.Rate > 0 && c.Cycles > 0 {
		r.Due = int64(c.Cycles)
	}
	for i, took := range []load.Durations{t.Acquire, t.Hold, t.Release, t.Cycle} {
		if cycleSteps[i] == "hold" && c.Hold == 0 {
			continue // leases were released immediately
		}
		r.Took[cycleSteps[i]] = took.Latency()
	}
	return r, c.err()
}

// judge combines the verdict on the history with the final state of the nodes, and stores the
// result in r.Check. Violations already in r.Check also fail the check. With -fenced, every lease
// must have a fencing token. An unreachable minority is listed but does not fail the check, because
// the lock is designed to tolerate it.
func (r *report) judge(v history.Verdict, found []cluster.NodeState, closing error) {
	keys, notAsked := cluster.Leftovers(found)
	v.Left = keys
	c := reportCheck{
		Holds: v.Holds, Keys: v.Keys, Fenced: v.Fenced, Appended: v.Appended,
		Overlaps: len(v.Overlaps), FenceFaults: len(v.Misordered), StoreFaults: len(v.Misplaced), Left: len(v.Left),
		Asked: len(found) - len(notAsked), Faults: append(v.Faults(), r.Check.Faults...),
	}
	for _, s := range notAsked {
		c.NotAsked = append(c.NotAsked, s.URL+": "+s.Err.Error())
	}
	if closing != nil {
		c.Close = closing.Error()
	}
	if without := v.Holds - v.Fenced - len(v.Broken); r.Settings.Fenced && without > 0 {
		c.FenceFaults += without
		c.addViolation("leases without a fencing token: %d", without)
	}
	if c.Asked < quorum.Majority(len(found)) {
		c.addViolation("could not scan a majority of the nodes for leftover locks")
	}
	c.Clean = v.Clean() && len(c.Faults) == 0
	earlier := strings.TrimSpace(r.Check.Advice)
	r.Check = c
	if r.Settings.BestEffort {
		r.Check.Advice = r.bestEffortAdvice()
	}
	r.Check.Advice = strings.TrimSpace(r.Check.Advice + "\n" + earlier)
}

// addViolation records a violation, which fails the check.
func (c *reportCheck) addViolation(format string, args ...any) {
	c.Faults = append(c.Faults, fmt.Sprintf(format, args...))
}

// status returns the exit status of a session: success, a usage error, an interrupt, or a failed
// check or other error.
func (r report) status(err error, interrupted bool) int {
	switch {
	case errors.Is(err, redlock.ErrInvalid):
		return cli.ExitUsage // the library rejected a flag value
	case interrupted && (r.Check.Clean || errors.Is(err, context.Canceled)):
		return cli.ExitInterrupted
	case err != nil || !r.Check.Clean:
		return cli.ExitFailure
	}
	return cli.ExitOK
}
