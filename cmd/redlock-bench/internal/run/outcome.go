package run

import (
	"fmt"
	"time"

	"github.com/quorumlock/quorumlock/cmd/redlock-bench/internal/output"
	"github.com/quorumlock/quorumlock/internal/cli"
	"github.com/quorumlock/quorumlock/internal/history"
	"github.com/quorumlock/quorumlock/internal/nodes"
)

// reportAct is something that was done to nodes.
type reportAct struct {
	Kind   string   `json:"kind"`
	Nodes  []string `json:"nodes"` // n1 is the first
	LagMS  float64  `json:"lag_ms,omitempty"`
	BeganS float64  `json:"began_s"` // since the load began
	DoneS  float64  `json:"done_s"`
	Proof  string   `json:"proof,omitempty"` // what showed that it had happened
	Error  string   `json:"error,omitempty"` // why it did not
}

// outcomes are what the faults of a drill did to the lock. They are reported and not
// judged: how long something takes is also up to the machine.
type outcomes struct {
	Grants          int            `json:"grants"`
	LongestGapS     float64        `json:"longest_gap_s"` // without a grant
	LongestGapFromS float64        `json:"longest_gap_from_s"`
	Calm            acquireLatency `json:"calm"`              // while no node was at fault
	Minority        acquireLatency `json:"minority"`          // while some were, and a quorum was not
	Recoveries      []recovery     `json:"recoveries"`        // from a majority being silent
	AimBeyondMS     float64        `json:"aim_beyond_ms"`     // of minority
	AimFirstGrantS  float64        `json:"aim_first_grant_s"` // of recoveries
}

// beyond is how long acquires took beyond their waits for holders.
type acquireLatency struct {
	Grants    int     `json:"grants"`
	LongestMS float64 `json:"longest_ms"`
	AtS       float64 `json:"at_s"` // when that was acquired
}

func (b acquireLatency) String() string {
	if b.Grants == 0 {
		return "none"
	}
	return fmt.Sprintf("%s of %d, at %s", cli.FormatMicros(b.LongestMS*1000), b.Grants, seconds(b.AtS))
}

// recovery is a majority that was silent and came back.
type recovery struct {
	SilentS     float64  `json:"silent_s"`
	BackS       float64  `json:"back_s"`
	FirstGrantS *float64 `json:"first_grant_s"` // after that; null if there was none
}

// aimBeyond is how long an acquire is to take at most beyond its wait for a holder
// while a minority is at fault.
const acquireTarget = 300 * time.Millisecond

// take adds to the report what was done to nodes and what that did to the lock, and what is
// wrong with it.
func (r *report) addFaults(acts []nodes.Played, holds []history.Hold, s settings, end time.Duration) {
	need := s.quarantine()
	out := nodes.Outages(acts, len(r.Nodes), need, s.ttl, end)
	r.Outcome = measure(holds, out, end)
	r.Outcome.AimFirstGrantS = (max(s.ttl, need) + time.Second).Seconds()
	for _, a := range acts {
		ra := reportAct{Kind: string(a.Fault), LagMS: cli.Millis(a.Lag), BeganS: a.Began.Seconds(), DoneS: a.Done.Seconds(), Proof: a.Proof}
		for _, n := range a.Nodes {
			ra.Nodes = append(ra.Nodes, fmt.Sprint("n", n+1))
		}
		if a.Err != nil {
			ra.Error = a.Err.Error()
			r.Check.fault("%v at %.1fs did not happen, so this drill says nothing of it: %s", a.Act, ra.BeganS, output.OneLine(ra.Error))
		}
		r.Faults = append(r.Faults, ra)
	}
	const most = 5
	unfounded := out.Unfounded(holds)
	for _, h := range unfounded[:min(most, len(unfounded))] {
		r.Check.fault("granted without a quorum: %v, called at %v", h, h.Called)
	}
	if len(unfounded) > most {
		r.Check.fault("and %d more grants without a quorum", len(unfounded)-most)
	}
}

// measure is what the faults did to the lock, by what was held. It sorts holds.
func measure(holds []history.Hold, out history.Outages, end time.Duration) *outcomes {
	o := &outcomes{Grants: len(holds), Recoveries: []recovery{}, AimBeyondMS: cli.Millis(acquireTarget)}
	for i, took := range history.Waits(holds) {
		b, at := &o.Calm, holds[i].Acquired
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
	from, to := history.LongestGap(holds, 0, end)
	o.LongestGapS, o.LongestGapFromS = (to - from).Seconds(), from.Seconds()
	for silent, back := range out.Silent {
		if back >= end {
			continue // healed after the load
		}
		r := recovery{SilentS: silent.Seconds(), BackS: back.Seconds()}
		for _, h := range holds {
			if after := (h.Acquired - back).Seconds(); after > 0 && (r.FirstGrantS == nil || after < *r.FirstGrantS) {
				r.FirstGrantS = &after
			}
		}
		o.Recoveries = append(o.Recoveries, r)
	}
	return o
}
