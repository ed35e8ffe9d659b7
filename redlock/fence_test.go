package redlock

import (
	"context"
	"errors"
	"fmt"
	"math"
	"math/rand/v2"
	"strconv"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/quorumlock/quorumlock/clock"
	"github.com/quorumlock/quorumlock/fence"
	"github.com/quorumlock/quorumlock/internal/nodetest"
	"github.com/quorumlock/quorumlock/quorum"
	"github.com/quorumlock/quorumlock/redlock/internal/lane"
	"github.com/quorumlock/quorumlock/redlock/internal/protocol"
)

func TestLeaseHasAFenceIfItsLockerIsFenced(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		mem, nodes := memNodes(3)
		plain, fenced := newLocker(t, nodes, Config{}), newLocker(t, nodes, Config{Fenced: true})
		lease := acquire(t, plain, "plain")
		if lease.Fence() != 0 || counter(mem[0], "plain") != 0 {
			t.Errorf("fence %d, counter %d without Fenced", lease.Fence(), counter(mem[0], "plain"))
		}
		if f := (*Lease)(nil).Fence(); f != 0 {
			t.Errorf("a nil lease has fence %d", f)
		}
		first := acquire(t, fenced, "k")
		if !first.Fence().Valid() {
			t.Errorf("fence %d is none", first.Fence())
		}
		if err := first.Release(t.Context()); err != nil {
			t.Error(err)
		}
		// Without any time between them.
		second := acquire(t, fenced, "k")
		if second.Fence() <= first.Fence() {
			t.Errorf("fence %d after %d", second.Fence(), first.Fence())
		}
		if first.Fence() == 0 {
			t.Error("a released lease has forgotten its fence")
		}
	})
}

func TestCountersOutliveTheirLocksByFar(t *testing.T) {
	for _, test := range []struct{ maxTTL, fenceTTL, want time.Duration }{
		{0, 0, 24 * time.Hour},
		{12 * time.Hour, 0, 120 * time.Hour},
		{0, 300 * time.Second, 300 * time.Second},
		{time.Second, time.Minute, time.Minute},
	} {
		synctest.Test(t, func(t *testing.T) {
			mem, nodes := memNodes(3)
			l := newLocker(t, nodes, Config{Fenced: true, TTL: time.Second, MaxTTL: test.maxTTL, FenceTTL: test.fenceTTL})
			acquire(t, l, "k")
			synctest.Wait()
			if got := mem[0].Log()[0].CounterTTL; got != test.want {
				t.Errorf("MaxTTL %v, FenceTTL %v: counters last %v, want %v", test.maxTTL, test.fenceTTL, got, test.want)
			}
		})
	}
}

// An extension is the same lease: it has the same fence, and keeps the counters.
func TestFenceStaysThroughExtensions(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		mem, nodes := memNodes(3)
		var d diary
		cfg := Config{Fenced: true, TTL: 3 * time.Second, FenceTTL: 1234 * time.Hour, Trace: d.trace()}
		l, rival := newLocker(t, nodes, cfg), newLocker(t, nodes, Config{Fenced: true})
		lease := acquire(t, l, "k")
		f := lease.Fence()
		for range 5 {
			time.Sleep(time.Second)
			if err := lease.Extend(t.Context(), 3*time.Second); err != nil {
				t.Error(err)
			}
			if _, err := rival.TryAcquire(t.Context(), "k"); !errors.Is(err, ErrHeld) { // this raises nothing either
				t.Errorf("a rival's acquire: %v", err)
			}
		}
		lease.KeepAlive()
		time.Sleep(10 * time.Second)
		if n, errs := d.read(); n < 14 || errs != nil {
			t.Errorf("after %d events: %v", n, errs)
		}
		if lease.Fence() != f || lease.Remaining() == 0 {
			t.Errorf("fence %d, was %d, %v left", lease.Fence(), f, lease.Remaining())
		}
		if got := counters(mem, "k", f); got != "+0 +0 +0" {
			t.Errorf("counters %s", got)
		}
		for i, n := range mem {
			for _, op := range n.Log() {
				if op.Kind == OpExtend && (op.Counter != counterKey("k") || op.CounterTTL != 1234*time.Hour) {
					t.Errorf("node %d was to keep the counter %q for %v", i+1, op.Counter, op.CounterTTL)
				}
			}
			if n.Carried(OpExtend) < 13 {
				t.Errorf("node %d was sent %d extends", i+1, n.Carried(OpExtend))
			}
		}
		if err := lease.Release(t.Context()); err != nil {
			t.Error(err)
		}
		if next := acquire(t, rival, "k"); next.Fence() <= f {
			t.Errorf("the next has fence %d, after %d", next.Fence(), f)
		}
	})
}

// Nodes count on from where they are, and not much further than their own clocks,
// so whatever a client takes for the time, fences rise.
func TestFencesRiseWhateverTheClientsClockSays(t *testing.T) {
	since := func(d string) time.Duration { // from 2000-01-01, where bubbles begin
		at, err := time.Parse(time.DateOnly, d)
		if err != nil {
			t.Fatal(err)
		}
		return at.Sub(time.Date(2000, 1, 1, 0, 0, 0, 0, time.UTC))
	}
	steps := []time.Duration{
		0, time.Minute, -time.Minute, since("1970-01-01"), since("1969-12-31"), since("1901-01-01"), 0,
		since("2291-01-01"), // above 2^53 µs
		time.Second, -time.Second, math.MaxInt64 / 2, math.MinInt64 / 2, 0,
	}
	for _, n := range []int{1, 3, 5} {
		t.Run(fmt.Sprint("N=", n), func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				mem, nodes := memNodes(n)
				var last fence.Token
				var grants fence.Token
				for _, step := range steps {
					c := clock.NewSkewed(1)
					c.Step(step)
					l := newLocker(t, nodes, Config{Fenced: true, Clock: c})
					synctest.Wait()
					for range 3 {
						lease := acquire(t, l, "k")
						grants++
						f := lease.Fence()
						if f <= last || !f.Valid() {
							t.Errorf("clock stepped by %v: fence %d after %d", step, f, last)
						}
						if ahead := f - micros(); ahead > 1e6+grants {
							t.Errorf("clock stepped by %v: a fence %d µs ahead of the nodes' clocks", step, ahead)
						}
						last = f
						if err := lease.Release(t.Context()); err != nil {
							t.Error(err)
						}
						time.Sleep(10 * time.Millisecond)
					}
					if got := counters(mem, "k", last); got != strings.TrimSpace(strings.Repeat(" +0", n)) {
						t.Errorf("clock stepped by %v: the nodes do not agree: %s", step, got)
					}
				}
			})
		})
	}
}

func TestFencesRiseWhateverTheNodesClocksSay(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		mem, nodes := memNodes(5)
		l := newLocker(t, nodes, Config{Fenced: true})
		other := newLocker(t, nodes, Config{Fenced: true})
		synctest.Wait()
		var last fence.Token
		steps := []time.Duration{0, time.Minute, -time.Minute, -24 * time.Hour, 24 * time.Hour}
		for round := range 40 {
			for i, n := range mem {
				n.Set(func(b *nodetest.Behaviour) {
					b.Step = steps[(round*7+i*3+round*i)%len(steps)]
					b.Lag = time.Duration((round+2*i)%5) * time.Millisecond
				})
			}
			for _, l := range []*Locker{l, other} {
				lease := acquire(t, l, "k")
				if lease.Fence() <= last {
					t.Errorf("round %d: fence %d after %d", round, lease.Fence(), last)
				}
				last = lease.Fence()
				if err := lease.Release(t.Context()); err != nil {
					t.Error(err)
				}
			}
			time.Sleep(time.Second)
		}
		if stamps(mem) == 0 {
			t.Error("no stamp: the test shows nothing")
		}
	})
}

// A grant whose answer is lost has raised the counter, once, whatever comes after.
func TestLostAnswerRaisesNothingTwice(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		mem, nodes := memNodes(3)
		l := newLocker(t, nodes, Config{Fenced: true})
		synctest.Wait()
		var last fence.Token
		for i := range 10 {
			synctest.Wait() // all that was released
			mem[i%3].Set(func(b *nodetest.Behaviour) { b.Mute = 1 })
			lease := acquire(t, l, "k")
			if lease.Fence() <= last {
				t.Errorf("fence %d after %d", lease.Fence(), last)
			}
			last = lease.Fence()
			time.Sleep(time.Second) // the node is connected again
			if mem[i%3].Behaviour().Mute != 0 || mem[i%3].Holder("k") != lease.Token() {
				t.Fatal("no answer was lost: the test shows nothing")
			}
			for range 2 {
				if err := lease.Extend(t.Context(), 10*time.Second); err != nil {
					t.Error(err)
				}
			}
			time.Sleep(time.Second)
			if got := counters(mem, "k", lease.Fence()); got != "+0 +0 +0" {
				t.Errorf("counters %s", got)
			}
			if err := lease.Release(t.Context()); err != nil {
				t.Error(err)
			}
		}
	})
}

// What a node says again to the token that holds the key is what it said first.
func TestGrantOnceMoreIsTheSameFence(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		mem, nodes := memNodes(3)
		l := newLocker(t, nodes, Config{Fenced: true})
		lease := acquire(t, l, "k")
		synctest.Wait()
		time.Sleep(time.Second)
		for _, n := range mem {
			c := dialConn(t, n, connLimit)
			again := lease.acquire.deriveOp(OpAcquire, time.Hour, micros())
			if got := mustSend(t, c, again)[0].Reply; got != (Reply{Vote: quorum.Granted, Fence: lease.Fence()}) {
				t.Errorf("%+v, want fence %d", got, lease.Fence())
			}
		}
		if got := counters(mem, "k", lease.Fence()); got != "+0 +0 +0" {
			t.Errorf("counters %s", got)
		}
	})
}

// A view has its own times, and the same fences.
func TestViewsShareTheirFences(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		mem, l, _ := fencedNodes(t, Config{FenceTTL: 77 * time.Hour}, []int{1, 2, 3}, []int{40, 40, 40})
		view, err := l.WithTTL(time.Second)
		if err != nil {
			t.Fatal(err)
		}
		if _, err := view.TryAcquire(t.Context(), "k"); !errors.Is(err, ErrNoQuorum) { // 50 ms
			t.Errorf("got %v, want ErrNoQuorum", err)
		}
		for _, n := range mem {
			n.Set(func(b *nodetest.Behaviour) { b.Lag = 10 * time.Millisecond })
		}
		var last fence.Token
		for _, l := range []*Locker{l, view, l, view} {
			lease, err := l.Acquire(t.Context(), "k")
			if err != nil {
				t.Fatal(err)
			}
			if lease.Fence() <= last {
				t.Errorf("fence %d after %d", lease.Fence(), last)
			}
			last = lease.Fence()
			if err := lease.Release(t.Context()); err != nil {
				t.Error(err)
			}
		}
		for _, op := range mem[0].Log() {
			if op.Kind != OpRelease && op.CounterTTL != 77*time.Hour {
				t.Errorf("%v keeps the counter for %v", op.Kind, op.CounterTTL)
			}
		}
	})
}

// Do hands its function a lease with a fence.
func TestDoHasAFence(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		_, nodes := memNodes(3)
		l := newLocker(t, nodes, Config{Fenced: true})
		var last fence.Token
		for range 3 {
			err := l.Do(t.Context(), "k", func(_ context.Context, lease *Lease) error {
				if lease.Fence() <= last {
					t.Errorf("fence %d after %d", lease.Fence(), last)
				}
				last = lease.Fence()
				return nil
			})
			if err != nil {
				t.Error(err)
			}
		}
	})
}

// Fifty clients, whose clocks are late by minutes, take one lock two thousand times.
// It is one's at a time, and the fences rise from each holder to the next.
func TestFencesRiseFromHolderToHolderInACrowd(t *testing.T) {
	const clients, each = 50, 40
	synctest.Test(t, func(t *testing.T) {
		mem, nodes := memNodes(3)
		for i, n := range mem {
			n.Set(func(b *nodetest.Behaviour) { b.Lag = time.Duration(200+100*i) * time.Microsecond })
			n.Set(func(b *nodetest.Behaviour) { b.Late = time.Duration(300-100*i) * time.Microsecond })
		}
		var mu sync.Mutex // guards what follows
		var last fence.Token
		var holder, grants int
		var wg sync.WaitGroup
		for c := range clients {
			draw := rand.New(rand.NewPCG(26, uint64(c)))
			late := clock.NewSkewed(1)
			late.Step(-time.Duration(draw.IntN(600)) * time.Second)
			l := newLocker(t, nodes, Config{TTL: time.Second, Fenced: true, Clock: late})
			wg.Go(func() {
				for range each {
					lease, err := l.Acquire(context.Background(), "k")
					if err != nil {
						t.Error(err)
						return
					}
					mu.Lock()
					if holder != 0 {
						t.Errorf("client %d has it, and client %d too", c+1, holder)
					}
					if lease.Fence() <= last {
						t.Errorf("fence %d after %d", lease.Fence(), last)
					}
					holder, last = c+1, lease.Fence()
					grants++
					mu.Unlock()
					time.Sleep(time.Duration(draw.IntN(500)) * time.Microsecond)
					mu.Lock()
					holder = 0
					mu.Unlock()
					if err := lease.Release(context.Background()); err != nil {
						t.Error(err)
					}
				}
			})
		}
		wg.Wait()
		if grants != clients*each {
			t.Errorf("%d grants", grants)
		}
		synctest.Wait()
		if got := holders(mem, "k"); got != "- - -" {
			t.Errorf("left: %s", got)
		}
	})
}

// counter is what the node has counted for key, 0 if nothing.
func counter(n *nodetest.Node, key string) fence.Token {
	text, _ := n.Get(counterKey(key))
	count, _ := strconv.ParseInt(text, 10, 64)
	return fence.Token(count)
}

// count makes the node have counted up to f.
func count(n *nodetest.Node, key string, f fence.Token) {
	n.Put(counterKey(key), fmt.Sprint(int64(f)), time.Hour)
}

// counters are what all nodes have counted, as distances from f.
func counters(mem []*nodetest.Node, key string, f fence.Token) string {
	var all []string
	for _, n := range mem {
		all = append(all, fmt.Sprintf("%+d", counter(n, key)-f))
	}
	return strings.Join(all, " ")
}

// stamps is how many stamps the nodes have carried out, together.
func stamps(mem []*nodetest.Node) (count int) {
	for _, n := range mem {
		count += n.Carried(OpStamp)
	}
	return count
}

// micros is the wall clock of a bubble as a fence.
func micros() fence.Token { return fence.Token(time.Now().UnixMicro()) }

// minute is one in the unit of fences.
const minute = fence.Token(time.Minute / time.Microsecond)

// fencedNodes are nodes of a Locker with fences that have counted different
// numbers for the key k: the ith node so many minutes into the future, so that no
// proposal is as high. Their answers come after as many milliseconds as said.
func fencedNodes(t *testing.T, cfg Config, ahead, lags []int) ([]*nodetest.Node, *Locker, fence.Token) {
	t.Helper()
	mem, nodes := memNodes(len(ahead))
	cfg.Fenced = true
	l := newLocker(t, nodes, cfg)
	synctest.Wait()
	base := micros()
	for i, n := range mem {
		if ahead[i] > 0 {
			count(n, "k", base+fence.Token(ahead[i])*minute)
		}
		n.Set(func(b *nodetest.Behaviour) { b.Lag = time.Duration(lags[i]) * time.Millisecond })
	}
	return mem, l, base
}

func TestFenceTakesOneRoundTripWhenAQuorumAgrees(t *testing.T) {
	for _, n := range []int{1, 2, 3, 4, 5, 7} {
		synctest.Test(t, func(t *testing.T) {
			mem, nodes := memNodes(n)
			l := newLocker(t, nodes, Config{Fenced: true})
			synctest.Wait()
			for _, n := range mem {
				n.Set(func(b *nodetest.Behaviour) { b.Lag = 10 * time.Millisecond })
			}
			for range 3 {
				began := time.Now()
				lease := acquire(t, l, "k")
				if took := time.Since(began); took != 10*time.Millisecond {
					t.Errorf("N=%d: it took %v, want one round trip, 10ms", n, took)
				}
				if want := fence.Token(began.UnixMicro()); lease.Fence() != want {
					t.Errorf("N=%d: fence %d, want the time of the attempt, %d", n, lease.Fence(), want)
				}
				if err := lease.Release(t.Context()); err != nil {
					t.Error(err)
				}
				time.Sleep(time.Second)
				if want := strings.TrimSpace(strings.Repeat(" +0", n)); counters(mem, "k", lease.Fence()) != want {
					t.Errorf("N=%d: counters %s", n, counters(mem, "k", lease.Fence()))
				}
			}
			if n := stamps(mem); n != 0 {
				t.Errorf("%d stamps", n)
			}
		})
	}
}

func TestFenceTakesTwoRoundTripsWhenNoQuorumAgrees(t *testing.T) {
	for _, test := range []struct {
		ahead, lags []int
		fence       int // how many minutes ahead the counter it comes from was
		stamps      int // that are waited for
		took        int // ms
	}{
		{[]int{1, 2}, []int{10, 10}, 2, 1, 20},
		{[]int{3, 2, 1}, []int{10, 10, 30}, 3, 1, 20},
		{[]int{3, 0, 0, 0, 0}, []int{10, 10, 10, 30, 30}, 3, 2, 20}, // two agree, on less
		{[]int{3, 2, 1, 0, 0}, []int{10, 10, 10, 40, 40}, 3, 2, 20},
		{[]int{1, 2, 2, 0, 0}, []int{10, 10, 10, 40, 40}, 2, 1, 20},
		{[]int{1, 2, 1, 2, 0}, []int{10, 10, 10, 15, 40}, 2, 2, 20}, // the fourth comes as high by itself
		{[]int{1, 2, 3, 4, 5}, []int{10, 10, 10, 40, 40}, 3, 2, 20}, // late ones, above it
		{[]int{3, 2, 0, 0, 0}, []int{5, 14, 14, 14, 14}, 3, 2, 28},  // one of which is early
	} {
		t.Run(fmt.Sprint(test.ahead), func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				mem, l, base := fencedNodes(t, Config{}, test.ahead, test.lags)
				began := time.Now()
				lease := acquire(t, l, "k")
				if took := time.Since(began); took != time.Duration(test.took)*time.Millisecond {
					t.Errorf("it took %v, want two round trips, %d ms", took, test.took)
				}
				want := base + fence.Token(test.fence)*minute + 1
				if lease.Fence() != want {
					t.Errorf("fence %d, want %d, the largest that a node came to", lease.Fence(), want)
				}
				if n := stamps(mem); n < test.stamps {
					t.Errorf("returned after %d stamps, want %d", n, test.stamps)
				}
				time.Sleep(time.Second)
				for i, n := range mem {
					want := lease.Fence()
					if test.ahead[i] > test.fence {
						want = base + fence.Token(test.ahead[i])*minute + 1 // it stays above
					}
					if counter(n, "k") != want {
						t.Errorf("in the end node %d is %+d from the fence", i+1, counter(n, "k")-lease.Fence())
					}
				}
				if err := lease.Release(t.Context()); err != nil {
					t.Error(err)
				}
			})
		})
	}
}

// Once a quorum is at the fence nobody waits for the others, which are told all
// the same: the next attempt is to find all nodes agreed.
func TestNodesBelowTheFenceAreStampedWithoutAnybodyWaiting(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		mem, nodes := memNodes(5)
		l := newLocker(t, nodes, Config{Fenced: true})
		synctest.Wait()
		for i, lag := range []time.Duration{time.Millisecond, 200 * time.Millisecond} {
			mem[3+i].Set(func(b *nodetest.Behaviour) {
				b.Lag = lag
				b.Step = -time.Hour // it does not follow the proposal so far
			})
		}
		lease := acquire(t, l, "k")
		if lease.Fence() != micros() {
			t.Errorf("fence %d, want %d", lease.Fence(), micros())
		}
		time.Sleep(100 * time.Millisecond)
		const behind = int64(time.Hour/time.Microsecond) - 1e6
		if got, want := counters(mem, "k", lease.Fence()), fmt.Sprintf("+0 +0 +0 +0 -%d", behind); got != want {
			t.Errorf("before the late answer: %s, want %s", got, want)
		}
		time.Sleep(time.Second)
		if got, want := counters(mem, "k", lease.Fence()), "+0 +0 +0 +0 +0"; got != want {
			t.Errorf("after the late answer: %s, want %s", got, want)
		}
		if n := stamps(mem); n != 2 {
			t.Errorf("%d stamps, want 2", n)
		}
	})
}

// A stamp on a key that is not the attempt's any more counts for nothing: somebody
// else may have made that counter what it is.
func TestStampOfALostKeyDoesNotCount(t *testing.T) {
	for name, lose := range map[string]func(n *nodetest.Node){
		"gone":      func(n *nodetest.Node) { n.Delete("k") },
		"another's": func(n *nodetest.Node) { n.Put("k", "somebody-else", time.Minute) },
		"another's, who came to the same": func(n *nodetest.Node) {
			n.Put("k", "somebody-else", time.Minute)
			count(n, "k", counter(n, "k")+minute)
		},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				mem, l, base := fencedNodes(t, Config{}, []int{1, 2, 0}, []int{10, 10, 0})
				takeDown(mem[2:], errors.New("connection refused"))
				time.Sleep(time.Second)
				lost := make(chan fence.Token, 1)
				time.AfterFunc(5*time.Millisecond, func() {
					lose(mem[0])
					lost <- counter(mem[0], "k")
				})
				began := time.Now()
				lease, err := l.TryAcquire(t.Context(), "k")
				if !errors.Is(err, ErrNoQuorum) {
					t.Fatalf("%v with fence %+d, want ErrNoQuorum", err, lease.Fence()-base)
				}
				if took := time.Since(began); took != 20*time.Millisecond {
					t.Errorf("it took %v, want two round trips", took)
				}
				var failure *AttemptError
				want := quorum.Denied
				if name == "gone" { // nobody holds it
					want = quorum.Unknown
				}
				if !errors.As(err, &failure) || failure.Votes[0].Vote != want || failure.Votes[1].Vote != quorum.Granted {
					t.Errorf("votes %v", err)
				}
				time.Sleep(time.Second)
				was := <-lost
				if mem[0].Carried(OpStamp) != 1 || counter(mem[0], "k") != was {
					t.Errorf("%d stamps took the counter of a lost key %+d further", mem[0].Carried(OpStamp), counter(mem[0], "k")-was)
				}
				if len(locks(mem[1])) != 0 {
					t.Errorf("left: %s", holders(mem, "k"))
				}
			})
		})
	}
}

// A grant that comes after the fence was chosen, from a node whose counter was
// higher, is the lock and no vote for the fence.
func TestGrantAboveTheFenceIsNoVoteForIt(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		mem, l, base := fencedNodes(t, Config{}, []int{1, 2, 3}, []int{10, 10, 30})
		time.AfterFunc(5*time.Millisecond, func() { mem[0].Delete("k") })
		lease, err := l.TryAcquire(t.Context(), "k")
		if !errors.Is(err, ErrNoQuorum) {
			t.Fatalf("%v with fence %+d, want ErrNoQuorum", err, lease.Fence()-base)
		}
		if !strings.Contains(err.Error(), errAbove.Error()) {
			t.Errorf("the error does not say why: %v", err)
		}
		time.Sleep(time.Second)
		if got := holders(mem, "k"); got != "- - -" {
			t.Errorf("left: %s", got)
		}
	})
}

// Both round trips have one NodeTimeout together.
func TestFenceIsAgreedOnWithinNodeTimeout(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		mem, l, base := fencedNodes(t, Config{NodeTimeout: 50 * time.Millisecond}, []int{1, 2, 3}, []int{30, 30, 30})
		began := time.Now()
		lease, err := l.TryAcquire(t.Context(), "k")
		if took := time.Since(began); !errors.Is(err, ErrNoQuorum) || took != 50*time.Millisecond {
			t.Errorf("%v after %v with fence %+d, want ErrNoQuorum after 50ms", err, took, lease.Fence()-base)
		}
		time.Sleep(time.Second)
		if got := holders(mem, "k"); got != "- - -" {
			t.Errorf("left: %s", got)
		}
	})
}

// Where two round trips take longer than that, attempts fail, and what they stamp
// lets nodes agree for the next one.
func TestSlowNodesComeToAgree(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		cfg := Config{NodeTimeout: 50 * time.Millisecond, Backoff: func(int) time.Duration { return 200 * time.Millisecond }}
		_, l, _ := fencedNodes(t, cfg, []int{1, 2, 3}, []int{30, 30, 30})
		lease, err := l.Acquire(t.Context(), "k")
		if err != nil {
			t.Fatal(err)
		}
		if lease.attempts > 3 { // one more for a node that was above the first two
			t.Errorf("%d attempts", lease.attempts)
		}
	})
}

func TestValidityIsWhatIsLeftAfterTheFence(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		_, l, _ := fencedNodes(t, Config{TTL: time.Second, NodeTimeout: 250 * time.Millisecond}, []int{1, 2, 3}, []int{100, 100, 100})
		lease := acquire(t, l, "k")
		if got, want := lease.Remaining(), 788*time.Millisecond; got != want {
			t.Errorf("%v left, want %v", got, want)
		}
	})
	synctest.Test(t, func(t *testing.T) {
		c := clock.NewSkewed(1)
		mem, l, _ := fencedNodes(t, Config{TTL: time.Second, NodeTimeout: 250 * time.Millisecond, Clock: c}, []int{1, 2, 3}, []int{100, 100, 100})
		time.AfterFunc(150*time.Millisecond, func() { c.Suspend(time.Hour) })
		if _, err := l.TryAcquire(t.Context(), "k"); !errors.Is(err, ErrTooSlow) {
			t.Errorf("suspended between the round trips: %v, want ErrTooSlow", err)
		}
		time.Sleep(time.Second)
		if got := holders(mem, "k"); got != "- - -" {
			t.Errorf("left: %s", got)
		}
	})
}

// An attempt that comes to no fence is one that failed: it leaves nothing, and
// Acquire goes on.
func TestAcquireTriesAgainAfterAnAttemptWithoutAFence(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		mem, l, base := fencedNodes(t, Config{Backoff: func(int) time.Duration { return time.Millisecond }}, []int{1, 2, 3}, []int{10, 10, 10})
		time.AfterFunc(5*time.Millisecond, func() {
			for _, n := range mem {
				n.Delete("k")
			}
		})
		lease, err := l.Acquire(t.Context(), "k")
		if err != nil {
			t.Fatal(err)
		}
		if lease.attempts != 2 {
			t.Errorf("%d attempts, want 2", lease.attempts)
		}
		if got := lease.Fence() - base; got < 2*minute+2 {
			t.Errorf("fence %+d, want one above the first attempt's", got)
		}
		time.Sleep(time.Second)
		if n := heldOn(mem, "k", lease.Token()); n != 3 {
			t.Errorf("%d nodes hold it", n)
		}
	})
}

// Whoever stops waiting in the middle leaves nothing either.
func TestAttemptThatIsCutShortBetweenItsRoundTripsLeavesNothing(t *testing.T) {
	for name, want := range map[string]error{"cancelled": context.Canceled, "closed": ErrClosed} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				mem, l, _ := fencedNodes(t, Config{}, []int{1, 2, 3}, []int{10, 10, 10})
				ctx, cancel := context.WithCancel(t.Context())
				closed := make(chan error, 1)
				time.AfterFunc(15*time.Millisecond, func() {
					if want == ErrClosed {
						closed <- l.Close(context.WithoutCancel(ctx))
					} else {
						cancel()
						closed <- nil
					}
				})
				began := time.Now()
				lease, err := l.TryAcquire(ctx, "k")
				if took := time.Since(began); !errors.Is(err, want) || lease != nil || took != 15*time.Millisecond {
					t.Errorf("%v after %v, want %v after 15ms", err, took, want)
				}
				if stamps(mem) == 0 {
					t.Error("no node was stamped: the test shows nothing")
				}
				if err := <-closed; err != nil {
					t.Error(err)
				}
				time.Sleep(time.Second)
				if got := holders(mem, "k"); got != "- - -" {
					t.Errorf("left: %s", got)
				}
				cancel()
			})
		})
	}
}

// An attempt that was granted, and whose key a majority has lost before the fence
// was agreed on, is not said to be held by another unless it is.
func TestAnAttemptThatNodesHaveForgottenIsNotHeldByAnother(t *testing.T) {
	for name, c := range map[string]struct {
		lose func(n *nodetest.Node)
		want error
		not  error
	}{
		"gone":      {func(n *nodetest.Node) { n.Delete("k") }, ErrNoQuorum, ErrHeld},
		"another's": {func(n *nodetest.Node) { n.Put("k", "somebody-else", time.Minute) }, ErrHeld, ErrNoQuorum},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				mem, l, _ := fencedNodes(t, Config{}, []int{1, 2, 3, 0, 0}, []int{10, 10, 10, 15, 15})
				time.AfterFunc(5*time.Millisecond, func() {
					for _, n := range mem {
						c.lose(n)
					}
				})
				_, err := l.TryAcquire(t.Context(), "k")
				if !errors.Is(err, c.want) || errors.Is(err, c.not) {
					t.Errorf("got %v, want %v", err, c.want)
				}
				if says := strings.Contains(err.Error(), protocol.ErrGone.Error()); says != (c.want == ErrNoQuorum) {
					t.Errorf("that it has gone is said: %v, in %v", says, err)
				}
			})
		})
	}
}

// unfencedNode is a node of somebody else's making, which knows nothing of fences.
type unfencedNode struct{ Node }

func (n unfencedNode) Connect(ctx context.Context, limit time.Duration) (Conn, error) {
	c, err := n.Node.Connect(ctx, limit)
	return unfencedConn{c}, err
}

type unfencedConn struct{ Conn }

func (c unfencedConn) Send(ctx context.Context, flight []*Op) error {
	err := c.Conn.Send(ctx, flight)
	for _, op := range flight {
		op.Reply.Fence = 0
	}
	return err
}

// A grant without a fence does not count where there are to be fences: no lease is
// without one. What it has set is released.
func TestAGrantWithoutAFenceDoesNotCount(t *testing.T) {
	for bare := range 4 {
		synctest.Test(t, func(t *testing.T) {
			mem, nodes := memNodes(3)
			for i := range bare {
				nodes[i] = unfencedNode{nodes[i]}
			}
			l := newLocker(t, nodes, Config{Fenced: true})
			lease, err := l.TryAcquire(t.Context(), "k")
			switch {
			case bare < 2 && (err != nil || !lease.Fence().Valid()):
				t.Errorf("%d of three: %v, fence %d", bare, err, lease.Fence())
			case bare >= 2 && (!errors.Is(err, ErrNoQuorum) || !strings.Contains(err.Error(), protocol.ErrNoFence.Error())):
				t.Errorf("%d of three: %v, fence %d", bare, err, lease.Fence())
			}
			lease.Release(t.Context())
			synctest.Wait()
			if got := holders(mem, "k"); got != "- - -" {
				t.Errorf("%d of three: left: %s", bare, got)
			}
		})
	}
}

// forget makes a node lose everything, and come back counting from f, 0 for
// nothing. It is in quarantine then.
func forget(n *nodetest.Node, key string, f fence.Token) {
	n.Restart(false)
	if f > 0 {
		count(n, key, f)
	}
	time.Sleep(2*lane.IdlePing - time.Second) // connected again, and no PING is due
}

// What a node in quarantine has counted is not part of the fence; what others
// have, it is told.
func TestFenceIsNotTakenFromANodeInQuarantine(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		mem, nodes := memNodes(3)
		l := newLocker(t, nodes, Config{Fenced: true, MaxTTL: 20 * time.Second})
		synctest.Wait()
		hour := fence.Token(time.Hour / time.Microsecond)
		forget(mem[2], "k", micros()+hour)
		mem[0].Set(func(b *nodetest.Behaviour) { b.Lag = time.Millisecond }) // it is not the last to answer
		lease := acquire(t, l, "k")
		if lease.Fence() != micros()-1000 {
			t.Errorf("fence %+d from the time of the attempt", lease.Fence()-micros()+1000)
		}
		if err := lease.Release(t.Context()); err != nil {
			t.Error(err)
		}
		time.Sleep(30 * time.Second)
		last := counter(mem[2], "k")
		mem[0].Set(func(b *nodetest.Behaviour) { b.Lag = 20 * time.Millisecond }) // it is one of the first two now
		if lease = acquire(t, l, "k"); lease.Fence() != last+1 {
			t.Errorf("after the quarantine: fence %+d from what it has counted", lease.Fence()-last)
		}
		time.Sleep(time.Second)
		if got := counters(mem, "k", lease.Fence()); got != "+0 +0 +0" {
			t.Errorf("counters %s", got)
		}
	})
}

func TestNodeInQuarantineIsStamped(t *testing.T) {
	for name, ahead := range map[string][]int{
		"when a quorum agrees at once": {0, 0, 0, 0, 0},
		"when none does":               {1, 2, 3, 0, 0},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				mem, l, _ := fencedNodes(t, Config{}, ahead, []int{10, 10, 10, 10, 30})
				for _, n := range mem[3:] {
					n.Set(func(b *nodetest.Behaviour) { b.Step = -time.Hour }) // so that it does not follow the proposal
					forget(n, "k", 0)
				}
				lease := acquire(t, l, "k")
				time.Sleep(time.Second)
				if got := counters(mem, "k", lease.Fence()); got != "+0 +0 +0 +0 +0" {
					t.Errorf("counters %s", got)
				}
				if mem[3].Carried(OpStamp) != 1 || mem[4].Carried(OpStamp) != 1 {
					t.Errorf("%d and %d stamps", mem[3].Carried(OpStamp), mem[4].Carried(OpStamp))
				}
			})
		})
	}
}

// A node in quarantine may have granted the very same fence, and forgotten it.
func TestNodeInQuarantineDoesNotCountForTheFence(t *testing.T) {
	for name, fourth := range map[string]fence.Token{"with the same": 3 * minute, "with less, stamped": minute, "with nothing, stamped": 0} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				mem, l, base := fencedNodes(t, Config{}, []int{3, 2, 1, 0, 0}, []int{10, 10, 12, 10, 0})
				takeDown(mem[4:], errors.New("connection refused"))
				if fourth > 0 {
					fourth += base
				}
				forget(mem[3], "k", fourth)
				time.AfterFunc(5*time.Millisecond, func() { mem[2].Delete("k") })
				began := time.Now()
				lease, err := l.TryAcquire(t.Context(), "k")
				if took := time.Since(began); took != 24*time.Millisecond {
					t.Errorf("it took %v, and was decided after two round trips", took)
				}
				var quarantined *QuarantineError
				var failure *AttemptError
				if !errors.Is(err, ErrNoQuorum) || !errors.As(err, &failure) || !errors.As(failure.Votes[3].Err, &quarantined) {
					t.Fatalf("%v with fence %+d, want ErrNoQuorum and the quarantine", err, lease.Fence()-base)
				}
				if got, want := fmt.Sprint(failure.Votes[0].Vote, failure.Votes[1].Vote, failure.Votes[2].Vote), "granted granted unknown"; got != want {
					t.Errorf("votes %s, want %s", got, want)
				}
				time.Sleep(time.Second)
				if got := counter(mem[3], "k") - base; got != 3*minute+1 {
					t.Errorf("the node in quarantine has counted up to %+d: the test shows nothing", got)
				}
			})
		})
	}
}

// All nodes forget everything, at once: the clock goes on where they have stopped.
func TestFencesRiseThoughAllNodesHaveForgottenThem(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		mem, nodes := memNodes(5)
		l := newLocker(t, nodes, Config{Fenced: true, TTL: time.Second, MaxTTL: 2 * time.Second})
		var last fence.Token
		for range 5 {
			for range 100 { // no time goes by, so they get ahead of it
				lease := acquire(t, l, "k")
				if lease.Fence() <= last {
					t.Fatalf("fence %d after %d", lease.Fence(), last)
				}
				last = lease.Fence()
				if err := lease.Release(t.Context()); err != nil {
					t.Error(err)
				}
			}
			for _, n := range mem {
				n.Restart(false)
			}
			l.Inspect(t.Context(), "k") // so that it notices
			time.Sleep(time.Second)
			if _, err := l.TryAcquire(t.Context(), "k"); !errors.Is(err, ErrNoQuorum) || quarantinedIn(err) < 3 {
				t.Errorf("right after: %v, want ErrNoQuorum and the quarantines", err)
			}
			time.Sleep(6 * time.Second)
		}
	})
}

// The lease's key is given back to a node that has lost it together with the
// fence, and nothing of that lets the fences of others fall behind.
func TestHealedNodeKnowsTheFence(t *testing.T) {
	for name, test := range map[string]struct {
		lose func(n *nodetest.Node)
		want string
	}{
		"all is lost":        {func(n *nodetest.Node) { n.Restart(false) }, "+0 +0 +0"},
		"the key is":         {func(n *nodetest.Node) { n.Delete("k") }, "+0 +0 +1"},
		"all, in the past":   {func(n *nodetest.Node) { n.Restart(false); n.Set(func(b *nodetest.Behaviour) { b.Step = -time.Hour }) }, "+0 +0 +0"},
		"all, in the future": {func(n *nodetest.Node) { n.Restart(false); n.Set(func(b *nodetest.Behaviour) { b.Step = time.Hour }) }, "+0 +0 +0"},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				mem, nodes := memNodes(3)
				l := newLocker(t, nodes, Config{Fenced: true, TTL: 20 * time.Second})
				lease := acquire(t, l, "k")
				f := lease.Fence()
				synctest.Wait()
				test.lose(mem[2])
				time.Sleep(2 * lane.IdlePing)
				if err := lease.Extend(t.Context(), 20*time.Second); err != nil {
					t.Error(err)
				}
				time.Sleep(time.Second)
				if got := counters(mem, "k", f); got != test.want || heldOn(mem, "k", lease.Token()) != 3 {
					t.Errorf("counters %s, want %s; held %s", got, test.want, holders(mem, "k"))
				}
				if lease.Fence() != f {
					t.Errorf("fence %d, was %d", lease.Fence(), f)
				}
				if err := lease.Release(t.Context()); err != nil {
					t.Error(err)
				}
				if next := acquire(t, l, "k"); next.Fence() <= f {
					t.Errorf("the next has fence %d after %d", next.Fence(), f)
				}
			})
		})
	}
}
