package redlock

import (
	"context"
	"errors"
	"fmt"
	"testing"
	"time"

	"github.com/quorumlock/quorumlock/internal/harness/bubble"
	"github.com/quorumlock/quorumlock/internal/harness/nodetest"
)

// loneLocker returns a connected Locker with the default times, and its only node.
func loneLocker(t *testing.T) (*Locker, *nodetest.Node) {
	mem, nodes := memNodes(1)
	l := newLocker(t, nodes, Config{Fair: true})
	<-l.ready
	return l, mem[0]
}

// callWithin returns the result of call for a context that ends after d.
func callWithin(t *testing.T, d time.Duration, call func(context.Context) error) error {
	ctx, cancel := context.WithTimeout(t.Context(), d)
	defer cancel()
	return call(ctx)
}

func dropResult[T any](_ T, err error) error { return err }

// callsOnFreeKey returns a call of each kind that waits for the nodes of l.
func callsOnFreeKey(t *testing.T, l *Locker) map[string]func(context.Context) error {
	lease, err := l.Acquire(t.Context(), "extended")
	if err != nil {
		t.Fatal(err)
	}
	token := string(newToken())
	work := func(context.Context, *Lease) error { return errors.New("the function ran") }
	return map[string]func(context.Context) error{
		"TryDo":         func(ctx context.Context) error { return l.TryDo(ctx, "k", work) },
		"Do":            func(ctx context.Context) error { return l.Do(ctx, "k", work) },
		"DoShared":      func(ctx context.Context) error { return l.DoShared(ctx, "k", work) },
		"DoSlot":        func(ctx context.Context) error { return l.DoSlot(ctx, "k", 2, work) },
		"TryAcquireAll": func(ctx context.Context) error { return dropResult(l.TryAcquireAll(ctx, []string{"a", "b"})) },
		"AcquireAll":    func(ctx context.Context) error { return dropResult(l.AcquireAll(ctx, []string{"a", "b"})) },
		"TakeOver":      func(ctx context.Context) error { return dropResult(l.TakeOver(ctx, "k", token)) },
		"Inspect":       func(ctx context.Context) error { return dropResult(l.Inspect(ctx, "k")) },
		"Extend":        func(ctx context.Context) error { return lease.Extend(ctx, 20*time.Second) },
	}
}

// The deadlines are shorter than the NodeTimeout of one node. Alerts depend on ErrNoQuorum.
func TestDeadlineDuringHangOfOnlyNodeIsAlsoNoQuorum(t *testing.T) {
	for _, name := range []string{"TryDo", "Do", "DoShared", "DoSlot", "TryAcquireAll", "AcquireAll", "TakeOver", "Inspect", "Extend"} {
		t.Run(name, func(t *testing.T) {
			bubble.Test(t, func(t *testing.T) {
				l, node := loneLocker(t)
				call := callsOnFreeKey(t, l)[name]
				defer node.Stop()()
				for _, test := range []struct {
					deadline time.Duration
					outage   bool
				}{
					{100 * time.Millisecond, false}, // may be a busy moment
					{time.Second, true},
					{time.Second, true},
					{100 * time.Millisecond, true}, // the hang is known by now
				} {
					err := callWithin(t, test.deadline, call)
					if !errors.Is(err, context.DeadlineExceeded) || errors.Is(err, ErrNoQuorum) != test.outage {
						t.Errorf("deadline of %v: %v; want DeadlineExceeded, with ErrNoQuorum: %t", test.deadline, err, test.outage)
					}
				}
			})
		})
	}
}

// A server that pauses writes accepts new connections, so no single one is silent for long.
func TestDeadlineDuringHangAcrossConnectionsIsAlsoNoQuorum(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		l, node := loneLocker(t)
		time.Sleep(time.Second)
		node.Set(func(b *nodetest.Behaviour) { b.Late = time.Minute })
		time.AfterFunc(400*time.Millisecond, node.Cut)
		err := callWithin(t, 600*time.Millisecond, func(ctx context.Context) error { return dropResult(l.TryAcquire(ctx, "k")) })
		if !errors.Is(err, context.DeadlineExceeded) || !errors.Is(err, ErrNoQuorum) {
			t.Errorf("got %v, want DeadlineExceeded and ErrNoQuorum", err)
		}
		node.Set(func(b *nodetest.Behaviour) { b.Late = 0 })
	})
}

func TestHangOfOnlyNodeReachesAllWaiters(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		l, node := loneLocker(t)
		node.Put("k", string(newToken()), time.Minute)
		errs := make(chan error)
		for range 12 {
			go func() {
				errs <- callWithin(t, 2*time.Second, func(ctx context.Context) error { return dropResult(l.Acquire(ctx, "k")) })
			}()
		}
		time.Sleep(100 * time.Millisecond)
		defer node.Stop()()
		for range 12 {
			if err := <-errs; !errors.Is(err, context.DeadlineExceeded) || !errors.Is(err, ErrNoQuorum) || errors.Is(err, ErrHeld) {
				t.Errorf("got %v, want DeadlineExceeded and ErrNoQuorum, without ErrHeld", err)
			}
		}
	})
}

func TestLocalHolderOutranksHangOfOnlyNode(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		l, node := loneLocker(t)
		if _, err := l.Acquire(t.Context(), "k"); err != nil {
			t.Fatal(err)
		}
		defer node.Stop()()
		callWithin(t, time.Second, func(ctx context.Context) error { return dropResult(l.TryAcquire(ctx, "other")) })
		err := callWithin(t, time.Second, func(ctx context.Context) error { return dropResult(l.Acquire(ctx, "k")) })
		if !errors.Is(err, ErrHeld) || errors.Is(err, ErrNoQuorum) {
			t.Errorf("got %v, want ErrHeld without ErrNoQuorum", err)
		}
	})
}

func TestHolderOnSlowOnlyNodeIsNoOutage(t *testing.T) {
	for deadline := 2 * slowReply; deadline < 4*slowReply; deadline += slowReply / 5 {
		bubble.Test(t, func(t *testing.T) {
			mem, nodes := memNodes(1)
			l := newLocker(t, nodes, Config{})
			<-l.ready
			mem[0].Put("k", string(newToken()), time.Minute)
			mem[0].Set(func(b *nodetest.Behaviour) { b.Lag = slowReply })
			err := callWithin(t, deadline, func(ctx context.Context) error { return dropResult(l.Acquire(ctx, "k")) })
			if !errors.Is(err, ErrHeld) || errors.Is(err, ErrNoQuorum) {
				t.Errorf("deadline of %v: got %v, want ErrHeld without ErrNoQuorum", deadline, err)
			}
		})
	}
}

// Each of these calls spends time on a condition that no reply will change. It must not take
// longer with one node than with three.
func TestLongTimeoutOfOnlyNodeIsNoTimeToWait(t *testing.T) {
	const usual = 500 * time.Millisecond
	for name, prepare := range map[string]func(*testing.T, *Locker, *nodetest.Node) (call func() error, want error){
		"TryAcquireAll with a held key": func(t *testing.T, l *Locker, node *nodetest.Node) (func() error, error) {
			node.Put("b", string(newToken()), time.Minute)
			return func() error { return dropResult(l.TryAcquireAll(t.Context(), []string{"a", "b"})) }, ErrHeld
		},
		"Close without keys on a hung node": func(t *testing.T, l *Locker, node *nodetest.Node) (func() error, error) {
			t.Cleanup(node.Stop())
			callWithin(t, time.Millisecond, func(ctx context.Context) error { return dropResult(l.Inspect(ctx, "k")) })
			return func() error { return l.Close(t.Context()) }, nil
		},
	} {
		t.Run(name, func(t *testing.T) {
			bubble.Test(t, func(t *testing.T) {
				l, node := loneLocker(t)
				call, want := prepare(t, l, node)
				began := time.Now()
				err := call()
				if took := time.Since(began); !errors.Is(err, want) || took > usual {
					t.Errorf("got %v after %v, want %v within %v", err, took, want, usual)
				}
			})
		})
	}
}

func TestSurplusReaderOfOnlyNodeGivesUpSoon(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		l, _ := loneLocker(t)
		writer, err := l.Acquire(t.Context(), "k")
		if err != nil {
			t.Fatal(err)
		}
		errs := make(chan error, MaxReaders+1)
		for range cap(errs) {
			go func() { errs <- dropResult(l.AcquireShared(t.Context(), "k")) }()
		}
		time.Sleep(time.Second)
		writer.Release(t.Context())
		began := time.Now()
		for range cap(errs) {
			err = errors.Join(err, <-errs)
		}
		if took := time.Since(began); !errors.Is(err, ErrTooManyReaders) || took > 2*time.Second {
			t.Errorf("got %v after %v, want ErrTooManyReaders within 2s", err, took)
		}
	})
}

func TestTryAcquireAllWaitsForSlowOnlyNode(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		l, node := loneLocker(t)
		node.Set(func(b *nodetest.Behaviour) { b.Lag = slowReply })
		var keys []string
		for i := range 10 {
			keys = append(keys, fmt.Sprint(i))
		}
		if _, err := l.TryAcquireAll(t.Context(), keys); err != nil {
			t.Error(err)
		}
	})
}
