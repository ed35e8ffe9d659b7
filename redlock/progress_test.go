package redlock

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/quorumlock/quorumlock/internal/harness/bubble"
	"github.com/quorumlock/quorumlock/internal/harness/nodetest"
	"github.com/quorumlock/quorumlock/internal/random"
	"github.com/quorumlock/quorumlock/redlock/internal/turn"
)

// The scenarios in this file measure whether waiters make progress. TestProgress runs
// them in virtual time, and BenchmarkProgress on real servers.

// A deployment is five new nodes.
type deployment interface {
	// locker returns a connected Locker that is a round trip of rtt away from each node.
	locker(cfg Config, rtt time.Duration) *Locker
	// cutOff silently drops the traffic of node i.
	cutOff(i int)
	// wipe restarts node i without its data.
	wipe(i int)
}

// A scenario returns a figure that must be between least and most.
type scenario struct {
	name, unit  string
	least, most float64
	run         func(t testing.TB, deploy func() deployment) float64
}

var scenarios = []scenario{
	{"deadlines", "of-others'-turns", 0.8, 1.2, overload{50 * time.Millisecond, lockOf, lockOf}.share},
	{"deadlines/faults", "of-others'-turns", 0.8, 1.2, overload{50 * time.Millisecond, lockOf, lockOf}.shareWithFaults},
	{"readers", "writer's-turns", 0, 2, readersBehindWriter},
	{"slots", "of-plain-locks", 0.85, 1.2, slotUse(false)},
	{"slots/Fair", "of-plain-locks", 0.75, 1.2, slotUse(true)},
	{"minority/cut-off", "of-healthy-rate", 0.7, 1.5, rateWithFault(deployment.cutOff)},
	{"minority/quarantined", "of-healthy-rate", 0.7, 1.5, rateWithFault(deployment.wipe)},
	{"slow-waiter", "of-tries-held", 0, 0.1, triesBesideSlowWaiter(false, time.Hour)},
	{"slow-waiter/Fair", "of-tries-held", 0, 0.1, triesBesideSlowWaiter(true, time.Hour)},
}

// A doFunc runs work under a lock.
type doFunc func(ctx context.Context, l *Locker, work func()) error

func asBody(work func()) func(context.Context, *Lease) error {
	return func(context.Context, *Lease) error { work(); return nil }
}

func lockOf(ctx context.Context, l *Locker, work func()) error { return l.Do(ctx, "k", asBody(work)) }

func readLockOf(ctx context.Context, l *Locker, work func()) error {
	return l.DoShared(ctx, "k", asBody(work))
}

func slotOf(n int) doFunc {
	return func(ctx context.Context, l *Locker, work func()) error { return l.DoSlot(ctx, "k", n, asBody(work)) }
}

func locksOf(keys ...string) doFunc {
	return func(ctx context.Context, l *Locker, work func()) error {
		return l.DoAll(ctx, keys, func(context.Context, Leases) error { work(); return nil })
	}
}

// A load is a group of goroutines that use locks until it is stopped.
type load struct {
	t      testing.TB
	ctx    context.Context
	cancel context.CancelFunc
	calls  sync.WaitGroup
}

func newLoad(t testing.TB) *load {
	ctx, cancel := context.WithCancel(t.Context())
	return &load{t: t, ctx: ctx, cancel: cancel}
}

func (w *load) stop() { w.cancel(); w.calls.Wait() }

// loop calls do again and again, holds each lease for the given time, and counts it.
func (w *load) loop(l *Locker, do doFunc, hold time.Duration, turns *atomic.Int64) {
	w.calls.Go(func() {
		for w.ctx.Err() == nil {
			if err := do(w.ctx, l, func() { turns.Add(1); time.Sleep(hold) }); err != nil && w.ctx.Err() == nil {
				w.t.Error(err)
			}
		}
	})
}

// stream starts a call of do at each interval, with a deadline of one second.
func (w *load) stream(l *Locker, do doFunc, interval, hold time.Duration, turns *atomic.Int64) {
	w.calls.Go(func() {
		for tick := time.Tick(interval); w.ctx.Err() == nil; <-tick {
			w.calls.Go(func() {
				ctx, cancel := context.WithTimeout(w.ctx, time.Second)
				defer cancel()
				if err := do(ctx, l, func() { turns.Add(1); time.Sleep(hold) }); err != nil && ctx.Err() == nil {
					w.t.Error(err)
				}
			})
		}
	})
}

// measure returns by how much each counter rises in span, which starts after warmUp.
func measure(warmUp, span time.Duration, counters ...*atomic.Int64) []float64 {
	rises := make([]float64, len(counters))
	time.Sleep(warmUp)
	for i, c := range counters {
		rises[i] = -float64(c.Load())
	}
	time.Sleep(span)
	for i, c := range counters {
		rises[i] += float64(c.Load())
	}
	return rises
}

// An overload is four Lockers that loop over 50 ms items, and a fifth that gets more calls
// than it can serve.
type overload struct {
	interval      time.Duration // between the fifth Locker's calls
	others, fifth doFunc
}

// share returns the turns of the fifth Locker, relative to those of each other one.
func (o overload) share(t testing.TB, deploy func() deployment) float64 {
	const hold, rtt = 50 * time.Millisecond, 2 * time.Millisecond
	d, w := deploy(), newLoad(t)
	defer w.stop()
	var others, fifth atomic.Int64
	for range 4 {
		w.loop(d.locker(Config{Fair: true}, rtt), o.others, hold, &others)
	}
	w.stream(d.locker(Config{Fair: true}, rtt), o.fifth, o.interval, hold, &fifth)
	turns := measure(2*time.Second, 5*time.Second, &fifth, &others)
	t.Logf("%.0f turns, against %.1f for each of the others", turns[0], turns[1]/4)
	if turns[1] < 30 {
		t.Errorf("the other Lockers got %.0f turns in all, want at least 30", turns[1])
	}
	return turns[0] / (turns[1] / 4)
}

// shareWithFaults is like share, but the Lockers' clocks differ by minutes, and a node is cut
// off while they run.
func (o overload) shareWithFaults(t testing.TB, deploy func() deployment) float64 {
	return o.share(t, func() deployment { return &faultyDeployment{deployment: deploy()} })
}

// A faultyDeployment sets each Locker's clock a minute ahead of the previous one's, and cuts
// off a node when the fifth Locker has connected.
type faultyDeployment struct {
	deployment
	lockers int
}

func (d *faultyDeployment) locker(cfg Config, rtt time.Duration) *Locker {
	skewed := NewClock(1)
	skewed.Step(time.Since(skewed.Now().Wall()) + time.Duration(d.lockers)*time.Minute)
	cfg.Clock = skewed
	l := d.deployment.locker(cfg, rtt)
	d.lockers++
	if d.lockers == 5 {
		d.cutOff(0)
	}
	return l
}

// readersBehindWriter returns how many turns a looping writer starts while another
// Locker serves 100 readers.
func readersBehindWriter(t testing.TB, deploy func() deployment) float64 {
	const rtt = 2 * time.Millisecond
	d, w := deploy(), newLoad(t)
	defer w.stop()
	var turns atomic.Int64
	w.loop(d.locker(Config{Fair: true}, rtt), lockOf, 50*time.Millisecond, &turns)
	l := d.locker(Config{Fair: true}, rtt)
	time.Sleep(125 * time.Millisecond)
	before, latest := turns.Load(), make([]int64, 100)
	err := forEach(latest, func(i int, _ int64) error {
		return readLockOf(w.ctx, l, func() { latest[i] = turns.Load(); time.Sleep(10 * time.Millisecond) })
	})
	if err != nil {
		t.Error(err)
	}
	return float64(slices.Max(latest)-before) + 1 // the turn that was under way counts too
}

// slotUse compares the use of a semaphore of 32 with that of 32 plain locks, each of which
// two workers in different Lockers share.
func slotUse(fair bool) func(testing.TB, func() deployment) float64 {
	const permits, hold, span = 32, 100 * time.Millisecond, 3 * time.Second
	return func(t testing.TB, deploy func() deployment) float64 {
		inUse := func(do func(worker int) doFunc, fair bool) float64 {
			d, w := deploy(), newLoad(t)
			defer w.stop()
			var turns atomic.Int64
			for i := range 4 {
				l := d.locker(Config{Fair: fair}, 2*time.Millisecond)
				for j := range 16 {
					w.loop(l, do(16*i+j), hold, &turns)
				}
			}
			return measure(time.Second, span, &turns)[0] * float64(hold) / float64(span)
		}
		plain := inUse(func(worker int) doFunc {
			return func(ctx context.Context, l *Locker, work func()) error {
				return l.Do(ctx, fmt.Sprint(worker%permits), asBody(work))
			}
		}, false)
		slots := inUse(func(int) doFunc { return slotOf(permits) }, fair)
		t.Logf("%.1f permits in use, against %.1f plain locks", slots, plain)
		return slots / plain
	}
}

// rateWithFault compares the rate at which six polling Lockers get a key after two nodes
// have failed with the rate before. Those are the two that the Lockers would query first.
func rateWithFault(fail func(deployment, int)) func(testing.TB, func() deployment) float64 {
	const span = 5 * time.Second
	return func(t testing.TB, deploy func() deployment) float64 {
		d, w := deploy(), newLoad(t)
		defer w.stop()
		var turns atomic.Int64
		for range 6 {
			l := d.locker(Config{TTL: span, MaxTTL: span, NodeTimeout: 500 * time.Millisecond}, 20*time.Millisecond)
			w.loop(l, lockOf, 20*time.Millisecond, &turns)
		}
		healthy := measure(time.Second, span, &turns)[0]
		first := turn.FirstNode("k", 5)
		fail(d, first)
		fail(d, (first+1)%5)
		degraded := measure(0, span, &turns)[0]
		t.Logf("%.0f turns, against %.0f on healthy nodes", degraded, healthy)
		return degraded / healthy
	}
}

// triesBesideSlowWaiter returns the fraction of a healthy Locker's tries that find a key
// held, while its only competitor is too far away to acquire it. That Locker calls Acquire
// again whenever patience has passed.
func triesBesideSlowWaiter(fair bool, patience time.Duration) func(testing.TB, func() deployment) float64 {
	const timeout, tries = 50 * time.Millisecond, 200
	return func(t testing.TB, deploy func() deployment) float64 {
		d, w := deploy(), newLoad(t)
		defer w.stop()
		slow, healthy := d.locker(Config{Fair: fair, NodeTimeout: timeout}, timeout*6/5), d.locker(Config{Fair: fair}, 0)
		w.calls.Go(func() {
			for w.ctx.Err() == nil {
				ctx, cancel := context.WithTimeout(w.ctx, patience)
				if _, err := slow.Acquire(ctx, "k"); !errors.Is(err, ErrNoQuorum) && w.ctx.Err() == nil {
					t.Errorf("slow Locker: got %v, want ErrNoQuorum", err)
				}
				cancel()
			}
		})
		held := 0
		for range tries {
			time.Sleep(random.N(timeout))
			if err := healthy.TryDo(w.ctx, "k", asBody(func() {})); errors.Is(err, ErrHeld) {
				held++
			} else if err != nil {
				t.Error(err)
			}
		}
		return float64(held) / tries
	}
}

// A memDeployment is a deployment of in-memory nodes.
type memDeployment struct {
	t   testing.TB
	mem []*nodetest.Node
}

// memTrip is the part of a round trip that all Lockers of a memDeployment share.
const memTrip = 200 * time.Microsecond

func newMemDeployment(t testing.TB) *memDeployment {
	mem, _ := memNodes(5)
	for _, n := range mem {
		n.KeepNoLog()
		n.Set(func(b *nodetest.Behaviour) { b.Lag = memTrip })
	}
	return &memDeployment{t, mem}
}

// locker gives the paths slightly different lengths, so that competitors can split the vote.
func (d *memDeployment) locker(cfg Config, rtt time.Duration) *Locker {
	ways, nodes := clientPaths(d.mem)
	for _, way := range ways {
		way.Set(max(rtt-memTrip, 0)+random.N(rtt/10+1), false)
	}
	l := newLocker(d.t, nodes, cfg)
	time.Sleep(2*rtt + memTrip)
	return l
}

func (d *memDeployment) cutOff(i int) {
	resume := d.mem[i].Stop()
	d.t.Cleanup(resume)
}

func (d *memDeployment) wipe(i int) { d.mem[i].Restart(false) }

func (s scenario) check(t testing.TB, got float64) {
	t.Helper()
	t.Logf("%.2f %s", got, s.unit)
	if !(s.least <= got && got <= s.most) {
		t.Errorf("got %.2f %s, want %v to %v", got, s.unit, s.least, s.most)
	}
}

func TestProgress(t *testing.T) {
	if testing.Short() {
		t.Skip("slow: only computes")
	}
	const often = 1500 * time.Microsecond // the oldest call has less than a round trip left
	var calls atomic.Int64
	readOrWrite := func(ctx context.Context, l *Locker, work func()) error {
		return []doFunc{lockOf, readLockOf}[calls.Add(1)%2](ctx, l, work)
	}
	for _, s := range append(slices.Clone(scenarios), []scenario{
		{"deadlines/often", "of-others'-turns", 0.8, 1.2, overload{often, lockOf, lockOf}.share},
		{"deadlines/mixed", "of-others'-turns", 0.8, 2.4, overload{often, lockOf, readOrWrite}.share},
		{"deadlines/slot", "of-others'-turns", 0.8, 1.2, overload{50 * time.Millisecond, slotOf(1), slotOf(1)}.share},
		{"deadlines/slot/often", "of-others'-turns", 0.8, 1.2, overload{often, slotOf(1), slotOf(1)}.share},
		// DoAll loses a turn if the deadline passes between two keys.
		{"deadlines/keys", "of-others'-turns", 0.6, 1.2, overload{50 * time.Millisecond, locksOf("k", "l"), locksOf("k", "l")}.share},
		{"deadlines/later-key", "of-others'-turns", 0.6, 1.2, overload{20 * time.Millisecond, lockOf, locksOf("j", "k")}.share},
		{"slow-waiter/deadlines", "of-tries-held", 0, 0.1, triesBesideSlowWaiter(false, 200*time.Millisecond)},
	}...) {
		t.Run(s.name, func(t *testing.T) {
			bubble.Test(t, func(t *testing.T) {
				s.check(t, s.run(t, func() deployment { return newMemDeployment(t) }))
			})
		})
	}
}
