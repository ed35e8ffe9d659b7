package sim

import (
	"context"
	"errors"
	"sync/atomic"
	"time"

	"github.com/quorumlock/quorumlock/redlock"
	backend "github.com/quorumlock/quorumlock/redlock/node"
)

// checkOutcomes runs after the random faults have ended. It creates situations
// in which each call has only one correct result.
func (w *world) checkOutcomes(d *dice) {
	w.awaitRecovery()
	workers := w.liveWorkers(max(1, w.plan.Workers))
	if len(workers) == 0 {
		return
	}
	w.checkLoneTakeOver(pick(d, workers...), pick(d, workers...), d.chance(0.5))
	minority := len(w.nodes) - majority(len(w.nodes))
	failed := pick(d, 0, d.below(minority+1), minority)
	keys := []string{"cron1", "cron2", "cron3"}
	if failed == 0 && minority > 0 && d.chance(0.7) {
		// With a stale token on one node, the key can still be acquired, but a
		// different caller may win it.
		n := pick(d, w.nodes...)
		stale := &backend.Op{Kind: backend.OpAcquire, Key: prefix + pick(d, keys...), Token: "stale", TTL: time.Second}
		n.data.execute(stale, n.time(), true, nil, nil)
	}
	w.withFailedNodes(d, failed, func() {
		w.checkWinner(workers, keys, d.chance(0.5), w.pickMethod(d, tryDo, tryAcquireAll), w.pickMethod(d, do, doAll))
	})
	if d.chance(0.25) {
		m := w.pickMethod(d, do, doAll)
		w.withFailedNodes(d, minority+1, func() {
			w.runOn(workers, func(c *worker) {
				c.sleepUntil(0)
				c.checkTimeout(m, []string{"free" + c.name}, redlock.ErrNoQuorum)
			})
		})
	}
}

// withFailedNodes calls f while n nodes hang or reject all commands.
func (w *world) withFailedNodes(d *dice, n int, f func()) {
	first, kind := d.below(len(w.nodes)), kinds[pick(d, "stop", "loading")]
	defer w.pass(2 * time.Second) // releases are retried at least once a second
	for i := range n {
		var end func()
		w.locked(func() { end = kind.begin(w, Fault{Node: (first + i) % len(w.nodes)}) })
		defer w.locked(end)
	}
	f()
}

// checkLoneTakeOver checks that, with healthy nodes and no competitors, the
// first TakeOver of a token succeeds and the second returns ErrLost.
func (w *world) checkLoneTakeOver(producer, consumer *worker, bare bool) {
	w.call(func() {
		j := producer.produceJob("job")
		if j == nil {
			producer.violates("no winner: a free key was not handed over")
			return
		}
		consumer.sleep(time.Microsecond)
		h, err := consumer.takeOver(j, bare, time.Minute)
		if err != nil {
			consumer.violates("no winner: a lone TakeOver returned %v", err)
			return
		}
		producer.sleep(time.Microsecond)
		if _, err := producer.takeOver(j, bare, time.Minute); !errors.Is(err, redlock.ErrLost) {
			producer.violates("wrong cause: a second TakeOver returned %v", err)
		}
		consumer.release(h)
	})
}

// checkWinner has all workers try the same free keys at once. One must win. The
// others must get ErrHeld, and get it again when they wait and time out. Unless
// sameSets is true, some callers of TryAcquireAll omit the first key.
func (w *world) checkWinner(workers []*worker, keys []string, sameSets bool, try, wait method) {
	var winners, losers, finished atomic.Int32
	var outOfTime atomic.Bool // a caller stops retrying a split vote only in the second half of NodeTimeout
	halfway := w.clockNow() + w.plan.usualTimeout(w.plan.TTL)/2
	await := func(c *worker, others *atomic.Int32) {
		for int(winners.Load()+others.Load()) < len(workers) {
			c.sleep(w.plan.nodeTimeout(w.plan.TTL) / 4)
		}
	}
	w.runOn(workers, func(c *worker) {
		c.sleepUntil(0)
		wanted := keys[1:]
		if try == tryAcquireAll && (sameSets || c.place%3 != 0) {
			wanted = keys
		}
		err := c.callUnderLock(try, wanted, time.Minute, func(context.Context) error {
			winners.Add(1)
			await(c, &finished)
			return nil
		})
		if redlock.Ran(err) {
			return
		}
		if w.clockNow() > halfway {
			outOfTime.Store(true)
		}
		defer finished.Add(1)
		c.sleepUntil(0)
		losers.Add(1)
		await(c, &losers)
		if winners.Load() == 0 {
			return
		}
		if !errors.Is(err, redlock.ErrHeld) {
			c.violates("wrong cause: %s of a held key returned %v", try, err)
		}
		c.checkTimeout(wait, keys[1:], redlock.ErrHeld)
	})
	if winners.Load() == 0 {
		w.violates("no winner among %d simultaneous calls of %s (out of time: %t)", len(workers), try, outOfTime.Load())
	}
}

// checkTimeout waits for keys that stay unavailable, and checks that the error says why.
func (c *worker) checkTimeout(m method, keys []string, want error) {
	p := &c.world.plan
	patience := p.nodeTimeout(p.TTL) * 5 / 4
	err := c.callUnderLock(m, keys, patience, func(context.Context) error { return nil })
	if !errors.Is(err, want) || !errors.Is(err, context.DeadlineExceeded) {
		c.violates("wrong cause: %s returned %v, want %v", m, err, want)
	}
}
