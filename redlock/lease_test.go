package redlock

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/quorumlock/quorumlock/clock"
	"github.com/quorumlock/quorumlock/internal/harness/bubble"
	"github.com/quorumlock/quorumlock/internal/harness/nodetest"
)

func acquire(t testing.TB, l *Locker, key string) *Lease {
	t.Helper()
	lease, err := l.TryAcquire(t.Context(), key)
	if err != nil {
		t.Fatal(err)
	}
	return lease
}

// deleteAllKeys deletes all keys on the given nodes.
func deleteAllKeys(mem []*nodetest.Node) {
	for _, n := range mem {
		for _, key := range n.Keys() {
			n.Delete(key)
		}
	}
}

// A nil or zero Lease behaves like one that is not held, so its methods are
// safe to call even if the caller ignored the error from acquiring it.
func TestNilAndZeroLeasesAreNotHeld(t *testing.T) {
	for name, l := range map[string]*Lease{"nil": nil, "zero": new(Lease)} {
		t.Run(name, func(t *testing.T) {
			if l.Key() != "" || l.Token() != "" || l.Fence() != 0 || l.Remaining() != 0 || !l.Until().IsZero() {
				t.Error("an accessor returned a nonzero value")
			}
			l.KeepAlive()
			for _, err := range []error{l.Release(t.Context()), l.Extend(t.Context(), time.Second), context.Cause(l.Context())} {
				if !errors.Is(err, ErrInvalid) {
					t.Errorf("got %v, want ErrInvalid", err)
				}
			}
			if l.Context().Err() == nil {
				t.Error("lease context is not canceled")
			}
			if text := fmt.Sprintf("%v %#v %v", l, l, l.LogValue()); !strings.Contains(text, "lease") {
				t.Error(text)
			}
		})
	}
	bubble.Test(t, func(t *testing.T) {
		mem, nodes := memNodes(3)
		l := newLocker(t, nodes, Config{})
		putForeignLock(mem)
		lease, err := l.TryAcquire(t.Context(), "k")
		if lease != nil || !errors.Is(err, ErrHeld) {
			t.Errorf("%v, %v", lease, err)
		}
	})
}

func TestLeaseValidityAfterSuspendOrClockStep(t *testing.T) {
	for _, c := range []struct {
		name string
		do   func(c *clock.Skewed)
		held bool
	}{
		{"suspend beyond the validity", func(c *clock.Skewed) { c.Suspend(time.Hour) }, false},
		{"short suspend", func(c *clock.Skewed) { c.Suspend(time.Second) }, true},
		{"wall clock an hour forward", func(c *clock.Skewed) { c.Step(time.Hour) }, false},
		{"wall clock an hour back", func(c *clock.Skewed) { c.Step(-time.Hour) }, true},
	} {
		t.Run(c.name, func(t *testing.T) {
			bubble.Test(t, func(t *testing.T) {
				mem, nodes := memNodes(3)
				skewed := NewClock(1)
				l := newLocker(t, nodes, Config{Clock: skewed})
				lease := acquire(t, l, "k")
				ctx := lease.Context()
				before := lease.Remaining()
				c.do(skewed)
				if held := ctx.Err() == nil; held != c.held {
					t.Errorf("Context().Err() reports held = %v", held)
				}
				if held := lease.Remaining() > 0; held != c.held {
					t.Errorf("Remaining reports held = %v", held)
				}
				if c.name == "short suspend" && before-lease.Remaining() != time.Second {
					t.Errorf("a 1s suspend reduced Remaining by %v", before-lease.Remaining())
				}
				if c.name == "wall clock an hour back" && lease.Remaining() != before {
					t.Errorf("a step back changed %v to %v", before, lease.Remaining())
				}
				err := lease.Release(t.Context()) // sent even if the lease is lost
				if (err == nil) != c.held {
					t.Errorf("release: %v", err)
				}
				synctest.Wait()
				if got := heldOn(mem, "k", lease.Token()); got != 0 {
					t.Errorf("%d nodes hold the key after release", got)
				}
			})
		})
	}
}

// A holder that calls Remaining can detect a loss just before the watchdog
// does. The key must still stay on the nodes for the validity reported earlier.
func TestLossDetectedByHolderKeepsKeyForReportedValidity(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		mem, nodes := memNodes(3)
		c := NewClock(1)
		leases := map[string]*Lease{}
		var told atomic.Bool
		var found sync.WaitGroup
		first := ""
		found.Add(1)
		l := newLocker(t, nodes, Config{TTL: 10 * time.Second, Clock: c, Trace: &Trace{Lost: func(e LostEvent) {
			if told.Swap(true) {
				return
			}
			// Both leases expire together. Check the other one before the
			// watchdog reaches it.
			first = map[string]string{"j": "k", "k": "j"}[e.Key]
			go func() {
				defer found.Done()
				leases[first].Remaining()
			}()
			found.Wait()
		}}})
		for _, key := range []string{"j", "k"} {
			leases[key] = acquire(t, l, key)
		}
		promised := min(leases["j"].Remaining(), leases["k"].Remaining())
		time.Sleep(time.Second)
		c.Step(time.Hour)
		time.Sleep(promised - time.Second - time.Millisecond)
		synctest.Wait()
		if first == "" {
			t.Fatal("no lease was lost")
		}
		for key, lease := range leases {
			if lease.Remaining() != 0 {
				t.Errorf("%s is not lost", key)
			}
			if on := heldOn(mem, key, lease.Token()); on != 3 {
				t.Errorf("%s is on %d nodes within its reported validity, want 3 (loss detected by holder: %v)", key, on, key == first)
			}
		}
		time.Sleep(10 * time.Millisecond)
		synctest.Wait()
		for key, lease := range leases {
			if on := heldOn(mem, key, lease.Token()); on != 0 {
				t.Errorf("%s is on %d nodes after its reported validity, want 0", key, on)
			}
		}
	})
}

// A holder may rely on any validity that Remaining has reported. Unless the
// holder releases the lock, no other client acquires it in that period, even if
// the lease is reported lost earlier.
func TestLockIsExclusiveForReportedValidity(t *testing.T) {
	t.Run("expires", func(t *testing.T) {
		bubble.Test(t, func(t *testing.T) {
			_, nodes := memNodes(3)
			a := newLocker(t, nodes, Config{TTL: time.Second})
			b := newLocker(t, nodes, Config{TTL: time.Second})
			promised := acquire(t, a, "k").Remaining()
			began := time.Now()
			ctx, cancel := context.WithTimeout(t.Context(), 10*time.Second)
			defer cancel()
			for {
				if _, err := b.TryAcquire(ctx, "k"); err == nil {
					break
				}
				time.Sleep(500 * time.Microsecond)
			}
			if after := time.Since(began); after < promised {
				t.Errorf("other client acquired the lock after %v, within the reported validity of %v", after, promised)
			}
		})
	})
	// After a clock step, wall and monotonic time disagree. An extension can
	// then end after the original lease on one clock, and before it on the
	// other.
	for name, extended := range map[string]struct{ before, after time.Duration }{
		"wall clock stepped":                          {},
		"wall clock stepped after an extension":       {before: 10 * time.Second},
		"wall clock stepped before an extension":      {after: 10 * time.Second},
		"wall clock stepped before a short extension": {after: 3 * time.Second},
	} {
		t.Run(name, func(t *testing.T) {
			bubble.Test(t, func(t *testing.T) {
				_, nodes := memNodes(3)
				c := NewClock(1)
				a := newLocker(t, nodes, Config{TTL: 10 * time.Second, Clock: c})
				b := newLocker(t, nodes, Config{TTL: 10 * time.Second})
				lease := acquire(t, a, "k")
				began := time.Now()
				promised := lease.Remaining()
				extend := func(ttl time.Duration) {
					if ttl == 0 {
						return
					}
					if err := lease.Extend(t.Context(), ttl); err != nil {
						t.Fatal(err)
					}
					promised = max(promised, time.Since(began)+lease.Remaining())
				}
				time.Sleep(time.Second)
				extend(extended.before)
				c.Step(8 * time.Second)
				extend(extended.after)
				time.Sleep(time.Second)
				c.Step(time.Hour)
				if _, err := b.Acquire(t.Context(), "k"); err != nil {
					t.Fatal(err)
				}
				if after := time.Since(began); after < promised {
					t.Errorf("other client acquired the lock after %v, within the reported validity of %v", after, promised)
				}
			})
		})
	}
}

// No Lease method reports the lock as held after its validity has expired, even
// if an extension succeeds late, or after Extend finds that a majority of nodes
// has lost the key.
func TestLeaseIsNotReportedHeldAfterValidity(t *testing.T) {
	const ms = time.Millisecond
	for name, test := range map[string]struct {
		nodes, slow int
		ttl, lag    time.Duration
		at          time.Duration // time since the acquire, shortly before expiry
		extend      time.Duration // if nonzero, the TTL of an extension that starts then
	}{
		"no slow nodes":        {5, 0, time.Second, 0, 900 * ms, 0},
		"one slow node":        {5, 1, time.Second, 200 * ms, 910 * ms, 0},
		"late extension":       {5, 5, time.Second, 200 * ms, 910 * ms, time.Second},
		"late, long extension": {3, 3, 300 * ms, 60 * ms, 260 * ms, 5 * time.Second},
	} {
		t.Run(name, func(t *testing.T) {
			bubble.Test(t, func(t *testing.T) {
				mem, nodes := memNodes(test.nodes)
				l := newLocker(t, nodes, Config{TTL: test.ttl, NodeTimeout: test.ttl / 4})
				lease := acquire(t, l, "k")
				end := time.Now().Add(lease.Remaining())
				ctx := lease.Context()
				time.Sleep(test.at)
				delayReplies(mem[:test.slow], test.lag)
				extended := make(chan error, 1)
				if test.extend > 0 { // the replies arrive after the lease expires
					go func() { extended <- lease.Extend(context.Background(), test.extend) }()
				} else {
					extended <- ErrLost
				}
				if lease.Remaining() == 0 || ctx.Err() != nil {
					t.Error("lease expired early")
				}
				for ; time.Until(end) > -1100*ms; time.Sleep(ms) {
					if time.Until(end) <= 0 && (lease.Remaining() > 0 || ctx.Err() == nil || !lease.Until().IsZero()) {
						t.Fatalf("lease reported as held %v after it expired", -time.Until(end))
					}
				}
				if err := <-extended; !errors.Is(err, ErrLost) {
					t.Errorf("Extend in flight at expiry: got %v, want ErrLost", err)
				}
				if err := lease.Extend(t.Context(), time.Second); !errors.Is(err, ErrLost) {
					t.Errorf("Extend after expiry: got %v, want ErrLost", err)
				}
			})
		})
	}
	t.Run("key lost on a majority", func(t *testing.T) {
		bubble.Test(t, func(t *testing.T) {
			mem, nodes := memNodes(5)
			l := newLocker(t, nodes, Config{TTL: time.Second})
			lease := acquire(t, l, "k")
			synctest.Wait()
			deleteAllKeys(mem[:3])
			if err := lease.Extend(t.Context(), time.Second); !errors.Is(err, ErrLost) || lease.Remaining() > 0 || lease.Context().Err() == nil {
				t.Errorf("got %v with %v remaining, want ErrLost and an ended lease", err, lease.Remaining())
			}
		})
	})
}

// The choice of TTL is a trade-off. If it is shorter than the work, another
// client can acquire the lock meanwhile, and the holder gets ErrLost. If the
// holder crashes, other clients are blocked for the TTL, but no longer.
func TestShortTTLsOverlapAndLongOnesBlock(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		_, nodes := memNodes(3)
		a, b := newLocker(t, nodes, Config{TTL: 100 * time.Millisecond}), newLocker(t, nodes, Config{})
		lease := acquire(t, a, "k")
		time.Sleep(500 * time.Millisecond) // work that outlasts the TTL
		if next, err := b.TryAcquire(t.Context(), "k"); err != nil || next.Remaining() == 0 {
			t.Errorf("another client did not get a valid lease after the TTL: %v", err)
		}
		if cause := context.Cause(lease.Context()); !errors.Is(cause, ErrLost) {
			t.Errorf("got cause %v, want ErrLost", cause)
		}
	})
	for _, ttl := range []time.Duration{time.Second, 10 * time.Second, 10 * time.Minute} {
		bubble.Test(t, func(t *testing.T) {
			mem, nodes := memNodes(3)
			b := newLocker(t, nodes, Config{})
			for _, n := range mem { // keys left by a crashed holder
				n.Put("k", "somebody-else", ttl)
			}
			began := time.Now()
			if _, err := b.Acquire(t.Context(), "k"); err != nil {
				t.Fatal(err)
			}
			if took := time.Since(began); took < ttl || took > ttl+250*time.Millisecond { // allow for one backoff
				t.Errorf("a TTL of %v blocks for %v", ttl, took)
			}
		})
	}
}

func TestFormattedLeaseOmitsToken(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		_, nodes := memNodes(3)
		l := newLocker(t, nodes, Config{})
		lease := acquire(t, l, "k")
		var b strings.Builder
		slog.New(slog.NewTextHandler(&b, nil)).Info("got it", "lease", lease)
		for _, printed := range []string{fmt.Sprint(lease), fmt.Sprintf("%+v", lease), fmt.Sprintf("%#v", lease), b.String()} {
			if strings.Contains(printed, string(lease.Token())) {
				t.Errorf("output contains the token: %.120s", printed)
			}
		}
	})
}

func TestLeaseMethodsAreSafeForConcurrentUse(t *testing.T) {
	_, nodes := memNodes(3)
	l, err := New(nodes, Config{TTL: 200 * time.Millisecond})
	if err != nil {
		t.Fatal(err)
	}
	defer l.Close(context.Background())
	for range 100 {
		lease, err := l.Acquire(t.Context(), "k")
		if err != nil {
			t.Fatal(err)
		}
		var wg sync.WaitGroup
		for range 3 {
			wg.Go(func() { lease.KeepAlive() })
			wg.Go(func() { lease.Extend(context.Background(), 250*time.Millisecond) })
			wg.Go(func() { lease.Context().Err(); lease.Until(); lease.Remaining() })
			wg.Go(func() { lease.Release(context.Background()) })
		}
		wg.Wait()
		if lease.Remaining() != 0 || lease.Context().Err() == nil {
			t.Fatal("lease is still held after Release")
		}
	}
}
