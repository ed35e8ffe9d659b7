package run

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/quorumlock/quorumlock/cmd/redlock-bench/internal/cluster"
	"github.com/quorumlock/quorumlock/cmd/redlock-bench/internal/load"
	"github.com/quorumlock/quorumlock/cmd/redlock-bench/internal/output"
	"github.com/quorumlock/quorumlock/internal/cli"
	"github.com/quorumlock/quorumlock/internal/history"
	"github.com/quorumlock/quorumlock/quorum"
	"github.com/quorumlock/quorumlock/redlock"
)

// report is the outcome of a run or a drill. As JSON its field names stay what they are;
// fields may be added. Times are in the unit that the name ends with.
type report struct {
	output.Heading
	Settings reportSettings `json:"settings"`
	Nodes    []reportNode   `json:"nodes"`
	Faults   []reportAct    `json:"faults,omitempty"` // of a drill, in the order in which they were made
	Timeline []interval     `json:"timeline,omitempty"`
	Phases   []reportPhase  `json:"phases"`
	Busy     *reportBusy    `json:"busy,omitempty"`    // of -busy
	Outcome  *outcomes      `json:"outcome,omitempty"` // of a drill
	Check    reportCheck    `json:"check"`
}

// reportSettings are the flags, and what follows from them.
type reportSettings struct {
	Nodes         string    `json:"nodes"` // embedded, spawn, remote or compose
	Schedule      string    `json:"schedule,omitempty"`
	Workers       int       `json:"workers"`
	Lockers       int       `json:"lockers"`
	PhaseS        float64   `json:"phase_s,omitempty"` // of a run, unless cycles were given
	LengthS       float64   `json:"length_s,omitempty"`
	Cycles        int       `json:"cycles,omitempty"`
	TTLMS         float64   `json:"ttl_ms"`
	QuarantineS   float64   `json:"quarantine_s"`              // of a node that has restarted
	NodeTimeoutMS float64   `json:"node_timeout_ms,omitempty"` // unless it is the lock's own
	Keys          int       `json:"keys"`
	HoldMS        float64   `json:"hold_ms"`
	Seed          uint64    `json:"seed"`
	Fenced        bool      `json:"fenced"`
	Durable       bool      `json:"durable"` // nodes forget nothing
	Proxied       bool      `json:"proxied"` // nodes are reached through proxies of this program
	RTTMS         []float64 `json:"rtt_ms,omitempty"`
	Rate          int       `json:"rate,omitempty"`
}

// reportNode is a node as it was found at the start.
type reportNode struct {
	Name   string `json:"name"` // n1 is the first
	URL    string `json:"url"`  // without password
	Server string `json:"server,omitempty"`
	Error  string `json:"error,omitempty"`
}

// reportPhase is what one load did.
type reportPhase struct {
	Name     string                   `json:"name"` // distinct, contended or kept
	Seconds  float64                  `json:"seconds"`
	OK       int64                    `json:"ok"` // cycles that succeeded
	Rate     float64                  `json:"cycles_per_s"`
	Due      int64                    `json:"due,omitempty"` // cycles that were, at a fixed rate
	Failed   map[string]int64         `json:"failed"`        // by load.FailureNames, all of them
	CutShort int64                    `json:"cut_short"`
	Took     map[string]*load.Latency `json:"latency"` // by steps, of cycles that succeeded
	Errors   map[string]string        `json:"first_errors,omitempty"`
}

// steps are what a cycle consists of, in the text and in JSON.
var steps = []string{"acquire", "hold", "release", "cycle"}

// Latencies are a table, unless there are none.
func (p reportPhase) Latencies() string {
	t := output.Table{Head: []string{"", "p50", "p99", "p99.9", "max"}, TextColumns: 1}
	for _, name := range steps {
		if l := p.Took[name]; l != nil && p.OK > 0 {
			t.Rows = append(t.Rows, []string{name, cli.FormatMicros(l.P50), cli.FormatMicros(l.P99), cli.FormatMicros(l.P999), cli.FormatMicros(l.Max)})
		}
	}
	if t.Rows == nil {
		return ""
	}
	return t.String()
}

// reportCheck is the verdict.
type reportCheck struct {
	Clean       bool     `json:"clean"`
	Holds       int      `json:"holds"`
	Keys        int      `json:"keys"`
	Fenced      int      `json:"fenced"`             // holds with a fence, whose order was judged
	Appended    int      `json:"appended,omitempty"` // writes that the guarded store of a drill took
	Overlaps    int      `json:"overlaps"`
	FenceFaults int      `json:"fence_faults"`           // fences that repeat or go back, and leases without
	StoreFaults int      `json:"store_faults,omitempty"` // writes that are missing there, twice, or out of order
	Left        int      `json:"left"`
	Asked       int      `json:"nodes_asked"`         // for what was left
	NotAsked    []string `json:"not_asked,omitempty"` // and why
	Faults      []string `json:"faults,omitempty"`    // in words; only the first of many
	Close       string   `json:"close,omitempty"`     // what closing the locker complained of
}

// report begins the report of a session on the nodes that were found.
func (s settings) report(found []cluster.NodeState, durable bool) report {
	r := report{Heading: output.NewHeading(), Settings: reportSettings{
		Nodes: s.nodes.Kind, Schedule: s.schedule, Workers: s.workers, Lockers: s.lockers, Cycles: s.cycles, TTLMS: cli.Millis(s.ttl),
		NodeTimeoutMS: cli.Millis(s.nodeTimeout), Keys: s.keys, HoldMS: cli.Millis(s.hold), Seed: s.seed, Fenced: s.fenced, Durable: durable,
		Proxied: s.proxied(), Rate: s.rate,
	}}
	switch {
	case s.isDrill():
		r.Settings.LengthS, r.Settings.QuarantineS = s.length.Seconds(), s.quarantine().Seconds()
	case s.cycles == 0:
		r.Settings.PhaseS = s.length.Seconds()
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

// summarizePhase reports the results of a pool that ran for the duration took.
func summarizePhase(c *load.Pool, took time.Duration) reportPhase {
	t := load.Summarize(c.Between(0, load.Forever))
	r := reportPhase{
		Name: c.Name, Seconds: took.Seconds(), OK: t.OK, Rate: float64(t.OK) / max(took, 1).Seconds(), CutShort: t.Interrupted, Failed: t.Failures,
		Took: make(map[string]*load.Latency), Errors: c.FirstErrors(),
	}
	if r.Due = int64(took.Seconds() * float64(c.Rate)); c.Rate > 0 && c.Cycles > 0 {
		r.Due = int64(c.Cycles)
	}
	for i, took := range []load.Durations{t.Acquire, t.Hold, t.Release, t.Cycle} {
		if steps[i] == "hold" && c.Hold == 0 {
			continue // nothing was held any longer than it takes to let go
		}
		r.Took[steps[i]] = took.Latency()
	}
	return r
}

// judge decides on what was recorded and what was found on the nodes afterwards. If fences
// were asked for, every lease must have one. A node that cannot be asked is named and does
// not make a run unclean, as long as a majority can: losing some is what the lock is for.
// What was found wrong before counts as well.
func (r *report) judge(run history.Run, found []cluster.NodeState, closing error) {
	keys, notAsked := cluster.Leftovers(found)
	run.Left = keys
	v := run.Judge()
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
		c.fault("%d leases came without a fence", without)
	}
	if c.Asked < quorum.Majority(len(found)) {
		c.fault("too few nodes could be asked what was left on them")
	}
	c.Clean = v.Clean() && len(c.Faults) == 0
	r.Check = c
}

// fault adds something that is wrong.
func (c *reportCheck) fault(format string, args ...any) {
	c.Faults = append(c.Faults, fmt.Sprintf(format, args...))
}

// status is the exit status.
func (r report) status(err error, interrupted bool) int {
	switch {
	case errors.Is(err, redlock.ErrInvalid):
		return cli.ExitUsage // a flag's value that only the library knows to be wrong
	case interrupted && (r.Check.Clean || errors.Is(err, context.Canceled)):
		return cli.ExitInterrupted
	case err != nil || !r.Check.Clean:
		return cli.ExitFailure
	}
	return cli.ExitOK
}
