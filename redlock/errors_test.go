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
	"github.com/quorumlock/quorumlock/internal/nodetest"
	"github.com/quorumlock/quorumlock/internal/redisproc"
	"github.com/quorumlock/quorumlock/quorum"
)

// That a node could not be dialled in time is not the end of the caller's
// context, which is what errors.Is asks about.
func TestANodesTimeoutIsNotTheCallersDeadline(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		mem, nodes := memNodes(3)
		for _, n := range mem[:2] {
			n.Set(func(b *nodetest.Behaviour) { b.Silent = true }) // every dial ends with its own deadline
		}
		l := newLocker(t, nodes, Config{})
		_, err := l.TryAcquire(context.Background(), "k")
		if !errors.Is(err, ErrNoQuorum) {
			t.Fatalf("got %v", err)
		}
		if errors.Is(err, context.DeadlineExceeded) || errors.Is(err, context.Canceled) {
			t.Errorf("the caller has no deadline, and errors.Is finds one: %v", err)
		}
	})
}

// A caller that asks for the context's error finds it, whatever cause the
// context was given.
func TestTheContextsErrorIsFoundBesidesItsCause(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		_, nodes := memNodes(3)
		l := newLocker(t, nodes, Config{})
		acquire(t, l, "k")
		shutdown := errors.New("shutting down")
		ctx, cancel := context.WithCancelCause(t.Context())
		time.AfterFunc(time.Second, func() { cancel(shutdown) })
		_, err := l.Acquire(ctx, "k")
		if !errors.Is(err, shutdown) || !errors.Is(err, context.Canceled) {
			t.Errorf("want the cause and context.Canceled, got %v", err)
		}
		_, err = l.TryAcquire(ctx, "other")
		if !errors.Is(err, shutdown) || !errors.Is(err, context.Canceled) {
			t.Errorf("want the cause and context.Canceled, got %v", err)
		}
	})
}

// A nested lock whose outer lease was lost did not lose anything itself.
func TestAcquireUnderALostLeaseIsNotLost(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		_, nodes := memNodes(3)
		l := newLocker(t, nodes, Config{TTL: time.Second})
		outer := acquire(t, l, "outer")
		ctx := outer.Context()
		<-ctx.Done()
		_, err := l.TryAcquire(ctx, "inner")
		if !errors.Is(err, context.Canceled) {
			t.Errorf("the context it was given is done: got %v", err)
		}
	})
}

// Where goroutines share a context that ends with the first failure, as errgroup's does,
// the others are told of that end, and not of a failure that was none of theirs.
func TestAnothersFailureIsNotTheCallersOwn(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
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
					t.Errorf("another has failed with %v, and the caller is told %v", cause, err)
				}
			}
		}
	})
}

// Printing a lease, as everybody does once, shows no token.
func TestPrintingALeaseShowsNoToken(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		_, nodes := memNodes(3)
		l := newLocker(t, nodes, Config{})
		lease := acquire(t, l, "k")
		var b strings.Builder
		slog.New(slog.NewTextHandler(&b, nil)).Info("got it", "lease", lease)
		for _, printed := range []string{fmt.Sprint(lease), fmt.Sprintf("%+v", lease), fmt.Sprintf("%#v", lease), b.String()} {
			if strings.Contains(printed, string(lease.Token())) {
				t.Errorf("the token is in %.120s", printed)
			}
		}
	})
}

// Redis repeats the arguments of a command that it does not know, such as one
// that was renamed. A token among them does not reach an error.
func TestAnErrorOfANodeShowsNoToken(t *testing.T) {
	redisproc.Require(t)
	server, err := redisproc.Start(t.Context(), redisproc.Options{Args: []string{"--rename-command", "EVALSHA", ""}})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { server.Close() })
	l, err := New([]Node{Redis(&redis.Options{Addr: server.Addr()})}, Config{DurableNodes: true, NodeTimeout: time.Second})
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
		t.Fatal("released without EVALSHA: the test shows nothing")
	}
	if strings.Contains(err.Error(), string(lease.Token())) {
		t.Errorf("the token is in the error: %v", err)
	}
}

// A cluster that has just restarted is one fact, not one per node.
func TestNodesInQuarantineAreNamedTogether(t *testing.T) {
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
	l, other := onServers(t, nodes, patient()), onServers(t, nodes, patient())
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
	shut(t, l)
	for _, err := range []error{held, l.Do(t.Context(), "k", nil), doForms["DoAll"](t.Context(), l, noWork)} {
		if Ran(err) {
			t.Errorf("Ran(%v) is true", err)
		}
	}
}

func TestQueuedCallersGetCauseOfWait(t *testing.T) {
	servers, nodes := startServers(t, 3)
	other := onServers(t, nodes, patient())
	acquire(t, other, "k").KeepAlive()
	check := func(form string, want, unwanted error) {
		ctx, cancel := context.WithCancel(t.Context())
		defer cancel()
		var failures atomic.Int32
		cfg := patient()
		cfg.Backoff = func(int) time.Duration {
			if failures.Add(1) == 20 {
				cancel()
			}
			return 10 * time.Millisecond
		}
		l := onServers(t, nodes, cfg)
		var callers sync.WaitGroup
		for range 20 {
			callers.Go(func() {
				if err := doForms[form](ctx, l, noWork); !errors.Is(err, want) || errors.Is(err, unwanted) || !errors.Is(err, context.Canceled) {
					t.Errorf("%s: wrong cause: got %v, want %v", form, err, want)
				}
			})
		}
		callers.Wait()
		shut(t, l)
	}
	check("Do", ErrHeld, ErrNoQuorum)
	check("DoAll", ErrHeld, ErrNoQuorum)
	shut(t, other)
	if err := errors.Join(servers[0].Kill(), servers[1].Kill()); err != nil {
		t.Fatal(err)
	}
	check("Do", ErrNoQuorum, ErrHeld)
	check("DoAll", ErrNoQuorum, ErrHeld)
}

// The deadlines fall at every point of the hand-off between local holders.
func TestCallersBehindLocalHoldersGetErrHeld(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		mem, nodes := memNodes(3)
		slow(mem, 5*time.Millisecond)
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

// Whoever is told that work has failed does it again. So what was done under the lock is
// not reported as failed, whatever becomes of the release.
func TestWorkThatWasDoneIsNotReportedAsFailed(t *testing.T) {
	for name, trouble := range map[string]func(mem []*nodetest.Node, clk *clock.Skewed){
		"no node answers":    func(mem []*nodetest.Node, _ *clock.Skewed) { slow(mem, time.Hour) },
		"all nodes are gone": func(mem []*nodetest.Node, _ *clock.Skewed) { takeDown(mem, errors.New("refused")) },
		"it ends on its way": func(mem []*nodetest.Node, _ *clock.Skewed) {
			time.Sleep(480 * time.Millisecond)
			late(mem, 90*time.Millisecond)
		},
		"nodes refuse commands": func(mem []*nodetest.Node, _ *clock.Skewed) { fail(mem, errors.New("OOM")) },
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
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
					t.Errorf("held until the end: %v, and then told %v", done, err)
				}
				if released == nil && name != "it ends on its way" {
					t.Error("nobody was told of the release that failed")
				}
			})
		})
	}
}

// What was lost while the work ran is told, also if only the release finds out, and
// whatever the work did with its lease.
func TestALostLeaseStaysAnError(t *testing.T) {
	for name, fn := range map[string]func(mem []*nodetest.Node, lease *Lease){
		"evicted": func(mem []*nodetest.Node, _ *Lease) { vanish(mem) },
		"taken":   func(mem []*nodetest.Node, _ *Lease) { steal(mem) },
		"ran out": func(mem []*nodetest.Node, lease *Lease) {
			takeDown(mem, errors.New("refused"))
			<-lease.Context().Done()
		},
		"ran out, released": func(mem []*nodetest.Node, lease *Lease) {
			takeDown(mem, errors.New("refused"))
			<-lease.Context().Done()
			lease.Release(context.Background())
		},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				mem, nodes := memNodes(3)
				l := newLocker(t, nodes, Config{TTL: time.Second})
				err := l.Do(t.Context(), "k", func(_ context.Context, lease *Lease) error { fn(mem, lease); return nil })
				if !errors.Is(err, ErrLost) || errors.Is(err, ErrNoQuorum) {
					t.Errorf("got %v, want ErrLost alone", err)
				}
			})
		})
	}
}

// The reason for which a lease ended is the same everywhere that it is told.
func TestTheReasonOfALossGoesAllTheWay(t *testing.T) {
	for name, test := range map[string]struct {
		cfg  Config
		then func(mem []*nodetest.Node, clk *clock.Skewed)
		want string
	}{
		"max hold": {Config{MaxHold: 3 * time.Second}, func([]*nodetest.Node, *clock.Skewed) {}, "Config.MaxHold (3s)"},
		"outage":   {Config{MaxHold: time.Minute}, func(mem []*nodetest.Node, _ *clock.Skewed) { takeDown(mem, errors.New("no route to host")) }, "no route to host"},
		"suspend":  {Config{MaxHold: 3 * time.Second}, func(_ []*nodetest.Node, clk *clock.Skewed) { clk.Suspend(time.Minute) }, "the machine was suspended"},
		"flush":    {Config{}, func(mem []*nodetest.Node, _ *clock.Skewed) { vanish(mem) }, "a majority of nodes no longer holds the lock"},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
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
						t.Errorf("two causes: %v; %v", cause, context.Cause(lease.Context()))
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

// detached is a context as it was written before there was context.WithoutCancel.
type detached struct{ context.Context }

func (detached) Done() <-chan struct{} { return nil }

// nilPanicStringer has a name only if it is there.
type nilPanicStringer struct{ name string }

func (u *nilPanicStringer) String() string { return u.name }

// Signals cannot be waited for in a bubble.
func TestAContextOfSignalsEndsWithItsLease(t *testing.T) {
	lease := &leaseContext{Context: t.Context()}
	ctx, stop := signal.NotifyContext(lease, os.Interrupt)
	defer stop()
	if mayOutlive(ctx, lease) {
		t.Errorf("%v is taken for one that outlives it", ctx)
	}
}

// A lock that its caller waits for itself says so at once.
func TestALockIsNotReentrantAndSaysSo(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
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
			// What a context's values make of its name is their own matter.
			if lease, err := l.TryAcquire(context.WithValue(ctx, userKey{}, (*nilPanicStringer)(nil)), "c"); err != nil {
				t.Error(err)
			} else {
				lease.Release(ctx)
			}
			own, end := context.WithTimeout(detached{ctx}, time.Hour)
			defer end()
			if _, err := l.TryAcquire(own, "a"); !errors.Is(err, ErrHeld) || errors.Is(err, errReentrant) {
				t.Errorf("a context with an end of its own: %v", err)
			}
			// A job that outlives the work waits for the lock like everybody.
			outliving, stop := context.WithTimeout(context.WithoutCancel(ctx), time.Hour)
			go func() { defer stop(); later <- l.Do(outliving, "a", nothing) }()
			time.Sleep(time.Second)
			short, stopShort := context.WithTimeout(context.WithoutCancel(ctx), time.Second)
			defer stopShort()
			if err := l.Do(short, "a", nothing); !errors.Is(err, context.DeadlineExceeded) || !strings.Contains(err.Error(), "re-entrant") {
				t.Errorf("where it is not known: %v", err)
			}
			return nil
		})
		if err != nil {
			t.Error(err)
		}
		if err := <-later; err != nil {
			t.Errorf("a job that waits for the end of the work: %v", err)
		}
	})
}

// A healthy node whose answer nobody waited for is not made to look slow.
func TestErrorOmitsNodeWhoseReplyWasNotNeeded(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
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

func late(mem []*nodetest.Node, d time.Duration) {
	for _, n := range mem {
		n.Set(func(b *nodetest.Behaviour) { b.Late = d })
	}
}

func slow(mem []*nodetest.Node, d time.Duration) {
	for _, n := range mem {
		n.Set(func(b *nodetest.Behaviour) { b.Lag = d })
	}
}

func fail(mem []*nodetest.Node, err error) {
	for _, n := range mem {
		n.Set(func(b *nodetest.Behaviour) { b.Fail = err })
	}
}

// A lock that is named like a key of the application is never had, and who waits for it
// is told why.
func TestAKeyOfTheApplicationIsNotTakenForALock(t *testing.T) {
	urls, clients := realNodes(t)
	l, err := Dial(urls, Config{DurableNodes: true, NodeTimeout: time.Second})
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

// realNodes starts three servers.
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
		urls, clients = append(urls, "redis://"+server.Addr()), append(clients, client)
	}
	return urls, clients
}

// The error of an operation that asked nodes has each node's vote, also if a
// quorum granted.
func TestEveryErrorHasEachNodesVote(t *testing.T) {
	check := func(t *testing.T, err, want error) {
		t.Helper()
		var failure *AttemptError
		if !errors.Is(err, want) || !errors.As(err, &failure) {
			t.Fatalf("got %v, want %v", err, want)
		}
		if len(failure.Votes) != 3 || failure.Attempts == 0 {
			t.Errorf("%d votes of 3 nodes, %d attempts: %v", len(failure.Votes), failure.Attempts, err)
		}
	}
	synctest.Test(t, func(t *testing.T) {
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

// Whatever Close finds under way, nothing of it stays.
func TestCloseLeavesNothingOfAcquiresUnderWay(t *testing.T) {
	for i := range 100 {
		synctest.Test(t, func(t *testing.T) {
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
					t.Errorf("%s keeps %d keys", n, len(n.Keys()))
				}
			}
		})
	}
}

// One lease in the hands of many.
func TestALeaseMayBeUsedFromEverywhereAtOnce(t *testing.T) {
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
			t.Fatal("held after its release")
		}
	}
}
