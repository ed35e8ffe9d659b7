package redlock

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/quorumlock/quorumlock/clock"
	"github.com/quorumlock/quorumlock/internal/nodetest"
	"github.com/quorumlock/quorumlock/internal/respfake"
	"github.com/quorumlock/quorumlock/redlock/internal/lane"
	"github.com/quorumlock/quorumlock/redlock/internal/protocol"
)

// What a node denies it knows, also in quarantine; what it grants counts, for a
// lease that it was given then, when the quarantine is over.
func TestANodeInQuarantineKnowsWhatItHolds(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		mem, nodes := memNodes(3)
		a := newLocker(t, nodes, Config{TTL: time.Second, MaxTTL: 10 * time.Second})
		b := newLocker(t, nodes, Config{TTL: time.Second, MaxTTL: 10 * time.Second})
		cycle(t, a, "k")
		cycle(t, b, "k")
		mem[0].Restart(false)
		findOut(a)
		findOut(b)
		began := time.Now()
		lease := acquire(t, a, "k")
		lease.KeepAlive()
		synctest.Wait()
		if heldOn(mem, "k", lease.Token()) != 3 {
			t.Fatalf("held on %s: a node in quarantine is to fill up too", holders(mem, "k"))
		}

		away(mem[1])
		findOut(b)
		if _, err := b.TryAcquire(t.Context(), "k"); !errors.Is(err, ErrHeld) {
			t.Errorf("two of three deny: %v", err)
		}
		var failure *AttemptError
		if err := lease.Extend(t.Context(), time.Second); !errors.Is(err, ErrNoQuorum) || !errors.As(err, &failure) || failure.Votes[0].Quarantined <= 0 {
			t.Errorf("extended by n3, and by what n1 was given in quarantine: %v", err)
		}
		mem[1].Set(func(b *nodetest.Behaviour) { b.Refuse = nil })
		time.Sleep(12*time.Second - time.Since(began))
		if lease.Remaining() == 0 {
			t.Fatal(lease.endCause())
		}
		away(mem[1])
		findOut(b)
		if err := lease.Extend(t.Context(), time.Second); err != nil {
			t.Errorf("n1 is out of quarantine: %v", err)
		}
		if err := lease.Release(t.Context()); err != nil {
			t.Error(err)
		}
	})
}

// An extension by restarted nodes does not count, even if they have kept the key.
// The lease is as it was then, and its release counts.
func TestRestartedNodesExtendNothing(t *testing.T) {
	for name, until := range map[string]time.Duration{"released in time": 700 * time.Millisecond, "never released": 2 * time.Second} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				mem, nodes := memNodes(5)
				l := newLocker(t, nodes, Config{TTL: time.Second, MaxTTL: 10 * time.Second})
				lease := acquire(t, l, "k")
				synctest.Wait()
				end := time.Now().Add(lease.Remaining())
				for _, n := range mem[:3] {
					n.Restart(true)
				}
				findOut(l)
				for time.Until(end) > 400*time.Millisecond {
					var failure *AttemptError
					err := lease.Extend(t.Context(), time.Second)
					if !errors.Is(err, ErrNoQuorum) || !errors.As(err, &failure) || failure.Votes[0].Quarantined <= 0 {
						t.Fatal(err)
					}
					if left := lease.Remaining(); left != time.Until(end) {
						t.Errorf("%v are left, want %v", left, time.Until(end))
					}
					time.Sleep(50 * time.Millisecond)
				}
				time.Sleep(until - 600*time.Millisecond)
				if held := lease.Remaining() > 0; held != (until < time.Second) {
					t.Errorf("held: %v", held)
				}
				if err := lease.Release(t.Context()); (err == nil) != (until < time.Second) {
					t.Error(err)
				}
			})
		})
	}
}

// A vote counts only if the quarantine had ended before its round began: an answer
// that comes later is no better, as the fence that the round proposed is older.
func TestARoundThatBeginsInQuarantineDoesNotCount(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		mem, nodes := memNodes(1)
		mem[0].Restart(false)
		mem[0].Set(func(b *nodetest.Behaviour) { b.Lag = 20 * time.Millisecond })
		l := newLocker(t, nodes, Config{TTL: 10 * time.Second, MaxTTL: 10 * time.Second})
		synctest.Wait()
		now := l.clock.Now()
		until := time.Now().Add(l.voters.Quarantined(0, now, now).For)
		time.Sleep(time.Until(until) - 110*time.Millisecond)
		between := 0
		for {
			began := time.Now()
			lease, err := l.TryAcquire(t.Context(), "k")
			if err == nil {
				if began.Before(until) {
					t.Errorf("the round began %v before the end", until.Sub(began))
				}
				lease.Release(t.Context())
				break
			}
			if began.Before(until) && time.Now().After(until) {
				between++
			}
			time.Sleep(time.Millisecond)
		}
		if between == 0 {
			t.Error("no round lay across the end of the quarantine: the test shows nothing")
		}
	})
}

// A cluster that has just started grants nothing for MaxTTL and a little more.
// TryAcquire says so, Acquire waits.
func TestAcquireWaitsUntilRestartedNodesVote(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		mem, nodes := memNodes(5)
		for _, n := range mem {
			n.Restart(false)
			n.Set(func(b *nodetest.Behaviour) { b.Lag = 300 * time.Microsecond })
		}
		started := time.Now()
		time.Sleep(3 * time.Second)
		l := newLocker(t, nodes, Config{TTL: time.Second, MaxTTL: 10 * time.Second})
		synctest.Wait()
		failure := mustLackQuorum(t, l, "k")
		synctest.Wait() // all have answered
		const want = "redlock: acquire \"k\": no quorum (0 of 5 nodes): all nodes quarantined for 9s more: restarted 4s ago, MaxTTL 10s"
		if got := failure.Error(); got != want {
			t.Errorf("got  %s\nwant %s", got, want)
		}
		for _, v := range failure.Votes {
			var why *QuarantineError
			if v.Quarantined <= 8*time.Second || v.Quarantined > 9*time.Second || !errors.As(v.Err, &why) || why.For != v.Quarantined {
				t.Errorf("%+v", v)
			}
		}
		synctest.Wait()
		for _, n := range mem {
			if len(n.Keys()) > 0 {
				t.Errorf("the attempt has left something on %s", n)
			}
		}
		lease, err := l.Acquire(t.Context(), "k")
		if err != nil {
			t.Fatal(err)
		}
		if up := time.Since(started); up < 12*time.Second || up > 13*time.Second {
			t.Errorf("granted %v after the start", up)
		}
		if lease.attempts < 2 {
			t.Error("it did not try before")
		}
		lease.Release(t.Context())
	})
}

// While a majority has just restarted nobody gets any lock, and then everybody
// does. A minority is not noticed.
func TestRestartedMajorityGrantsNothingForAWhile(t *testing.T) {
	for _, restarted := range []int{2, 3, 5} {
		t.Run(fmt.Sprint(restarted, " of 5"), func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				mem, nodes := memNodes(5)
				var lockers []*Locker
				for range 3 {
					lockers = append(lockers, newLocker(t, nodes, Config{TTL: time.Second, MaxTTL: 10 * time.Second}))
				}
				for _, l := range lockers {
					cycle(t, l, "k")
				}
				synctest.Wait()
				for _, n := range mem[:restarted] {
					n.Restart(false)
				}
				began := time.Now()
				for _, l := range lockers {
					findOut(l)
				}
				lockers = append(lockers, newLocker(t, nodes, Config{TTL: time.Second, MaxTTL: 10 * time.Second}))
				for i := 0; time.Since(began) < 12*time.Second; i++ {
					for j, l := range lockers {
						lease, err := l.TryAcquire(t.Context(), fmt.Sprint(i, j))
						switch {
						case restarted < 3 && err != nil:
							t.Fatalf("a minority has restarted: %v", err)
						case restarted < 3:
							lease.Release(t.Context())
						case err == nil:
							t.Fatalf("granted %v after the restart", time.Since(began))
						case !errors.Is(err, ErrNoQuorum):
							t.Fatal(err)
						}
					}
					time.Sleep(100 * time.Millisecond)
				}
				time.Sleep(1500 * time.Millisecond)
				for _, l := range lockers {
					cycle(t, l, "k")
				}
				takeDown(mem[restarted:], errors.New("refused"))
				if restarted < 3 {
					return
				}
				for _, l := range lockers { // with those alone that had restarted
					findOut(l)
					cycle(t, l, "k")
				}
			})
		})
	}
}

// Nodes that are said to keep every key vote at once after a restart.
func TestDurableNodesVoteAtOnceAfterARestart(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		mem, nodes := memNodes(3)
		for _, n := range mem {
			n.Restart(false)
		}
		l := newLocker(t, nodes, Config{DurableNodes: true})
		lease := acquire(t, l, "k")
		synctest.Wait()
		for _, n := range mem {
			n.Restart(true)
		}
		findOut(l)
		cycle(t, l, "other")
		if err := lease.Release(t.Context()); err != nil {
			t.Error(err)
		}
	})
}

// A node has granted an attempt that is still under way, and forgets that in a
// restart. It is in quarantine then, but not only for new leases: one that is held
// must not move there from the nodes that the attempt has yet to ask.
func TestALeaseDoesNotMoveToANodeInQuarantine(t *testing.T) {
	for name, healed := range map[string]bool{"acquired there": false, "healed there": true} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				mem, _ := memNodes(3)
				fromA, toA := ways(mem)
				fromB, toB := ways(mem)
				a := newLocker(t, toA, Config{TTL: time.Second, MaxTTL: 10 * time.Second})
				b := newLocker(t, toB, Config{TTL: 8 * time.Second, NodeTimeout: 2 * time.Second, MaxTTL: 10 * time.Second})
				findOut(a)
				findOut(b)

				var holder *Lease
				if healed { // A gets n3 later
					fromA[2].Set(0, true)
					holder = acquire(t, a, "k")
				}
				// n3 grants B at once. What B asks of the others is on its way until
				// A's key on n1 is gone.
				fromB[0].Set(1500*time.Millisecond, false)
				fromB[1].Set(1900*time.Millisecond, false)
				var rival *Lease
				tried := make(chan error)
				go func() {
					var err error
					rival, err = b.TryAcquire(context.Background(), "k")
					tried <- err
				}()
				synctest.Wait()
				if mem[2].Holder("k") == "" || mem[2].Holder("k") == holder.Token() {
					t.Fatal("n3 has not granted B")
				}
				mem[2].Restart(false)
				fromA[2].Set(0, false)
				if !healed {
					findOut(a)
					holder = acquire(t, a, "k")
				}
				holder.KeepAlive()
				time.Sleep(400 * time.Millisecond) // a renewal
				if heldOn(mem, "k", holder.Token()) != 3 {
					t.Fatalf("A holds %s", holders(mem, "k"))
				}
				fromA[0].Set(0, true)
				until := time.Now().Add(holder.Remaining())
				err := <-tried
				if err == nil && (holder.Remaining() > 0 || time.Now().Before(until)) {
					t.Errorf("A holds the lock and B too: %v and %v are left", holder.Remaining(), rival.Remaining())
				}
				t.Logf("A has %v left, B %v: %v", holder.Remaining(), rival.Remaining(), err)
			})
		})
	}
}

// A wipe is a case of TestAForgottenLockGoesToNobodyBeforeItsTime: one of the two
// nodes that hold a lock restarts empty.
type wipeScenario struct {
	fresh    bool          // who wants the lock starts after the restart
	nodeStep time.Duration // of the node's wall clock, right after it
	disturb  string        // what happens to the clock of who wants the lock
	extended bool          // the holder extends every second; otherwise it is cut off
	after    time.Duration // the acquire
	durable  bool          // the control: restarts are taken to lose nothing
}

func (w wipeScenario) String() string {
	return fmt.Sprintf("fresh=%v node=%v client=%s extended=%v after=%v durable=%v", w.fresh, w.nodeStep, w.disturb, w.extended, w.after, w.durable)
}

// disturbances are what may happen to a client's clock.
var clientClockFaults = map[string]func(c *clock.Skewed){
	"right":    func(*clock.Skewed) {},
	"+60s":     func(c *clock.Skewed) { c.Step(time.Minute) },
	"-60s":     func(c *clock.Skewed) { c.Step(-time.Minute) },
	"suspend":  func(c *clock.Skewed) { c.Suspend(time.Hour) },
	"too fast": func(c *clock.Skewed) { c.SetRate(1.008) },
}

// A lock that a node has forgotten goes to nobody else before its validity has
// ended, whatever clocks are set to, and the node votes again after MaxTTL.
func TestAForgottenLockGoesToNobodyBeforeItsTime(t *testing.T) {
	for _, fresh := range []bool{false, true} {
		for _, nodeStep := range []time.Duration{0, -time.Minute, time.Minute} {
			if fresh && nodeStep > 0 {
				continue // it cannot know: Redis is to start after its clock is right
			}
			for disturb := range clientClockFaults {
				for _, extended := range []bool{false, true} {
					for _, after := range []time.Duration{0, 3 * time.Second, 9800 * time.Millisecond} {
						w := wipeScenario{fresh, nodeStep, disturb, extended, after, false}
						t.Run(w.String(), func(t *testing.T) {
							synctest.Test(t, func(t *testing.T) {
								if early := w.run(t); early > 0 {
									t.Errorf("another had it %v before the end that was promised", early)
								}
							})
						})
					}
				}
			}
		}
	}
	t.Run("control", func(t *testing.T) {
		synctest.Test(t, func(t *testing.T) {
			if early := (wipeScenario{disturb: "right", durable: true}).run(t); early <= 0 {
				t.Error("without quarantine the lock goes to nobody too: the test shows nothing")
			}
		})
	})
}

// run returns how long before the end that its holder was promised the lock went to
// another.
func (w wipeScenario) run(t *testing.T) (early time.Duration) {
	const ttl = 10 * time.Second
	mem, nodes := memNodes(3)
	for _, n := range mem {
		n.Set(func(b *nodetest.Behaviour) { b.Lag = 300 * time.Microsecond })
	}
	c := clock.NewSkewed(1)
	rival := func() *Locker {
		return newLocker(t, nodes, Config{TTL: ttl, MaxTTL: ttl, Clock: c, DurableNodes: w.durable})
	}
	var b *Locker
	if !w.fresh {
		b = rival()
		cycle(t, b, "other")
	}
	fromA, toA := ways(mem)
	fromA[2].Set(0, true) // so that nobody holds the lock there
	a := newLocker(t, toA, Config{TTL: ttl, MaxTTL: ttl})
	holder := acquire(t, a, "k")
	end := time.Now().Add(holder.Remaining())
	extend := func() {
		if w.extended && holder.Extend(t.Context(), ttl) == nil {
			end = time.Now().Add(holder.Remaining())
		}
	}
	for range w.after / time.Second {
		time.Sleep(time.Second)
		extend()
	}
	time.Sleep(w.after % time.Second)
	if holder.Remaining() == 0 || heldOn(mem[:2], "k", holder.Token()) != 2 || len(mem[2].Keys()) != 0 {
		t.Fatal("A does not hold two of three")
	}

	mem[0].Restart(false)
	mem[0].Set(func(b *nodetest.Behaviour) { b.Step = w.nodeStep })
	wiped := time.Now()
	for _, way := range fromA {
		way.Set(0, !w.extended || way == fromA[2])
	}
	if w.fresh {
		time.Sleep(1200 * time.Millisecond)
		b = rival()
	}
	for i := 0; ; i++ {
		lease, err := b.TryAcquire(t.Context(), "k")
		if err == nil {
			early = time.Until(end)
			lease.Release(t.Context())
			break
		}
		if !errors.Is(err, ErrNoQuorum) && !errors.Is(err, ErrHeld) || time.Since(wiped) > time.Minute {
			t.Fatalf("%v after the restart: %v", time.Since(wiped), err)
		}
		if i == 5 {
			clientClockFaults[w.disturb](c)
			mem[0].Cut() // it is met again, with another uptime
		}
		time.Sleep(200 * time.Millisecond)
		if i%5 == 0 {
			extend()
		}
	}
	away(mem[2])
	for i := 0; ; i++ { // now it takes the node that has restarted
		lease, err := b.TryAcquire(t.Context(), fmt.Sprint(i))
		if err == nil {
			lease.Release(t.Context())
			break
		}
		time.Sleep(200 * time.Millisecond)
	}
	if took := time.Since(wiped); took > 14*time.Second || !w.durable && took < 11900*time.Millisecond {
		t.Errorf("the node votes %v after its restart, want 12 s and what it takes to notice", took)
	}
	return early
}

// noQuorum is a TryAcquire that too few nodes must vote on.
func mustLackQuorum(t testing.TB, l *Locker, key string) *AttemptError {
	t.Helper()
	lease, err := l.TryAcquire(t.Context(), key)
	var failure *AttemptError
	if !errors.Is(err, ErrNoQuorum) || !errors.As(err, &failure) {
		t.Fatalf("%v, %v: want ErrNoQuorum", lease, err)
	}
	return failure
}

// mayNot are what a node can be that keeps it from voting, and the words for it.
var ineligiblePeers = map[string]struct {
	is    Peer
	words string
}{
	"replica":           {Peer{Replica: true}, "it is a replica"},
	"cluster of three":  {Peer{ClusterNodes: 3}, "it is one of 3 nodes of a cluster"},
	"cluster of secret": {Peer{ClusterNodes: -1}, "it does not say what it is"},
}

// A node that is no voter is sent nothing and is not counted, from the first
// connection on or from a later one. When it has become one, its grants do not
// count at first, whatever the operator says of restarts.
func TestNoVoterIsSentNothingAndIsNotCounted(t *testing.T) {
	for name, c := range ineligiblePeers {
		for _, durable := range []bool{false, true} {
			for _, atFirst := range []bool{false, true} {
				t.Run(fmt.Sprintf("%s, durable %v, at first %v", name, durable, atFirst), func(t *testing.T) {
					synctest.Test(t, func(t *testing.T) {
						mem, nodes := memNodes(3)
						if atFirst {
							mem[0].Set(func(b *nodetest.Behaviour) { b.Is = c.is })
						}
						l := newLocker(t, nodes, Config{TTL: time.Second, MaxTTL: 10 * time.Second, DurableNodes: durable})
						cycle(t, l, "k")
						if !atFirst {
							mem[0].Set(func(b *nodetest.Behaviour) { b.Is = c.is })
							mem[0].Cut()
							findOut(l)
						}
						before := mem[0].Asked()
						cycle(t, l, "k") // two are enough
						away(mem[1])
						for range 3 {
							vote := mustLackQuorum(t, l, "k").Votes[0]
							if !errors.Is(vote.Err, protocol.ErrNoVoter) || !strings.Contains(vote.String(), c.words) || vote.Quarantined != 0 {
								t.Errorf("vote %v", vote)
							}
							if err := l.nodeError(0, l.clock.Now()); !errors.Is(err, protocol.ErrNoVoter) {
								t.Errorf("standing %v", err)
							}
							time.Sleep(3 * time.Second)
						}
						if sent := mem[0].Asked() - before; sent > 0 {
							t.Errorf("it was sent %d operations", sent)
						}

						mem[0].Set(func(b *nodetest.Behaviour) { b.Is = Peer{} })
						became := time.Now()
						time.Sleep(lane.BarredPause + lane.LaterPause)
						if c.is.ClusterNodes < 0 { // it was not known to be none, and is what it was
							acquire(t, l, "k").Release(t.Context())
							return
						}
						if vote := mustLackQuorum(t, l, "k").Votes[0]; vote.Quarantined <= 0 || !strings.Contains(vote.String(), "became a voter") {
							t.Errorf("vote %v", vote)
						}
						lease, err := l.Acquire(t.Context(), "k")
						if err != nil {
							t.Fatal(err)
						}
						if took := time.Since(became); took < 12*time.Second || took > 14*time.Second {
							t.Errorf("it votes after %v, want 12 s and what it takes to notice", took)
						}
						if mem[0].Holder("k") != lease.Token() {
							t.Error("the lease does not rest on it: the test shows nothing")
						}
					})
				})
			}
		}
	}
}

// Too few voters are no reason to wait for anything.
func TestTooFewVotersAreToldAtOnce(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		mem, nodes := memNodes(3)
		for _, n := range mem[:2] {
			n.Set(func(b *nodetest.Behaviour) { b.Is.Replica = true })
		}
		mem[2].Set(func(b *nodetest.Behaviour) { b.Silent = true }) // its dial takes a second
		l := newLocker(t, nodes, Config{})
		began := time.Now()
		failure := mustLackQuorum(t, l, "k")
		if took := time.Since(began); took > l.nodeTimeout {
			t.Errorf("took %v", took)
		}
		if text := failure.Error(); strings.Count(text, "not a voter: it is a replica, and only masters vote") != 2 {
			t.Error(text)
		}
	})
}

// A node that is no voter is looked at again every second. The trace says why it
// does not vote, once, also if it was away before.
func TestNoVoterIsAskedAgainEverySecond(t *testing.T) {
	for name, away := range map[string]bool{"there at first": false, "away at first": true} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				mem, nodes := memNodes(3)
				mem[0].Set(func(b *nodetest.Behaviour) { b.Is.Replica = true })
				var d diary
				if away {
					mem[0].Set(func(b *nodetest.Behaviour) { b.Refuse = errors.New("connection refused") })
				}
				newLocker(t, nodes, Config{Trace: d.trace()})
				synctest.Wait()
				mem[0].Set(func(b *nodetest.Behaviour) { b.Refuse = nil })
				time.Sleep(lane.FirstPause + lane.LaterPause)
				before := mem[0].Accepted()
				time.Sleep(10 * time.Second)
				if n := mem[0].Accepted() - before; n != 10 {
					t.Errorf("%d connections in 10 s", n)
				}
				if open := mem[0].Conns(); open != 0 {
					t.Errorf("%d connections are open", open)
				}
				told := 0
				_, errs := d.read()
				for _, err := range errs {
					if errors.Is(err, protocol.ErrNoVoter) {
						told++
					}
				}
				if told != 1 {
					t.Errorf("told %d times: %v", told, errs)
				}
			})
		})
	}
}

// Close does not wait for the next look at a node that is no voter.
func TestCloseDoesNotWaitForANodeThatIsNoVoter(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		mem, nodes := memNodes(3)
		mem[0].Set(func(b *nodetest.Behaviour) { b.Is.Replica = true })
		l := newLocker(t, nodes, Config{})
		cycle(t, l, "k")
		time.Sleep(100 * time.Millisecond)
		began := time.Now()
		if err := l.Close(t.Context()); err != nil {
			t.Error(err)
		}
		if took := time.Since(began); took > lane.LaterPause {
			t.Errorf("took %v", took)
		}
	})
}

// place is an address: what server is reached there can change.
type redirectableNode struct {
	name string

	mu sync.Mutex // guards at
	at *nodetest.Node
}

func (p *redirectableNode) String() string { return p.name }

func (p *redirectableNode) Connect(ctx context.Context, limit time.Duration) (Conn, error) {
	p.mu.Lock()
	at := p.at
	p.mu.Unlock()
	return at.Connect(ctx, limit)
}

func (p *redirectableNode) set(at *nodetest.Node) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.at = at
}

// Two addresses of one server are one vote: of three, both others are needed.
func TestTwoAddressesOfOneServerAreOneVote(t *testing.T) {
	for name, durable := range map[string]bool{"durable": true, "not durable": false} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				mem, nodes := memNodes(3)
				nodes[1] = &redirectableNode{name: "n1's other name", at: mem[0]}
				l := newLocker(t, nodes, Config{TTL: time.Second, DurableNodes: durable})
				for range 5 {
					cycle(t, l, "k")
					time.Sleep(700 * time.Millisecond)
				}
				lease := acquire(t, l, "k")
				synctest.Wait()
				if got := holders(mem, "k"); got != lease.Token().Digest()+" - "+lease.Token().Digest() {
					t.Fatalf("held on %s", got)
				}
				lease.Release(t.Context())
				for _, other := range []int{2, 0} { // each of the two alone
					away(mem[other])
					failure := mustLackQuorum(t, l, "k")
					if text := failure.Error(); other == 2 && !strings.Contains(text, "it is the same server as") {
						t.Error(text)
					}
					time.Sleep(3 * time.Second)
					mustLackQuorum(t, l, "k")
					mem[other].Set(func(b *nodetest.Behaviour) { b.Refuse = nil })
					time.Sleep(3 * time.Second)
					cycle(t, l, "k")
				}
			})
		})
	}
}

// All names may lead to one server, as in a test environment: it does not make a
// quorum by itself.
func TestOneServerIsNoQuorumOfThree(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		mem := nodetest.New("n1")
		var nodes []Node
		for i := range 3 {
			nodes = append(nodes, &redirectableNode{name: fmt.Sprint("name ", i), at: mem})
		}
		l := newLocker(t, nodes, Config{DurableNodes: true})
		for range 5 {
			if text := mustLackQuorum(t, l, "k").Error(); strings.Count(text, "it is the same server as") != 2 {
				t.Error(text)
			}
			time.Sleep(time.Second)
		}
	})
}

// Servers may change places: each has its vote under its new name, after the
// quarantine of one that an address has not had before.
func TestServersMayChangePlaces(t *testing.T) {
	for name, durable := range map[string]bool{"durable": true, "not durable": false} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				mem, _ := memNodes(3)
				places := []*redirectableNode{{name: "x", at: mem[0]}, {name: "y", at: mem[1]}, {name: "z", at: mem[2]}}
				l := newLocker(t, []Node{places[0], places[1], places[2]}, Config{TTL: time.Second, MaxTTL: time.Second, DurableNodes: durable})
				cycle(t, l, "k")
				synctest.Wait()
				places[0].set(mem[1])
				places[1].set(mem[0])
				mem[0].Cut()
				mem[1].Cut()
				findOut(l)
				time.Sleep(lane.BarredPause) // a second look at one of them
				quarantined := 0
				for i := range 2 {
					var why *QuarantineError
					if errors.As(l.nodeError(i, l.clock.Now()), &why) {
						quarantined++
					}
				}
				// The one that was refused at first may have voted under its other name
				// in a round that is still going on, so it is never believed at once.
				if want := map[bool]int{true: 1, false: 2}[durable]; quarantined != want {
					t.Errorf("%d are in quarantine, want %d", quarantined, want)
				}
				time.Sleep(4 * time.Second)
				away(mem[2])
				findOut(l)
				lease := acquire(t, l, "k") // z is not needed
				if heldOn(mem[:2], "k", lease.Token()) != 2 {
					t.Errorf("held on %s", holders(mem, "k"))
				}
			})
		})
	}
}

// away takes a node away.
func away(n *nodetest.Node) {
	n.Set(func(b *nodetest.Behaviour) { b.Refuse = errors.New("refused") })
	n.Cut()
}

// findOut has all lanes notice which connections have ended, and connect anew. An
// acquire would not do: what a quorum was quicker than is not sent.
func findOut(l *Locker) {
	l.Inspect(context.Background(), "to find out")
	time.Sleep(lane.LaterPause)
}

// Nodes that do not say what they are vote only if that is allowed, and then at
// once.
func TestUnidentifiedNodesVoteOnlyIfAllowed(t *testing.T) {
	for name, allowed := range map[string]bool{"allowed": true, "not allowed": false} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				mem, nodes := memNodes(3)
				for _, n := range mem[:2] {
					n.Set(func(b *nodetest.Behaviour) { b.Shy = true })
				}
				l := newLocker(t, nodes, Config{AllowUnidentified: allowed})
				if !allowed {
					if text := mustLackQuorum(t, l, "k").Error(); strings.Count(text, "Config.AllowUnidentified") != 2 {
						t.Error(text)
					}
					return
				}
				cycle(t, l, "k")
				mem[0].Restart(false)
				away(mem[2])
				findOut(l)
				cycle(t, l, "k")
			})
		})
	}
}

// What a node says in INFO decides on its vote.
func TestWhatINFOSaysDecidesOnTheVote(t *testing.T) {
	denied := func(commands ...string) respfake.Options {
		return respfake.Options{Users: map[string]respfake.User{"default": {Deny: commands}}}
	}
	member := func(commands ...string) respfake.Options {
		o := denied(commands...)
		o.Cluster = true
		return o
	}
	type info map[string]string
	const (
		votes        = ""
		no           = "not a voter: "
		unidentified = no + "it does not say what it is"
		forbidden    = unidentified + ", so a restart would go unnoticed: permit INFO, and in cluster mode CLUSTER INFO, or set Config.AllowUnidentified"
		fresh        = "quarantined for 12s more: restarted 0s ago, MaxTTL 10s"
	)
	for name, c := range map[string]struct {
		server  respfake.Options
		info    info
		want    string // the vote's error
		allowed string // the same with AllowUnidentified
	}{
		"a master":                          {respfake.Options{}, nil, votes, votes},
		"INFO refused":                      {denied("info"), nil, forbidden, votes},
		"CLIENT ID refused":                 {denied("client|id"), nil, votes, votes},
		"a cluster's only node":             {member(), nil, votes, votes},
		"CLUSTER INFO refused":              {member("cluster|info"), nil, forbidden, votes},
		"of a cluster of three":             {member(), info{"cluster_known_nodes": "3"}, no + "it is one of 3 nodes of a cluster", no + "it is one of 3"},
		"Valkey, of a cluster of three":     {member(), info{"redis_mode": "", "cluster_known_nodes": "3"}, no + "it is one of 3 nodes of a cluster", no + "it is one of 3"},
		"says only its mode, of a cluster":  {member(), info{"cluster_enabled": "", "cluster_known_nodes": "3"}, no + "it is one of 3 nodes of a cluster", no + "it is one of 3"},
		"Valkey, CLUSTER INFO refused":      {member("cluster|info"), info{"redis_mode": ""}, forbidden, votes},
		"of a cluster of many":              {member(), info{"cluster_known_nodes": "lots"}, unidentified, votes},
		"of a cluster of nobody":            {member(), info{"cluster_known_nodes": ""}, unidentified, votes},
		"a replica":                         {respfake.Options{}, info{"role": "slave"}, no + "it is a replica", no + "it is a replica"},
		"a replica, by its new name":        {respfake.Options{}, info{"role": "replica"}, no + "it is a replica", no + "it is a replica"},
		"no role":                           {respfake.Options{}, info{"role": ""}, votes, votes},
		"no run_id":                         {respfake.Options{}, info{"run_id": ""}, unidentified, votes},
		"a replica without run_id":          {respfake.Options{}, info{"run_id": "", "role": "slave"}, unidentified, no + "it is a replica"},
		"no master_replid":                  {respfake.Options{}, info{"master_replid": ""}, votes, votes},
		"no uptime":                         {respfake.Options{}, info{"uptime_in_seconds": ""}, fresh, fresh},
		"uptime of no number":               {respfake.Options{}, info{"uptime_in_seconds": "a month"}, fresh, fresh},
		"uptime beyond all measure":         {respfake.Options{}, info{"uptime_in_seconds": "99999999999999999999"}, fresh, fresh},
		"just started":                      {respfake.Options{}, info{"uptime_in_seconds": "0"}, fresh, fresh},
		"started in the future":             {respfake.Options{}, info{"uptime_in_seconds": "-60"}, fresh, fresh},
		"up for 11 s":                       {respfake.Options{}, info{"uptime_in_seconds": "11"}, "quarantined for 1s more: restarted 11s ago, MaxTTL 10s", "quarantined for 1s more"},
		"up for 12 s":                       {respfake.Options{}, info{"uptime_in_seconds": "12"}, votes, votes},
		"before Redis 7, just started":      {respfake.Options{Version: "6.2.14"}, info{"uptime_in_seconds": "0"}, fresh, fresh},
		"before Redis 7, a replica":         {respfake.Options{Version: "6.2.14"}, info{"role": "slave"}, no + "it is a replica", no + "it is a replica"},
		"of a cluster of two, just started": {member(), info{"cluster_known_nodes": "2", "uptime_in_seconds": "0"}, no + "it is one of 2", no + "it is one of 2"},
	} {
		for allowed, want := range map[bool]string{false: c.want, true: c.allowed} {
			t.Run(name+map[bool]string{true: ", allowed"}[allowed], func(t *testing.T) {
				synctest.Test(t, func(t *testing.T) {
					servers, nodes := respNodes(t, 1, c.server)
					for field, text := range c.info {
						servers[0].SetInfo(field, text)
					}
					l := newLocker(t, nodes, Config{MaxTTL: 10 * time.Second, AllowUnidentified: allowed})
					if want == votes {
						cycle(t, l, "k")
						return
					}
					vote := mustLackQuorum(t, l, "k").Votes[0]
					if vote.Err == nil || !strings.HasPrefix(vote.Err.Error(), want) {
						t.Errorf("got %v, want %q", vote, want)
					}
					var why *QuarantineError
					if in := errors.As(vote.Err, &why); in != (vote.Quarantined > 0) || in == errors.Is(vote.Err, protocol.ErrNoVoter) {
						t.Errorf("%+v", vote)
					}
				})
			})
		}
	}
}

// A second address is found out by the run_id.
func TestTheRunIDOfAnotherIsNoSecondVote(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		servers, nodes := respNodes(t, 3, respfake.Options{})
		servers[0].SetInfo("run_id", "the same")
		servers[1].SetInfo("run_id", "the same")
		l := newLocker(t, nodes, Config{})
		cycle(t, l, "k")
		servers[2].Refuse(true)
		servers[2].Cut()
		findOut(l)
		failure := mustLackQuorum(t, l, "k")
		if text := failure.Error(); !strings.Contains(text, "not a voter: it is the same server as 127.0.0.1:700") {
			t.Error(text)
		}
	})
}

// A server that is restarted is noticed by the connection that breaks, and one that
// is made a replica, or was one for a while, also when it is idle and none does.
func TestRestartsAndNewDataAreNoticed(t *testing.T) {
	for name, c := range map[string]struct {
		happens func(s *respfake.Server)
		want    string // "" if it votes
		durable string
	}{
		"nothing":        {func(s *respfake.Server) { s.Cut() }, "", ""},
		"restart":        {func(s *respfake.Server) { s.Restart(true) }, "restarted", ""},
		"other data":     {func(s *respfake.Server) { s.SetInfo("master_replid", "new"); s.Cut() }, "had its data replaced", "had its data replaced"},
		"clock set":      {func(s *respfake.Server) { s.SetInfo("uptime_in_seconds", "-60"); s.Cut() }, "", ""},
		"made a replica": {func(s *respfake.Server) { s.SetInfo("role", "slave"); s.Cut() }, "it is a replica", "it is a replica"},

		"other data, and no connection breaks":     {func(s *respfake.Server) { s.SetInfo("master_replid", "new") }, "had its data replaced", "had its data replaced"},
		"made a replica, and no connection breaks": {func(s *respfake.Server) { s.SetInfo("role", "slave") }, "it is a replica", "it is a replica"},
		"clock set, and no connection breaks":      {func(s *respfake.Server) { s.SetInfo("uptime_in_seconds", "-60") }, "", ""},
	} {
		for durable, want := range map[bool]string{false: c.want, true: c.durable} {
			t.Run(name+map[bool]string{true: ", durable"}[durable], func(t *testing.T) {
				synctest.Test(t, func(t *testing.T) {
					servers, nodes := respNodes(t, 1, respfake.Options{})
					l := newLocker(t, nodes, Config{DurableNodes: durable})
					cycle(t, l, "k")
					synctest.Wait()
					c.happens(servers[0])
					time.Sleep(lane.IdlePing + lane.LaterPause)
					findOut(l)
					if want == "" {
						cycle(t, l, "k")
						return
					}
					if vote := mustLackQuorum(t, l, "k").Votes[0]; !strings.Contains(vote.String(), want) {
						t.Errorf("got %v, want %q", vote, want)
					}
				})
			})
		}
	}
}

// everyVersion has a server of each kind that words its errors in its own way.
var everyVersion = map[string]respfake.Options{
	"Redis 6.0": {Version: "6.0.16"}, "Redis 6.2": {Version: "6.2.14"}, "Redis 7.0": {}, "Redis 8.0": {Version: "8.0.2"}, "Valkey 9": {Valkey: "9.1.2"},
}

// A node that refuses one write as a replica, and is a master again before anybody asks,
// has forgotten what it had granted.
func TestReplicaForAMomentIsQuarantined(t *testing.T) {
	for name, o := range everyVersion {
		for _, fenced := range []bool{false, true} {
			t.Run(fmt.Sprint(name, ", fenced ", fenced), func(t *testing.T) {
				synctest.Test(t, func(t *testing.T) {
					servers, nodes := respNodes(t, 1, o)
					l := newLocker(t, nodes, Config{Fenced: fenced})
					cycle(t, l, "k")
					servers[0].SetInfo("role", "slave")
					if err := mustLackQuorum(t, l, "k"); !strings.Contains(err.Error(), "READONLY You can't write") || strings.Contains(err.Error(), "script") {
						t.Errorf("as a replica: %v", err)
					}
					// Redis changes both at once. Set the ID first, so that a reconnect in
					// between cannot see a master with the old ID.
					servers[0].SetInfo("master_replid", "another's")
					servers[0].SetInfo("role", "master")
					time.Sleep(lane.BarredPause + lane.LaterPause) // the lane may have looked while it was a replica
					if err := mustLackQuorum(t, l, "k"); !strings.Contains(err.Error(), "quarantined") {
						t.Errorf("afterwards: %v", err)
					}
				})
			})
		}
	}
}
