// Package storecall makes a guard's calls to its store. It limits their time even if the store
// ignores contexts, retries and traces them, and counts those in progress for Guard.Wait.
package storecall

import (
	"context"
	"time"

	"github.com/quorumlock/quorumlock/clock"
)

// A Caller makes store calls. A copy may have other settings, and shares the Tracker.
type Caller struct {
	*Tracker
	Clock clock.Clock

	// Grace is how long to keep waiting for a call after its context is done, so that a store that
	// honors contexts can return its own result.
	Grace time.Duration

	// Trace reports a finished call.
	Trace func(ctx context.Context, operation, step string, tries int, elapsed time.Duration, err error)
}

// A Policy limits the number of tries and the total duration of a store call.
type Policy struct {
	Tries   int           // maximum number of tries, including the first
	Timeout time.Duration // time limit for all tries together
}

// Do performs a store call, which is safe to repeat. It retries within the limits of p until
// the call succeeds or the store rejects it (see IsReply). If no try gets such a reply, the
// error wraps ErrStoreUnavailable, or the context's error if ctx is done.
func (c *Caller) Do(ctx context.Context, operation, name string, p Policy, call func(context.Context) error) error {
	_, err := Query(ctx, c, operation, name, p, func(ctx context.Context) (struct{}, error) { return struct{}{}, call(ctx) })
	return err
}

// Query performs a store call with the retries of p, traces it, and returns its value. A try
// that timed out may still finish, so tries must not return values through a shared variable.
func Query[T any](ctx context.Context, c *Caller, operation, name string, p Policy, call func(context.Context) (T, error)) (T, error) {
	begun := c.Clock.Now()
	pause := p.Timeout / 64 // between two tries; it quadruples after each
	for try := 1; ; try++ {
		left := p.Timeout - c.Clock.Now().Lower(begun)
		if try < p.Tries {
			left /= 2 // leave time for the remaining tries if the reply is lost
		}
		reply, err := AwaitFor(ctx, c, left, call)
		if err != nil && !IsReply(err) && try < p.Tries &&
			c.Clock.Now().Lower(begun)+pause < p.Timeout && clock.Sleep(ctx, c.Clock, pause) == nil {
			pause *= 4
			continue
		}
		c.Trace(ctx, operation, name, try, c.Clock.Now().Lower(begun), err)
		return reply, Wrap(ctx, name, err)
	}
}
