package redlock

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"runtime"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/quorumlock/quorumlock/clock"
	"github.com/quorumlock/quorumlock/internal/nodetest"
	"github.com/quorumlock/quorumlock/internal/respfake"
	"github.com/quorumlock/quorumlock/quorum"
	"github.com/quorumlock/quorumlock/redlock/internal/lane"
	"github.com/quorumlock/quorumlock/redlock/internal/redisnode"
)

// cycle is one acquire and release of key.
func cycle(t testing.TB, l *Locker, key string) {
	t.Helper()
	lease, err := l.TryAcquire(context.Background(), key)
	if err != nil {
		t.Error(err)
		return
	}
	if err := lease.Release(context.Background()); err != nil {
		t.Error(err)
	}
}

// runLane is a lane by itself, that bears with its node for so long. It ends with the
// test.
func runLane(t testing.TB, n Node, c clock.Clock, patience time.Duration) *lane.Lane {
	l := lane.New(n, lane.Config{
		Clock: c, Late: patience, Stall: patience, Limit: patience,
		Admit: func(Peer, clock.Instant) error { return nil }, Changed: func(bool, error) {},
	})
	ctx, cancel := context.WithCancel(context.Background())
	var ended sync.WaitGroup
	ended.Go(func() { l.Run(ctx) })
	t.Cleanup(func() {
		cancel()
		ended.Wait()
	})
	return l
}

func TestHungNodeCostsNothing(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		mem, nodes := memNodes(5)
		l := newLocker(t, nodes, Config{})
		for _, n := range mem {
			n.Set(func(b *nodetest.Behaviour) { b.Lag = 10 * time.Millisecond })
		}
		const callers = 256
		// run lets all callers cycle for d, and returns how many goroutines the
		// Locker had while they did.
		run := func(d time.Duration) int {
			until := time.Now().Add(d)
			var wg sync.WaitGroup
			for w := range callers {
				wg.Go(func() {
					for time.Now().Before(until) {
						began := time.Now()
						cycle(t, l, fmt.Sprint(w))
						if took := time.Since(began); took > 50*time.Millisecond {
							t.Errorf("a cycle took %v", took)
						}
					}
				})
			}
			time.Sleep(d / 2)
			n := goroutines()
			wg.Wait()
			return n
		}
		healthy := run(time.Second / 2)
		mem[0].Stop()
		hung := run(2 * time.Second)
		if hung > healthy {
			t.Errorf("%d goroutines with a hung node, %d without", hung, healthy)
		}
		if queued, due, _ := peek(l.lanes[0]); queued > 0 || due > lane.MaxFlight {
			t.Errorf("%d calls queued and %d releases due after 3 s of a hung node", queued, due)
		}
	})
}

// TestNoPhantomAfterAStop is the rule that a release is never overtaken by its
// own acquire: a node that was stopped carries out, when it goes on, what lies
// in the sockets of connections that have long been given up. Without the kill,
// which is the control, those keys stay for their whole TTL.
func TestNoPhantomAfterAStop(t *testing.T) {
	phantoms := func(t *testing.T, prepare func(b *nodetest.Behaviour)) (left int) {
		synctest.Test(t, func(t *testing.T) {
			mem, nodes := memNodes(3)
			mem[0].Set(prepare)
			l := newLocker(t, nodes, Config{TTL: 10 * time.Second, MaxTTL: 20 * time.Second})
			synctest.Wait()
			for i := range 30 {
				resume := mem[0].Stop()
				key := fmt.Sprint("k", i)
				cycle(t, l, key)
				// Long enough for the lane to give its connection up, and for a
				// successor to be waiting.
				time.Sleep(6 * time.Second)
				resume()
				time.Sleep(200 * time.Millisecond)
				if mem[0].Holder(key) != "" {
					left++
				}
			}
		})
		return left
	}
	if left := phantoms(t, func(*nodetest.Behaviour) {}); left > 0 {
		t.Errorf("%d phantoms", left)
	}
	if left := phantoms(t, func(b *nodetest.Behaviour) { b.KillsNothing = true }); left == 0 {
		t.Error("no phantoms even without the kill: the test shows nothing")
	}
	// Where killing is not permitted, or the node does not tell whom to kill,
	// the release is repeated until the phantom is caught.
	if left := phantoms(t, func(b *nodetest.Behaviour) { b.NoKill = true }); left > 0 {
		t.Errorf("%d phantoms without permission to kill", left)
	}
	if left := phantoms(t, func(b *nodetest.Behaviour) { b.Shy = true }); left > 0 {
		t.Errorf("%d phantoms on a node that tells no id", left)
	}
}

// Connection ids start anew when a node restarts: the old one may be a
// stranger's by now.
func TestRestartedNodeIsNotAskedToKill(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		mem, nodes := memNodes(3)
		l := newLocker(t, nodes, Config{})
		// visit has every node asked, so that each notices what has become of its
		// connection, and gives it time to make another.
		visit := func() {
			l.Inspect(t.Context(), "k")
			time.Sleep(time.Second)
			synctest.Wait()
		}
		visit()
		mem[0].Restart(false)
		visit()
		if mem[0].Conns() != 1 || len(mem[0].Kills()) > 0 {
			t.Errorf("%d connections, killed %v in the new process", mem[0].Conns(), mem[0].Kills())
		}
		mem[1].Set(func(b *nodetest.Behaviour) { b.Mute = 1 }) // a lost connection, the same process
		visit()
		if len(mem[1].Kills()) != 1 || mem[1].Kills()[0] != 1 {
			t.Errorf("killed %v, want the first connection", mem[1].Kills())
		}
	})
}

// That a release's caller no longer waits does not make the release less due.
func TestReleaseOutlivesItsCallersWait(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		mem, nodes := memNodes(3)
		l := newLocker(t, nodes, Config{NodeTimeout: 50 * time.Millisecond})
		lease := acquire(t, l, "k")
		synctest.Wait()
		for _, n := range mem {
			n.Set(func(b *nodetest.Behaviour) { b.Lag = 150 * time.Millisecond }) // a slow disk, no stall
		}
		for i := range 3 {
			go l.Inspect(context.Background(), fmt.Sprint(i)) // fills the connections
		}
		synctest.Wait()
		if err := lease.Release(t.Context()); !errors.Is(err, ErrNoQuorum) {
			t.Errorf("got %v, want ErrNoQuorum", err)
		}
		time.Sleep(time.Second)
		if got := holders(mem, "k"); got != "- - -" {
			t.Errorf("nodes hold %s", got)
		}
	})
}

func TestReleaseThatCouldNotBeSentIsOwedUntilItCan(t *testing.T) {
	for name, outage := range map[string]func(n *nodetest.Node) (end func()){
		"hung": func(n *nodetest.Node) func() { return n.Stop() },
		"refused": func(n *nodetest.Node) func() {
			takeDown([]*nodetest.Node{n}, errors.New("connection refused"))
			return func() { n.Set(func(b *nodetest.Behaviour) { b.Refuse = nil }) }
		},
		"errors": func(n *nodetest.Node) func() {
			n.Set(func(b *nodetest.Behaviour) { b.Fail = errors.New("BUSY") })
			return func() { n.Set(func(b *nodetest.Behaviour) { b.Fail = nil }) }
		},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				mem, nodes := memNodes(3)
				l := newLocker(t, nodes, Config{TTL: 30 * time.Second})
				var leases []*Lease
				for i := range lane.MaxFlight + 72 { // more than fit in a flight
					lease, err := l.TryAcquire(t.Context(), fmt.Sprint("k", i))
					if err != nil {
						t.Fatal(err)
					}
					leases = append(leases, lease)
				}
				synctest.Wait()
				end := outage(mem[0])
				for _, lease := range leases {
					if err := lease.Release(t.Context()); err != nil {
						t.Fatal(err)
					}
				}
				time.Sleep(3 * time.Second)
				if left := len(mem[0].Keys()); left != lane.MaxFlight+72 {
					t.Fatalf("%d keys during the outage, want %d", left, lane.MaxFlight+72)
				}
				end()
				time.Sleep(1500 * time.Millisecond)
				if left := len(mem[0].Keys()); left != 0 {
					t.Errorf("%d keys after the outage", left)
				}
			})
		})
	}
}

// A debt is dropped when its key has expired anyway, so that a node that stays
// away does not cost memory for ever.
func TestDebtsExpireWithTheirKeys(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		mem, nodes := memNodes(3)
		l := newLocker(t, nodes, Config{TTL: 5 * time.Second})
		var leases []*Lease
		for i := range 100 {
			lease, err := l.TryAcquire(t.Context(), fmt.Sprint("k", i))
			if err != nil {
				t.Fatal(err)
			}
			leases = append(leases, lease)
		}
		synctest.Wait()
		takeDown(mem[:1], errors.New("connection refused"))
		for _, lease := range leases {
			lease.Release(t.Context())
		}
		pending := func() int {
			_, due, _ := peek(l.lanes[0])
			return due
		}
		time.Sleep(time.Second)
		if got := pending(); got != 100 {
			t.Errorf("%d debts, want 100", got)
		}
		time.Sleep(5 * time.Second)
		if got := pending(); got != 0 {
			t.Errorf("%d debts after the TTL", got)
		}
	})
}

// A lane that has not yet made its first connection keeps a queue, which must
// not grow with what has come and gone.
func TestQueueOfAConnectingLaneStaysShort(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		mem, nodes := memNodes(3)
		mem[0].Set(func(b *nodetest.Behaviour) { b.Silent = true })
		l := newLocker(t, nodes, Config{})
		for i := range 5000 {
			cycle(t, l, fmt.Sprint(i))
		}
		if l.lanes[0].WasMet() {
			t.Fatal("the lane has given up: the test shows nothing")
		}
		if queued, _, _ := peek(l.lanes[0]); queued > 4*lane.MaxFlight {
			t.Errorf("%d calls queued, all of them withdrawn", queued)
		}
	})
}

// Nothing that was queued for a hung node is sent after its attempt has ended.
func TestNothingIsSentLate(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		mem, nodes := memNodes(3)
		l := newLocker(t, nodes, Config{NodeTimeout: 50 * time.Millisecond})
		synctest.Wait()
		resume := mem[0].Stop()
		go l.Inspect(context.Background(), "fills the connection")
		time.Sleep(60 * time.Millisecond)
		for i := range 100 {
			cycle(t, l, fmt.Sprint(i))
		}
		lease, err := l.TryAcquire(t.Context(), "held")
		if err != nil {
			t.Fatal(err)
		}
		resume()
		time.Sleep(time.Second)
		if got := mem[0].Carried(OpAcquire); got != 1 {
			t.Errorf("%d acquires were carried out, want that of the lease that is still held", got)
		}
		if mem[0].Holder("held") != lease.Token() {
			t.Error("the lease that is held is not on the node")
		}
		if got := mem[0].Carried(OpRelease); got != 0 {
			t.Errorf("%d releases of what was never set", got)
		}
	})
}

// A caller who gives up says nothing about the node.
func TestCancelledCallersDoNotTakeNodesOutOfService(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		mem, nodes := memNodes(5)
		l := newLocker(t, nodes, Config{})
		for _, n := range mem {
			n.Set(func(b *nodetest.Behaviour) { b.Lag = 2 * time.Millisecond })
		}
		for i := range 1000 {
			ctx, cancel := context.WithTimeout(t.Context(), time.Millisecond)
			if _, err := l.Acquire(ctx, fmt.Sprint(i)); !errors.Is(err, context.DeadlineExceeded) {
				t.Fatalf("got %v, want DeadlineExceeded", err)
			}
			cancel()
		}
		lease, err := l.TryAcquire(t.Context(), "k")
		if err != nil {
			t.Fatal(err)
		}
		time.Sleep(100 * time.Millisecond)
		if got := heldOn(mem, "k", lease.Token()); got != 5 {
			t.Errorf("%d of 5 nodes hold the key", got)
		}
		for _, n := range mem {
			if n.Conns() != 1 || len(n.Keys()) != 1 {
				t.Errorf("%s: %d connections, %d keys", n, n.Conns(), len(n.Keys()))
			}
		}
	})
}

// deaf is a node whose connections do not notice their end before something is asked of
// them: they have no method Idle.
type noIdleNode struct{ Node }

func (n noIdleNode) Connect(ctx context.Context, limit time.Duration) (Conn, error) {
	c, err := n.Node.Connect(ctx, limit)
	return struct{ Conn }{c}, err
}

func TestLaneKeepsItsIdleConnectionAndNoticesItsEnd(t *testing.T) {
	for name, within := range map[string]time.Duration{"by itself": lane.LaterPause, "by a PING": lane.IdlePing + time.Second} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				mem, nodes := memNodes(1)
				if name == "by a PING" {
					nodes[0] = noIdleNode{nodes[0]}
				}
				var events []NodeEvent
				l := newLocker(t, nodes, Config{DurableNodes: true, Trace: &Trace{Node: func(e NodeEvent) { events = append(events, e) }}})
				time.Sleep(time.Minute)
				synctest.Wait()
				if mem[0].Conns() != 1 || len(events) != 1 || !events[0].Up {
					t.Fatalf("%d connections, events %v", mem[0].Conns(), events)
				}
				mem[0].Restart(true)
				time.Sleep(within)
				synctest.Wait()
				if len(events) != 3 || events[1].Up || events[1].Err == nil || !events[2].Up {
					t.Errorf("events %v", events)
				}
				cycle(t, l, "k")
			})
		})
	}
}

// An operation on a node that is far is sent while others are under way, and one on a
// node nearby waits for them.
func TestFarNodeHasSeveralFlights(t *testing.T) {
	const way = 10 * time.Millisecond
	for _, c := range []struct {
		name string
		far  bool
		want []time.Duration // of calls that begin a millisecond after each other
	}{
		{"far", true, []time.Duration{way, way, way, way, 2*way - 4*time.Millisecond}},
		{"near", false, []time.Duration{way, 2*way - time.Millisecond, 2*way - 2*time.Millisecond, 2*way - 3*time.Millisecond, 2*way - 4*time.Millisecond}},
	} {
		t.Run(c.name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				servers, nodes := respNodes(t, 1, respfake.Options{})
				if c.far {
					servers[0].Lag(way)
				}
				l := newLocker(t, nodes, Config{DurableNodes: true})
				time.Sleep(time.Second)
				servers[0].Lag(way)
				var wg sync.WaitGroup
				for i, want := range c.want {
					wg.Go(func() {
						began := time.Now()
						if _, err := l.TryAcquire(t.Context(), fmt.Sprint(i)); err != nil {
							t.Error(err)
						}
						if took := time.Since(began); took != want {
							t.Errorf("call %d took %v, want %v", i, took, want)
						}
					})
					time.Sleep(time.Millisecond)
				}
				wg.Wait()
			})
		})
	}
}

// sky is a node whose flights take as long as it is told, and which sees which are in
// the air.
type overlapNode struct {
	willing
	t *testing.T

	mu       sync.Mutex // guards what follows
	takes    func() time.Duration
	inFlight [][]string // the keys of each flight
	most     int        // flights at once
}

type overlapConn struct {
	willingConn
	*overlapNode
}

func (s *overlapNode) Connect(context.Context, time.Duration) (Conn, error) {
	return overlapConn{"sky", s}, nil
}

func (c overlapConn) Peer() Peer {
	p := c.willingConn.Peer()
	p.RoundTrip = time.Millisecond
	return p
}

func (c overlapConn) Send(ctx context.Context, flight []*Op) error {
	var keys []string
	for _, op := range flight {
		keys = append(keys, op.Key)
	}
	c.mu.Lock()
	for _, other := range c.inFlight {
		for _, key := range other {
			if slices.Contains(keys, key) {
				c.t.Errorf("%s is in two flights at once", key)
			}
		}
	}
	c.inFlight = append(c.inFlight, keys)
	c.most = max(c.most, len(c.inFlight))
	took := c.takes()
	c.mu.Unlock()
	time.Sleep(took)
	c.mu.Lock()
	defer c.mu.Unlock()
	c.inFlight = slices.DeleteFunc(c.inFlight, func(other []string) bool { return &other[0] == &keys[0] })
	return c.willingConn.Send(ctx, flight)
}

// shuttles counts the goroutines that carry flights.
func flightGoroutines() int {
	buf := make([]byte, 1<<22)
	return strings.Count(string(buf[:runtime.Stack(buf, true)]), "lane.(*Lane).serve.func1(")
}

// No key is in two flights at once, whatever is asked in what order; and after a fast
// flight there is one at a time, and one goroutine for them.
func TestNoKeyIsInTwoFlights(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		draw, drawLatency := rand.New(rand.NewPCG(1, 2)), rand.New(rand.NewPCG(3, 4))
		s := &overlapNode{t: t, takes: func() time.Duration { return time.Millisecond + time.Duration(drawLatency.IntN(5000))*time.Microsecond }}
		l := runLane(t, s, clock.NewSkewed(1), time.Second)
		ask := func() {
			for range 1000 {
				kind := []OpKind{OpAcquire, OpExtend, OpInspect, OpRelease}[draw.IntN(4)]
				r := newRound(1, Op{Kind: kind, Key: fmt.Sprint("k", draw.IntN(30)), Token: "t"}, l.Clock.Now())
				r.send([]*lane.Lane{l})
				time.Sleep(time.Duration(draw.IntN(300)) * time.Microsecond)
			}
			time.Sleep(time.Second)
		}
		most := func() (most, inFlight int) {
			s.mu.Lock()
			defer s.mu.Unlock()
			most, s.most = s.most, 0
			return most, len(s.inFlight)
		}
		ask()
		if most, inFlight := most(); most != lane.MaxFlights || inFlight > 0 {
			t.Errorf("%d flights at once, want %d; %d are in the air in the end", most, lane.MaxFlights, inFlight)
		}
		if n := flightGoroutines(); n != lane.MaxFlights {
			t.Errorf("%d goroutines, want %d", n, lane.MaxFlights)
		}
		s.mu.Lock()
		slow := s.takes
		fast := true
		s.takes = func() time.Duration {
			if fast {
				fast = false
				return 0
			}
			return slow()
		}
		s.mu.Unlock()
		r := newRound(1, Op{Kind: OpInspect, Key: "k"}, l.Clock.Now())
		r.send([]*lane.Lane{l})
		time.Sleep(time.Second)
		most()
		ask()
		if most, _ := most(); most != 1 {
			t.Errorf("%d flights at once after a fast one, want 1", most)
		}
		if n := flightGoroutines(); n != 1 {
			t.Errorf("%d goroutines after a fast one, want 1", n)
		}
	})
}

// All flights that are in the air when the connection ends are unanswered, and what
// they may have set is released.
func TestFlightsEndWithTheirConnection(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		servers, nodes := respNodes(t, 3, respfake.Options{})
		for _, s := range servers {
			s.Lag(10 * time.Millisecond)
		}
		l := newLocker(t, nodes, Config{DurableNodes: true})
		time.Sleep(time.Second)
		for _, s := range servers {
			s.Lag(time.Hour)
		}
		var wg sync.WaitGroup
		for i := range 3 {
			wg.Go(func() {
				lease, err := l.TryAcquire(t.Context(), fmt.Sprint(i))
				if err == nil {
					t.Errorf("%v, and nobody has answered", lease)
				}
			})
			time.Sleep(time.Millisecond)
		}
		if left := leftOn(servers); len(left) != 9 {
			t.Errorf("the test shows nothing: there are %q", left)
		}
		wg.Wait()
		for _, s := range servers {
			s.Lag(0)
		}
		time.Sleep(10 * time.Second)
		if left := leftOn(servers); len(left) > 0 {
			t.Errorf("left: %q", left)
		}
	})
}

// Flights that are under way on one connection at once each get their own answers, also
// where one has to be sent again.
func TestFlightsAreAnsweredInTheirOrder(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newRespServer(t, respfake.Options{})
		c := dialConn(t, Redis(respOptions(s, 0)), connLimit)
		mustSend(t, c, acquireOp("mine", "t", time.Hour), acquireOp("his", "h", time.Hour), releaseOp("w", "t"))
		forgetScripts(t, s)
		s.Lag(10 * time.Millisecond)
		var wg sync.WaitGroup
		for _, f := range []struct {
			ops  []Op
			want string
			took time.Duration
		}{
			{[]Op{releaseOp("mine", "t")}, "granted", 20 * time.Millisecond}, // the script is sent along the second time
			{[]Op{acquireOp("his", "t", time.Hour)}, "denied(h)", 10 * time.Millisecond},
			{[]Op{acquireOp("a", "t", time.Hour), acquireOp("b", "t", time.Hour)}, "granted granted", 10 * time.Millisecond},
			{nil, "", 10 * time.Millisecond},
			{[]Op{inspectOp("c"), releaseOp("d", "t")}, "denied denied", 20 * time.Millisecond},
		} {
			wg.Go(func() {
				began := time.Now()
				if got := answers(mustSend(t, c, f.ops...)); got != f.want {
					t.Errorf("got %q, want %q", got, f.want)
				}
				if took := time.Since(began); took != f.took {
					t.Errorf("%q took %v, want %v", f.want, took, f.took)
				}
			})
			time.Sleep(time.Millisecond)
		}
		wg.Wait()
	})
}

// A request that was refused for its form and sent again, whose answer is lost then, may
// have been carried out.
func TestRefusedThenLostIsUnknown(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newRespServer(t, respfake.Options{})
		c := dialConn(t, Redis(respOptions(s, 0)), connLimit)
		fenced := func(key string) Op {
			op := acquireOp(key, "t", time.Hour)
			op.Counter, op.CounterTTL = counterKey(key), time.Hour
			return op
		}
		mustSend(t, c, fenced("before")) // brings the script along
		forgetScripts(t, s)
		s.Lose(1, "eval")
		flight := flightOf(fenced("k"))
		if err := c.Send(t.Context(), flight); err == nil {
			t.Fatal("an answer has come: the test shows nothing")
		}
		if r := flight[0].Reply; r.Vote != quorum.Unknown || r.Nothing || strings.Contains(fmt.Sprint(r.Err), "NOSCRIPT") {
			t.Errorf("got %+v, want unknown, since the connection has ended", r)
		}
		if tokenOn(s, "k") != "t" {
			t.Error("it was not carried out: the test shows nothing")
		}
	})
}

// Whichever of a far node's flights meets the end of the connection, the lane connects
// anew at once.
func TestAnyFlightNoticesTheEnd(t *testing.T) {
	for before := range lane.MaxFlights {
		synctest.Test(t, func(t *testing.T) {
			servers, nodes := respNodes(t, 1, respfake.Options{})
			servers[0].Lag(10 * time.Millisecond)
			l := newLocker(t, nodes, Config{DurableNodes: true})
			time.Sleep(time.Second)
			for i := range before { // each has another take the next
				if _, err := l.Inspect(t.Context(), fmt.Sprint(i)); err != nil {
					t.Fatal(err)
				}
			}
			servers[0].Lose(1) // and nothing is owed for it, which would be sent at once
			if _, err := l.Inspect(t.Context(), "lost"); err != nil {
				t.Error(err)
			}
			time.Sleep(time.Second)
			if n := servers[0].Accepted(); n != 2 {
				t.Errorf("%d connections a second after the end of the first, want 2", n)
			}
		})
	}
}

// While all nodes come and go nothing panics, hangs or piles up, and all is well as
// soon as they stay.
func TestNodesThatComeAndGoDoNoLastingHarm(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		before := goroutines()
		mem, nodes := memNodes(5)
		for _, n := range mem {
			n.Set(func(b *nodetest.Behaviour) { b.Lag = time.Millisecond })
		}
		l := newLocker(t, nodes, Config{TTL: time.Second})
		synctest.Wait()
		over := make(chan struct{})
		var wg sync.WaitGroup
		var mu sync.Mutex // guards what follows
		ok, failed := 0, 0
		for w := range 50 {
			draw := rand.New(rand.NewPCG(124, uint64(w)))
			wg.Go(func() {
				for {
					select {
					case <-over:
						return
					default:
					}
					ctx, cancel := context.WithTimeout(context.Background(), time.Duration(1+draw.IntN(50))*time.Millisecond)
					err := l.Do(ctx, fmt.Sprint("k", w%5), func(context.Context, *Lease) error { return nil })
					cancel()
					mu.Lock()
					if err == nil {
						ok++
					} else {
						failed++
					}
					mu.Unlock()
					if err != nil && !errors.Is(err, context.DeadlineExceeded) && !errors.Is(err, ErrNoQuorum) && !errors.Is(err, ErrLost) {
						t.Errorf("worker %d: %v", w, err)
					}
					time.Sleep(time.Duration(draw.IntN(20)) * time.Millisecond)
				}
			})
		}
		for range 30 {
			for _, n := range mem {
				away(n)
			}
			time.Sleep(100 * time.Millisecond)
			for _, n := range mem {
				n.Set(func(b *nodetest.Behaviour) { b.Refuse = nil })
			}
			time.Sleep(100 * time.Millisecond)
		}
		close(over)
		healed := time.Now()
		wg.Wait()
		ctx, cancel := context.WithTimeout(t.Context(), time.Second-time.Since(healed))
		defer cancel()
		lease, err := l.Acquire(ctx, "k0")
		if err != nil {
			t.Fatal(err)
		}
		if err := lease.Release(t.Context()); err != nil {
			t.Error(err)
		}
		if ok < 500 || failed < 500 {
			t.Errorf("%d succeeded and %d failed: the test shows little", ok, failed)
		}
		for _, n := range mem {
			if n.Conns() != 1 {
				t.Errorf("%s has %d connections", n, n.Conns())
			}
		}
		if inQueue(l) > 0 {
			t.Errorf("%d lines are left", inQueue(l))
		}
		if err := l.Close(t.Context()); err != nil {
			t.Error(err)
		}
		for _, n := range mem {
			if len(n.Keys()) > 0 {
				t.Errorf("%s keeps %d keys", n, len(n.Keys()))
			}
		}
		synctest.Wait()
		if n := goroutines(); n > before {
			t.Errorf("%d goroutines, %d before", n, before)
		}
	})
}

// outages are what may be wrong with a node, and how it ends.
var outages = map[string]struct{ begin, end func(s *respfake.Server) }{
	"hung": {
		func(s *respfake.Server) { s.Hang() },
		func(s *respfake.Server) { s.Continue() },
	},
	"refusing": {
		func(s *respfake.Server) { s.Refuse(true); s.Cut() },
		func(s *respfake.Server) { s.Refuse(false) },
	},
	"out of reach": {
		func(s *respfake.Server) { s.Blackhole(true); s.Cut() },
		func(s *respfake.Server) { s.Blackhole(false) },
	},
	"far away": {
		func(s *respfake.Server) { s.Lag(3 * time.Second) },
		func(s *respfake.Server) { s.Lag(0) },
	},
	"hard to reach": {
		func(s *respfake.Server) { s.Late(3 * time.Second) },
		func(s *respfake.Server) { s.Late(0) },
	},
	"losing answers": {
		func(s *respfake.Server) { s.Lose(1<<20, "set", "eval", "evalsha", "get") },
		func(s *respfake.Server) { s.Lose(0) },
	},
	"mute": {
		func(s *respfake.Server) { s.Mute(1 << 20) },
		func(s *respfake.Server) { s.Mute(0); s.Cut() }, // or the next answer is taken for a former one's
	},
	"restarting": {
		func(s *respfake.Server) { s.Refuse(true); s.Restart(false) },
		func(s *respfake.Server) { s.Refuse(false) },
	},
	"shutting the door": {
		func(s *respfake.Server) { s.Reply("*", "NOAUTH Authentication required.") },
		func(s *respfake.Server) { s.Reply("*", "") },
	},
}

// Two of five nodes may be in any trouble: everything succeeds, and nothing
// waits for them. When they are back nothing is left on them.
func TestMinorityInTroubleCostsNothing(t *testing.T) {
	for name, outage := range outages {
		for _, known := range []bool{true, false} { // before it begins
			t.Run(fmt.Sprintf("%s, known %v", name, known), func(t *testing.T) {
				synctest.Test(t, func(t *testing.T) {
					servers, nodes := respNodes(t, 5, respfake.Options{})
					for _, s := range servers {
						s.Lag(time.Millisecond)
					}
					begin := func() {
						for _, s := range servers[:2] {
							outage.begin(s)
						}
					}
					if !known {
						begin()
					}
					l := newLocker(t, nodes, Config{TTL: 30 * time.Second})
					time.Sleep(100 * time.Millisecond)
					if known {
						begin()
					}
					until := time.Now().Add(7 * time.Second)
					for i := 0; time.Now().Before(until); i++ {
						start := time.Now()
						cycle(t, l, fmt.Sprint("k", i%7))
						if took := time.Since(start); took > 10*time.Millisecond {
							t.Errorf("cycle %d took %v", i, took)
						}
						time.Sleep(time.Duration(i%13) * 17 * time.Millisecond)
					}
					for _, s := range servers[:2] {
						outage.end(s)
					}
					time.Sleep(20 * time.Second) // shorter than the keys would last
					if left := leftOn(servers); left != nil {
						t.Errorf("left: %v", left)
					}
					lease := acquire(t, l, "after")
					time.Sleep(100 * time.Millisecond)
					for i, s := range servers {
						if tokenOn(s, "after") != lease.Token() {
							t.Errorf("node %d does not take part again", i+1)
						}
					}
				})
			})
		}
	}
}

// With all nodes in trouble calls end in time, with an error that says so.
func TestEveryCallEndsInTime(t *testing.T) {
	for name, outage := range outages {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				servers, nodes := respNodes(t, 5, respfake.Options{})
				cfg := Config{TTL: 20 * time.Second, NodeTimeout: 100 * time.Millisecond}
				l := newLocker(t, nodes, cfg)
				lease, kept := acquire(t, l, "lease"), acquire(t, l, "kept")
				synctest.Wait()
				for _, s := range servers {
					outage.begin(s)
				}
				inTime := func(what string, limit time.Duration, call func(ctx context.Context) error) {
					t.Helper()
					start := time.Now()
					err := call(t.Context())
					if took := time.Since(start); !errors.Is(err, ErrNoQuorum) || took > limit {
						t.Errorf("%s took %v: %v", what, took, err)
					}
					if errors.Is(err, context.DeadlineExceeded) {
						t.Errorf("%s: nobody's deadline has passed, but %v", what, err)
					}
				}
				for range 100 { // long enough for connections to end and be made anew
					inTime("acquire", cfg.NodeTimeout, func(ctx context.Context) error {
						_, err := l.TryAcquire(ctx, "k")
						return err
					})
					inTime("inspect", cfg.NodeTimeout, func(ctx context.Context) error {
						_, err := l.Inspect(ctx, "k")
						return err
					})
					inTime("extend", cfg.NodeTimeout, func(ctx context.Context) error { return kept.Extend(ctx, 20*time.Second) })
					time.Sleep(50 * time.Millisecond)
				}
				inTime("release", cfg.NodeTimeout, func(ctx context.Context) error { return lease.Release(ctx) })

				ctx, cancel := context.WithTimeout(t.Context(), 70*time.Millisecond)
				defer cancel()
				start := time.Now()
				if _, err := l.Acquire(ctx, "k"); !errors.Is(err, context.DeadlineExceeded) || time.Since(start) > 71*time.Millisecond {
					t.Errorf("after %v: %v", time.Since(start), err)
				}
				// A Locker that is made meanwhile waits for its first connections.
				young := newLocker(t, nodes, cfg)
				inTime("the first acquire", redisnode.DialTimeout+cfg.NodeTimeout, func(ctx context.Context) error {
					_, err := young.TryAcquire(ctx, "k")
					return err
				})
				ctx, cancel = context.WithTimeout(t.Context(), 300*time.Millisecond)
				defer cancel()
				start = time.Now()
				if err := l.Close(ctx); time.Since(start) > 401*time.Millisecond {
					t.Errorf("Close took %v: %v", time.Since(start), err)
				}
			})
		})
	}
}

// Of an acquire whose answer is lost twice nobody knows what has become. Its key is
// released as soon as the node can be spoken to again.
func TestAcquireWhoseAnswerIsLostIsReleased(t *testing.T) {
	for name, fault := range map[string]func(s *respfake.Server){
		"lost":  func(s *respfake.Server) { s.Lose(2, "set") },
		"muted": func(s *respfake.Server) { s.Mute(2, "set") },
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				servers, nodes := respNodes(t, 5, respfake.Options{})
				l := newLocker(t, nodes, Config{TTL: 30 * time.Second})
				time.Sleep(time.Second)
				for _, s := range servers[:3] {
					fault(s)
				}
				for _, s := range servers[3:] {
					s.Do(0, func(tx *respfake.Tx) { tx.Set("k", "somebody-else", respfake.SetOptions{}) })
				}
				if _, err := l.TryAcquire(t.Context(), "k"); !errors.Is(err, ErrNoQuorum) {
					t.Errorf("got %v, want ErrNoQuorum", err)
				}
				synctest.Wait() // two nodes decide, and the third may still be at it
				for i, s := range servers[:3] {
					ran := func(e respfake.Entry) bool { return e.Err == "" && e.Args[0] == "k" } // where the key was free
					if !slices.ContainsFunc(s.Log("set"), ran) {
						t.Errorf("node %d was not set: the test shows nothing", i+1)
					}
				}
				time.Sleep(6 * time.Second) // as long as a connection may take to be given up
				for i, s := range servers {
					want, sets := Token(""), asked(s, "set")
					if i >= 3 {
						want = "somebody-else"
					}
					if tokenOn(s, "k") != want || sets > 2 {
						t.Errorf("node %d holds %q after %d SETs", i+1, string(tokenOn(s, "k")), sets)
					}
				}
				for _, s := range servers[3:] {
					s.Do(0, func(tx *respfake.Tx) { tx.Del("k") })
				}
				cycle(t, l, "k")
			})
		})
	}
}

// Nodes that answer with an error are like nodes that do not answer: a minority
// is harmless, a majority is no quorum, in the nodes' own words.
func TestErrorRepliesCountAsNoAnswer(t *testing.T) {
	for _, text := range errorReplies {
		word, _, _ := strings.Cut(text, " ")
		for _, command := range []string{"set", "evalsha", "*"} {
			t.Run(word+" to "+command, func(t *testing.T) {
				synctest.Test(t, func(t *testing.T) {
					servers, nodes := respNodes(t, 5, respfake.Options{})
					l := newLocker(t, nodes, Config{TTL: 20 * time.Second})
					cycle(t, l, "scripts")
					synctest.Wait()
					for _, s := range servers[:2] {
						s.Reply(command, text)
					}
					for i := range 8 {
						start := time.Now()
						lease := acquire(t, l, fmt.Sprint("minority", i))
						if err := lease.Extend(t.Context(), 20*time.Second); err != nil {
							t.Error(err)
						}
						if err := lease.Release(t.Context()); err != nil {
							t.Error(err)
						}
						if took := time.Since(start); took > 0 {
							t.Errorf("a cycle took %v", took)
						}
						time.Sleep(30 * time.Millisecond)
					}
					lease := acquire(t, l, "majority")
					synctest.Wait()
					servers[2].Reply(command, text)
					failing := func(what string, err error) {
						t.Helper()
						if !errors.Is(err, ErrNoQuorum) || errors.Is(err, ErrHeld) || errors.Is(err, ErrLost) || !strings.Contains(err.Error(), text) {
							t.Errorf("%s: got %v, want ErrNoQuorum that says %s", what, err, word)
						}
					}
					if command != "evalsha" {
						_, err := l.TryAcquire(t.Context(), "another")
						failing("acquire", err)
					}
					if command != "set" {
						failing("extend", lease.Extend(t.Context(), 20*time.Second))
						failing("release", lease.Release(t.Context()))
					} else if err := lease.Release(t.Context()); err != nil && word != "READONLY" && word != "MOVED" { // they end the connection
						t.Error(err)
					}
					time.Sleep(time.Second)
					for _, s := range servers {
						s.Reply(command, "")
					}
					time.Sleep(3 * time.Second)
					if left := leftOn(servers); left != nil {
						t.Errorf("left: %v", left)
					}
					cycle(t, l, "after")
				})
			})
		}
	}
}
