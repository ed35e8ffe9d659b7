package txguard

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"time"

	"github.com/quorumlock/quorumlock/internal/storecall"
	"github.com/quorumlock/quorumlock/internal/txscope"
)

// heldLocks keeps the locks of pgstore.Hold, by suspending the Locker.DoAll call that took them in a goroutine.
type heldLocks struct {
	leases  context.Context                 // canceled when the lease of any lock ends
	resume  chan struct{}                   // closed to let the suspended Locker.DoAll release the locks and return
	result  chan storecall.Result[struct{}] // receives the error or panic of the Locker.DoAll that holds the locks
	watcher sync.WaitGroup                  // tracks the goroutine that cancels the operation if a lock is lost
}

// acquireLocks calls lock and waits until it holds the locks, or ctx or operation is done. Neither
// context affects the locks afterward. If it succeeds, the caller must call release.
func acquireLocks(ctx, operation context.Context, lock txscope.LockFunc) (*heldLocks, error) {
	if ctx.Err() != nil {
		return nil, storecall.ContextError(ctx)
	}
	detached, cancel := context.WithCancelCause(context.WithoutCancel(ctx))
	wait := lockContext{Context: detached, caller: ctx}
	h := &heldLocks{resume: make(chan struct{}), result: make(chan storecall.Result[struct{}], 1)}
	granted := make(chan context.Context, 1)
	go storecall.Send(wait, h.result, func(ctx context.Context) (struct{}, error) {
		defer cancel(nil)
		return struct{}{}, lock(ctx, func(leases context.Context) {
			granted <- leases
			<-h.resume
		})
	})
	select {
	case h.leases = <-granted:
		return h, nil
	case res := <-h.result:
		return nil, acquireError(res, errNotLocked)
	case <-ctx.Done():
		cancel(context.Cause(ctx))
	case <-operation.Done():
		cancel(context.Cause(operation))
	}
	close(h.resume) // the locks may just have been granted
	return nil, acquireError(<-h.result, storecall.ContextError(wait))
}

var errNotLocked = errors.New("pgstore: Hold: DoAll returned without calling its function")

// acquireError returns the error of a Locker.DoAll that got no locks for pgstore.Hold, or else fallback.
func acquireError(res storecall.Result[struct{}], fallback error) error {
	if _, err := res.Propagate(); err != nil {
		return err
	}
	return fallback
}

// check returns an error if a lease has ended. A Locker reads the clock for this, so check also
// detects an expiry during a pause of the process.
func (h *heldLocks) check() (err error) {
	defer func() {
		if p := recover(); p != nil { // in the Locker's hook for lost leases
			err = fmt.Errorf("%w: panic: %v", txscope.ErrLockEnded, p)
		}
	}()
	if h.leases.Err() == nil {
		return nil
	}
	return fmt.Errorf("%w: %w", txscope.ErrLockEnded, context.Cause(h.leases))
}

// watch calls cancel if a lease ends before operation is done.
func (h *heldLocks) watch(operation context.Context, cancel context.CancelCauseFunc) {
	h.watcher.Go(func() {
		select {
		case <-h.leases.Done():
			cancel(h.check())
		case <-operation.Done():
		}
	})
}

// release releases the locks. It ignores the result, which cannot change that of the transaction.
func (h *heldLocks) release() {
	close(h.resume)
	<-h.result
	h.watcher.Wait()
}

// A lockContext is the context of Locker.DoAll in pgstore.Hold. Hold's context cancels it only during the wait.
type lockContext struct {
	context.Context
	caller context.Context // the context passed to pgstore.Hold; supplies the deadline and the error
}

// Deadline returns the caller's deadline, by which a Locker paces its attempts.
func (c lockContext) Deadline() (time.Time, bool) { return c.caller.Deadline() }

// Err prefers the error of Hold's context, so that a deadline is not reported as a cancellation.
func (c lockContext) Err() error {
	err := c.Context.Err()
	if err != nil && c.caller.Err() != nil {
		return c.caller.Err()
	}
	return err
}
