package redlock

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"math"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/quorumlock/quorumlock/internal/harness/bubble"
	"github.com/quorumlock/quorumlock/internal/harness/nodetest"
	"github.com/quorumlock/quorumlock/internal/harness/redisproc"
)

// A waitingWay calls fn under a lock that blockWays can take.
type waitingWay func(ctx context.Context, l *Locker, fn func(context.Context) error) error

// waitingWays are the methods that wait for a lock. They need Config.Fair.
var waitingWays = map[string]waitingWay{
	"Do": func(ctx context.Context, l *Locker, fn func(context.Context) error) error {
		return l.Do(ctx, "k", func(ctx context.Context, _ *Lease) error { return fn(ctx) })
	},
	"DoAll": func(ctx context.Context, l *Locker, fn func(context.Context) error) error {
		return l.DoAll(ctx, []string{"a", "k"}, func(ctx context.Context, _ Leases) error { return fn(ctx) })
	},
	"DoShared": func(ctx context.Context, l *Locker, fn func(context.Context) error) error {
		return l.DoShared(ctx, "k", func(ctx context.Context, _ *Lease) error { return fn(ctx) })
	},
	"DoSlot": func(ctx context.Context, l *Locker, fn func(context.Context) error) error {
		return l.DoSlot(ctx, "k", 1, func(ctx context.Context, _ *Lease) error { return fn(ctx) })
	},
}

// blockWays takes the locks that waitingWays need.
func blockWays(t *testing.T, l *Locker) Leases {
	t.Helper()
	leases, err := l.TryAcquireAll(t.Context(), []string{"k", "k:slot:0"})
	if err != nil {
		t.Fatal(err)
	}
	return leases
}

// wantGaveUp checks that call fails after exactly limit, with want as its only cause and with
// the given words.
func wantGaveUp(t *testing.T, limit time.Duration, want error, call func() error, words ...string) {
	t.Helper()
	start := time.Now()
	err := call()
	if took := time.Since(start); Ran(err) || took != limit {
		t.Fatalf("got %v after %v, want a failure after %v", err, took, limit)
	}
	for _, cause := range []error{ErrHeld, ErrNoQuorum, context.Canceled, context.DeadlineExceeded} {
		if errors.Is(err, cause) != (cause == want) {
			t.Errorf("got %v, want it to match only %v", err, want)
		}
	}
	for _, word := range words {
		if !strings.Contains(err.Error(), word) {
			t.Errorf("got %v, want it to contain %q", err, word)
		}
	}
}

func TestMaxWaitEndsWaitForHolder(t *testing.T) {
	for name, do := range waitingWays {
		for _, limit := range []time.Duration{-time.Second, 0, 3 * time.Second} {
			for _, local := range []bool{false, true} {
				t.Run(fmt.Sprint(name, "/", limit, "/local=", local), func(t *testing.T) {
					bubble.Test(t, func(t *testing.T) {
						_, nodes := memNodes(3)
						l := newLocker(t, nodes, Config{Fair: true})
						holder := l
						if !local {
							holder = newLocker(t, nodes, Config{Fair: true})
						}
						held := blockWays(t, holder)
						call := func() error { return do(t.Context(), l.WithMaxWait(limit), noWork) }
						if name == "DoAll" && limit <= 0 && Ran(call()) { // retries later keys, like TryAcquireAll
							t.Error("DoAll ran although a key is held")
						} else if name != "DoAll" || limit > 0 {
							wantGaveUp(t, max(limit, 0), ErrHeld, call)
						}
						held.Release(t.Context())
						if err := call(); err != nil {
							t.Errorf("after the release: %v", err)
						}
					})
				})
			}
		}
	}
}

func TestMaxWaitNamesTheOutage(t *testing.T) {
	ways := map[string]waitingWay{
		"TryDo": func(ctx context.Context, l *Locker, _ func(context.Context) error) error {
			_, err := l.TryAcquire(ctx, "k")
			return err
		},
	}
	for name, do := range waitingWays {
		ways[name] = do
	}
	for _, fault := range []struct {
		name, want    string
		before, after func(*nodetest.Node) // New
		failsTries    bool                 // at once
	}{
		{name: "no handshake", want: "n1: still connecting", before: func(n *nodetest.Node) { n.Set(func(b *nodetest.Behaviour) { b.Silent = true }) }},
		{name: "hung", want: "n1: timeout", after: func(n *nodetest.Node) { n.Set(func(b *nodetest.Behaviour) { b.Late = time.Minute }) }},
		{name: "refused", want: "n1: not connected: refused", failsTries: true, before: func(n *nodetest.Node) { n.Set(func(b *nodetest.Behaviour) { b.Refuse = errors.New("refused") }) }},
		{name: "restarted", want: "n1: quarantined", failsTries: true, before: func(n *nodetest.Node) { n.Restart(false) }},
	} {
		for name, do := range ways {
			if fault.failsTries && waitingWays[name] == nil {
				continue
			}
			t.Run(fault.name+"/"+name, func(t *testing.T) {
				bubble.Test(t, func(t *testing.T) {
					mem, nodes := memNodes(1)
					if fault.before != nil {
						fault.before(mem[0])
					}
					const limit = 200 * time.Millisecond
					l := newLocker(t, nodes, Config{Fair: true}).WithMaxWait(limit)
					synctest.Wait()
					if fault.after != nil {
						fault.after(mem[0])
					}
					wantGaveUp(t, limit, ErrNoQuorum, func() error { return do(t.Context(), l, noWork) }, "gave up after 200ms", fault.want)
				})
			})
		}
	}
}

// DoAll and DoSlot have other keys to release when they give up.
func TestMaxWaitIsNotOverrunByReleases(t *testing.T) {
	for name, do := range waitingWays {
		bubble.Test(t, func(t *testing.T) {
			mem, nodes := memNodes(1)
			blockWays(t, newLocker(t, nodes, Config{Fair: true}))
			l, start := newLocker(t, nodes, Config{Fair: true}), time.Now()
			time.AfterFunc(200*time.Millisecond, func() { time.AfterFunc(2*time.Second, mem[0].Stop()) })
			if err := do(t.Context(), l.WithMaxWait(time.Second), noWork); Ran(err) || time.Since(start) > time.Second+releaseGrace {
				t.Errorf("%s: got %v after %v, want a failure at the limit", name, err, time.Since(start))
			}
			time.Sleep(time.Until(start.Add(2300 * time.Millisecond)))
			if mem[0].Holder("a") != "" || mem[0].Holder("k:gate") != "" {
				t.Errorf("%s left keys behind: %q", name, mem[0].Keys())
			}
		})
	}
}

func TestMaxWaitDoesNotForfeitHandedOverLock(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		mem, nodes := memNodes(1)
		l := newLocker(t, nodes, Config{})
		token, err := blockWays(t, l)["k"].HandOver()
		if err != nil {
			t.Fatal(err)
		}
		mem[0].Set(func(b *nodetest.Behaviour) { b.Lag = 20 * time.Millisecond })
		if _, err := l.WithMaxWait(time.Millisecond).TakeOver(t.Context(), "k", token); err != nil {
			t.Error(err)
		}
	})
}

func TestMaxWaitDoesNotLimitWork(t *testing.T) {
	for name, do := range waitingWays {
		for _, limit := range []time.Duration{0, time.Second, math.MaxInt64} {
			bubble.Test(t, func(t *testing.T) {
				_, nodes := memNodes(3)
				check := func(ctx context.Context) {
					if _, ok := ctx.Deadline(); ok || ctx.Err() != nil {
						t.Errorf("%s, limit %v: the context has the limit: %v", name, limit, ctx)
					}
				}
				l := newLocker(t, nodes, Config{Fair: true, Trace: &Trace{Acquired: func(e AcquireEvent) { check(e.Context) }}})
				err := do(t.Context(), l.WithMaxWait(limit), func(ctx context.Context) error {
					time.Sleep(time.Minute)
					check(ctx)
					return nil
				})
				if err != nil {
					t.Errorf("%s, limit %v: %v", name, limit, err)
				}
			})
		}
	}
}

func TestMaxWaitKeepsCallersContext(t *testing.T) {
	for name, do := range waitingWays {
		bubble.Test(t, func(t *testing.T) {
			_, nodes := memNodes(3)
			l := newLocker(t, nodes, Config{Fair: true}).WithMaxWait(time.Minute)
			start := time.Now()
			// A context of the user's own type hides its ancestry.
			nested := func(ctx context.Context) error { return do(struct{ context.Context }{ctx}, l, noWork) }
			if err := do(t.Context(), l, nested); !errors.Is(err, errReentrant) || time.Since(start) > 0 {
				t.Errorf("nested %s: got %v after %v, want errReentrant at once", name, err, time.Since(start))
			}
			blockWays(t, l)
			cause := errors.New("client left")
			ctx, cancel := context.WithTimeoutCause(t.Context(), time.Second, cause)
			defer cancel()
			if err := do(ctx, l, noWork); !errors.Is(err, context.DeadlineExceeded) || !errors.Is(err, cause) || strings.Contains(err.Error(), "re-entrant") {
				t.Errorf("%s: got %v, want the context's error and cause, and no word of re-entrancy", name, err)
			}
		})
	}
}

func TestMaxWaitSurvivesOtherDerivations(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		_, nodes := memNodes(1)
		l := newLocker(t, nodes, Config{})
		blockWays(t, l)
		derived, err := l.WithMaxWait(time.Hour).WithMaxWait(time.Second).WithoutFencing().WithTTL(5 * time.Second)
		if err != nil {
			t.Fatal(err)
		}
		wantGaveUp(t, time.Second, ErrHeld, func() error { return waitingWays["Do"](t.Context(), derived, noWork) }, `acquire "k": gave up after 1s: held by this process`)
	})
}

// With one node down, a holder that lacks another node leaves waiters without a majority of denials.
func TestMaxWaitReportsContentionWhileMinorityIsDown(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		mem, nodes := memNodes(3)
		mem[0].Set(func(b *nodetest.Behaviour) { b.Refuse = errors.New("refused") })
		mem[1].Put("k", string(newToken()), time.Minute)
		l := newLocker(t, nodes, Config{}).WithMaxWait(time.Second)
		wantGaveUp(t, time.Second, ErrHeld, func() error { return waitingWays["Do"](t.Context(), l, noWork) })
	})
}

// Each attempt of a busy key is interrupted by a limit, so none replaces the last denial.
func TestMaxWaitDoesNotTakeHangForContention(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		mem, nodes := memNodes(1)
		mem[0].Put("k", string(newToken()), time.Minute)
		l := newLocker(t, nodes, Config{}).WithMaxWait(300 * time.Millisecond)
		time.AfterFunc(time.Second, func() { mem[0].Set(func(b *nodetest.Behaviour) { b.Late = time.Minute }) })
		var calls sync.WaitGroup
		for i := range 30 {
			calls.Go(func() {
				err := waitingWays["Do"](t.Context(), l, noWork)
				if i < 5 && !errors.Is(err, ErrHeld) || i >= 20 && (!errors.Is(err, ErrNoQuorum) || errors.Is(err, ErrHeld)) {
					t.Errorf("call at %d ms, with a hang from 1000 ms: %v", 100*i, err)
				}
			})
			time.Sleep(100 * time.Millisecond)
		}
		calls.Wait()
	})
}

func TestMaxWaitDoesNotTakeBusyMomentForHang(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		mem, nodes := memNodes(1)
		mem[0].Put("k", string(newToken()), time.Minute)
		l := newLocker(t, nodes, Config{TTL: time.Second, Backoff: func(int) time.Duration { return time.Millisecond }}).WithMaxWait(time.Second)
		time.AfterFunc(800*time.Millisecond, func() { mem[0].Set(func(b *nodetest.Behaviour) { b.Late = time.Second }) })
		wantGaveUp(t, time.Second, ErrHeld, func() error { return waitingWays["Do"](t.Context(), l, noWork) })
	})
}

func TestDeadlineNamesNodeThatIsStillConnecting(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		mem, nodes := memNodes(1)
		mem[0].Set(func(b *nodetest.Behaviour) { b.Silent = true })
		ctx, cancel := context.WithTimeout(t.Context(), 100*time.Millisecond)
		defer cancel()
		_, err := newLocker(t, nodes, Config{}).Acquire(ctx, "k")
		if !errors.Is(err, context.DeadlineExceeded) || !strings.Contains(err.Error(), "n1: still connecting") {
			t.Errorf("got %v, want the deadline and the node's state", err)
		}
	})
}

var limitedCalls = flag.Int("maxwait.calls", 240, "number of calls in TestMaxWaitNeverCancelsWork")

func TestMaxWaitNeverCancelsWork(t *testing.T) {
	client := redis.NewClient(&startServer(t, redisproc.Options{}).options)
	defer client.Close()
	l, err := Open(client, Config{KeyPrefix: "lock:", BestEffort: true, TTL: 30 * time.Second})
	if err != nil {
		t.Fatal(err)
	}
	defer mustCloseLocker(t, l)
	mustBeReady(t, l)
	var calls, ran, held, outages atomic.Int64
	var workers sync.WaitGroup
	for range 24 {
		workers.Go(func() {
			// On a busy machine, all of the first calls can run out of time.
			for calls.Add(1) <= int64(*limitedCalls) || ran.Load() == 0 && !t.Failed() {
				switch err := l.WithMaxWait(50*time.Millisecond).Do(t.Context(), "report", func(ctx context.Context, _ *Lease) error {
					ran.Add(1)
					time.Sleep(5 * time.Millisecond)
					return ctx.Err()
				}); {
				case err == nil:
				case Ran(err), errors.Is(err, context.Canceled), errors.Is(err, context.DeadlineExceeded):
					t.Errorf("the limit reached the work or the error: %v", err)
				case errors.Is(err, ErrHeld):
					held.Add(1)
				case errors.Is(err, ErrNoQuorum):
					outages.Add(1)
				default:
					t.Errorf("got %v, want ErrHeld or ErrNoQuorum", err)
				}
			}
		})
	}
	workers.Wait()
	t.Logf("%d calls ran, %d got ErrHeld and %d ErrNoQuorum", ran.Load(), held.Load(), outages.Load())
}
