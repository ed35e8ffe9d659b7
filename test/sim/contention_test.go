package sim

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"
	"testing/cryptotest"
	"testing/synctest"
	"time"

	"github.com/quorumlock/quorumlock/redlock"
)

const (
	crowd  = 100 // goroutines contending for the busy key
	cycles = 100 // acquire-release cycles on other keys
)

// A tally summarizes acquire-release cycles scheduled at a fixed rate.
type tally struct {
	done int
	p99  time.Duration // acquire latency, measured from the scheduled start
}

// besides measures cycles on uncontended keys. Meanwhile, the given number of
// goroutines in the same process retry a key held by another process, pausing
// up to 4ms between attempts. Every round trip takes exactly trip.
func besides(t *testing.T, goroutines int, trip time.Duration) (sum tally) {
	t.Helper()
	p, err := Parse(fmt.Sprintf("seed 1\nnodes 3\nclients 2\nworkers %d\nttl 10s\nmaxttl 10s\ndelay 0s\nnear %v\nfar %v", 1+crowd+cycles, trip, trip))
	if err != nil {
		t.Fatal(err)
	}
	run(t, p, func(w *world) {
		ctx := context.Background()
		w.all(func(c *worker) { c.locker.Inspect(ctx, "connected") })
		here, there := w.clients[0], w.clients[1]
		w.call(func() {
			if _, err := there.locker.TryAcquire(ctx, "busy"); err != nil {
				t.Error(err)
			}
		})
		began := w.now
		// Space the cycles so that few batches are in flight at once.
		every := max(time.Millisecond, trip*146/100)
		var waits []time.Duration
		left := cycles
		goesOn := func() bool {
			w.mu.Lock()
			defer w.mu.Unlock()
			return left > 0
		}
		for _, c := range here.workers[1 : 1+goroutines] {
			d := w.dice.on(forWork, uint64(c.number))
			go func() {
				for goesOn() {
					c.sleep(d.between(0, 4*time.Millisecond))
					if lease, err := c.locker.TryAcquire(ctx, "busy"); err == nil {
						t.Error("acquired the busy key while another client held it")
						lease.Release(ctx)
					}
				}
			}()
		}
		for i, c := range here.workers[1+crowd:] {
			go func() {
				due := time.Duration(i+1) * every
				c.sleep(due)
				lease, err := c.locker.TryAcquire(ctx, fmt.Sprint("own", i))
				wait := w.clockNow() - began - due
				if err == nil {
					err = lease.Release(ctx)
				}
				w.mu.Lock()
				defer w.mu.Unlock()
				left--
				if err == nil {
					sum.done++
				}
				waits = append(waits, wait)
			}()
		}
		w.drive(func() bool { return left == 0 })
		slices.Sort(waits)
		sum.p99 = waits[len(waits)*99/100-1]
	})
	return sum
}

// run calls do in a world whose clients have Lockers but run no workload.
func run(t *testing.T, p Plan, do func(w *world)) {
	t.Helper()
	synctest.Test(t, func(t *testing.T) {
		w := newWorld(p)
		for _, c := range w.clients {
			c.open()
		}
		do(w)
		w.pass(100 * time.Millisecond)
		w.close()
		for _, v := range w.judge.violations {
			t.Error(v)
		}
	})
}

// 100 goroutines contending for a held key must not slow down other keys in the
// process. At least 90% as many cycles must succeed, and p99 latency may grow
// by at most 10% or 100µs, whichever is larger.
func TestBusyKeyDoesNotDelayOtherKeys(t *testing.T) {
	const loopback = 50 * time.Microsecond
	for _, trip := range []time.Duration{loopback, time.Millisecond, 2 * time.Millisecond, 5 * time.Millisecond} {
		t.Run(trip.String(), func(t *testing.T) {
			without, with := besides(t, 0, trip), besides(t, crowd, trip)
			t.Logf("%d cycles: %d succeeded without the busy key, %d with it; p99 %v and %v", cycles, without.done, with.done, without.p99, with.p99)
			if without.done < cycles {
				t.Errorf("%d of %d cycles succeeded without the busy key", without.done, cycles)
			}
			if 10*with.done < 9*without.done {
				t.Errorf("%d cycles succeeded with the busy key, want at least 90%% of %d", with.done, without.done)
			}
			if limit := without.p99 + max(without.p99/10, 100*time.Microsecond); with.p99 > limit {
				t.Errorf("p99 is %v with the busy key, want %v at most", with.p99, limit)
			}
		})
	}
}

// A canceled attempt that is still in flight delays the next attempt for its
// key. An acquire of another key must still finish in one round trip.
func TestCanceledAttemptDoesNotDelayOtherKeys(t *testing.T) {
	const trip = 10 * time.Millisecond
	p, err := Parse("nodes 3\nclients 1\nworkers 3\ndelay 0s\nnear 10ms\nfar 10ms")
	if err != nil {
		t.Fatal(err)
	}
	attempts := []struct {
		key             string
		after, patience time.Duration
		took            time.Duration
		err             error
	}{
		{key: "busy", after: 0, patience: trip / 10},
		{key: "busy", after: trip / 5, patience: time.Second},
		{key: "other", after: trip / 3, patience: time.Second},
	}
	run(t, p, func(w *world) {
		w.all(func(c *worker) { c.locker.Inspect(context.Background(), "connected") })
		left := len(attempts)
		for i, c := range w.clients[0].workers {
			a := &attempts[i]
			go func() {
				c.sleep(a.after)
				ctx, cancel := c.within(a.patience)
				defer cancel()
				began := w.clockNow()
				_, a.err = c.locker.TryAcquire(ctx, a.key)
				a.took = w.clockNow() - began
				w.mu.Lock()
				defer w.mu.Unlock()
				left--
			}()
		}
		w.drive(func() bool { return left == 0 })
	})
	first, second, other := attempts[0], attempts[1], attempts[2]
	if !errors.Is(first.err, context.DeadlineExceeded) || second.err != nil || second.took < trip*3/2 {
		t.Errorf("second attempt did not wait for the canceled one: first returned %v; second returned %v after %v", first.err, second.err, second.took)
	}
	if other.err != nil || other.took > trip*11/10 {
		t.Errorf("other key: got %v after %v, want success after %v", other.err, other.took, trip)
	}
}

// lockStep runs three clients that start to acquire one key in the same
// nanosecond. Each wins its nearest node, so the vote is split. It returns
// how many of them got the key, and the story.
func lockStep(t *testing.T, nodes string, backoff func(n int) time.Duration) (grants int, story string) {
	t.Helper()
	script := "timely\nkeeping\nnodes 3\nclients 3\nttl 1s\ndelay 8ms\napart\n" + nodes
	for c := 1; c <= 3; c++ {
		script += fmt.Sprintf("at 50ms c%d acquire k 10s\nat 60ms c%d release k\n", c, c)
	}
	p, err := Parse(script)
	if err != nil {
		t.Fatal(err)
	}
	p.Backoff = backoff
	r := Run(t, p)
	for _, v := range r.Violations {
		t.Error(v)
	}
	story = strings.Join(r.Story, "\n")
	return strings.Count(story, "acquire k: ok"), story
}

// Clients that failed together must not retry together (I7). This test uses the
// library's jitter instead of the simulator's seeded backoff.
func TestClientsInLockstepAllAcquire(t *testing.T) {
	first, limit := 2*time.Millisecond, 250*time.Millisecond
	cryptotest.SetGlobalRandom(t, 1) // seeds FullJitter
	if grants, story := lockStep(t, "terse\n", redlock.FullJitter(first, limit)); grants != 3 {
		t.Errorf("with jitter: got %d grants, want 3:\n%s", grants, story)
	}
	inStep := func(n int) time.Duration { return min(first<<min(n, 10), limit) }
	// Control: without jitter, every retry splits the vote again.
	if grants, story := lockStep(t, "terse\n", inStep); grants != 0 {
		t.Errorf("without jitter: got %d grants, want 0:\n%s", grants, story)
	}
	// If nodes report the holder, contending clients try a single gate node
	// first, and only its winner proceeds to the others.
	if grants, story := lockStep(t, "", inStep); grants != 3 {
		t.Errorf("with a gate node: got %d grants, want 3:\n%s", grants, story)
	}
}

// Workers in three processes repeatedly acquire subsets of four keys in random
// order. Every call must succeed, and no key may have two holders.
func TestAcquireAllSucceedsWithOverlappingSets(t *testing.T) {
	for seed := *start; seed < *start+uint64(max(1, seedCount(swarmSeeds)/50)); seed++ {
		p, err := Parse(fmt.Sprintf("seed %d\ntimely\nkeeping\nfenced\nnodes 3\nclients 3\nworkers 3\nttl 1s\nmaxttl 1s\nslow 0.05\nslowest 100ms\nlost 0.01", seed))
		if err != nil {
			t.Fatal(err)
		}
		run(t, p, func(w *world) {
			left := 0
			for _, c := range w.clients {
				for _, k := range c.workers {
					left++
					go func() {
						d := w.dice.on(forWork, uint64(k.id)|uint64(k.number)<<32)
						for range 4 {
							k.takesSeveral(&d)
							k.sleep(d.between(1, time.Millisecond))
						}
						w.mu.Lock()
						defer w.mu.Unlock()
						left--
					}()
				}
			}
			w.drive(func() bool { return left == 0 })
		})
	}
}

// takesSeveral acquires two or three random keys, holds them briefly and
// releases them.
func (c *worker) takesSeveral(d *dice) {
	keys := []string{keyName(0), keyName(1), keyName(2), keyName(3)}
	for i := range keys {
		j := i + d.below(len(keys)-i)
		keys[i], keys[j] = keys[j], keys[i]
	}
	ctx, cancel := c.within(time.Minute)
	defer cancel()
	began := c.world.clockNow()
	leases, err := c.locker.AcquireAll(ctx, keys[:2+d.below(2)])
	if err != nil {
		c.violates("AcquireAll with a 1m timeout failed on healthy nodes: %v", err)
		return
	}
	var holds []*hold
	for _, name := range keys {
		if lease := leases[name]; lease != nil {
			holds = append(holds, c.registerLease(lease, name, began, 0))
		}
	}
	c.sleep(d.between(0, 20*time.Millisecond))
	for _, h := range holds {
		c.releasing(h)
	}
	leases.Release(ctx)
}
