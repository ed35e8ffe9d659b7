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
	"github.com/quorumlock/quorumlock/internal/nodetest"
	"github.com/quorumlock/quorumlock/internal/respfake"
	"github.com/quorumlock/quorumlock/quorum"
	"github.com/quorumlock/quorumlock/redlock/internal/lane"
)

// farNode is far, takes a second for a flight with an acquire and 10 ms for another, and
// sees what flights there are.
type farNode struct {
	willing
	mu      sync.Mutex // guards what follows
	flights []string
	loads   int
	fails   bool // releases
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
		panic("the lane does not rest")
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
	return c.willingConn.Send(ctx, flight)
}

// A release that the lane sends again goes out while another key is under way, and one for
// the key that is waits until that has been answered.
func TestCleanupGoesOutWhileOthersAreUnderWay(t *testing.T) {
	t.Run("another", func(t *testing.T) { checkCleanupDuringAcquire(t, "left", 100*time.Millisecond) })
	t.Run("the same", func(t *testing.T) { checkCleanupDuringAcquire(t, "slow", time.Second) })
}

// cleanupMeanwhile has a release of key be due again while an acquire of "slow" is under
// way, which is to be carried out by then.
func checkCleanupDuringAcquire(t *testing.T, key string, by time.Duration) {
	synctest.Test(t, func(t *testing.T) {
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
					t.Errorf("%q before the first has been answered", n.flights)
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

// An operation leaves its queue when its lease has ended: nothing is sent late.
// The lease is lost here, and its holder never releases it.
func TestTheAcquireOfALostLeaseIsNotSentLate(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		mem, nodes := memNodes(3)
		l := newLocker(t, nodes, Config{TTL: time.Second})
		synctest.Wait()
		resume := mem[0].Stop()
		acquire(t, l, "a")
		synctest.Wait() // it hangs in n1's flight; the next would travel with it otherwise
		acquire(t, l, "b")
		synctest.Wait()
		if n := mem[0].Asked(); n != 1 {
			t.Fatalf("%d operations went to n1, want one and the other behind it", n)
		}
		time.Sleep(2 * time.Second)
		if len(mem[1].Keys()) != 0 {
			t.Fatal("they are not over")
		}
		resume()
		time.Sleep(100 * time.Millisecond)
		for _, op := range mem[0].Log() {
			if op.Kind == OpAcquire && op.Key == "b" {
				t.Error("an acquire was sent a second after its lease had ended")
			}
		}
		if h := mem[0].Holder("b"); h != "" {
			t.Error("n1 is locked for another TTL by a lease that is over")
		}
		if h := mem[0].Holder("a"); h != "" {
			t.Error("n1 is locked for another TTL by a late acquire of a lease that is over")
		}
	})
}

// After Close, no key of ours is on any node that answers; that a lease was
// lost before does not excuse it.
func TestCloseReleasesWhatALostLeaseHasLeft(t *testing.T) {
	t.Run("wall clock stepped", func(t *testing.T) {
		synctest.Test(t, func(t *testing.T) {
			mem, nodes := memNodes(3)
			c := clock.NewSkewed(1)
			l := newLocker(t, nodes, Config{TTL: 30 * time.Second, Clock: c})
			lease := acquire(t, l, "k")
			c.Step(time.Hour)
			time.Sleep(time.Second)
			if lease.Remaining() != 0 {
				t.Fatal("the step did not end it")
			}
			if err := l.Close(context.Background()); err != nil {
				t.Error(err)
			}
			for _, n := range mem {
				if len(n.Keys()) != 0 {
					t.Errorf("%s still holds the key, and Close said nothing", n)
				}
			}
		})
	})
	t.Run("majority gone", func(t *testing.T) {
		synctest.Test(t, func(t *testing.T) {
			mem, nodes := memNodes(5)
			l := newLocker(t, nodes, Config{TTL: 30 * time.Second})
			lease := acquire(t, l, "k")
			synctest.Wait()
			vanish(mem[:3])
			if err := lease.Extend(t.Context(), 20*time.Second); !errors.Is(err, ErrLost) {
				t.Fatal(err)
			}
			if err := l.Close(context.Background()); err != nil {
				t.Error(err)
			}
			if n := len(mem[3].Keys()) + len(mem[4].Keys()); n != 0 {
				t.Errorf("%d nodes still hold the key, and Close said nothing", n)
			}
		})
	})
}

// A lane that never connected owes nothing, whatever was once in its queue.
func TestCloseDoesNotWaitForANodeThatIsOwedNothing(t *testing.T) {
	t.Run("never connected", func(t *testing.T) {
		synctest.Test(t, func(t *testing.T) {
			mem, nodes := memNodes(3)
			mem[2].Set(func(b *nodetest.Behaviour) { b.Silent = true })
			l := newLocker(t, nodes, Config{})
			cycle(t, l, "k")
			began := time.Now()
			if err := l.Close(t.Context()); err != nil {
				t.Error(err)
			}
			if took := time.Since(began); took > lane.LaterPause {
				t.Errorf("took %v", took)
			}
		})
	})
	t.Run("hung while idle", func(t *testing.T) {
		synctest.Test(t, func(t *testing.T) {
			mem, nodes := memNodes(3)
			l := newLocker(t, nodes, Config{})
			cycle(t, l, "k")
			synctest.Wait()
			mem[0].Stop()
			time.Sleep(lane.IdlePing + 100*time.Millisecond) // the PING hangs
			began := time.Now()
			if err := l.Close(t.Context()); err != nil {
				t.Error(err)
			}
			if took := time.Since(began); took > lane.LaterPause {
				t.Errorf("took %v", took)
			}
		})
	})
}

// A debt is given up when its key has surely expired, also one that began while
// the lane's flight was overdue.
func TestDebtsOfAnOverdueFlightExpireToo(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		mem, nodes := memNodes(3)
		l := newLocker(t, nodes, Config{TTL: time.Second})
		synctest.Wait()
		mem[0].Set(func(b *nodetest.Behaviour) { b.Lag = 300 * time.Millisecond })
		lease := acquire(t, l, "k")
		time.Sleep(150 * time.Millisecond) // past the stall
		lease.Release(t.Context())
		mem[0].Set(func(b *nodetest.Behaviour) { b.Fail = errors.New("NOPERM evalsha") })
		time.Sleep(time.Minute)
		_, pending, _ := peek(l.lanes[0])
		if pending != 0 {
			t.Errorf("%d debts for a key that expired a minute ago; %d releases sent", pending, mem[0].Carried(OpRelease))
		}
	})
}

// A node that answers every command with an error (MISCONF, NOPERM, OOM) costs
// no more than one that is down: its lane's memory and traffic stay flat.
func TestANodeThatRefusesEveryCommandCostsNothing(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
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
		_, pending, _ := peek(l.lanes[0])
		if pending > 10*lane.MaxFlight {
			t.Errorf("%d debts after 5 s", pending)
		}
		bad, good := mem[0].Asked(), mem[1].Asked()
		t.Logf("%d operations sent to the bad node, %d to a good one", bad, good)
		if bad > 2*good {
			t.Errorf("%d operations sent to the node that refuses all, %d to a good one", bad, good)
		}
	})
}

// A release needs two of three nodes that are well. That the acquire of one of
// them was still in its queue, and has been taken back, leaves the key as free
// there as a deletion does.
func TestReleaseSucceedsWithOneBadNodeAndOneThatWasNotReachedYet(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		mem, nodes := memNodes(3)
		l := newLocker(t, nodes, Config{})
		synctest.Wait()
		mem[2].Set(func(b *nodetest.Behaviour) { b.Lag = 70 * time.Millisecond })
		other := acquire(t, l, "other") // n3's lane is late
		time.Sleep(60 * time.Millisecond)
		lease := acquire(t, l, "k")
		mem[0].Stop()
		if err := lease.Release(t.Context()); err != nil {
			t.Errorf("two of three nodes are well: %v", err)
		}
		other.Release(t.Context())
	})
}

// A phantom is a key that an acquire sets after its own release has been
// carried out: it stays for its whole TTL, and nobody holds it. It takes a
// request that is still under way, or lies unread in a stopped process, when its
// connection is given up and the release is sent on the next one.

// sparing is a node whose connections say that they kill, and do not: the
// control of every test that there are no phantoms.
type sparing struct{ Node }

func (n sparing) Connect(ctx context.Context, limit time.Duration) (Conn, error) {
	c, err := n.Node.Connect(ctx, limit)
	if err != nil {
		return nil, err
	}
	return sparingConn{c}, nil
}

type sparingConn struct{ Conn }

func (sparingConn) Kill(context.Context, int64) error { return nil }

// Whatever the user of a node may do, no phantom stays: the connection before is
// killed, or where that is not permitted, or the node does not tell whom to
// kill, the release is repeated until the phantom is caught.
func TestNoPhantomOfALateRequest(t *testing.T) {
	for name, test := range map[string]struct {
		deny     []string
		control  bool
		wantKill bool // to kill
	}{
		"all permitted":  {wantKill: true},
		"no CLIENT KILL": {deny: []string{"client|kill"}, wantKill: true},
		"no CLIENT ID":   {deny: []string{"client|id"}},
		"no INFO":        {deny: []string{"info"}},
		"none of them":   {deny: []string{"client", "info"}},
		"control":        {control: true},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				servers, nodes := respNodes(t, 3, respfake.Options{Users: map[string]respfake.User{"default": {Deny: test.deny}}})
				if test.control {
					nodes[0] = sparing{nodes[0]}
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
				t.Logf("%d phantoms; %d acquires and %d connections have reached the node", phantoms, asked(victim, "set"), victim.Accepted())
				if test.control && phantoms == 0 {
					t.Error("no phantoms even without the kill: the test shows nothing")
				}
				if !test.control && phantoms > 0 {
					t.Errorf("%d phantoms", phantoms)
				}
				if kills := asked(victim, "client|kill"); kills > 0 != test.wantKill {
					t.Errorf("the node was asked %d times to kill", kills)
				}
			})
		})
	}
}
