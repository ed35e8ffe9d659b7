package run

import (
	"cmp"
	"fmt"
	"time"

	"github.com/quorumlock/quorumlock/cmd/internal/cli"
	"github.com/quorumlock/quorumlock/cmd/redlock-bench/internal/journal"
	"github.com/quorumlock/quorumlock/cmd/redlock-bench/internal/output"
	"github.com/quorumlock/quorumlock/internal/harness/history"
	"github.com/quorumlock/quorumlock/internal/harness/nodes"
)

// reportAct describes one executed step of the fault schedule.
type reportAct struct {
	Kind   string   `json:"kind"`             // a nodes.Fault, such as "kill" or "heal"
	Nodes  []string `json:"nodes"`            // the targets; n1 is the first node
	LagMS  float64  `json:"lag_ms,omitempty"` // the reply delay of a lag fault
	BeganS float64  `json:"began_s"`          // when injection began, since the load began
	DoneS  float64  `json:"done_s"`           // when the fault was in place or, if healing, the nodes replied
	Proof  string   `json:"proof,omitempty"`  // evidence that the fault took effect
	Error  string   `json:"error,omitempty"`  // injection or verification error
}

// outcomes describes how a drill's faults affected availability and latency.
// These values depend on the machine, so they do not affect the verdict.
type outcomes struct {
	Grants          int            `json:"grants"`             // number of leases granted
	LongestGapS     float64        `json:"longest_gap_s"`      // longest time without a grant
	LongestGapFromS float64        `json:"longest_gap_from_s"` // start of the longest time without a grant
	Calm            acquireLatency `json:"calm"`               // slowest acquire while all nodes were healthy
	Minority        acquireLatency `json:"minority"`           // slowest acquire with a faulted or quarantined minority
	Recoveries      []recovery     `json:"recoveries"`         // how soon locking resumed after each majority outage
	// AimBeyondMS is the target acquire latency while a minority is faulted, not counting waits for other holders.
	AimBeyondMS    float64 `json:"aim_beyond_ms"`
	AimFirstGrantS float64 `json:"aim_first_grant_s"` // target time from a majority's return to the next grant
}

// An acquireLatency holds only the number of a drill's grants under one condition of the nodes, and
// the slowest of them. Its latency excludes any wait for another holder.
type acquireLatency struct {
	Grants    int     `json:"grants"`     // number of successful acquires, among which the slowest is chosen
	LongestMS float64 `json:"longest_ms"` // latency of the slowest acquire
	AtS       float64 `json:"at_s"`       // when the slowest acquire returned, since the load began
}

// String formats the slowest latency, the number of grants and when the slowest returned, or returns "none".
func (b acquireLatency) String() string {
	if b.Grants == 0 {
		return "none"
	}
	return fmt.Sprintf("%s (n=%d), at %s", cli.FormatMicros(b.LongestMS*1000), b.Grants, seconds(b.AtS))
}

// A recovery describes an outage of a majority of the nodes, and how soon locking resumed.
type recovery struct {
	SilentS     float64  `json:"silent_s"`      // when the majority stopped replying, since the load began
	BackS       float64  `json:"back_s"`        // when a majority replied again, since the load began
	FirstGrantS *float64 `json:"first_grant_s"` // time from the majority's return to the next grant; nil if none
}

// acquireTarget is the target for the slowest acquire while a minority is
// faulted, excluding time spent waiting for another holder.
const acquireTarget = 300 * time.Millisecond

// addFaults adds the injected faults and their effects to r. It records
// violations for faults that did not take effect and for leases granted without
// a quorum. It returns an error if a temporary file failed.
func (r *report) addFaults(acts []nodes.Played, holds *journal.Journal, s settings, end time.Duration) error {
	need := s.quarantine()
	out := nodes.Outages(acts, len(r.Nodes), need, s.ttl, end)
	if s.flushes() && !s.bestEffort {
		need = s.quarantineFor(s.ttl) // even for durable nodes
		out.Absences = append(out.Absences, nodes.FlushAbsences(acts, need, s.ttl)...)
	}
	outcome, err := measureOutcomes(holds, out, end)
	if err != nil {
		return err
	}
	r.Check.Advice = recoveryAdvice(out, s.length, end)
	r.Outcome = outcome
	r.Outcome.AimFirstGrantS = (max(s.ttl, need) + time.Second).Seconds()
	for _, a := range acts {
		ra := reportAct{Kind: string(a.Fault), LagMS: cli.Millis(a.Lag), BeganS: a.Began.Seconds(), DoneS: a.Done.Seconds(), Proof: a.Proof}
		for _, n := range a.Nodes {
			ra.Nodes = append(ra.Nodes, fmt.Sprint("n", n+1))
		}
		if a.Err != nil {
			ra.Error = a.Err.Error()
			r.Check.addViolation("%v at %.1fs did not take effect and was not tested: %s", a.Act, ra.BeganS, output.OneLine(ra.Error))
		}
		r.Faults = append(r.Faults, ra)
	}
	const most = 5
	unfounded := 0
	for part := range holds.Parts() {
		for _, h := range out.Unfounded(part) {
			unfounded++
			if unfounded <= most {
				r.Check.addViolation("granted without a quorum: %v, called at %v", h, h.Called)
			}
		}
	}
	if unfounded > most {
		r.Check.addViolation("and %d more grants without a quorum", unfounded-most)
	}
	return holds.Err()
}

// recoveryAdvice returns a note if a node that the schedule brings back could not yet vote
// when the load ended. The load was to run for length, and had stopped by end.
func recoveryAdvice(out history.Outages, length, end time.Duration) string {
	if end < length {
		return "" // the verdict says "interrupted"
	}
	for _, a := range out.Absences {
		scheduled := a.Returning < end
		if scheduled && a.Back+a.Quarantine >= length {
			return "recovery not observed: the load ended before all nodes could vote again: increase -d"
		}
	}
	return ""
}

// measureOutcomes computes acquire latencies, the longest gap between grants, and recovery times.
func measureOutcomes(holds *journal.Journal, out history.Outages, end time.Duration) (*outcomes, error) {
	o := &outcomes{Recoveries: []recovery{}, AimBeyondMS: cli.Millis(acquireTarget)}
	grants := journal.NewGrants(nil) // no warning: this spool is small and short-lived
	defer grants.Close()
	for h, took := range holds.Waits() {
		o.Grants++
		grants.Add(h.Acquired)
		b, at := &o.Calm, h.Acquired
		if atFault := out.AtFault(at-took, at); atFault >= out.TooMany() {
			continue
		} else if atFault > 0 {
			b = &o.Minority
		}
		b.Grants++
		if ms := cli.Millis(took); ms > b.LongestMS {
			b.LongestMS, b.AtS = ms, at.Seconds()
		}
	}
	from, to := grants.LongestGap(0, end)
	o.LongestGapS, o.LongestGapFromS = (to - from).Seconds(), from.Seconds()
	for silent, back := range out.Silent {
		if back >= end {
			continue // the outage ended only after the load stopped
		}
		r := recovery{SilentS: silent.Seconds(), BackS: back.Seconds()}
		for at := range grants.Sorted() {
			if at > back {
				r.FirstGrantS = new((at - back).Seconds())
				break
			}
		}
		o.Recoveries = append(o.Recoveries, r)
	}
	return o, cmp.Or(holds.Err(), grants.Err())
}
