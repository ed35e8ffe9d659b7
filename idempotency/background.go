package idempotency

import (
	"context"
	"sync"
	"time"
)

// runAfter runs f after d in a goroutine that [Guard.Wait] waits for. No goroutine
// exists during the delay, so a caller's leak check does not report one.
func (g *Guard) runAfter(ctx context.Context, d time.Duration, f func()) {
	g.calls.begin()
	pause, cancel := context.WithTimeout(ctx, d)
	context.AfterFunc(pause, func() {
		defer g.calls.end()
		defer cancel()
		defer func() { _ = recover() }() // no caller is left to recover a hook's panic
		f()
	})
}

// A callTracker counts the calls and background tasks in progress, for [Guard.Wait].
type callTracker struct {
	mu   sync.Mutex    // guards the fields below
	n    int           // calls in progress
	none chan struct{} // closed when n reaches 0; created by the first waiter
}

func (c *callTracker) begin() {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.n++
}

// end counts one call or background task as finished. After the last one, it wakes [Guard.Wait].
func (c *callTracker) end() {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.n--
	if c.n == 0 && c.none != nil {
		close(c.none)
		c.none = nil
	}
}

func (c *callTracker) wait(ctx context.Context) error {
	c.mu.Lock()
	if c.n == 0 {
		c.mu.Unlock()
		return nil
	}
	if c.none == nil {
		c.none = make(chan struct{})
	}
	none := c.none
	c.mu.Unlock()
	select {
	case <-none:
		return nil
	case <-ctx.Done():
		return contextError(ctx)
	}
}

// Wait blocks until the Guard has no executions or store calls in progress. It
// returns the context's error if ctx is done first.
//
// Call Wait during shutdown, before closing the store's connections. An
// execution can outlive its client, and a call that was canceled while the
// store was unresponsive cleans up in the background. Interrupting either can
// leave a key in progress until its lease expires. Wait also waits for the locks
// that pgstore.Hold keeps after an unconfirmed commit.
func (g *Guard) Wait(ctx context.Context) error { return g.calls.wait(ctx) }
