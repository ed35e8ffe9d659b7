package turn

import (
	"math/rand/v2"
	"time"
)

// A Retry describes a failed attempt by a caller that does not wait for a held
// key, but does retry when simultaneous callers split the vote.
type Retry struct {
	N     int           // number of earlier retries
	Took  time.Duration // duration of the attempt
	Left  time.Duration // time until the call's deadline
	Limit time.Duration // total time allowed for the call
	Leads bool          // whether this caller should retry before the others
	Seed  uint64        // source of the jitter
}

// Delay returns the pause before the next attempt. It reports false if too
// little time would remain for that attempt.
//
// The unit of delay starts at the duration of an attempt and doubles with each
// retry. The caller with Leads set waits one to two units, so that the others'
// releases reach the nodes before it retries. The others wait three to six
// units, so that the leading caller finishes before they retry.
func (r Retry) Delay() (time.Duration, bool) {
	unit := min(max(r.Took, 500*time.Microsecond)<<min(r.N, 8), r.Left/8)
	if unit <= 0 {
		return 0, false
	}
	delay := unit + time.Duration(rand.New(rand.NewPCG(r.Seed, 0)).Int64N(int64(unit)))
	if !r.Leads {
		delay *= 3
	}
	return delay, r.Left-delay >= min(max(r.Took, r.Limit/16), r.Limit/8)
}
