package redlock

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/quorumlock/quorumlock/clock"
	"github.com/quorumlock/quorumlock/internal/bubble"
	"github.com/quorumlock/quorumlock/internal/harness/nodetest"
	"github.com/quorumlock/quorumlock/internal/harness/respfake"
	"github.com/quorumlock/quorumlock/quorum"
	"github.com/quorumlock/quorumlock/redlock/internal/lane"
)

// A farNode is a high-latency node that records its flights. A flight takes 1 s
// if it starts with an acquire, and 10 ms otherwise.
type farNode struct {
	grantingNode
	mu      sync.Mutex // guards the fields below
	flights []string
	loads   int
	fails   bool // releases fail
}

func (n *farNode) set(f func()) {
	n.mu.Lock()
	defer n.mu.Unlock()
	f()
}

type farConn struct {
	overlapConn
	*farNode
}

func (n *farNode) Connect(context.Context, time.Duration) (Conn, error) {
	return farConn{overlapConn{"far", &overlapNode{}}, n}, nil
}

func (c farConn) Gather() {
	c.farNode.mu.Lock()
	defer c.farNode.mu.Unlock()
	if c.loads++; c.loads > 1000 {
		panic("lane is busy-looping")
	}
}

func (c farConn) Send(ctx context.Context, flight []*Op) error {
	what := "ping"
	if len(flight) > 0 {
		what = flight[0].Kind.String()
	}
	c.farNode.mu.Lock()
	c.flights = append(c.flights, what)
	fails := c.fails && what == "release"
	c.farNode.mu.Unlock()
	if time.Sleep(10 * time.Millisecond); what == "acquire" {
		time.Sleep(time.Second - 10*time.Millisecond)
	}
	if fails {
		flight[0].Reply = Reply{Vote: quorum.Unknown, Err: errors.New("not now")}
		return nil
	}
	return c.grantingConn.Send(ctx, flight)
}

// A retried release is sent while an operation on another key is in flight, but
// waits for the reply to an operation on the same key.
func TestCleanupWaitsOnlyForFlightsOnSameKey(t *testing.T) {
	t.Run("different key", func(t *testing.T) { checkCleanupDuringAcquire(t, "left", 100*time.Millisecond) })
	t.Run("same key", func(t *testing.T) { checkCleanupDuringAcquire(t, "slow", time.Second) })
}

// checkCleanupDuringAcquire makes the lane retry a release of key while an
// acquire of "slow" is in flight. The retry must be sent within roughly the
// given duration.
func checkCleanupDuringAcquire(t *testing.T, key string, by time.Duration) {
	bubble.Test(t, func(t *testing.T) {
		n := &farNode{}
		l := runLane(t, n, clock.NewSkewed(1), time.Hour)
		var k lane.Grant
		submit := func(op Op, k *lane.Grant) {
			if err := l.Submit(&lane.Call{Op: &op, Grant: k}, l.Clock.Now()); err != nil {
				t.Fatal(err)
			}
		}
		submit(acquireOp(key, "old", time.Minute), &k)
		time.Sleep(2 * time.Second)
		n.set(func() { n.fails = true })
		submit(releaseOp(key, "old"), &k)
		time.Sleep(20 * time.Millisecond)
		n.set(func() { n.fails, n.flights = false, nil })
		submit(acquireOp("slow", "t", time.Minute), &lane.Grant{})
		time.Sleep(by - 25*time.Millisecond)
		if by == time.Second {
			n.set(func() {
				if len(n.flights) != 1 {
					t.Errorf("got flights %q before the acquire's reply, want only the acquire", n.flights)
				}
			})
		}
		time.Sleep(30 * time.Millisecond)
		n.set(func() {
			if len(n.flights) != 2 || n.flights[1] != "release" {
				t.Errorf("flights: %q, want the acquire and the release", n.flights)
			}
		})
	})
}

// A queued acquire is withdrawn when its lease expires, even if the holder
// never calls Release.
func TestQueuedAcquireIsDroppedAfterExpiry(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		mem, nodes := memNodes(3)
		l := newLocker(t, nodes, Config{TTL: time.Second})
		synctest.Wait()
		resume := mem[0].Stop()
		acquire(t, l, "a")
		synctest.Wait() // send this acquire to n1 now, so that the next one is not batched with it
		acquire(t, l, "b")
		synctest.Wait()
		if n := mem[0].Asked(); n != 1 {
			t.Fatalf("n1 received %d operations, want 1 with the other still queued", n)
		}
		time.Sleep(2 * time.Second)
		if len(mem[1].Keys()) != 0 {
			t.Fatal("setup: the keys have not expired")
		}
		resume()
		time.Sleep(100 * time.Millisecond)
		for _, op := range mem[0].Log() {
			if op.Kind == OpAcquire && op.Key == "b" {
				t.Error("an acquire was sent a second after its lease had ended")
			}
		}
		if h := mem[0].Holder("b"); h != "" {
			t.Error("queued acquire of an expired lease left a key on n1")
		}
		if h := mem[0].Holder("a"); h != "" {
			t.Error("in-flight acquire of an expired lease left a key on n1")
		}
	})
}

// Close leaves no keys on reachable nodes, including the keys of lost leases.
func TestCloseDeletesKeysOfLostLease(t *testing.T) {
	t.Run("wall clock stepped", func(t *testing.T) {
		bubble.Test(t, func(t *testing.T) {
			mem, nodes := memNodes(3)
			c := clock.NewSkewed(1)
			l := newLocker(t, nodes, Config{TTL: 30 * time.Second, Clock: c})
			lease := acquire(t, l, "k")
			c.Step(time.Hour)
			time.Sleep(time.Second)
			if lease.Remaining() != 0 {
				t.Fatal("setup: the clock step did not expire the lease")
			}
			if err := l.Close(context.Background()); err != nil {
				t.Error(err)
			}
			for _, n := range mem {
				if len(n.Keys()) != 0 {
					t.Errorf("%s still holds the key after Close", n)
				}
			}
		})
	})
	t.Run("majority gone", func(t *testing.T) {
		bubble.Test(t, func(t *testing.T) {
			mem, nodes := memNodes(5)
			l := newLocker(t, nodes, Config{TTL: 30 * time.Second})
			lease := acquire(t, l, "k")
			synctest.Wait()
			deleteAllKeys(mem[:3])
			if err := lease.Extend(t.Context(), 20*time.Second); !errors.Is(err, ErrLost) {
				t.Fatal(err)
			}
			if err := l.Close(context.Background()); err != nil {
				t.Error(err)
			}
			if n := len(mem[3].Keys()) + len(mem[4].Keys()); n != 0 {
				t.Errorf("%d nodes still hold the key after Close", n)
			}
		})
	})
}

// A pending release is dropped once its key must have expired, even if it was
// scheduled while the lane was stalled.
func TestPendingReleaseOfStalledLaneExpires(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		mem, nodes := memNodes(3)
		l := newLocker(t, nodes, Config{TTL: time.Second})
		synctest.Wait()
		mem[0].Set(func(b *nodetest.Behaviour) { b.Lag = 300 * time.Millisecond })
		lease := acquire(t, l, "k")
		time.Sleep(150 * time.Millisecond) // exceed the stall threshold
		lease.Release(t.Context())
		mem[0].Set(func(b *nodetest.Behaviour) { b.Fail = errors.New("NOPERM evalsha") })
		time.Sleep(time.Minute)
		_, pending, _ := laneBacklog(laneOf(l, 0))
		if pending != 0 {
			t.Errorf("%d pending releases for a key that expired a minute ago; %d releases sent", pending, mem[0].Carried(OpRelease))
		}
	})
}

// A node that rejects every command (MISCONF, NOPERM, OOM) must not cause its
// lane's memory use or traffic to grow.
func TestRejectingNodeKeepsCleanupBounded(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		mem, nodes := memNodes(5)
		for _, n := range mem {
			n.Set(func(b *nodetest.Behaviour) { b.Lag = time.Millisecond })
		}
		l := newLocker(t, nodes, Config{})
		synctest.Wait()
		mem[0].Set(func(b *nodetest.Behaviour) { b.Fail = errors.New("MISCONF Redis is configured to save RDB snapshots") })
		until := time.Now().Add(5 * time.Second)
		var wg sync.WaitGroup
		for w := range 16 {
			wg.Go(func() {
				for time.Now().Before(until) {
					cycle(t, l, fmt.Sprint(w))
				}
			})
		}
		wg.Wait()
		_, pending, _ := laneBacklog(laneOf(l, 0))
		if pending > 10*lane.MaxFlight {
			t.Errorf("%d pending releases after 5s", pending)
		}
		bad, good := mem[0].Asked(), mem[1].Asked()
		t.Logf("sent %d operations to the failing node and %d to a healthy one", bad, good)
		if bad > 2*good {
			t.Errorf("sent %d operations to the failing node and %d to a healthy one", bad, good)
		}
	})
}

// Withdrawing a queued acquire leaves the key free on that node, just as
// deleting it does. The node therefore counts toward the release's quorum.
func TestWithdrawnAcquireCountsTowardReleaseQuorum(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		mem, nodes := memNodes(3)
		l := newLocker(t, nodes, Config{})
		synctest.Wait()
		mem[2].Set(func(b *nodetest.Behaviour) { b.Lag = 70 * time.Millisecond })
		other := acquire(t, l, "other") // keeps n3's lane busy
		time.Sleep(60 * time.Millisecond)
		lease := acquire(t, l, "k")
		mem[0].Stop()
		if err := lease.Release(t.Context()); err != nil {
			t.Errorf("Release with two of three nodes healthy: %v", err)
		}
		other.Release(t.Context())
	})
}

// A phantom key is set by an acquire that runs after its own release. It has no
// holder and remains for its full TTL. This can happen when a lane abandons a
// connection and sends the release on a new one, while the acquire is still in
// transit or buffered in a paused server.

// noopKillNode wraps a node so that Kill succeeds without closing any connection.
// Tests for phantom keys use it as a control.
type noopKillNode struct{ Node }

func (n noopKillNode) Connect(ctx context.Context, limit time.Duration) (Conn, error) {
	c, err := n.Node.Connect(ctx, limit)
	if err != nil {
		return nil, err
	}
	return noopKillConn{c}, nil
}

type noopKillConn struct{ Conn }

func (noopKillConn) Kill(context.Context, int64) error { return nil }

// No phantom key remains, even if the ACL denies CLIENT or INFO. The lane kills
// the previous connection. If that is forbidden or the connection cannot be
// identified, it retries the release until it deletes the phantom key.
func TestDelayedAcquireLeavesNoPhantomKey(t *testing.T) {
	for name, test := range map[string]struct {
		deny     []string
		control  bool
		wantKill bool // the node should receive CLIENT KILL
	}{
		"all permitted":     {wantKill: true},
		"no CLIENT KILL":    {deny: []string{"client|kill"}, wantKill: true},
		"no CLIENT ID":      {deny: []string{"client|id"}},
		"no INFO":           {deny: []string{"info"}},
		"no CLIENT or INFO": {deny: []string{"client", "info"}},
		"control":           {control: true},
	} {
		t.Run(name, func(t *testing.T) {
			bubble.Test(t, func(t *testing.T) {
				servers, nodes := respNodes(t, 3, respfake.Options{Users: map[string]respfake.User{"default": {Deny: test.deny}}})
				if test.control {
					nodes[0] = noopKillNode{nodes[0]}
				}
				victim := servers[0]
				l := newLocker(t, nodes, Config{AllowUnidentified: true, TTL: 20 * time.Second, MaxTTL: 20 * time.Second})
				synctest.Wait()
				draw := rand.New(rand.NewPCG(3, 4))
				phantoms := 0
				for i := range 60 {
					var keys []string
					delay := time.Duration(draw.IntN(8000)) * time.Millisecond
					hang := time.Duration(draw.IntN(7000)) * time.Millisecond
					if draw.IntN(2) == 0 {
						victim.Hang()
						time.AfterFunc(hang, victim.Continue)
					}
					victim.Late(delay)
					for j := range 1 + draw.IntN(3) {
						keys = append(keys, fmt.Sprint(i, "/", j))
						cycle(t, l, keys[j])
					}
					synctest.Wait()
					victim.Late(0)
					time.Sleep(9500 * time.Millisecond) // shorter than the TTL
					for _, key := range keys {
						if tokenOn(victim, key) != "" {
							phantoms++
						}
					}
				}
				t.Logf("%d phantoms; %d acquires and %d connections have reached the node", phantoms, commandCount(victim, "set"), victim.Accepted())
				if test.control && phantoms == 0 {
					t.Error("control: no phantom keys although the old connection was not killed")
				}
				if !test.control && phantoms > 0 {
					t.Errorf("%d phantoms", phantoms)
				}
				if kills := commandCount(victim, "client|kill"); kills > 0 != test.wantKill {
					t.Errorf("node received %d CLIENT KILL commands", kills)
				}
			})
		})
	}
}
