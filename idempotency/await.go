package idempotency

import (
	"context"
	"fmt"
	"runtime"
	"sync"
	"time"
)

// gracePeriod returns how long a call still waits for the store after its context
// is done. That is enough for a store that honors contexts to return its own
// result, and short compared with leaseMargin.
func (g *Guard) gracePeriod() time.Duration {
	return min(50*time.Millisecond, leaseMargin(g.config.Lease)/2)
}

// await returns what f returns, or grace after the end of ctx an error that wraps
// ctx's: not every driver heeds a context. Then f goes on in its goroutine, for
// which [Guard.Wait] waits.
func await[T any](ctx context.Context, g *Guard, f func(context.Context) (T, error)) (none T, _ error) {
	came := make(chan callResult[T], 1)
	g.calls.begin()
	go func() {
		defer g.calls.end()
		res := callResult[T]{broken: true}
		defer func() {
			res.panicked = recover() // it is the caller's, and nobody's once that has gone
			came <- res
		}()
		res.value, res.err = f(ctx)
		res.broken = false
	}()
	select {
	case res := <-came:
		return res.propagate()
	case <-ctx.Done():
	}
	t := g.config.Clock.NewTimer(g.gracePeriod())
	defer t.Stop()
	select {
	case res := <-came:
		return res.propagate()
	case <-t.C():
		return none, fmt.Errorf("no answer: %w", ctx.Err())
	}
}

// callResult records how a function call ended.
type callResult[T any] struct {
	value    T
	err      error
	broken   bool // it did not return
	panicked any  // why, unless it ended its goroutine
}

// propagate returns, panics or exits the goroutine, as the original call did.
func (res callResult[T]) propagate() (T, error) {
	switch {
	case res.panicked != nil:
		panic(res.panicked)
	case res.broken:
		runtime.Goexit()
	}
	return res.value, res.err
}

// runAfter runs f after d in a goroutine that [Guard.Wait] waits for. No goroutine
// exists during the delay, so a caller's leak check does not report one.
func (g *Guard) runAfter(ctx context.Context, d time.Duration, f func()) {
	g.calls.begin()
	pause, cancel := context.WithTimeout(ctx, d)
	context.AfterFunc(pause, func() {
		defer g.calls.end()
		defer cancel()
		defer func() { _ = recover() }() // a hook's panic would have been the caller's
		f()
	})
}

// callTracker counts the calls in progress.
type callTracker struct {
	mu   sync.Mutex // guards what follows
	n    int
	none chan struct{} // closed when n comes to 0; nil unless somebody waits
}

func (c *callTracker) begin() {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.n++
}

func (c *callTracker) end() {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.n--; c.n == 0 && c.none != nil {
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

// Wait returns nil as soon as nothing runs and the Guard asks its store for nothing, or the
// error of ctx. It is for the end of a service, before the store's connections are closed: a
// handler may go on whose client has gone, and a call whose context ended while the store was
// silent has not waited for its clean-up. Without it a key may stay in progress for a lease.
func (g *Guard) Wait(ctx context.Context) error { return g.calls.wait(ctx) }
