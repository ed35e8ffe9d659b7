package idempotency

import (
	"context"
	"fmt"
	"runtime"
	"time"
)

// replyGrace returns how long to keep waiting for a store call after its context is done. That is
// enough for a store that honors contexts to return its own result, and short beside leaseMargin.
func (g *Guard) replyGrace() time.Duration {
	return min(50*time.Millisecond, leaseMargin(g.config.Lease)/2)
}

// await calls f in a new goroutine and returns its result. Some drivers ignore contexts, so once
// ctx is done, await waits only for replyGrace and then returns an error wrapping ctx.Err(). In
// that case f keeps running, and [Guard.Wait] waits for it.
func await[T any](ctx context.Context, g *Guard, f func(context.Context) (T, error)) (none T, _ error) {
	results := make(chan callResult[T], 1)
	g.calls.begin()
	go func() {
		defer g.calls.end()
		sendResult(ctx, results, f) // a panic is dropped if await has returned
	}()
	select {
	case res := <-results:
		return res.propagate()
	case <-ctx.Done():
	}
	t := g.config.Clock.NewTimer(g.replyGrace())
	defer t.Stop()
	select {
	case res := <-results:
		return res.propagate()
	case <-t.C():
		return none, fmt.Errorf("no reply from store: %w", ctx.Err())
	}
}

// A callResult carries a call's return values, panic or Goexit from its goroutine to the one that waits for it.
type callResult[T any] struct {
	value    T     // what the call returned
	err      error // the error that the call returned
	broken   bool  // the call panicked or called runtime.Goexit
	panicked any   // the panic value, if any
}

// sendResult calls f, and sends its return values to results. It reports a panic or Goexit there too.
func sendResult[T any](ctx context.Context, results chan<- callResult[T], f func(context.Context) (T, error)) {
	res := callResult[T]{broken: true}
	defer func() {
		res.panicked = recover()
		results <- res
	}()
	res.value, res.err = f(ctx)
	res.broken = false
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
