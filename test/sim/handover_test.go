package sim

import (
	"context"
	"fmt"
	"testing"
	"time"
)

// Leases move between processes under contention. No client, including the
// previous holder, may delete a lease that was taken over.
func TestTakenOverLeaseStaysHeld(t *testing.T) {
	for seed := *start; seed < *start+uint64(max(1, seedCount(swarmSeeds)/15)); seed++ {
		p, err := Parse(fmt.Sprintf("seed %d\ntimely\nkeeping\nfenced\nnodes 3\nclients 3\nworkers 2\nttl 1s\nmaxttl 1s\nslow 0.05\nslowest 100ms\nlost 0.01", seed))
		if err != nil {
			t.Fatal(err)
		}
		taken := 0
		run(t, p, func(w *world) {
			left := 0
			for _, c := range w.clients {
				for _, k := range c.workers {
					left++
					go func() {
						d := w.dice.on(forWork, uint64(k.id)|uint64(k.number)<<32)
						for range 3 {
							if k.handsOver(&d, w.clients[d.below(len(w.clients))].workers[0]) {
								taken++
							}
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
		if taken == 0 {
			t.Errorf("seed %d: no lease was taken over", seed)
		}
	}
}

// handsOver acquires a lease and hands it over to another worker, which may
// renew it past its original TTL. It reports whether the lease was taken over.
func (c *worker) handsOver(d *dice, to *worker) bool {
	name := keyName(d.below(2))
	ctx, cancel := c.within(time.Minute)
	defer cancel()
	began := c.world.clockNow()
	lease, err := c.locker.Acquire(ctx, name)
	if err != nil {
		c.violates("acquire of %s with a 1m timeout failed on healthy nodes: %v", name, err)
		return false
	}
	first := c.registerLease(lease, name, began, 0)
	c.sleep(d.between(0, 100*time.Millisecond))
	c.releasing(first)
	if _, err = lease.HandOver(); err != nil {
		return false // the lease was already lost
	}
	token := string(lease.Token())              // a bare token makes TakeOver read the fencing token from the nodes
	first.lease.Release(context.Background())   // as a deferred call does
	c.sleep(d.between(0, 100*time.Millisecond)) // time in the job queue
	began = c.world.clockNow()
	if lease, err = to.locker.TakeOver(ctx, name, token); err != nil {
		return false // a slow or lost reply may forfeit the lock
	}
	if lease.Fence() != first.fence {
		c.violates("TakeOver changed the fencing token of %s from %d to %d", name, first.fence, lease.Fence())
	}
	second := to.registerLease(lease, name, began, 0)
	lease.KeepAlive()
	c.sleepUnlessLost(d.between(0, 3*time.Second), second)
	to.releasing(second)
	lease.Release(context.Background())
	return true
}
