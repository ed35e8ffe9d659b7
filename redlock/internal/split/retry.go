package split

import (
	"math/rand/v2"
	"slices"
	"time"

	"github.com/quorumlock/quorumlock/quorum"
)

// A Retry describes a failed attempt, from which [Retry.Delay] computes the pause before the next.
type Retry struct {
	Votes, Previous Observations  // Votes are this attempt's; Previous are the call's previous attempt's, or nil
	Split           bool          // the vote was split; if false, no competitor is retrying
	N               int           // number of earlier retries
	Took            time.Duration // duration of the attempt
	Left            time.Duration // time until the call's deadline
	Limit           time.Duration // total time allowed for the call
	Now             time.Time     // the current wall time, used only to seed the jitter
}

// grantBits is the number of low bits of the jitter's seed that record which nodes granted.
const grantBits = 15

// Delay returns the pause before the next attempt. It reports false if too little time would remain for
// that attempt.
//
// The unit of delay starts at the duration of an attempt and doubles with each retry. The leading
// caller waits one to two units, so that the others' releases reach the nodes before it retries. The
// others wait three to six units, so that the leading caller finishes before they retry.
func (r Retry) Delay() (time.Duration, bool) {
	unit := min(max(r.Took, 500*time.Microsecond)<<min(r.N, 8), r.Left/8)
	if unit <= 0 {
		return 0, false
	}
	leads, granted := r.leads()
	// The seed differs between competitors, and is reproducible under a simulated clock.
	seed := uint64(r.Now.UnixNano())<<grantBits | granted
	delay := unit + time.Duration(rand.New(rand.NewPCG(seed, 0)).Int64N(int64(unit)))
	if r.Split && !leads {
		delay *= 3
	}
	// Reserve as much time for the next attempt as this one took. The floor avoids starting one just
	// before the deadline, where it would time out. The cap keeps one wait for a slow node from ruling
	// out a retry. The fractions are arbitrary.
	return delay, r.Left-delay >= min(max(r.Took, r.Limit/16), r.Limit/8)
}

// leads reports whether this caller should retry before its competitors. The leader
// is the caller that got the grant of the lowest-numbered node that voted. A node is
// skipped if its token also appeared in the previous attempt, because that token is
// not a competitor's. leads also returns the granting nodes as a bit set.
func (r Retry) leads() (leads bool, granted uint64) {
	for i, v := range slices.Backward(r.Votes) {
		switch {
		case v.Vote == quorum.Granted:
			leads, granted = true, granted|1<<i
		case v.Vote == quorum.Denied && !r.Previous.hasHolder(v.Holder):
			leads = false
		}
	}
	return leads, granted
}

// A Verdict is the result of [Judge]: whether to try the key again, and if not, why.
type Verdict int

const (
	Again     Verdict = iota // another call may find the key free
	Taken                    // one lease has the key on a majority
	Undecided                // no lease is known to have a majority, and more calls would not help
)

// maxCalls is the number of failed calls after which Judge stops returning Again.
const maxCalls = 8

// Judge decides whether to repeat a TryAcquire that has failed, perhaps with a split vote that
// outlasted its node timeout. n is the number of earlier failed calls, and previous the votes of the
// last of them. held means that the error was ErrHeld. The votes must name only holders that are
// leases.
func Judge(n int, held bool, votes, previous Observations) Verdict {
	// Stop if no holder is new: a lock token that was seen before belongs to an earlier lease, and
	// retrying until its keys expire would repeat that holder's work.
	final := n == maxCalls-1 || !votes.HasNewHolder(previous)

	// With a node down, an attempt can have keys on a majority and still fail because of one
	// quarantine. Try again, to see whether that holder remains.
	degraded := slices.ContainsFunc(votes, func(v Observation) bool { return v.Vote == quorum.Unsent })
	won := held && hasMajority(len(votes), func(i int) (string, bool) { return votes[i].Holder, votes[i].Holder != "" })
	switch {
	case won && (final || !degraded):
		return Taken
	case final:
		return Undecided
	}
	return Again
}
