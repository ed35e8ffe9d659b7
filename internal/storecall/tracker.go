package storecall

import (
	"context"
	"sync"
	"time"
)

// A Tracker counts a Guard's executions, store calls and background tasks, so that Wait can wait
// for all of them. It is safe for concurrent use.
type Tracker struct {
	mu   sync.Mutex    // guards the fields below
	n    int           // calls in progress
	none chan struct{} // closed when n reaches 0; created by the first waiter
}

// Begin counts a call or background task, until End.
func (t *Tracker) Begin() {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.n++
}

// End counts one call or background task as finished. After the last one, it wakes Wait.
func (t *Tracker) End() {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.n--
	if t.n == 0 && t.none != nil {
		close(t.none)
		t.none = nil
	}
}

// Wait blocks until nothing is in progress, or ctx is done.
func (t *Tracker) Wait(ctx context.Context) error {
	t.mu.Lock()
	if t.n == 0 {
		t.mu.Unlock()
		return nil
	}
	if t.none == nil {
		t.none = make(chan struct{})
	}
	none := t.none
	t.mu.Unlock()
	select {
	case <-none:
		return nil
	case <-ctx.Done():
		return ContextError(ctx)
	}
}

// After runs f after d in a goroutine that Wait waits for. No goroutine
// exists during the delay, so a caller's leak check does not report one.
func (t *Tracker) After(ctx context.Context, d time.Duration, f func()) {
	t.Begin()
	pause, cancel := context.WithTimeout(ctx, d)
	context.AfterFunc(pause, func() {
		defer t.End()
		defer cancel()
		defer func() { _ = recover() }() // no caller is left to recover a hook's panic
		f()
	})
}
