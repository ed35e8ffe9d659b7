package storecall

import (
	"context"
	"fmt"
	"runtime"
	"time"
)

// Await calls f in a new goroutine and returns its result. Some stores ignore contexts, so once
// ctx is done, Await waits only for c.Grace and then returns an error wrapping ctx.Err(). In
// that case f keeps running, and [Tracker.Wait] waits for it.
func Await[T any](ctx context.Context, c *Caller, f func(context.Context) (T, error)) (none T, _ error) {
	results := make(chan Result[T], 1)
	c.Begin()
	go func() {
		defer c.End()
		Send(ctx, results, f) // a panic is dropped if Await has returned
	}()
	select {
	case res := <-results:
		return res.Propagate()
	case <-ctx.Done():
	}
	t := c.Clock.NewTimer(c.Grace)
	defer t.Stop()
	select {
	case res := <-results:
		return res.Propagate()
	case <-t.C():
		return none, fmt.Errorf("no reply from store: %w", ctx.Err())
	}
}

// A Result carries a call's return values, panic or Goexit from its goroutine to the one that waits for it.
type Result[T any] struct {
	value    T     // what the call returned
	err      error // the error that the call returned
	broken   bool  // the call panicked or called runtime.Goexit
	panicked any   // the panic value, if any
}

// Send calls f, and sends its return values to results. It reports a panic or Goexit there too.
func Send[T any](ctx context.Context, results chan<- Result[T], f func(context.Context) (T, error)) {
	res := Result[T]{broken: true}
	defer func() {
		res.panicked = recover()
		results <- res
	}()
	res.value, res.err = f(ctx)
	res.broken = false
}

// Propagate returns, panics or exits the goroutine, as the original call did.
func (res Result[T]) Propagate() (T, error) {
	switch {
	case res.panicked != nil:
		panic(res.panicked)
	case res.broken:
		runtime.Goexit()
	}
	return res.value, res.err
}

// AwaitFor makes a store call whose context expires after d. If the call ignores that, it
// soon returns the context's error anyway, and leaves the call running in the background.
func AwaitFor[T any](ctx context.Context, c *Caller, d time.Duration, call func(context.Context) (T, error)) (T, error) {
	ctx, cancel := context.WithTimeout(ctx, d)
	defer cancel()
	return Await(ctx, c, call)
}
