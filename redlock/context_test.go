package redlock

import (
	"context"
	"errors"
	"os"
	"os/signal"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/quorumlock/quorumlock/internal/harness/bubble"
)

// detached is a hand-written context that ignores its parent's Done channel, in
// the manner of context.WithoutCancel.
type detached struct{ context.Context }

func (detached) Done() <-chan struct{} { return nil }

// nilPanicStringer has a String method that panics on a nil receiver.
type nilPanicStringer struct{ name string }

func (u *nilPanicStringer) String() string { return u.name }

// This test avoids synctest, because a bubble cannot wait for signals.
func TestSignalContextDoesNotOutliveLease(t *testing.T) {
	lease := &leaseContext{Context: t.Context()}
	ctx, stop := signal.NotifyContext(lease, os.Interrupt)
	defer stop()
	if mayOutlive(ctx, lease) {
		t.Errorf("mayOutlive(%v) = true, want false", ctx)
	}
}

func TestReentrantAcquireFailsImmediately(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		_, nodes := memNodes(3)
		l := newLocker(t, nodes, Config{KeyPrefix: "p:"})
		view, err := l.WithTTL(time.Second)
		if err != nil {
			t.Fatal(err)
		}
		type userKey struct{}
		nothing := func(context.Context, *Lease) error { return nil }
		checkReentrant := func(ctx context.Context, l *Locker, key string) {
			t.Helper()
			for name, call := range map[string]func() error{
				"Do":         func() error { return l.Do(ctx, key, nothing) },
				"Acquire":    func() error { _, err := l.Acquire(ctx, key); return err },
				"TryAcquire": func() error { _, err := l.TryAcquire(ctx, key); return err },
			} {
				began := time.Now()
				if err := call(); !errors.Is(err, ErrHeld) || !strings.Contains(err.Error(), "re-entrant") || time.Since(began) > 0 {
					t.Errorf("%s: after %v: %v", name, time.Since(began), err)
				}
			}
		}
		later := make(chan error, 1)
		err = l.Do(context.Background(), "a", func(ctx context.Context, lease *Lease) error {
			checkReentrant(ctx, l, "a")
			checkReentrant(ctx, view, "a")
			checkReentrant(lease.Context(), l, "a")
			checkReentrant(struct{ context.Context }{ctx}, l, "a")
			deadline, cancel := context.WithTimeout(context.WithValue(ctx, userKey{}, "y"), time.Hour)
			defer cancel()
			checkReentrant(deadline, l, "a")
			if err := view.Do(deadline, "b", func(ctx context.Context, _ *Lease) error {
				checkReentrant(ctx, l, "a")
				checkReentrant(ctx, l, "b")
				return nil
			}); err != nil {
				t.Error(err)
			}
			// A context value whose String method panics must not affect the
			// call.
			if lease, err := l.TryAcquire(context.WithValue(ctx, userKey{}, (*nilPanicStringer)(nil)), "c"); err != nil {
				t.Error(err)
			} else {
				lease.Release(ctx)
			}
			own, end := context.WithTimeout(detached{ctx}, time.Hour)
			defer end()
			if _, err := l.TryAcquire(own, "a"); !errors.Is(err, ErrHeld) || errors.Is(err, errReentrant) {
				t.Errorf("detached context: got %v, want ErrHeld without errReentrant", err)
			}
			// A job whose context outlives the lease waits like any other
			// caller.
			outliving, stop := context.WithTimeout(context.WithoutCancel(ctx), time.Hour)
			go func() { defer stop(); later <- l.Do(outliving, "a", nothing) }()
			time.Sleep(time.Second)
			short, stopShort := context.WithTimeout(context.WithoutCancel(ctx), time.Second)
			defer stopShort()
			if err := l.Do(short, "a", nothing); !errors.Is(err, context.DeadlineExceeded) || !strings.Contains(err.Error(), "re-entrant") {
				t.Errorf("WithoutCancel context: got %v, want DeadlineExceeded with a re-entrancy hint", err)
			}
			return nil
		})
		if err != nil {
			t.Error(err)
		}
		if err := <-later; err != nil {
			t.Errorf("job that outlives the lease: %v", err)
		}
	})
}

// countingStringer counts the calls of its String method, which in an application could block.
type countingStringer struct{ calls int }

func (s *countingStringer) String() string {
	s.calls++
	return ".WithoutCancel"
}

func TestNestedAcquireFormatsNoValueOfItsContext(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		_, nodes := memNodes(3)
		l := newLocker(t, nodes, Config{})
		type sessionKey struct{}
		session := new(countingStringer)
		err := l.Do(t.Context(), "a", func(ctx context.Context, _ *Lease) error {
			ctx, cancel := context.WithTimeout(context.WithValue(ctx, sessionKey{}, session), time.Second)
			defer cancel()
			_, err := l.Acquire(ctx, "a")
			return err
		})
		if !errors.Is(err, errReentrant) || errors.Is(err, context.DeadlineExceeded) || session.calls != 0 {
			t.Errorf("got error %v after %d calls of String, want an immediate refusal and no call", err, session.calls)
		}
	})
}

func TestLeaseContextIsCanceledBeforeExpiry(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		_, nodes := memNodes(3)
		var lost []LostEvent
		l := newLocker(t, nodes, Config{TTL: time.Second, Trace: &Trace{Lost: func(e LostEvent) { lost = append(lost, e) }}})
		lease := acquire(t, l, "k")
		began := time.Now()
		ctx := lease.Context()
		child, cancel := context.WithCancel(ctx)
		defer cancel()
		<-child.Done()
		if took := time.Since(began); took > 988*time.Millisecond || took < 950*time.Millisecond {
			t.Errorf("context was canceled after %v, want 950ms to 988ms (the validity)", took)
		}
		if err := context.Cause(ctx); !errors.Is(err, ErrLost) {
			t.Errorf("cause %v, want ErrLost", err)
		}
		if lease.Remaining() != 0 {
			t.Errorf("got remaining %v after the context was canceled, want 0", lease.Remaining())
		}
		synctest.Wait()
		if len(lost) != 1 || lost[0].Key != "k" || !errors.Is(lost[0].Err, ErrLost) {
			t.Errorf("traced %v", lost)
		}
	})
}

func TestLeaseContextInheritsValuesButNotCancellation(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		_, nodes := memNodes(3)
		l := newLocker(t, nodes, Config{})
		type key struct{}
		ctx, cancel := context.WithCancel(context.WithValue(t.Context(), key{}, "v"))
		lease, err := l.Acquire(ctx, "k")
		if err != nil {
			t.Fatal(err)
		}
		cancel()
		if lease.Context().Value(key{}) != "v" || lease.Context().Err() != nil {
			t.Error("lease context lost its values, or was canceled with Acquire's context")
		}
		lease.Release(t.Context())
		if err := context.Cause(lease.Context()); !errors.Is(err, ErrReleased) {
			t.Errorf("cause %v, want ErrReleased", err)
		}
	})
}
