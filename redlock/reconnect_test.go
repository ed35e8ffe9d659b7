package redlock

import (
	"context"
	"errors"
	"fmt"
	"net"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/quorumlock/quorumlock/fence"
	"github.com/quorumlock/quorumlock/internal/respfake"
	"github.com/quorumlock/quorumlock/redlock/internal/redisnode"
)

// distant puts each server a few milliseconds away.
func setRoundTrips(servers []*respfake.Server, roundTrip ...time.Duration) {
	for i, s := range servers {
		s.Late(roundTrip[i%len(roundTrip)] / 2)
		s.Lag(roundTrip[i%len(roundTrip)] / 2)
	}
}

// firewall can forget the connections that pass through it:
// nothing passes on them any more, and nobody is told. New ones work.
type firewall struct {
	mu    sync.Mutex // guards links
	links []*link
}

type link struct {
	net.Conn
	mu        sync.Mutex // guards forgotten
	forgotten bool
}

func (l *link) Write(b []byte) (int, error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.forgotten {
		return len(b), nil
	}
	return l.Conn.Write(b)
}

func (f *firewall) forget() {
	f.mu.Lock()
	defer f.mu.Unlock()
	for _, l := range f.links {
		l.mu.Lock()
		l.forgotten = true
		l.mu.Unlock()
	}
}

// nodes are the servers, over that network.
func (f *firewall) nodes(servers []*respfake.Server) (nodes []Node) {
	for i, s := range servers {
		o := respOptions(s, i)
		dial := o.Dialer
		o.Dialer = func(ctx context.Context, network, addr string) (net.Conn, error) {
			c, err := dial(ctx, network, addr)
			if err != nil {
				return nil, err
			}
			l := &link{Conn: c}
			f.mu.Lock()
			defer f.mu.Unlock()
			f.links = append(f.links, l)
			return l, nil
		}
		nodes = append(nodes, Redis(o))
	}
	return nodes
}

// Healthy nodes whose connections end, all at once and whoever ends them, go on as if
// nothing had been: what is asked next is answered, and so is what was in the air.
func TestEndedConnectionsAreNoOutage(t *testing.T) {
	for name, end := range map[string]func(servers []*respfake.Server, f *firewall){
		"closed": func(servers []*respfake.Server, _ *firewall) {
			for _, s := range servers {
				s.Cut()
			}
		},
		"lost with the answer": func(servers []*respfake.Server, _ *firewall) {
			for _, s := range servers {
				s.Lose(1, "set", "evalsha")
			}
		},
		"forgotten": func(_ []*respfake.Server, f *firewall) { f.forget() },
	} {
		for _, version := range []string{"6.2.14", "8.0.2"} {
			for _, fenced := range []bool{false, true} {
				t.Run(fmt.Sprint(name, " ", version, " fenced=", fenced), func(t *testing.T) {
					synctest.Test(t, func(t *testing.T) {
						servers, _ := respNodes(t, 3, respfake.Options{Version: version})
						setRoundTrips(servers, time.Millisecond, 2*time.Millisecond, 5*time.Millisecond)
						var f firewall
						l := newLocker(t, f.nodes(servers), Config{TTL: 3 * time.Second, NodeTimeout: 150 * time.Millisecond, Fenced: fenced})
						for round := range 10 {
							key := fmt.Sprint("k", round)
							kept := acquire(t, l, "kept"+key)
							kept.KeepAlive()
							end(servers, &f)
							lease, err := l.TryAcquire(t.Context(), key)
							if err != nil {
								t.Fatalf("round %d: %v", round, err)
							}
							end(servers, &f)
							if err := lease.Release(t.Context()); err != nil {
								t.Errorf("round %d: %v", round, err)
							}
							time.Sleep(time.Duration(round) * 700 * time.Millisecond)
							end(servers, &f)
							if err := l.Do(t.Context(), key, func(context.Context, *Lease) error { return nil }); err != nil {
								t.Errorf("round %d: %v", round, err)
							}
							if err := kept.Release(t.Context()); err != nil {
								t.Errorf("round %d: the lease that was kept: %v", round, err)
							}
							time.Sleep(2 * time.Second)
						}
						if left := leftOn(servers); left != nil && !fenced {
							t.Errorf("left: %v", left)
						}
					})
				})
			}
		}
	}
}

// So it is for each view, whatever patience the others have.
func TestEndedConnectionsAreNoOutageForAnyView(t *testing.T) {
	for _, ttl := range []time.Duration{time.Second, 5 * time.Second, 30 * time.Second} {
		synctest.Test(t, func(t *testing.T) {
			servers, _ := respNodes(t, 3, respfake.Options{})
			setRoundTrips(servers, time.Millisecond, 2*time.Millisecond, 5*time.Millisecond)
			var f firewall
			l := newLocker(t, f.nodes(servers), Config{MaxTTL: time.Minute})
			view, err := l.WithTTL(ttl)
			if err != nil {
				t.Fatal(err)
			}
			cycle(t, l, "k")
			for _, asking := range []*Locker{l, view, l} {
				f.forget()
				began := time.Now()
				cycle(t, asking, "k")
				if took := time.Since(began); took > min(l.nodeTimeout, view.nodeTimeout) {
					t.Errorf("with a TTL of %v beside one of %v it takes %v", asking.ttl, ttl, took)
				}
				time.Sleep(2 * time.Second)
			}
		})
	}
}

// One key that another process holds, and a hundred goroutines that try for it all the
// time: who works on other keys does not notice, however far the nodes are.
func TestABusyKeyHoldsUpNoOther(t *testing.T) {
	cycles := func(t *testing.T, roundTrip time.Duration, busy bool) (done int, longest time.Duration) {
		synctest.Test(t, func(t *testing.T) {
			servers, nodes := respNodes(t, 3, respfake.Options{})
			setRoundTrips(servers, roundTrip)
			l, other := newLocker(t, nodes, Config{}), newLocker(t, nodes, Config{})
			acquire(t, other, "busy")
			ctx, cancel := context.WithTimeout(t.Context(), time.Second)
			defer cancel()
			var wg sync.WaitGroup
			if busy {
				for range 100 {
					wg.Go(func() {
						for ctx.Err() == nil {
							if _, err := l.TryAcquire(ctx, "busy"); !errors.Is(err, ErrHeld) && ctx.Err() == nil {
								t.Errorf("busy: %v", err)
							}
							time.Sleep(500 * time.Microsecond)
						}
					})
				}
			}
			kept := acquire(t, l, "kept")
			kept.KeepAlive()
			for i := 0; ctx.Err() == nil; i++ {
				began := time.Now()
				cycle(t, l, fmt.Sprint("k", i))
				longest = max(longest, time.Since(began))
				done++
				time.Sleep(time.Millisecond)
			}
			wg.Wait()
			if err := kept.Release(context.Background()); err != nil {
				t.Error(err)
			}
		})
		return done, longest
	}
	for _, roundTrip := range []time.Duration{0, time.Millisecond, 5 * time.Millisecond} {
		t.Run(roundTrip.String(), func(t *testing.T) {
			alone, longest := cycles(t, roundTrip, false)
			beside, held := cycles(t, roundTrip, true)
			t.Logf("%d cycles alone, the longest %v; %d beside the busy key, the longest %v", alone, longest, beside, held)
			if beside*10 < alone*9 || held > longest*11/10+roundTrip {
				t.Errorf("%d cycles alone, the longest %v; %d beside the busy key, the longest %v", alone, longest, beside, held)
			}
		})
	}
}

// Whoever was told that a lock is lost does not get it back: what it left is about to be
// undone, under the hands of whoever had resumed it.
func TestALostLeaseIsNotResumedByItsOwnProcess(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		_, nodes := memNodes(3)
		l := newLocker(t, nodes, Config{TTL: time.Second})
		lease := acquire(t, l, "k")
		<-lease.Context().Done()
		if resumed, err := l.Resume(t.Context(), "k", string(lease.Token())); !errors.Is(err, ErrLost) {
			t.Errorf("%v, %v", resumed, err)
		}
		token, err := acquire(t, l, "other").HandOver()
		if err != nil {
			t.Fatal(err)
		}
		time.Sleep(2 * time.Second)
		newer := acquire(t, l, "other")
		if _, err := l.Resume(t.Context(), "other", token); !errors.Is(err, ErrLost) || errors.Is(err, ErrHeld) {
			t.Errorf("while another lease is held: %v", err)
		}
		if _, err := l.Resume(t.Context(), "other", string(newer.Token())); !errors.Is(err, ErrHeld) {
			t.Errorf("of the lease that is held: %v", err)
		}
	})
}

// That Close has released a lost lease does not make it one that was released in time.
func TestALossIsToldAfterClose(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		mem, nodes := memNodes(3)
		l := newLocker(t, nodes, Config{TTL: 3 * time.Second})
		lease := acquire(t, l, "k")
		lease.KeepAlive()
		vanish(mem)
		<-lease.Context().Done()
		l.Close(t.Context())
		if err := lease.Release(t.Context()); !errors.Is(err, ErrLost) {
			t.Errorf("it says %v", err)
		}
		if err := lease.Release(t.Context()); !errors.Is(err, ErrReleased) {
			t.Errorf("once more it says %v", err)
		}
	})
}

// Nodes that have lost the key count on when they get it back. The fence stays all the same.
func TestTheFenceStaysThoughNodesWereHealed(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		mem, nodes := memNodes(3)
		l, other := newLocker(t, nodes, Config{Fenced: true}), newLocker(t, nodes, Config{Fenced: true})
		lease := acquire(t, l, "k")
		for _, n := range mem[:2] {
			n.Delete("k")
			if err := lease.Extend(t.Context(), 10*time.Second); err != nil {
				t.Fatal(err)
			}
			time.Sleep(time.Second)
		}
		text, err := lease.HandOver()
		if err != nil {
			t.Fatal(err)
		}
		resumed, err := other.Resume(t.Context(), "k", text)
		if err != nil || resumed.Fence() != lease.Fence() || resumed.Token() != lease.Token() {
			t.Errorf("%v with the fence %d, %v; want %d", resumed, resumed.Fence(), err, lease.Fence())
		}
	})
}

// A node that has restarted and forgotten a lock says nothing of whether the work was done
// under it: nobody else can have had it.
func TestARestartIsNoLoss(t *testing.T) {
	for _, forgotten := range []int{1, 2, 3} {
		synctest.Test(t, func(t *testing.T) {
			mem, nodes := memNodes(3)
			l := newLocker(t, nodes, Config{})
			err := l.Do(t.Context(), "k", func(ctx context.Context, _ *Lease) error {
				for _, n := range mem[:forgotten] {
					n.Restart(false)
				}
				time.Sleep(4 * time.Second) // a renewal is due meanwhile
				return ctx.Err()
			})
			if err != nil {
				t.Errorf("%d nodes have restarted: %v", forgotten, err)
			}
		})
	}
}

// A script whose answer is lost on all nodes is sent once more on the next connection:
// that the node had carried it out does no harm, and no fence comes twice.
func TestScriptsWhoseAnswersAreLostAreSentOnceMore(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		servers, nodes := respNodes(t, 5, respfake.Options{})
		l := newLocker(t, nodes, Config{Fenced: true, TTL: 20 * time.Second})
		synctest.Wait()
		// losing has the next answer of every node lost while call runs, and counts
		// how often each has run the script.
		losing := func(sum, source string, call func()) {
			t.Helper()
			synctest.Wait() // what a majority has not waited for has run as well
			ran := func(s *respfake.Server) (count int) {
				for _, e := range s.Log("eval", "evalsha") {
					if e.Err == "" && (e.Args[0] == sum || e.Args[0] == source) {
						count++
					}
				}
				return count
			}
			var before []int
			for _, s := range servers {
				before = append(before, ran(s))
				s.Lose(1, "eval", "evalsha")
			}
			call()
			time.Sleep(time.Second) // connected again, and released
			lost := 0
			for i, s := range servers {
				s.Lose(0)
				n := ran(s) - before[i]
				if n > 2 {
					t.Errorf("node %d ran it %d times", i+1, n)
				}
				lost += n
			}
			if lost < 6 {
				t.Errorf("%d nodes ran it: the test shows nothing", lost)
			}
		}
		var last fence.Token
		for round := range 5 {
			var lease *Lease
			losing(redisnode.Scripts[OpAcquire].Sum, redisnode.Scripts[OpAcquire].Source, func() { lease = acquire(t, l, "k") })
			for i, s := range servers {
				if tokenOn(s, "k") != lease.Token() {
					t.Errorf("round %d: node %d does not hold the lease", round, i+1)
				}
			}
			if lease.Fence() <= last {
				t.Errorf("round %d: fence %d after %d", round, lease.Fence(), last)
			}
			last = lease.Fence()
			if err := lease.Extend(t.Context(), 20*time.Second); err != nil { // the nodes know the script
				t.Error(err)
			}
			losing(redisnode.Scripts[OpExtend].Sum, redisnode.Scripts[OpExtend].Source, func() {
				if err := lease.Extend(t.Context(), 20*time.Second); err != nil {
					t.Errorf("round %d: got %v, %v left", round, err, lease.Remaining())
				}
			})
			if err := lease.Extend(t.Context(), 20*time.Second); err != nil || lease.Fence() != last {
				t.Errorf("round %d: afterwards %v, fence %d", round, err, lease.Fence())
			}
			if err := lease.Release(t.Context()); err != nil {
				t.Error(err)
			}
			synctest.Wait()
		}
	})
}

// A release that ran and whose answer is lost, also when it was sent once more, is repeated
// with the same token until it is answered, and takes nothing from whoever holds the lock
// by then.
func TestAReleaseWhoseAnswerIsLostIsRepeatedHarmlessly(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		servers, nodes := respNodes(t, 3, respfake.Options{})
		a, b := newLocker(t, nodes, Config{}), newLocker(t, nodes, Config{})
		cycle(t, a, "scripts")
		synctest.Wait()
		for round := range 10 {
			lease := acquire(t, a, "k")
			synctest.Wait()
			before := asked(servers[0], "evalsha")
			for _, s := range servers {
				s.Lose(1+round%2, "evalsha")
			}
			if err := lease.Release(t.Context()); (round%2 == 0) != (err == nil) || err != nil && !errors.Is(err, ErrNoQuorum) {
				t.Errorf("round %d: got %v, want nil and ErrNoQuorum in turn", round, err)
			}
			next := acquire(t, b, "k")
			time.Sleep(3 * time.Second)
			if n := asked(servers[0], "evalsha") - before; n < 2 {
				t.Errorf("round %d: it was sent %d times: the test shows nothing", round, n)
			}
			held := 0
			for i, s := range servers {
				s.Lose(0)
				switch tokenOn(s, "k") {
				case next.Token():
					held++
				case lease.Token():
					t.Errorf("round %d: node %d holds what was released", round, i+1)
				}
			}
			if held < 2 { // one may have denied it, and been released later
				t.Errorf("round %d: %d nodes hold the next lease", round, held)
			}
			if err := next.Release(t.Context()); err != nil {
				t.Error(err)
			}
			synctest.Wait()
		}
	})
}
