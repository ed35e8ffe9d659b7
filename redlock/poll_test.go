package redlock

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/quorumlock/quorumlock/internal/nodetest"
	"github.com/quorumlock/quorumlock/quorum"
)

// rotateHolders has a lock go from hand to hand among others, every 10 ms, until the
// returned function is called. It is then free.
func rotateHolders(mem []*nodetest.Node, key string) (end func()) {
	stop, ended := make(chan struct{}), make(chan struct{})
	hands := 0
	hand := func() {
		hands++
		for _, n := range mem {
			n.Put(key, fmt.Sprint("hand ", hands), time.Hour)
		}
	}
	hand()
	go func() {
		defer close(ended)
		tick := time.NewTicker(10 * time.Millisecond)
		defer tick.Stop()
		for {
			select {
			case <-tick.C:
				hand()
			case <-stop:
				for _, n := range mem {
					n.Delete(key)
				}
				return
			}
		}
	}()
	return func() {
		close(stop)
		<-ended
	}
}

// fixedPollBackoff is a back-off in which each attempt meets another holder.
func fixedPollBackoff(int) time.Duration { return 13 * time.Millisecond }

// wait is for "k".
func wait(t *testing.T, l *Locker) *Lease {
	lease, err := l.Acquire(t.Context(), "k")
	if err != nil {
		t.Error(err)
		panic(err)
	}
	return lease
}

// Who waits for a lock that passes from hand to hand asks one node, and the same one
// as others do, mostly; it asks all as soon as that one grants.
func TestWhoIsPassedOverAsksOneNode(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		mem, nodes := memNodes(5)
		end := rotateHolders(mem, "k")
		var waiting sync.WaitGroup
		for range 2 {
			l := newLocker(t, nodes, Config{Backoff: fixedPollBackoff})
			waiting.Go(func() {
				lease := wait(t, l)
				synctest.Wait()
				if n := heldOn(mem, "k", lease.Token()); n < 3 {
					t.Errorf("held on %d of 5 nodes: a rival may have the gate, and no more", n)
				}
				if err := lease.Release(t.Context()); err != nil {
					t.Error(err)
				}
			})
		}
		time.Sleep(3 * time.Second) // 200 attempts each
		var counts []int
		for _, n := range mem {
			counts = append(counts, n.Carried(OpAcquire))
		}
		slices.Sort(counts)
		if most, others := counts[4], counts[3]; most < 300 || others > most/2 || counts[2]+counts[3] < 50 {
			t.Errorf("the nodes were asked %v times: want one of them mostly, and the others now and then", counts)
		}
		end()
		waiting.Wait()
	})
}

// A lock that one holder keeps may have lost its quorum meanwhile, and one node knows
// nothing of that: all are asked.
func TestWhoWaitsForOneHolderAsksAllNodes(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		mem, nodes := memNodes(5)
		steal(mem)
		ctx, cancel := context.WithTimeout(t.Context(), time.Second)
		defer cancel()
		_, err := newLocker(t, nodes, Config{Backoff: fixedPollBackoff}).Acquire(ctx, "k")
		var failure *AttemptError
		if !errors.As(err, &failure) || !errors.Is(err, ErrHeld) {
			t.Fatal(err)
		}
		asked := 0
		for _, n := range mem {
			asked += n.Carried(OpAcquire)
		}
		// The others are taken back once a majority has said no.
		if asked < 3*failure.Attempts {
			t.Errorf("nodes were asked %d times in %d attempts, want 3 each time at least", asked, failure.Attempts)
		}
	})
}

// The validity of a lease counts from before its first request, which went to the
// gate: there the key is oldest.
func TestValidityCountsFromTheGate(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		mem, nodes := memNodes(5)
		for _, n := range mem {
			n.Set(func(b *nodetest.Behaviour) { b.Lag = 20 * time.Millisecond })
		}
		l := newLocker(t, nodes, Config{Backoff: fixedPollBackoff})
		polledFirst := 0
		for range 20 {
			end := rotateHolders(mem, "k")
			won := make(chan *Lease, 1)
			go func() { won <- wait(t, l) }()
			time.Sleep(time.Second)
			end()
			lease := <-won
			ends := make([]time.Time, len(mem))
			for i, n := range mem {
				_, left := n.Get("k")
				ends[i] = time.Now().Truncate(time.Millisecond).Add(left)
			}
			slices.SortFunc(ends, time.Time.Compare)
			if ends[4].Sub(ends[0]) >= 20*time.Millisecond {
				polledFirst++
			}
			if over := time.Now().Add(lease.Remaining()); over.After(ends[0].Add(-l.cfg.Drift.Over(l.ttl))) {
				t.Errorf("relied on until %v, and gone from the gate at %v", over, ends[0])
			}
			if err := lease.Release(t.Context()); err != nil {
				t.Error(err)
			}
			synctest.Wait()
		}
		if polledFirst == 0 {
			t.Error("none was won through a gate: the test shows nothing")
		}
	})
}

// A gate that falls silent does not keep those who wait from asking the others.
func TestASilentGateIsPassedBy(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		mem, nodes := memNodes(5)
		end := rotateHolders(mem, "k")
		l := newLocker(t, nodes, Config{Backoff: fixedPollBackoff})
		won := make(chan *Lease, 1)
		go func() { won <- wait(t, l) }()
		time.Sleep(time.Second)
		firstNode := slices.MaxFunc(mem, func(a, b *nodetest.Node) int { return a.Carried(OpAcquire) - b.Carried(OpAcquire) })
		resume := firstNode.Stop()
		end()
		begun := time.Now()
		lease := <-won
		if waited := time.Since(begun); waited > 200*time.Millisecond {
			t.Errorf("won %v after the lock was free", waited)
		}
		resume()
		if err := lease.Release(t.Context()); err != nil {
			t.Error(err)
		}
	})
}

// Where too few nodes vote, a gate that denies does not pass that off as another's
// lock.
func TestAGateHidesNoOutage(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		mem, nodes := memNodes(3)
		end := rotateHolders(mem, "k")
		l := newLocker(t, nodes, Config{Backoff: fixedPollBackoff})
		for i := range 20 {
			ctx, cancel := context.WithTimeout(t.Context(), time.Second+time.Duration(i)*13*time.Millisecond)
			time.AfterFunc(500*time.Millisecond, func() {
				for _, n := range mem[1:] {
					n.Set(func(b *nodetest.Behaviour) { b.Fail = errors.New("OOM command not allowed") })
				}
			})
			_, err := l.Acquire(ctx, "k")
			cancel()
			if errors.Is(err, ErrHeld) || !errors.Is(err, ErrNoQuorum) {
				t.Error(err)
			}
			for _, n := range mem[1:] {
				n.Set(func(b *nodetest.Behaviour) { b.Fail = nil })
			}
		}
		end()
	})
}

// What ends in front of the gate says so. One attempt in eight asks all nodes; the last
// one is not always such.
func TestAWaitThatEndsAtTheGateSaysWhy(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		mem, nodes := memNodes(5)
		defer rotateHolders(mem, "k")()
		l := newLocker(t, nodes, Config{Backoff: fixedPollBackoff})
		for i := range 20 {
			ctx, cancel := context.WithTimeout(t.Context(), time.Second+time.Duration(i)*fixedPollBackoff(0))
			_, err := l.Acquire(ctx, "k")
			cancel()
			var failure *AttemptError
			if !errors.As(err, &failure) || !errors.Is(err, ErrHeld) || !errors.Is(err, context.DeadlineExceeded) {
				t.Fatal(err)
			}
			denied, notAsked := 0, 0
			for _, v := range failure.Votes {
				switch {
				case v.Vote == quorum.Denied && v.Holder != "":
					denied++
				case v.Vote == quorum.Unsent && errors.Is(v.Err, errNotAsked):
					notAsked++
				}
			}
			if denied == 1 && notAsked == 4 {
				return
			}
		}
		t.Error("no wait has ended at the gate, or none says so")
	})
}

// That one node was asked first takes nothing from the time that the others have.
func TestTheOthersHaveTheirTimeAfterTheFirst(t *testing.T) {
	for _, fenced := range []bool{false, true} {
		synctest.Test(t, func(t *testing.T) {
			mem, nodes := memNodes(3)
			l := newLocker(t, nodes, Config{NodeTimeout: 50 * time.Millisecond, Fenced: fenced})
			lag := 30 * time.Millisecond
			if fenced { // the others are asked twice, as the first has counted further
				lag = 20 * time.Millisecond
				mem[1].Put(counterKey("k"), fmt.Sprint(time.Now().Add(500*time.Millisecond).UnixMicro()), time.Hour)
			}
			cycle(t, l, "other")
			for _, n := range mem {
				n.Set(func(b *nodetest.Behaviour) { b.Lag = lag })
			}
			if _, failure := l.attempt(t.Context(), "k", l.clock.Now(), pollPlan{limit: l.nodeTimeout, first: 1}); failure != nil {
				t.Errorf("fenced %t: %v", fenced, failure)
			}
		})
	}
}

func TestWaitersOfOneProcessGoInTurn(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		mem, nodes := memNodes(5)
		l := newLocker(t, nodes, Config{})
		first := acquire(t, l, "k")
		var mu sync.Mutex
		var order []int
		var wg sync.WaitGroup
		for i := range 50 {
			wg.Go(func() {
				lease, err := l.Acquire(context.Background(), "k")
				if err != nil {
					t.Error(err)
					return
				}
				mu.Lock()
				order = append(order, i)
				mu.Unlock()
				time.Sleep(time.Millisecond)
				if err := lease.Release(context.Background()); err != nil {
					t.Error(err)
				}
			})
			synctest.Wait()
		}
		if got := mem[0].Carried(OpAcquire); got != 1 {
			t.Errorf("%d acquires were sent while the lock was held by this process", got)
		}
		first.Release(t.Context())
		wg.Wait()
		if len(order) != 50 || !slices.IsSorted(order) {
			t.Errorf("order %v", order)
		}
		if got := mem[0].Carried(OpAcquire); got != 51 {
			t.Errorf("%d acquires for 51 leases", got)
		}
	})
}

// gatheringNode is a node whose flights wait for all who are about to queue something.
type gatheringNode struct{ Node }

func (g gatheringNode) Connect(ctx context.Context, limit time.Duration) (Conn, error) {
	c, err := g.Node.Connect(ctx, limit)
	return gatheringConn{c}, err
}

type gatheringConn struct{ Conn }

func (gatheringConn) Gather() { time.Sleep(time.Nanosecond) }

// The next in line is sent for together with the release before, so that a handover
// takes one round trip; but now and then others may find the key free.
func TestTheNextInLineIsSentForWithTheReleaseBefore(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		mem, nodes := memNodes(5)
		const roundTrip = 10 * time.Millisecond
		for _, n := range mem {
			n.Set(func(b *nodetest.Behaviour) { b.Lag = roundTrip })
		}
		for i := range nodes {
			nodes[i] = gatheringNode{nodes[i]}
		}
		l := newLocker(t, nodes, Config{})
		first := acquire(t, l, "k")
		var last time.Time
		var took []time.Duration // appended to by one holder after another
		var wg sync.WaitGroup
		for range 16 {
			wg.Go(func() {
				lease, err := l.Acquire(context.Background(), "k")
				if err != nil {
					t.Error(err)
					return
				}
				took = append(took, time.Since(last))
				last = time.Now()
				if err := lease.Release(context.Background()); err != nil {
					t.Error(err)
				}
			})
			synctest.Wait()
		}
		last = time.Now()
		if err := first.Release(t.Context()); err != nil {
			t.Error(err)
		}
		wg.Wait()
		for i, took := range took {
			want := roundTrip
			if i%4 == 3 {
				want *= 2
			}
			if took.Truncate(time.Millisecond) != want {
				t.Errorf("handover %d took %v, want %v", i, took, want)
			}
		}
	})
}

func TestTryAcquireAsksNoNodeWhileThisProcessHolds(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		mem, nodes := memNodes(3)
		l := newLocker(t, nodes, Config{TTL: time.Second})
		acquire(t, l, "k")
		synctest.Wait()
		asked := mem[0].Asked()
		_, err := l.TryAcquire(t.Context(), "k")
		var failure *AttemptError
		if !errors.Is(err, ErrHeld) || !errors.As(err, &failure) || !failure.Local || len(failure.Votes) != 0 {
			t.Errorf("got %v", err)
		}
		if mem[0].Asked() != asked {
			t.Error("nodes were asked")
		}
		time.Sleep(1100 * time.Millisecond) // it runs out, and nobody releases it
		if _, err := l.TryAcquire(t.Context(), "k"); err != nil {
			t.Errorf("after it ran out: %v", err)
		}
	})
}

func TestTheNextInLineGoesWhenTheLeaseRunsOut(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		_, nodes := memNodes(3)
		l := newLocker(t, nodes, Config{TTL: time.Second})
		acquire(t, l, "k")
		began := time.Now()
		if _, err := l.Acquire(t.Context(), "k"); err != nil {
			t.Fatal(err)
		}
		if took := time.Since(began); took < 980*time.Millisecond || took > 1300*time.Millisecond {
			t.Errorf("got it after %v", took)
		}
	})
}

// Waiters that give up at any moment leave the line usable, and empty.
func TestWaitersThatGiveUpLeaveTheLineMoving(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		_, nodes := memNodes(3)
		l := newLocker(t, nodes, Config{})
		rng := rand.New(rand.NewPCG(5, 6))
		for range 50 {
			holder := acquire(t, l, "k")
			var wg sync.WaitGroup
			for range 100 {
				timeout := time.Duration(1+rng.IntN(50)) * time.Millisecond
				wg.Go(func() {
					ctx, cancel := context.WithTimeout(context.Background(), timeout)
					defer cancel()
					lease, err := l.Acquire(ctx, "k")
					if err == nil {
						lease.Release(context.Background())
					} else if !errors.Is(err, context.DeadlineExceeded) {
						t.Error(err)
					}
				})
			}
			time.Sleep(time.Duration(rng.IntN(50)) * time.Millisecond)
			holder.Release(t.Context())
			wg.Wait()
			lease, err := l.TryAcquire(t.Context(), "k")
			if err != nil {
				t.Fatal(err)
			}
			lease.Release(t.Context())
		}
		if n := inQueue(l); n != 0 {
			t.Errorf("%d entries for keys that nobody wants", n)
		}
	})
}

func TestAWaitThatEndsInLineSaysWhy(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		_, nodes := memNodes(3)
		l := newLocker(t, nodes, Config{})
		acquire(t, l, "k")
		ctx, cancel := context.WithTimeout(t.Context(), time.Second)
		defer cancel()
		_, err := l.Acquire(ctx, "k")
		if !errors.Is(err, context.DeadlineExceeded) || !errors.Is(err, ErrHeld) {
			t.Errorf("got %v", err)
		}
	})
}

// A process whose goroutines never stop wanting a key leaves it to others in
// between, though no answer ever tells it of them.
func TestABusyProcessLetsOthersGoFirst(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		_, nodes := memNodes(5)
		busy, other := newLocker(t, nodes, Config{}), newLocker(t, nodes, Config{})
		ctx, cancel := context.WithCancel(t.Context())
		var working sync.WaitGroup
		for range 4 {
			working.Go(func() {
				for ctx.Err() == nil {
					if lease, err := busy.Acquire(ctx, "k"); err == nil {
						time.Sleep(100 * time.Millisecond)
						lease.Release(context.WithoutCancel(ctx))
					}
				}
			})
		}
		for range 3 {
			inTime, stop := context.WithTimeout(t.Context(), time.Minute)
			lease, err := other.Acquire(inTime, "k")
			stop()
			if err != nil {
				t.Error(err)
				break
			}
			time.Sleep(100 * time.Millisecond)
			if err := lease.Release(t.Context()); err != nil {
				t.Error(err)
			}
		}
		cancel()
		working.Wait()
	})
}

// A process that knows of no rival leaves the key free now and then, and one who comes
// finds it before the row would end by itself. That is chance, but not three times.
func TestARivalIsMetInAGap(t *testing.T) {
	late := 0
	for range 3 {
		synctest.Test(t, func(t *testing.T) {
			mem, nodes := memNodes(5)
			for i, n := range mem {
				n.Set(func(b *nodetest.Behaviour) { b.Lag = time.Millisecond })
				nodes[i] = gatheringNode{nodes[i]}
			}
			busy, other := newLocker(t, nodes, Config{}), newLocker(t, nodes, Config{})
			ctx, cancel := context.WithCancel(t.Context())
			var working sync.WaitGroup
			for range 4 {
				working.Go(func() {
					for ctx.Err() == nil {
						if lease, err := busy.Acquire(ctx, "k"); err == nil {
							time.Sleep(time.Millisecond)
							lease.Release(context.WithoutCancel(ctx))
						}
					}
				})
			}
			time.Sleep(10 * time.Millisecond)
			start := time.Now()
			lease := wait(t, other)
			if time.Since(start) > time.Second*3/4 {
				late++
			}
			if err := lease.Release(t.Context()); err != nil {
				t.Error(err)
			}
			cancel()
			working.Wait()
		})
	}
	if late == 3 {
		t.Error("others had to wait until the row ended")
	}
}

// itemsUntilYield runs a loop of items under one key, and returns how many of
// them, up to limit, ran before a second Locker got the key.
func itemsUntilYield(t *testing.T, looper, waiter *Locker, form string, item time.Duration, limit int) (items int) {
	var served atomic.Bool
	var waiting sync.WaitGroup
	defer waiting.Wait()
	for ; items < limit && !served.Load(); items++ {
		err := doForms[form](t.Context(), looper, func(context.Context) error {
			if items == 0 {
				waiting.Go(func() {
					doForms["Do"](t.Context(), waiter, func(context.Context) error { served.Store(true); return nil })
				})
			}
			time.Sleep(item)
			return nil
		})
		if err != nil {
			t.Fatal(err)
		}
	}
	return items
}

func TestLoopYieldsOnServers(t *testing.T) {
	_, nodes := startServers(t, 3)
	const limit = 60
	n := itemsUntilYield(t, onServers(t, nodes, patient()), onServers(t, nodes, patient()), "Do", 100*time.Millisecond, limit)
	if t.Logf("the loop ran %d items", n); n == limit {
		t.Error("the waiter starved")
	}
}

func TestLoopYields(t *testing.T) {
	for _, form := range []string{"Do", "DoAll"} {
		for item, limit := range map[time.Duration]int{5 * time.Millisecond: 210, 100 * time.Millisecond: 13, 5 * time.Second: 12} {
			for range 5 {
				synctest.Test(t, func(t *testing.T) {
					_, nodes := memNodes(3)
					if itemsUntilYield(t, newLocker(t, nodes, Config{}), newLocker(t, nodes, Config{}), form, item, limit) == limit {
						t.Errorf("%s: the waiter starved for %d items of %v", form, limit, item)
					}
				})
			}
		}
	}
}

func TestYieldCostWithoutContention(t *testing.T) {
	for name, do := range doForms {
		for _, test := range []struct {
			item, gap, timeout time.Duration
			most               float64
		}{
			{10 * time.Millisecond, 0, time.Hour, 0.02},
			{3 * time.Second, 0, time.Hour, 0.02},
			{10 * time.Millisecond, 0, 12 * time.Millisecond, 0.02}, // shorter than the yield
			{10 * time.Millisecond, 20 * time.Millisecond, time.Hour, 0},
		} {
			synctest.Test(t, func(t *testing.T) {
				_, nodes := memNodes(3)
				l := newLocker(t, nodes, Config{})
				start, ideal := time.Now(), time.Duration(0)
				for ; ideal < 10*time.Second; ideal += test.item + test.gap {
					ctx, cancel := context.WithTimeout(t.Context(), test.timeout)
					err := do(ctx, l, func(context.Context) error { time.Sleep(test.item); return nil })
					if cancel(); err != nil {
						t.Fatalf("%s, %+v: %v", name, test, err)
					}
					time.Sleep(test.gap)
				}
				if cost := float64(time.Since(start)-ideal) / float64(ideal); cost > test.most {
					t.Errorf("%s, %+v: yielding cost %.4f", name, test, cost)
				}
			})
		}
	}
}
