package jobcall

import (
	"maps"
	"sync"
	"time"

	"github.com/quorumlock/quorumlock/clock"
)

// maxRetryDelay limits the time in which a call counts as a retry. With a hold that is close
// to the period, the next tick would otherwise often count as one.
const maxRetryDelay = 10 * time.Minute

// Retries tells the retries of failed calls from the calls for a new tick. Ticks are more
// than a hold apart, so a call that follows a failure sooner is a retry. The zero value is
// ready to use, and safe for concurrent use.
//
// A failure is kept even after a retry has ended, because other goroutines may still be
// retrying.
type Retries struct {
	mu       sync.Mutex // guards the fields below
	failures map[string]failure
	sweepAt  int   // the number of failures at which the old ones are deleted
	only     *Call // see JoinAll
}

type failure struct {
	call   *Call
	at     clock.Instant
	window time.Duration
}

func (f failure) isRecent(now clock.Instant) bool { return now.Lower(f.at) < f.window }

// JoinAll makes all later calls retries of one that begins now, however far apart they are.
// It is for a process that exists for one tick of one job.
func (r *Retries) JoinAll(now clock.Instant) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.only = New(now)
}

// Joined returns the call that JoinAll began, or nil.
func (r *Retries) Joined() *Call {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.only
}

// Begin returns the call for key that has recently failed, or else a new one.
func (r *Retries) Begin(key string, now clock.Instant) *Call {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.only != nil {
		return r.only
	}
	if f, ok := r.failures[key]; ok && f.isRecent(now) {
		return f.call
	}
	delete(r.failures, key)
	return New(now)
}

// Fail notes that an attempt of c has failed, and may be retried.
func (r *Retries) Fail(key string, c *Call, hold time.Duration, now clock.Instant) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.failures == nil {
		r.failures = make(map[string]failure)
	}
	if len(r.failures) >= r.sweepAt {
		maps.DeleteFunc(r.failures, func(_ string, f failure) bool { return !f.isRecent(now) })
		r.sweepAt = 2 * len(r.failures)
	}
	if f, ok := r.failures[key]; ok && f.isRecent(now) && c.Begun.Lower(f.call.Begun) > 0 {
		c = f.call // either may be retried next, and the earlier one skips more
	}
	r.failures[key] = failure{c, now, min(hold, maxRetryDelay)}
}
