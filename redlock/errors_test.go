package redlock

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"os"
	"os/signal"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/quorumlock/quorumlock/clock"
	"github.com/quorumlock/quorumlock/internal/bubble"
	"github.com/quorumlock/quorumlock/internal/harness/nodetest"
	"github.com/quorumlock/quorumlock/internal/harness/redisproc"
	"github.com/quorumlock/quorumlock/quorum"
)

// A node's dial timeout must not match the context errors, which callers take
// to refer to their own context.
func TestNodeTimeoutDoesNotMatchContextErrors(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		mem, nodes := memNodes(3)
		for _, n := range mem[:2] {
			n.Set(func(b *nodetest.Behaviour) { b.Silent = true }) // every dial times out
		}
		l := newLocker(t, nodes, Config{})
		_, err := l.TryAcquire(context.Background(), "k")
		if !errors.Is(err, ErrNoQuorum) {
			t.Fatalf("got %v, want ErrNoQuorum", err)
		}
		if errors.Is(err, context.DeadlineExceeded) || errors.Is(err, context.Canceled) {
			t.Errorf("got %v, want no match with a context error", err)
		}
	})
}

// Cancellation immediately ends a wait, whether in the local queue or in a
// backoff, and leaves the holder's key in place.
func TestErrorWrapsContextErrorAndCause(t *testing.T) {
	for name, test := range map[string]struct {
		local bool
		after time.Duration
	}{
		"held by this Locker":    {true, time.Second},
		"held by another client": {false, 100 * time.Millisecond},
	} {
		t.Run(name, func(t *testing.T) {
			bubble.Test(t, func(t *testing.T) {
				mem, nodes := memNodes(3)
				l := newLocker(t, nodes, Config{Backoff: func(int) time.Duration { return 5 * time.Second }})
				holder := Token("somebody-else")
				if test.local {
					holder = acquire(t, l, "k").Token()
				} else {
					putForeignLock(mem)
				}
				shutdown := errors.New("shutting down")
				ctx, cancel := context.WithCancelCause(t.Context())
				time.AfterFunc(test.after, func() { cancel(shutdown) })
				began := time.Now()
				_, err := l.Acquire(ctx, "k")
				if took := time.Since(began); took != test.after {
					t.Errorf("took %v, want cancellation to end the wait after %v", took, test.after)
				}
				if !errors.Is(err, shutdown) || !errors.Is(err, context.Canceled) || !errors.Is(err, ErrHeld) {
					t.Errorf("Acquire: got %v, want the cause, context.Canceled and ErrHeld", err)
				}
				if _, err := l.TryAcquire(ctx, "other"); !errors.Is(err, shutdown) || !errors.Is(err, context.Canceled) {
					t.Errorf("TryAcquire: got %v, want the cause and context.Canceled", err)
				}
				if heldOn(mem, "k", holder) != 3 {
					t.Errorf("nodes hold %s", holders(mem, "k"))
				}
			})
		})
	}
}

func TestTryAcquireUnderLostLeaseReturnsCanceled(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		_, nodes := memNodes(3)
		l := newLocker(t, nodes, Config{TTL: time.Second})
		outer := acquire(t, l, "outer")
		ctx := outer.Context()
		<-ctx.Done()
		_, err := l.TryAcquire(ctx, "inner")
		if !errors.Is(err, context.Canceled) {
			t.Errorf("got %v, want context.Canceled", err)
		}
	})
}

// In an errgroup, the first failure becomes the shared context's cause. The
// other callers' errors must match context.Canceled, but not that failure.
func TestErrorDoesNotWrapOtherCallersFailure(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		_, nodes := memNodes(3)
		l := newLocker(t, nodes, Config{})
		acquire(t, l, "held")
		for _, cause := range []error{ErrHeld, ErrNoQuorum, ErrTooSlow, ErrInvalid} {
			ctx, cancel := context.WithCancelCause(t.Context())
			time.AfterFunc(time.Second, func() { cancel(&AttemptError{Op: "acquire", Key: "another", causes: []error{cause}}) })
			_, waiting := l.Acquire(ctx, "held")
			_, late := l.TryAcquire(ctx, "free")
			for _, err := range []error{waiting, late} {
				if own := errors.Is(err, ErrHeld) && err == waiting; !errors.Is(err, context.Canceled) || errors.Is(err, cause) != (own && cause == ErrHeld) {
					t.Errorf("context canceled with cause %v: got %v, want context.Canceled without that cause", cause, err)
				}
			}
		}
	})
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

// Redis echoes the arguments of an unknown or renamed command in its error
// reply, and they may include the token.
func TestUnknownCommandErrorOmitsToken(t *testing.T) {
	redisproc.Require(t)
	server, err := redisproc.Start(t.Context(), redisproc.Options{Args: []string{"--rename-command", "EVALSHA", ""}})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { server.Close() })
	l, err := New([]Node{Redis(&redis.Options{Addr: server.Addr(), DialTimeout: hangTimeout})}, realServerConfig())
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		ctx, cancel := context.WithTimeout(context.Background(), time.Second)
		defer cancel()
		l.Close(ctx)
	})
	lease, err := l.TryAcquire(t.Context(), "k")
	if err != nil {
		t.Fatal(err)
	}
	err = lease.Release(t.Context())
	if err == nil {
		t.Fatal("setup: Release succeeded although EVALSHA is disabled")
	}
	if strings.Contains(err.Error(), string(lease.Token())) {
		t.Errorf("error contains the token: %v", err)
	}
}

func TestErrorGroupsQuarantinedNodes(t *testing.T) {
	quarantined := func(node string, left, ago time.Duration) Vote {
		why := &QuarantineError{For: left, Why: fmt.Sprintf("restarted %v ago", ago), MaxTTL: 10 * time.Second}
		return Vote{Node: node, Vote: quorum.Unknown, Quarantined: left, Err: why}
	}
	q1, q2, q3 := quarantined("n1", 8500*time.Millisecond, 4*time.Second), quarantined("n2", 9*time.Second, 3*time.Second), quarantined("n3", time.Second, 11*time.Second)
	for _, c := range []struct {
		votes []Vote
		want  string
	}{
		{[]Vote{q1}, "0 of 1 nodes): n1: quarantined for 9s more: restarted 4s ago, MaxTTL 10s"},
		{[]Vote{q1, q2, q3}, "0 of 3 nodes): all nodes quarantined for 9s more: restarted 3s ago, MaxTTL 10s"},
		{
			[]Vote{{Node: "n1", Vote: quorum.Granted}, q2, {Node: "n3", Vote: quorum.Denied, Holder: "abcd"}},
			"1 of 3 nodes): n2: quarantined for 9s more: restarted 3s ago, MaxTTL 10s; n3: held by abcd",
		},
		{
			[]Vote{{Node: "n0", Vote: quorum.Unsent, Err: errors.New("not connected: refused")}, q1, q3, {Node: "n4", Vote: quorum.Granted}, q2},
			"1 of 5 nodes): n1, n3, n2: quarantined for 9s more: restarted 3s ago, MaxTTL 10s; n0: not connected: refused",
		},
	} {
		err := &AttemptError{Op: "acquire", Key: "k", Votes: c.votes, causes: []error{ErrNoQuorum}}
		if got, want := err.Error(), `redlock: acquire "k": no quorum (`+c.want; got != want {
			t.Errorf("got  %s\nwant %s", got, want)
		}
	}
}

func TestRan(t *testing.T) {
	_, nodes := startServers(t, 3)
	l, other := newServerLocker(t, nodes, realServerConfig()), newServerLocker(t, nodes, realServerConfig())
	acquire(t, other, "inner").KeepAlive()
	canceled, cancel := context.WithCancel(t.Context())
	cancel()
	_, innerHeld := l.TryAcquire(t.Context(), "inner")
	_, innerCanceled := l.Acquire(canceled, "inner")
	_, innerInvalid := l.Acquire(t.Context(), "")
	for name, do := range doForms {
		for _, own := range []error{nil, errors.New("own"), context.Canceled} {
			if err := do(t.Context(), l, func(context.Context) error { return own }); err != own || !Ran(err) {
				t.Errorf("%s: got %v with Ran %t, want %v itself", name, err, Ran(err), own)
			}
		}
		for _, inner := range []error{innerHeld, innerCanceled, innerInvalid, ErrClosed, fmt.Errorf("wrapped: %w", innerHeld)} {
			err := do(t.Context(), l, func(context.Context) error { return inner })
			if !Ran(err) || !Ran(fmt.Errorf("job: %w", err)) || !errors.Is(err, inner) || err.Error() != inner.Error() {
				t.Errorf("%s: got %v with Ran %t, want %v", name, err, Ran(err), inner)
			}
			// As in an errgroup, where one call's error cancels the others.
			ctx, cancel := context.WithCancelCause(t.Context())
			cancel(err)
			if err := do(ctx, l, noWork); Ran(err) || !errors.Is(err, context.Canceled) {
				t.Errorf("%s with a canceled context: got %v with Ran %t", name, err, Ran(err))
			}
		}
	}
	held := l.TryDo(t.Context(), "inner", func(context.Context, *Lease) error { return nil })
	mustCloseLocker(t, l)
	for _, err := range []error{held, l.Do(t.Context(), "k", nil), doForms["DoAll"](t.Context(), l, noWork)} {
		if Ran(err) {
			t.Errorf("Ran(%v) is true", err)
		}
	}
}

func TestQueuedCallersGetCauseOfWait(t *testing.T) {
	servers, nodes := startServers(t, 3)
	other := newServerLocker(t, nodes, realServerConfig())
	acquire(t, other, "k").KeepAlive()
	check := func(form string, want, unwanted error) {
		ctx, cancel := context.WithCancel(t.Context())
		defer cancel()
		const n = 20
		var started, failures atomic.Int32
		cfg := realServerConfig()
		cfg.Backoff = func(int) time.Duration {
			if started.Load() == n && failures.Add(1) == 20 {
				cancel()
			}
			return 10 * time.Millisecond
		}
		l := newServerLocker(t, nodes, cfg)
		var callers sync.WaitGroup
		for range n {
			callers.Go(func() {
				started.Add(1)
				if err := doForms[form](ctx, l, noWork); !errors.Is(err, want) || errors.Is(err, unwanted) || !errors.Is(err, context.Canceled) {
					t.Errorf("%s: wrong cause: got %v, want %v", form, err, want)
				}
			})
		}
		callers.Wait()
		mustCloseLocker(t, l)
	}
	check("Do", ErrHeld, ErrNoQuorum)
	check("DoAll", ErrHeld, ErrNoQuorum)
	mustCloseLocker(t, other)
	if err := errors.Join(servers[0].Kill(), servers[1].Kill()); err != nil {
		t.Fatal(err)
	}
	check("Do", ErrNoQuorum, ErrHeld)
	check("DoAll", ErrNoQuorum, ErrHeld)
}

// The deadlines fall at every point of the hand-off between local holders.
func TestCallersBehindLocalHoldersGetErrHeld(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		mem, nodes := memNodes(3)
		delayReplies(mem, 5*time.Millisecond)
		l := newLocker(t, nodes, Config{})
		cycle(t, l, "connected")
		var callers sync.WaitGroup
		var timedOut atomic.Int32
		for i := range 200 {
			callers.Go(func() {
				ctx, cancel := context.WithTimeout(t.Context(), time.Duration(50+i)*time.Millisecond)
				defer cancel()
				err := doForms["Do"](ctx, l, func(context.Context) error { time.Sleep(3 * time.Millisecond); return nil })
				if err != nil && timedOut.Add(1) > 0 && !errors.Is(err, ErrHeld) {
					t.Errorf("got %v, want ErrHeld", err)
				}
			})
		}
		callers.Wait()
		if timedOut.Load() == 0 {
			t.Error("no caller timed out")
		}
	})
}

// Callers retry failed work, so a failed release must not make Do return an
// error for a function that completed under the lock.
func TestDoSucceedsDespiteFailedRelease(t *testing.T) {
	for name, trouble := range map[string]func(mem []*nodetest.Node, clk *clock.Skewed){
		"no node replies":    func(mem []*nodetest.Node, _ *clock.Skewed) { delayReplies(mem, time.Hour) },
		"all nodes are down": func(mem []*nodetest.Node, _ *clock.Skewed) { takeDown(mem, errors.New("refused")) },
		"release arrives near expiry": func(mem []*nodetest.Node, _ *clock.Skewed) {
			time.Sleep(480 * time.Millisecond)
			delayRequests(mem, 90*time.Millisecond)
		},
		"nodes reject commands": func(mem []*nodetest.Node, _ *clock.Skewed) { failCommands(mem, errors.New("OOM")) },
	} {
		t.Run(name, func(t *testing.T) {
			bubble.Test(t, func(t *testing.T) {
				mem, nodes := memNodes(3)
				clk := clock.NewSkewed(1)
				var released error
				l := newLocker(t, nodes, Config{
					TTL: 600 * time.Millisecond, MaxHold: time.Millisecond, Clock: clk,
					Trace: &Trace{Released: func(e ReleaseEvent) { released = e.Err }},
				})
				done := false
				err := l.Do(t.Context(), "order", func(_ context.Context, lease *Lease) error {
					trouble(mem, clk)
					done = lease.Remaining() > 0
					return nil
				})
				if !done || err != nil {
					t.Errorf("got held %v and error %v, want true and nil", done, err)
				}
				if released == nil && name != "release arrives near expiry" {
					t.Error("Trace.Released did not report the failed release")
				}
			})
		})
	}
}

// Do reports a lost lease even if only the release detects the loss, or if the
// function calls Release itself.
func TestDoReturnsErrLostForLostLease(t *testing.T) {
	for name, fn := range map[string]func(mem []*nodetest.Node, lease *Lease){
		"evicted": func(mem []*nodetest.Node, _ *Lease) { deleteAllKeys(mem) },
		"taken":   func(mem []*nodetest.Node, _ *Lease) { putForeignLock(mem) },
		"expired": func(mem []*nodetest.Node, lease *Lease) {
			takeDown(mem, errors.New("refused"))
			<-lease.Context().Done()
		},
		"expired, then released": func(mem []*nodetest.Node, lease *Lease) {
			takeDown(mem, errors.New("refused"))
			<-lease.Context().Done()
			lease.Release(context.Background())
		},
	} {
		t.Run(name, func(t *testing.T) {
			bubble.Test(t, func(t *testing.T) {
				mem, nodes := memNodes(3)
				l := newLocker(t, nodes, Config{TTL: time.Second})
				err := l.Do(t.Context(), "k", func(_ context.Context, lease *Lease) error { fn(mem, lease); return nil })
				if !errors.Is(err, ErrLost) || errors.Is(err, ErrNoQuorum) {
					t.Errorf("got %v, want ErrLost without ErrNoQuorum", err)
				}
			})
		})
	}
}

func TestLossReasonReachesErrorTraceAndContext(t *testing.T) {
	for name, test := range map[string]struct {
		cfg  Config
		then func(mem []*nodetest.Node, clk *clock.Skewed)
		want string
	}{
		"max hold": {Config{MaxHold: 3 * time.Second}, func([]*nodetest.Node, *clock.Skewed) {}, "Config.MaxHold (3s)"},
		"outage":   {Config{MaxHold: time.Minute}, func(mem []*nodetest.Node, _ *clock.Skewed) { takeDown(mem, errors.New("no route to host")) }, "no route to host"},
		"suspend":  {Config{MaxHold: 3 * time.Second}, func(_ []*nodetest.Node, clk *clock.Skewed) { clk.Suspend(time.Minute) }, "the machine was suspended"},
		"flush":    {Config{}, func(mem []*nodetest.Node, _ *clock.Skewed) { deleteAllKeys(mem) }, "a majority of nodes no longer holds the lock"},
	} {
		t.Run(name, func(t *testing.T) {
			bubble.Test(t, func(t *testing.T) {
				mem, nodes := memNodes(3)
				clk := clock.NewSkewed(1)
				var traced, cause error
				cfg := test.cfg
				cfg.TTL, cfg.Clock, cfg.Trace = time.Second, clk, &Trace{Lost: func(e LostEvent) { traced = e.Err }}
				l := newLocker(t, nodes, cfg)
				err := l.Do(t.Context(), "k", func(ctx context.Context, lease *Lease) error {
					test.then(mem, clk)
					<-ctx.Done()
					if cause = context.Cause(ctx); context.Cause(lease.Context()).Error() != cause.Error() {
						t.Errorf("function's context has cause %v, but Lease.Context has %v", cause, context.Cause(lease.Context()))
					}
					return nil
				})
				synctest.Wait() // for the hook
				for where, err := range map[string]error{"Do": err, "Trace.Lost": traced, "cause": cause} {
					if !errors.Is(err, ErrLost) || !strings.Contains(fmt.Sprint(err), test.want) || errors.Is(err, ErrNoQuorum) {
						t.Errorf("%s: %v, want %q", where, err, test.want)
					}
				}
			})
		})
	}
}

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

// Listing a healthy node whose reply was not needed would make it look slow.
func TestErrorOmitsNodeWhoseReplyWasNotNeeded(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		mem, nodes := memNodes(3)
		l := newLocker(t, nodes, Config{})
		acquire(t, l, "other")
		takeDown(mem[:2], errors.New("connection refused"))
		synctest.Wait()
		mem[2].Set(func(b *nodetest.Behaviour) { b.Lag = time.Millisecond })
		_, err := l.TryAcquire(t.Context(), "k")
		if text := fmt.Sprint(err); !errors.Is(err, ErrNoQuorum) || !strings.Contains(text, "n2: ") || strings.Contains(text, "n3") {
			t.Fatalf("got %v, want ErrNoQuorum that lists n2 and omits n3", err)
		}
		if got, want := err.(*AttemptError).Votes[2].String(), "n3 unknown: reply not needed"; got != want {
			t.Errorf("got vote %q, want %q", got, want)
		}
	})
}

func delayRequests(mem []*nodetest.Node, d time.Duration) {
	for _, n := range mem {
		n.Set(func(b *nodetest.Behaviour) { b.Late = d })
	}
}

func delayReplies(mem []*nodetest.Node, d time.Duration) {
	for _, n := range mem {
		n.Set(func(b *nodetest.Behaviour) { b.Lag = d })
	}
}

func failCommands(mem []*nodetest.Node, err error) {
	for _, n := range mem {
		n.Set(func(b *nodetest.Behaviour) { b.Fail = err })
	}
}

// Application data under a lock's key blocks the lock, so TryAcquire and
// Inspect must point out that the value is not a lock.
func TestApplicationKeyIsReportedAsNotALock(t *testing.T) {
	urls, clients := realNodes(t)
	l, err := Dial(urls, realServerConfig())
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		ctx, cancel := context.WithTimeout(context.Background(), time.Second)
		defer cancel()
		l.Close(ctx)
	})
	for _, c := range clients {
		for key, value := range map[string]string{"stock": "17", "session": "0b8e7c1e-6f0c-4a53-9d3c-0d8f3c1b2a4d"} {
			if err := c.Set(t.Context(), key, value, 0).Err(); err != nil {
				t.Fatal(err)
			}
		}
		if err := c.Set(t.Context(), "cached", "text", time.Hour).Err(); err != nil {
			t.Fatal(err)
		}
		if err := c.LPush(t.Context(), "list", "x").Err(); err != nil {
			t.Fatal(err)
		}
	}
	for key, held := range map[string]bool{"stock": false, "session": false, "cached": true, "list": false} {
		_, err := l.TryAcquire(t.Context(), key)
		if key != "session" && (!errors.Is(err, ErrHeld) || !strings.Contains(err.Error(), "application") && !strings.Contains(err.Error(), "WRONGTYPE")) {
			t.Errorf("%s: %v", key, err)
		}
		seen, err := l.Inspect(t.Context(), key)
		if err != nil || seen.Held != held || seen.NoLock == nil {
			t.Errorf("%s: %+v, %v", key, seen, err)
		}
	}
	lease, err := l.TryAcquire(t.Context(), "mine")
	if err != nil {
		t.Fatal(err)
	}
	if seen, err := l.Inspect(t.Context(), "mine"); err != nil || !seen.Held || seen.NoLock != nil || seen.Holder != lease.Token().Digest() {
		t.Errorf("%+v, %v", seen, err)
	}
}

// realNodes starts three Redis servers and returns a URL and a client for each.
func realNodes(t *testing.T) (urls []string, clients []*redis.Client) {
	t.Helper()
	redisproc.Require(t)
	for range 3 {
		server, err := redisproc.Start(t.Context(), redisproc.Options{})
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() { server.Close() })
		client := redis.NewClient(&redis.Options{Addr: server.Addr()})
		t.Cleanup(func() { client.Close() })
		urls, clients = append(urls, "redis://"+server.Addr()+"?dial_timeout=2m"), append(clients, client)
	}
	return urls, clients
}

// An operation that queried the nodes reports their votes, even if it failed
// after a quorum had granted it.
func TestAttemptErrorIncludesAllVotes(t *testing.T) {
	check := func(t *testing.T, err, want error) {
		t.Helper()
		var failure *AttemptError
		if !errors.Is(err, want) || !errors.As(err, &failure) {
			t.Fatalf("got %v, want %v", err, want)
		}
		if len(failure.Votes) != 3 || failure.Attempts == 0 {
			t.Errorf("got %d votes and %d attempts, want 3 and at least 1: %v", len(failure.Votes), failure.Attempts, err)
		}
	}
	bubble.Test(t, func(t *testing.T) {
		mem, nodes := memNodes(3)
		c := clock.NewSkewed(1)
		l := newLocker(t, nodes, Config{Clock: c})
		synctest.Wait()
		slow := func(lag time.Duration) {
			for _, n := range mem {
				n.Set(func(b *nodetest.Behaviour) { b.Lag = lag })
			}
		}
		slow(20 * time.Millisecond)
		time.AfterFunc(10*time.Millisecond, func() { c.Suspend(time.Minute) })
		_, err := l.TryAcquire(t.Context(), "k")
		check(t, err, ErrTooSlow)

		slow(0)
		lease := acquire(t, l, "lost")
		c.Suspend(time.Minute)
		check(t, lease.Release(t.Context()), ErrLost)
	})
}

func TestCloseCleansUpConcurrentAcquires(t *testing.T) {
	for i := range 100 {
		bubble.Test(t, func(t *testing.T) {
			mem, nodes := memNodes(3)
			for j, n := range mem {
				n.Set(func(b *nodetest.Behaviour) { b.Lag = time.Duration(j) * time.Millisecond })
				n.Set(func(b *nodetest.Behaviour) { b.Late = time.Duration(j) * time.Millisecond / 2 })
			}
			l, err := New(nodes, Config{})
			if err != nil {
				t.Fatal(err)
			}
			var wg sync.WaitGroup
			for w := range 8 {
				wg.Go(func() {
					for {
						key := string(rune('a' + w%3))
						var lease *Lease
						var err error
						if w%2 == 0 {
							lease, err = l.TryAcquire(context.Background(), key)
						} else {
							lease, err = l.Acquire(context.Background(), key)
						}
						if errors.Is(err, ErrClosed) {
							return
						}
						if err == nil && w%4 > 1 {
							lease.Release(context.Background())
						}
						time.Sleep(time.Duration(w+1) * 100 * time.Microsecond)
					}
				})
			}
			time.Sleep(5*time.Millisecond + time.Duration(i)*70*time.Microsecond)
			if err := l.Close(context.Background()); err != nil {
				t.Error(err)
			}
			wg.Wait()
			for _, n := range mem {
				if len(n.Keys()) != 0 {
					t.Errorf("%s has %d keys after Close, want 0", n, len(n.Keys()))
				}
			}
		})
	}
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
