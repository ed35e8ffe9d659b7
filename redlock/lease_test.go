package redlock

import (
	"context"
	"encoding/json"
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
	"github.com/quorumlock/quorumlock/internal/bubble"
	"github.com/quorumlock/quorumlock/internal/harness/nodetest"
	"github.com/quorumlock/quorumlock/internal/harness/respfake"
	"github.com/quorumlock/quorumlock/quorum"
	"github.com/quorumlock/quorumlock/redlock/internal/lane"
)

func acquire(t testing.TB, l *Locker, key string) *Lease {
	t.Helper()
	lease, err := l.TryAcquire(t.Context(), key)
	if err != nil {
		t.Fatal(err)
	}
	return lease
}

func TestExpiredLeaseReleaseKeepsNextHoldersKey(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		mem, nodes := memNodes(5)
		a := newLocker(t, nodes, Config{TTL: 300 * time.Millisecond})
		b := newLocker(t, nodes, Config{TTL: 5 * time.Second})
		old := acquire(t, a, "k")
		time.Sleep(500 * time.Millisecond)
		next := acquire(t, b, "k")
		time.Sleep(time.Second)
		if err := old.Release(t.Context()); !errors.Is(err, ErrLost) {
			t.Errorf("got %v, want ErrLost", err)
		}
		synctest.Wait()
		if got := heldOn(mem, "k", next.Token()); got != 5 {
			t.Errorf("the next holder's key is on %d of 5 nodes", got)
		}
		if seen, err := b.Inspect(t.Context(), "k"); err != nil || seen.Remaining != 4*time.Second {
			t.Errorf("Inspect: got remaining %v, error %v; want 4s", seen.Remaining, err)
		}
		if _, err := a.TryAcquire(t.Context(), "k"); !errors.Is(err, ErrHeld) {
			t.Errorf("third acquire: got %v, want ErrHeld", err)
		}
	})
}

// Release sends at most one request per node and returns within NodeTimeout.
// Its error includes each node's vote. A missing key is a denial, not a node
// failure.
func TestReleaseReportsOutcomeAndVotes(t *testing.T) {
	for _, c := range []struct {
		name  string
		after func(t *testing.T, mem []*nodetest.Node)
		want  error
	}{
		{"held", func(*testing.T, []*nodetest.Node) {}, nil},
		{"gone from a minority", func(_ *testing.T, m []*nodetest.Node) { m[0].Restart(false); m[1].Restart(false) }, nil},
		{"gone from a majority", func(_ *testing.T, m []*nodetest.Node) { deleteAllKeys(m[:3]) }, ErrLost},
		{"foreign token on a majority", func(_ *testing.T, m []*nodetest.Node) { putForeignLock(m[:3]) }, ErrLost},
		{"minority hangs", func(_ *testing.T, m []*nodetest.Node) { m[0].Stop(); m[1].Stop() }, nil},
		{"expired", func(*testing.T, []*nodetest.Node) { time.Sleep(11 * time.Second) }, ErrLost},
		{"majority hangs", func(_ *testing.T, m []*nodetest.Node) { m[0].Stop(); m[1].Stop(); m[2].Stop() }, ErrNoQuorum},
		{"majority down", func(_ *testing.T, m []*nodetest.Node) { takeDown(m[:3], errors.New("refused")) }, ErrNoQuorum},
	} {
		t.Run(c.name, func(t *testing.T) {
			bubble.Test(t, func(t *testing.T) {
				mem, nodes := memNodes(5)
				l := newLocker(t, nodes, Config{})
				lease := acquire(t, l, "k")
				synctest.Wait()
				c.after(t, mem)
				before, began := mem[4].Carried(OpRelease), time.Now()
				err := lease.Release(t.Context())
				if took := time.Since(began); took > l.nodeTimeout {
					t.Errorf("took %v", took)
				}
				if !errors.Is(err, c.want) || c.want == nil && err != nil {
					t.Errorf("got %v, want %v", err, c.want)
				}
				var failure *AttemptError
				if err != nil && (!errors.As(err, &failure) || len(failure.Votes) != 5 || failure.Op != "release") {
					t.Errorf("%#v", err)
				}
				var deleted, missing, silent int // some nodes may not have replied yet
				for _, v := range votesOf(err) {
					switch v.Vote {
					case quorum.Granted:
						deleted++
					case quorum.Denied:
						missing++
					default:
						silent++
					}
				}
				if c.name == "gone from a majority" && (missing != 3 || deleted > 2) ||
					c.name == "expired" && (deleted > 0 || missing == 0) ||
					c.name == "majority down" && (missing > 0 || silent < 3) {
					t.Errorf("%d deleted, %d missing, %d silent: %v", deleted, missing, silent, err)
				}
				synctest.Wait()
				sent := mem[4].Carried(OpRelease)
				if sent > before+1 {
					t.Errorf("%d releases were sent to one node", sent)
				}
				if err := lease.Release(t.Context()); !errors.Is(err, ErrReleased) {
					t.Errorf("second Release: got %v, want ErrReleased", err)
				}
				synctest.Wait()
				if got := mem[4].Carried(OpRelease); got != sent {
					t.Error("the second release was sent")
				}
			})
		})
	}
}

// votesOf returns the votes of the AttemptError in err, or nil if there is
// none.
func votesOf(err error) []Vote {
	var failure *AttemptError
	if errors.As(err, &failure) {
		return failure.Votes
	}
	return nil
}

// deleteAllKeys deletes all keys on the given nodes.
func deleteAllKeys(mem []*nodetest.Node) {
	for _, n := range mem {
		for _, key := range n.Keys() {
			n.Delete(key)
		}
	}
}

// Release frees the lock within NodeTimeout even if its context is done and a
// minority of the nodes hangs.
func TestReleaseIsSentWithDoneContext(t *testing.T) {
	cancelled, cancel := context.WithCancel(t.Context())
	cancel()
	for name, context := range map[string]func(t *testing.T) context.Context{
		"live":     func(t *testing.T) context.Context { return t.Context() },
		"canceled": func(*testing.T) context.Context { return cancelled },
		"deadline exceeded": func(t *testing.T) context.Context {
			ctx, cancel := context.WithDeadline(t.Context(), time.Now().Add(-time.Second))
			t.Cleanup(cancel)
			return ctx
		},
	} {
		for _, hung := range []int{0, 2} {
			t.Run(fmt.Sprint(name, ", hung ", hung), func(t *testing.T) {
				bubble.Test(t, func(t *testing.T) {
					mem, nodes := memNodes(5)
					l := newLocker(t, nodes, Config{TTL: time.Minute, MaxTTL: time.Minute})
					for _, n := range mem[5-hung:] {
						n.Stop()
					}
					lease := acquire(t, l, "k")
					began := time.Now()
					if err := lease.Release(context(t)); err != nil {
						t.Error(err)
					}
					if took := time.Since(began); took > l.nodeTimeout {
						t.Errorf("took %v", took)
					}
					synctest.Wait()
					if got := heldOn(mem[:5-hung], "k", lease.Token()); got != 0 {
						t.Errorf("%d nodes hold the key", got)
					}
				})
			})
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

func TestExtendLengthensAndNeverShortens(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		mem, nodes := memNodes(5)
		l := newLocker(t, nodes, Config{TTL: time.Second})
		lease := acquire(t, l, "k")
		time.Sleep(500 * time.Millisecond)
		if err := lease.Extend(t.Context(), 10*time.Second); err != nil {
			t.Fatal(err)
		}
		if got, want := lease.Remaining(), 9898*time.Millisecond; got != want {
			t.Errorf("remaining %v, want %v", got, want)
		}
		if err := lease.Extend(t.Context(), 100*time.Millisecond); err != nil {
			t.Fatal(err)
		}
		if got, want := lease.Remaining(), 9898*time.Millisecond; got != want {
			t.Errorf("after a shorter extension: remaining %v, want %v", got, want)
		}
		synctest.Wait()
		seen, err := l.Inspect(t.Context(), "k")
		if err != nil || seen.Remaining != 10*time.Second {
			t.Errorf("Inspect: got remaining %v, error %v; want 10s", seen.Remaining, err)
		}
		_ = mem
	})
}

// A failed Extend creates no keys. Its error distinguishes a lost lease from
// unavailable nodes and from an invalid TTL.
func TestExtendRequiresKeyOnMajority(t *testing.T) {
	for _, c := range []struct {
		name   string
		before func(l *Locker, mem []*nodetest.Node)
		ttl    time.Duration
		want   error
		held   bool
	}{
		{"gone from a majority", func(_ *Locker, m []*nodetest.Node) { deleteAllKeys(m[:3]) }, time.Second, ErrLost, false},
		{"foreign token on a majority", func(_ *Locker, m []*nodetest.Node) { putForeignLock(m[:3]) }, time.Second, ErrLost, false},
		{"gone from a minority", func(_ *Locker, m []*nodetest.Node) { deleteAllKeys(m[:2]) }, time.Second, nil, true},
		{"majority hangs", func(_ *Locker, m []*nodetest.Node) { m[0].Stop(); m[1].Stop(); m[2].Stop() }, time.Second, ErrNoQuorum, true},
		{"two gone, one hangs", func(_ *Locker, m []*nodetest.Node) { deleteAllKeys(m[:2]); m[2].Stop() }, time.Second, ErrNoQuorum, true},
		{"expired", func(*Locker, []*nodetest.Node) { time.Sleep(11 * time.Second) }, time.Second, ErrLost, false},
		{"zero", func(*Locker, []*nodetest.Node) {}, 0, ErrInvalid, true},
		{"negative", func(*Locker, []*nodetest.Node) {}, -time.Second, ErrInvalid, true},
		{"less than a millisecond", func(*Locker, []*nodetest.Node) {}, 300 * time.Microsecond, ErrInvalid, true},
		{"more than MaxTTL", func(*Locker, []*nodetest.Node) {}, 31 * time.Second, ErrInvalid, true},
		{"the largest duration", func(*Locker, []*nodetest.Node) {}, 1<<63 - 1, ErrInvalid, true},
	} {
		t.Run(c.name, func(t *testing.T) {
			bubble.Test(t, func(t *testing.T) {
				mem, nodes := memNodes(5)
				l := newLocker(t, nodes, Config{})
				lease := acquire(t, l, "k")
				synctest.Wait()
				c.before(l, mem)
				size := len(mem[0].Keys())
				asked := mem[0].Asked()
				err := lease.Extend(t.Context(), c.ttl)
				if !errors.Is(err, c.want) || c.want == nil && err != nil {
					t.Errorf("got %v, want %v", err, c.want)
				}
				if held := lease.Remaining() > 0; held != c.held {
					t.Errorf("held: %v, want %v", held, c.held)
				}
				if ctxErr := lease.Context().Err(); (ctxErr == nil) != c.held {
					t.Errorf("context: %v", ctxErr)
				}
				synctest.Wait()
				if got := len(mem[0].Keys()); got > size && c.want != nil {
					t.Error("extending created a key")
				}
				if c.want == ErrInvalid && mem[0].Asked() != asked {
					t.Error("an invalid extension was sent")
				}
				if seen, err := l.Inspect(t.Context(), "k"); c.want == ErrInvalid && (err != nil || seen.Remaining != 10*time.Second || heldOn(mem, "k", lease.Token()) != 5) {
					t.Errorf("invalid Extend changed the key: %+v, %v", seen, err)
				}
			})
		})
	}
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
				skewed := clock.NewSkewed(1)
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

// Receiving from Done does not read the clock, so the watchdog must detect the
// suspend.
func TestWatchdogDetectsSuspendWithinOneTick(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		_, nodes := memNodes(3)
		skewed := clock.NewSkewed(1)
		l := newLocker(t, nodes, Config{Clock: skewed})
		done := acquire(t, l, "k").Context().Done()
		time.Sleep(time.Second)
		skewed.Suspend(time.Hour)
		began := time.Now()
		<-done
		if took := time.Since(began); took > maxTick {
			t.Errorf("noticed after %v", took)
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

func TestTokensDoNotLeak(t *testing.T) {
	token := newToken()
	raw := string(token)
	inJSON, _ := json.Marshal(map[string]any{"token": token})
	var logged strings.Builder
	slog.New(slog.NewTextHandler(&logged, nil)).Info("x", "token", token)
	for _, s := range []string{fmt.Sprint(token), fmt.Sprintf("%v %+v %#v %s %q", token, token, token, token, token), string(inJSON), logged.String()} {
		if strings.Contains(s, raw) {
			t.Errorf("raw token appears in %q", s)
		}
		if !strings.Contains(s, token.Digest()) {
			t.Errorf("no digest in %q", s)
		}
	}
	if Token("").Digest() != "" {
		t.Error("empty token has a nonempty digest")
	}
}

// An expired lease cannot be extended, even if no other client has held the
// lock since. Acquiring the lock again yields a greater fencing token.
func TestExtendFailsOnExpiredLease(t *testing.T) {
	for name, between := range map[string]bool{"no other holder": false, "other holder in between": true} {
		t.Run(name, func(t *testing.T) {
			bubble.Test(t, func(t *testing.T) {
				mem, nodes := memNodes(5)
				cfg := Config{TTL: 300 * time.Millisecond, Fenced: true}
				a, b := newLocker(t, nodes, cfg), newLocker(t, nodes, cfg)
				old := acquire(t, a, "k")
				last := old.Fence()
				time.Sleep(400 * time.Millisecond)
				if between {
					other := acquire(t, b, "k")
					last = other.Fence()
					if err := other.Release(t.Context()); err != nil {
						t.Error(err)
					}
				}
				if err := old.Extend(t.Context(), time.Second); !errors.Is(err, ErrLost) {
					t.Errorf("got %v, want ErrLost", err)
				}
				synctest.Wait()
				if got := holders(mem, "k"); got != "- - - - -" {
					t.Errorf("nodes hold %s", got)
				}
				if cause := context.Cause(old.Context()); !errors.Is(cause, ErrLost) || old.Remaining() != 0 {
					t.Errorf("%v, %v left", cause, old.Remaining())
				}
				if next := acquire(t, a, "k"); next.Fence() <= last {
					t.Errorf("got fencing token %d, want more than %d", next.Fence(), last)
				}
			})
		})
	}
}

// A lease that was just lost or released does not interfere with the renewal of
// the same Locker's next lease on that key.
func TestPreviousLeaseDoesNotAffectRenewal(t *testing.T) {
	for name, first := range map[string]func(t *testing.T, a *Locker, toNodes []*nodetest.Way){
		"lost in an outage": func(t *testing.T, a *Locker, toNodes []*nodetest.Way) {
			lease := acquire(t, a, "k")
			lease.KeepAlive()
			time.Sleep(time.Second)
			for _, w := range toNodes {
				w.Set(0, true)
			}
			time.Sleep(time.Second)
			if !errors.Is(lease.endCause(), ErrLost) {
				t.Errorf("%v after the outage", lease.endCause())
			}
			for _, w := range toNodes {
				w.Set(0, false)
			}
			time.Sleep(lane.LaterPause)
		},
		"released just before": func(t *testing.T, a *Locker, _ []*nodetest.Way) {
			lease := acquire(t, a, "k")
			lease.KeepAlive()
			if err := lease.Release(t.Context()); err != nil {
				t.Error(err)
			}
			time.Sleep(5 * time.Millisecond)
		},
	} {
		t.Run(name, func(t *testing.T) {
			bubble.Test(t, func(t *testing.T) {
				mem, nodes := memNodes(5)
				toNodes, all := clientPaths(mem)
				a, b := newLocker(t, all, Config{TTL: 600 * time.Millisecond}), newLocker(t, nodes, Config{})
				synctest.Wait()
				first(t, a, toNodes)
				lease, err := a.Acquire(t.Context(), "k")
				if err != nil {
					t.Fatal(err)
				}
				lease.KeepAlive()
				before := mem[0].Carried(OpExtend)
				for until := time.Now().Add(3 * time.Second); time.Now().Before(until); time.Sleep(10 * time.Millisecond) {
					if _, err := b.TryAcquire(t.Context(), "k"); !errors.Is(err, ErrHeld) {
						t.Fatalf("other client: got %v, want ErrHeld", err)
					}
					if left := lease.Remaining(); left < 350*time.Millisecond { // the 600 ms TTL is renewed every 200 ms
						t.Fatalf("%v left", left)
					}
				}
				if n := mem[0].Carried(OpExtend) - before; n < 13 || n > 17 {
					t.Errorf("%d renewals in 3 s", n)
				}
			})
		})
	}
}

// An acquire whose replies are lost still sets the key. No function may run
// until that acquire is undone and a quorum confirms a new one.
func TestDoRequiresConfirmedGrants(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		servers, nodes := respNodes(t, 5, respfake.Options{})
		cfg := Config{TTL: 30 * time.Second, NodeTimeout: 50 * time.Millisecond}
		a, b := newLocker(t, nodes, cfg), newLocker(t, nodes, cfg)
		synctest.Wait()
		for _, s := range servers[:3] {
			s.Mute(1000, "set")
		}
		var inside atomic.Int32
		fn := func(context.Context, *Lease) error {
			if inside.Add(1) > 1 {
				t.Error("two functions ran concurrently")
			}
			time.Sleep(time.Second)
			inside.Add(-1)
			return nil
		}
		second := make(chan error, 1)
		time.AfterFunc(50*time.Millisecond, func() {
			ctx, cancel := context.WithTimeout(context.Background(), 20*time.Second)
			defer cancel()
			second <- b.Do(ctx, "k", fn)
		})
		ctx, cancel := context.WithTimeout(t.Context(), 200*time.Millisecond)
		defer cancel()
		err := a.Do(ctx, "k", func(context.Context, *Lease) error {
			t.Error("function ran without a quorum")
			return nil
		})
		if !errors.Is(err, context.DeadlineExceeded) || !errors.Is(err, ErrNoQuorum) && !errors.Is(err, ErrHeld) {
			t.Errorf("got %v", err)
		}
		for i, s := range servers[:3] {
			if tokenOn(s, "k") == "" {
				t.Errorf("setup: node %d did not set the key", i+1)
			}
		}
		for _, s := range servers[:3] {
			s.Mute(0)
		}
		if err := <-second; err != nil { // succeeds after the first Locker reconnects and cleans up
			t.Errorf("second Do: %v", err)
		}
		synctest.Wait()
		if left := leftoverKeys(servers); left != nil {
			t.Errorf("left: %v", left)
		}
	})
}

// After Release returns nil, another client acquires the lock in one attempt.
// Releases still pending on slow nodes do not affect the new holder.
func TestLockIsFreeWhenReleaseReturns(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		mem, nodes := memNodes(5)
		a, b := newLocker(t, nodes, Config{}), newLocker(t, nodes, Config{})
		for _, n := range mem[3:] {
			n.Set(func(b *nodetest.Behaviour) { b.Late = 60 * time.Millisecond })
		}
		done, cancel := context.WithCancel(t.Context())
		cancel()
		for i := range 1000 {
			ctx := t.Context()
			if i%2 == 0 {
				ctx = done
			}
			if err := acquire(t, a, "k").Release(ctx); err != nil {
				t.Fatal(err)
			}
			next := acquire(t, b, "k")
			time.Sleep(200 * time.Millisecond)
			if got := heldOn(mem, "k", next.Token()); got < 3 || heldOn(mem[:3], "k", next.Token()) != 3 {
				t.Fatalf("round %d: nodes hold %s", i, holders(mem, "k"))
			}
			for _, n := range mem[3:] {
				if h := n.Holder("k"); h != "" && h != next.Token() {
					t.Fatalf("round %d: %s still has the released token", i, n)
				}
			}
			if err := next.Release(t.Context()); err != nil {
				t.Fatal(err)
			}
			clearNodeLogs(mem)
		}
	})
}

// A holder that calls Remaining can detect a loss just before the watchdog
// does. The key must still stay on the nodes for the validity reported earlier.
func TestLossDetectedByHolderKeepsKeyForReportedValidity(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		mem, nodes := memNodes(3)
		c := clock.NewSkewed(1)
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

// Close deletes the key of a lease that another goroutine is marking as lost.
func TestCloseDeletesKeyOfConcurrentlyLostLease(t *testing.T) {
	mem, nodes := memNodes(3)
	c := clock.NewSkewed(1)
	l, err := New(nodes, Config{TTL: 30 * time.Second, NodeTimeout: 7 * time.Second, Clock: c}) // long timeouts for loaded machines
	if err != nil {
		t.Fatal(err)
	}
	lease := acquire(t, l, "k")
	for deadline := time.Now().Add(time.Minute); heldOn(mem, "k", lease.Token()) < 3; time.Sleep(time.Millisecond) {
		if time.Now().After(deadline) {
			t.Fatal("key did not reach all nodes")
		}
	}
	last := laneOf(l, 2)
	laneMutex(last).Lock() // block the goroutine that handles the loss partway through
	told := make(chan struct{})
	c.Step(time.Hour)
	go func() {
		defer close(told)
		lease.Remaining()
	}()
	for deadline := time.Now().Add(time.Minute); lease.endCause() == nil; time.Sleep(time.Millisecond) {
		if time.Now().After(deadline) {
			t.Fatal("lease was not lost")
		}
	}
	closed := make(chan error)
	go func() { closed <- l.Close(context.Background()) }()
	<-l.closing
	time.Sleep(50 * time.Millisecond) // let Close run until it blocks
	laneMutex(last).Unlock()
	<-told
	if err := <-closed; err != nil {
		t.Errorf("Close: %v", err)
	}
	if on := heldOn(mem, "k", lease.Token()); on > 0 {
		t.Errorf("key is on %d nodes after Close, want 0", on)
	}
}

func TestCloseDeletesKeyOfConcurrentlyReleasedLease(t *testing.T) {
	for range 3000 {
		mem, nodes := memNodes(1)
		l, err := New(nodes, Config{TTL: 30 * time.Second, NodeTimeout: 7 * time.Second}) // long timeouts for loaded machines
		if err != nil {
			t.Fatal(err)
		}
		lease := acquire(t, l, "k")
		done := make(chan error)
		go func() { done <- lease.Release(context.Background()) }()
		if err := l.Close(context.Background()); err != nil {
			t.Fatal(err)
		}
		<-done
		if on := heldOn(mem, "k", lease.Token()); on > 0 {
			t.Fatalf("key is on %d nodes after Close, want 0", on)
		}
	}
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
				c := clock.NewSkewed(1)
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

// Acquire's error wraps the context's error even if the deadline coincides with
// the round's timeout.
func TestAcquireReportsDeadlineAtRoundTimeout(t *testing.T) {
	for range 300 {
		bubble.Test(t, func(t *testing.T) {
			mem, nodes := memNodes(3)
			l := newLocker(t, nodes, Config{})
			synctest.Wait()
			for _, n := range mem {
				n.Stop()
			}
			ctx, cancel := context.WithTimeout(t.Context(), l.nodeTimeout)
			defer cancel()
			if _, err := l.Acquire(ctx, "k"); !errors.Is(err, context.DeadlineExceeded) {
				t.Errorf("got %v", err)
			}
		})
	}
}

// Expiry concurrent with Extend must not cause a panic, deadlock or data race.
func TestExtendConcurrentWithExpiry(t *testing.T) {
	_, nodes := memNodes(3)
	l, err := New(nodes, Config{TTL: 20 * time.Millisecond})
	if err != nil {
		t.Fatal(err)
	}
	defer l.Close(context.Background())
	for range 30 {
		lease, err := l.Acquire(t.Context(), "k")
		if err != nil {
			t.Fatal(err)
		}
		for i := 0; lease.Remaining() > 0 && i < 10_000; i++ {
			lease.Extend(context.Background(), 4*time.Millisecond+time.Duration(i)*time.Microsecond)
		}
		<-lease.Context().Done()
		lease.Release(context.Background())
	}
}
