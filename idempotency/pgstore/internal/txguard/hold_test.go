package txguard_test

import (
	"context"
	"errors"
	"io"
	"testing"
	"time"

	"github.com/quorumlock/quorumlock/idempotency"
	"github.com/quorumlock/quorumlock/idempotency/pgstore"
	"github.com/quorumlock/quorumlock/internal/guardcall"
	"github.com/quorumlock/quorumlock/internal/harness/bubble"
	"github.com/quorumlock/quorumlock/redlock"
	"github.com/quorumlock/quorumlock/redlocktest"
)

// A holdFixture is a Guard and two Lockers on the same nodes.
type holdFixture struct {
	db            *fakeDB
	guard         *idempotency.Guard
	nodes         redlocktest.Nodes
	locker, other *redlock.Locker
}

func testHold(t *testing.T, test func(*testing.T, *holdFixture)) {
	bubble.Test(t, func(t *testing.T) {
		f := &holdFixture{db: new(fakeDB), nodes: redlocktest.NewNodes(3)}
		f.locker = f.nodes.Locker(t, redlock.Config{})
		f.other = f.nodes.Locker(t, redlock.Config{})
		f.guard = f.db.guard(t, idempotency.Config{})
		test(t, f)
	})
}

// operate calls fn in an operation that holds the keys a and b.
func (f *holdFixture) operate(t *testing.T, fn func(context.Context) error) error {
	return operate(t.Context(), f.guard, func(ctx context.Context) error {
		_, err := pgstore.Hold(ctx, f.locker, "b", "a")
		wantError(t, err, nil)
		return fn(ctx)
	})
}

// tryKey returns the result of another client's attempt to lock key.
func (f *holdFixture) tryKey(key string) error {
	return f.other.TryDo(context.Background(), key, func(context.Context, *redlock.Lease) error { return nil })
}

func (f *holdFixture) occupy(t *testing.T, key string) {
	_, err := f.other.AcquireAll(t.Context(), []string{key})
	wantError(t, err, nil)
}

func TestHoldRenewsUntilCommitHasEnded(t *testing.T) {
	testHold(t, func(t *testing.T, f *holdFixture) {
		f.db.commit = func(context.Context) error {
			time.Sleep(25 * time.Second)
			wantError(t, f.tryKey("a"), redlock.ErrHeld)
			return nil
		}
		wantError(t, operate(t.Context(), f.guard, func(ctx context.Context) error {
			ctx, cancel := context.WithTimeout(ctx, time.Second) // limits only the wait
			defer cancel()
			leases, err := pgstore.Hold(ctx, f.locker, "b", "a")
			time.Sleep(25 * time.Second)
			if leases["a"].Remaining() == 0 || leases["b"].Remaining() == 0 {
				t.Errorf("got %v, want two valid leases", leases)
			}
			return err
		}), nil)
		wantError(t, f.tryKey("a"), nil)
	})
}

func TestFailedHoldLeavesTransactionUsable(t *testing.T) {
	testHold(t, func(t *testing.T, f *holdFixture) {
		f.occupy(t, "b")
		wantError(t, operate(t.Context(), f.guard, func(ctx context.Context) error {
			_, err := pgstore.Hold(ctx, f.locker.WithMaxWait(time.Second), "a", "b")
			wantError(t, err, redlock.ErrHeld)

			short, cancel := context.WithTimeout(ctx, time.Second)
			defer cancel()
			_, err = pgstore.Hold(short, f.locker, "b")
			wantError(t, err, redlock.ErrHeld)
			wantError(t, err, context.DeadlineExceeded)
			if errors.Is(err, context.Canceled) {
				t.Errorf("a deadline was reported as %v", err)
			}
			_, err = pgstore.Hold(short, f.locker, "a")
			wantError(t, err, context.DeadlineExceeded)

			_, err = pgstore.Hold(ctx, f.locker)
			wantError(t, err, redlock.ErrInvalid)
			_, err = pgstore.Hold(ctx, (*redlock.Locker)(nil), "a")
			wantError(t, err, idempotency.ErrInvalid)

			_, err = pgstore.Hold(ctx, f.locker, "a")
			return err
		}), nil)
		f.db.wantEvents(t, "commit")
	})
}

func TestLostLeaseCancelsOperation(t *testing.T) {
	for _, result := range []error{nil, guardcall.ErrReject, io.EOF} {
		testHold(t, func(t *testing.T, f *holdFixture) {
			wantError(t, f.operate(t, func(ctx context.Context) error {
				pgstore.AfterCommit(ctx, f.db.logging("after"))
				f.nodes.Lose("b")
				<-ctx.Done()
				wantError(t, context.Cause(ctx), redlock.ErrLost)
				time.Sleep(time.Second)
				f.db.wantOpen(t, 0)
				wantError(t, f.tryKey("a"), redlock.ErrHeld) // until the operation returns
				return result
			}), redlock.ErrLost)
			f.db.wantEvents(t, "rollback")
			wantError(t, f.tryKey("a"), nil)
		})
	}
}

func TestLostLeaseMattersUntilCommitIsSent(t *testing.T) {
	testHold(t, func(t *testing.T, f *holdFixture) {
		lose := func() {
			f.nodes.Lose("a")
			time.Sleep(20 * time.Second)
			wantError(t, f.tryKey("a"), nil)
		}
		f.db.complete = lose
		wantError(t, f.operate(t, succeed), redlock.ErrLost)

		f.db.complete = nil
		f.db.commit = func(context.Context) error {
			lose()
			return nil
		}
		wantError(t, f.operate(t, succeed), nil)
		f.db.wantEvents(t, "rollback commit")
	})
}

func TestCloseWaitsForUncertainCommit(t *testing.T) {
	testHold(t, func(t *testing.T, f *holdFixture) {
		f.db.commit = failWith(io.EOF)
		wantError(t, f.operate(t, succeed), idempotency.ErrUnknown)
		closed := make(chan error)
		go func() { closed <- f.locker.Close(t.Context()) }()
		time.Sleep(4 * time.Second)
		wantError(t, f.tryKey("a"), redlock.ErrHeld)
		wantError(t, <-closed, nil)
		wantError(t, f.tryKey("a"), nil)
	})
}

func TestHoldMistakesTakeNoLock(t *testing.T) {
	testHold(t, func(t *testing.T, f *holdFixture) {
		var finished context.Context
		misuse := func(ctx context.Context) error {
			_, err := pgstore.Hold(ctx, loggingLocker{f.db}, "c")
			wantError(t, err, idempotency.ErrInvalid)
			return nil
		}
		wantError(t, operate(t.Context(), f.guard, func(ctx context.Context) error {
			finished = context.WithoutCancel(ctx)
			return nil
		}), nil)
		misuse(t.Context())
		misuse(finished)
		wantError(t, f.operate(t, misuse), idempotency.ErrInvalid)
		f.db.keepsSnapshot = true
		wantError(t, operate(t.Context(), f.guard, misuse), idempotency.ErrInvalid)
		f.db.wantEvents(t, "commit rollback rollback")
	})
}

func TestWaitingHoldExcludesSecondAndEndsWithOperation(t *testing.T) {
	testHold(t, func(t *testing.T, f *holdFixture) {
		f.occupy(t, "b")
		waited := make(chan error)
		wantError(t, operate(t.Context(), f.guard, func(ctx context.Context) error {
			go func() {
				_, err := pgstore.Hold(context.WithoutCancel(ctx), f.locker, "a", "b")
				waited <- err
			}()
			time.Sleep(time.Second)
			_, err := pgstore.Hold(ctx, f.locker, "c")
			return err
		}), idempotency.ErrInvalid)
		wantError(t, <-waited, context.Canceled)
		wantError(t, f.tryKey("a"), nil)
	})
}

func TestHoldContainsPanicsOfLockerHooks(t *testing.T) {
	testHold(t, func(t *testing.T, f *holdFixture) {
		f.locker = f.nodes.Locker(t, redlock.Config{Trace: &redlock.Trace{Released: func(redlock.ReleaseEvent) { panic("released") }}})
		wantError(t, f.operate(t, succeed), nil)

		f.locker = f.nodes.Locker(t, redlock.Config{Trace: &redlock.Trace{Acquired: func(redlock.AcquireEvent) { panic("acquired") }}})
		defer func() {
			if p := recover(); p != "acquired" {
				t.Errorf("the operation's goroutine recovered %v, want the hook's panic", p)
			}
			f.db.wantEvents(t, "commit rollback")
		}()
		f.operate(t, succeed)
	})
}
