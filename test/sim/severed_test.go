package sim

import (
	"context"
	"fmt"
	"testing"
	"time"

	"github.com/quorumlock/quorumlock/redlock"
)

// severed calls do with a client that is connected to three nodes. The sever
// callback injects a fault of the given kind into all connections and then
// sleeps for the duration while.
func severed(t *testing.T, kind string, ttl, trip, while time.Duration, do func(w *world, c *worker, sever func())) {
	t.Helper()
	p, err := Parse(fmt.Sprintf("seed 1\nnodes 3\nclients 1\nttl %v\nmaxttl %v\ndelay 50us\nnear %v\nfar %v", ttl, ttl, trip, trip))
	if err != nil {
		t.Fatal(err)
	}
	run(t, p, func(w *world) {
		c := w.clients[0].workers[0]
		w.call(func() { c.locker.Inspect(context.Background(), "connected") })
		w.pass(100 * time.Millisecond)
		do(w, c, func() {
			w.mu.Lock()
			if kinds[kind].begin(w, Fault{Kind: kind, Client: -1, Node: -1}) == nil {
				t.Error("no connection to break")
			}
			w.mu.Unlock()
			if while > 0 {
				c.sleep(while)
			}
		})
	})
}

// Calls must succeed on healthy nodes after a server timeout or load balancer
// has closed every idle connection, whether or not the client was notified.
func TestCallsSucceedAfterIdleDisconnect(t *testing.T) {
	ctx := context.Background()
	for _, kind := range []string{"hangup", "reset"} {
		for _, trip := range []time.Duration{100 * time.Microsecond, time.Millisecond, 5 * time.Millisecond} {
			for _, while := range []time.Duration{0, 10 * time.Millisecond, time.Second} {
				t.Run(fmt.Sprintf("%s, RTT %v, %v later", kind, trip, while), func(t *testing.T) {
					severed(t, kind, 10*time.Second, trip, while, func(w *world, c *worker, sever func()) {
						w.call(func() {
							sever()
							lease, err := c.locker.TryAcquire(ctx, "k")
							if err != nil {
								t.Errorf("TryAcquire: %v", err)
								return
							}
							c.sleep(time.Second)
							sever()
							if err := lease.Release(ctx); err != nil {
								t.Errorf("Release: %v", err)
							}
						})
						w.pass(time.Second)
						w.call(func() {
							ran := false
							err := c.locker.Do(ctx, "other", func(context.Context, *redlock.Lease) error {
								ran = true
								c.sleep(100 * time.Millisecond)
								sever()
								return nil
							})
							if err != nil || !ran {
								t.Errorf("Do: %v; function ran: %v", err, ran)
							}
						})
					})
				})
			}
		}
	}
}

// Blackholed connections must be replaced within a 3s TTL, so that a renewed
// lease survives and other keys can be acquired again.
func TestSilentConnectionsAreReplacedInTime(t *testing.T) {
	ctx := context.Background()
	const ttl = 3 * time.Second
	for _, trip := range []time.Duration{100 * time.Microsecond, time.Millisecond, 5 * time.Millisecond} {
		t.Run(trip.String(), func(t *testing.T) {
			severed(t, "forget", ttl, trip, 0, func(w *world, c *worker, sever func()) {
				w.call(func() {
					lease, err := c.locker.TryAcquire(ctx, "kept")
					if err != nil {
						t.Errorf("TryAcquire before the fault: %v", err)
						return
					}
					lease.KeepAlive()
					c.sleep(100 * time.Millisecond)
					sever()
					c.sleep(ttl - 200*time.Millisecond)
					if other, err := c.locker.TryAcquire(ctx, "other"); err != nil {
						t.Errorf("TryAcquire of another key: %v", err)
					} else if err := other.Release(ctx); err != nil {
						t.Errorf("Release of another key: %v", err)
					}
					c.sleep(3 * ttl)
					if err := lease.Release(ctx); err != nil {
						t.Errorf("Release of the renewed lease: %v", err)
					}
				})
			})
		})
	}
}
