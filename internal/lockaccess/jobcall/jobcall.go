// Package jobcall keeps the state that the attempts to run one tick of a job share.
package jobcall

import (
	"errors"
	"maps"
	"slices"
	"sync"

	"github.com/quorumlock/quorumlock/clock"
	"github.com/quorumlock/quorumlock/internal/stored"
)

// ErrUnknown ends a call: no retry could find out more.
var ErrUnknown = errors.New("cannot tell whether the tick has run")

// A Call is a call of jobs.Once or jobs.Ensure together with its retries. It is safe for
// concurrent use.
type Call struct {
	Begun clock.Instant

	mu        sync.Mutex    // guards the fields below
	open      clock.Instant // when a majority last showed that the tick had not run; at first Begun
	abandoned []string
	locks     map[string]string // see AbandonLock
}

// New returns a Call that begins now.
func New(now clock.Instant) *Call { return &Call{Begun: now, open: now} }

// maxGap is the longest time between readings in which no record can expire unseen. It
// allows for clocks whose rates differ by 5%.
const maxGap = stored.JobRetention * 95 / 100

// ConfirmOpen notes that a reading, from start to end, showed no run of the call's tick. It
// reports false if that proves nothing, because the record of a run could have expired.
func (c *Call) ConfirmOpen(start, end clock.Instant) bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	if end.Upper(c.open) >= maxGap {
		return false
	}
	c.open = start
	return true
}

// maxAbandoned limits the memory of a call whose writes keep failing.
const maxAbandoned = 1024

// Abandon notes that the nodes may have a record with the given ID, but that the job did
// not start and never will under that record.
func (c *Call) Abandon(id string) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.abandoned = append(c.abandoned[max(0, len(c.abandoned)-maxAbandoned):], id)
}

// Abandoned returns the IDs that were last passed to Abandon.
func (c *Call) Abandoned() []string {
	c.mu.Lock()
	defer c.mu.Unlock()
	return slices.Clone(c.abandoned)
}

// AbandonLock notes the token of a lock on key under which the job has not run and never
// will. Its release may fail, and a retry must not take it for another call's.
func (c *Call) AbandonLock(key, token string) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.locks == nil {
		c.locks = make(map[string]string)
	}
	c.locks[key] = token
}

// AbandonedLocks returns the token that was last passed to AbandonLock with each key.
func (c *Call) AbandonedLocks() map[string]string {
	c.mu.Lock()
	defer c.mu.Unlock()
	return maps.Clone(c.locks)
}
