package run

import (
	"context"
	"fmt"
	"io"
	"slices"
	"strings"
	"time"

	"github.com/quorumlock/quorumlock/cmd/internal/cli"
	"github.com/quorumlock/quorumlock/cmd/redlock-bench/internal/load"
	"github.com/quorumlock/quorumlock/cmd/redlock-bench/internal/output"
	"github.com/quorumlock/quorumlock/internal/harness/nodes"
)

// A timeline prints live progress, with lines for each second, fault and quarantine,
// and records the same data for the report.
type timeline struct {
	out       io.Writer      // receives the progress lines
	epoch     time.Time      // start of the load, from which all times count
	phases    []*phase       // the phases that are running
	intervals []interval     // the summaries of each second that were printed so far
	acts      []nodes.Played // the acts that have finished, in order
	fault     []nodes.Fault  // current fault of each node, or ""
	last      time.Duration  // start of the current interval
	watch     *outageWatch   // ends a run with -n that gets no grants; nil without -n

	timeLeft func(now time.Duration) time.Duration // if not nil, returns how much longer the load must run

	feed        *quarantineFeed    // quarantine events from the lockers, not yet printed
	quarantines []reportQuarantine // the node quarantines that were printed so far
}

// An interval summarizes about one second of load. Its JSON field names are stable, but fields may be added.
type interval struct {
	UntilS    float64          `json:"until_s"`                 // end of the interval, since the load started
	Grants    int64            `json:"grants"`                  // successful acquires, except in the phase "kept"
	Rate      float64          `json:"grants_per_s"`            // Grants per second
	P99Own    float64          `json:"p99_own_us,omitempty"`    // p99 acquire latency on uncontended keys, in µs
	P99Shared float64          `json:"p99_shared_us,omitempty"` // p99 acquire latency on shared keys, in µs
	Failed    map[string]int64 `json:"failed,omitempty"`        // failed cycles by load.FailureNames; no zero counts
	AtFault   []string         `json:"at_fault,omitempty"`      // nodes that were faulted at the end of the interval
}

// follow collects cycles and prints progress until length has elapsed, t.phases[0]
// finishes, the recording fails, t.watch gives up, or ctx is canceled. If t.phases[0] runs
// a fixed number of cycles, length is ignored. Otherwise the load continues beyond length
// while t.timeLeft is positive.
//
// follow then stops the pools and calls onStop. If acts is not nil, follow
// keeps receiving fault events from that channel until it is closed. The result
// is the time at which the pools stopped, relative to t.epoch.
func (t *timeline) follow(ctx context.Context, length time.Duration, acts <-chan nodes.Played, onStop func()) (end time.Duration) {
	fmt.Fprintf(t.out, "\n%8s %9s %10s %10s  %s\n", "time", "leases/s", "own p99", "shared p99", "failures")
	ticker := time.NewTicker(time.Second)
	defer ticker.Stop()
	tick, interrupted, done, last := ticker.C, ctx.Done(), t.phases[0].Done(), time.After(length)
	if t.phases[0].Cycles > 0 {
		last = nil
	}
	for {
		select {
		case <-tick:
			t.recordInterval()
			if !t.recordingFailed() && !t.gaveUp() {
				continue
			}
		case <-t.feed.ready:
			t.recordQuarantines()
			continue
		case a, more := <-acts:
			if !more {
				return end
			}
			t.recordAct(a)
			continue
		case <-interrupted:
		case <-done:
		case <-last:
			if t.timeLeft == nil {
				break
			}
			if left := t.timeLeft(time.Since(t.epoch)); left > 0 {
				last = time.After(left)
				continue
			}
		}
		tick, interrupted, done, last = nil, nil, nil, nil
		load.Parallel(len(t.phases), func(i int) error { t.phases[i].Stop(load.StopTimeout); return nil })
		t.recordQuarantines()
		end = time.Since(t.epoch)
		if end-t.last > time.Second/10 || len(t.intervals) == 0 {
			t.recordInterval()
		}
		onStop()
		if acts == nil {
			return end
		}
	}
}

// recordingFailed reports whether a temporary file of any running phase has failed.
func (t *timeline) recordingFailed() bool {
	return slices.ContainsFunc(t.phases, func(p *phase) bool { return p.err() != nil })
}

// gaveUp reports whether a run with -n has gone too long without a grant.
func (t *timeline) gaveUp() bool { return t.watch != nil && t.watch.expired() }

// recordInterval collects the cycles since the last interval, and prints their summary.
func (t *timeline) recordInterval() {
	now := time.Since(t.epoch)
	b := interval{UntilS: now.Seconds(), Failed: make(map[string]int64)}
	own, shared := load.NewDurations(), load.NewDurations()
	for _, c := range t.phases {
		to := own
		if !c.Try && c.Rate == 0 {
			to = shared
		}
		c.collect(now, func(x load.Cycle) {
			if x.Acquired != 0 && !c.Renew { // exclude the few long-lived leases
				b.Grants++
				to.Add(x.Acquired - x.Due)
			}
			if x.Result >= load.Held {
				b.Failed[load.FailureNames[x.Result-load.Held]]++
			}
		})
	}
	b.Rate = float64(b.Grants) / (now - t.last).Seconds()
	if l := own.Latency(); l != nil {
		b.P99Own = l.P99
	}
	if l := shared.Latency(); l != nil {
		b.P99Shared = l.P99
	}
	for n, f := range t.fault {
		if f != "" {
			b.AtFault = append(b.AtFault, fmt.Sprint("n", n+1))
		}
	}
	if t.watch != nil {
		t.watch.observe(now-t.last, b.Grants, t.isQuarantined(now))
	}
	t.last = now
	t.intervals = append(t.intervals, b)
	fmt.Fprintln(t.out, b.line())
}

// recordAct prints an act that has started or finished, and updates t.fault and t.acts.
func (t *timeline) recordAct(a nodes.Played) {
	confirmed := a.Seen > 0 && a.Err == nil
	for _, n := range a.Nodes {
		if a.Fault.Lasts() {
			t.fault[n] = a.Fault
		} else if confirmed {
			t.fault[n] = ""
		}
	}
	if a.Seen > 0 {
		t.acts = append(t.acts, a)
	}
	fmt.Fprintln(t.out, formatAct(a))
}

// line formats b as a row of the timeline.
func (b interval) line() string {
	own, shared := cli.NoValue, cli.NoValue
	if b.P99Own > 0 {
		own = cli.FormatMicros(b.P99Own)
	}
	if b.P99Shared > 0 {
		shared = cli.FormatMicros(b.P99Shared)
	}
	var notes []string
	if len(b.Failed) > 0 {
		notes = append(notes, failuresText(b.Failed))
	}
	if len(b.AtFault) > 0 {
		notes = append(notes, strings.Join(b.AtFault, ", ")+" faulted")
	}
	line := fmt.Sprintf("%7.1fs %9.0f %10s %10s  %s", b.UntilS, b.Rate, own, shared, strings.Join(notes, "; "))
	return strings.TrimRight(line, " ")
}

// formatAct returns the timeline row for an act that has just started, or has been verified.
func formatAct(p nodes.Played) string {
	switch {
	case p.Seen == 0:
		return fmt.Sprintf("%7.1fs * %v", p.Began.Seconds(), p.Act)
	case p.Err != nil:
		return fmt.Sprintf("%7.1fs   %v DID NOT TAKE EFFECT: %s", p.Seen.Seconds(), p.Act, output.OneLine(p.Err.Error()))
	case p.Fault.Lasts():
		return fmt.Sprintf("%7.1fs   %v: %s", p.Seen.Seconds(), p.Act, p.Proof)
	}
	return fmt.Sprintf("%7.1fs   %v: %s, %v later", p.Seen.Seconds(), p.Act, p.Proof, (p.Done - p.Began).Round(time.Millisecond))
}
