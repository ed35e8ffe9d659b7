package markers

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/quorumlock/quorumlock/internal/harness/poll"
	"github.com/quorumlock/quorumlock/internal/harness/redisproc"
	"github.com/quorumlock/quorumlock/redlock"
	"github.com/quorumlock/quorumlock/redlock/node"
)

// A gatedNode lets a test decide which operations share a batch.
type gatedNode struct {
	node.Node
	gate    *sync.RWMutex // while it is locked, no batch is assembled
	distant bool          // the Locker may overlap batches
}

func (n gatedNode) Connect(ctx context.Context, limit time.Duration) (node.Conn, error) {
	conn, err := n.Node.Connect(ctx, limit)
	if err != nil {
		return nil, err
	}
	return gatedConn{conn.(node.MarkerConn), n}, nil
}

type gatedConn struct {
	node.MarkerConn
	node gatedNode
}

func (c gatedConn) Gather() {
	c.node.gate.RLock()
	defer c.node.gate.RUnlock()
}

func (c gatedConn) Peer() node.Peer {
	p := c.MarkerConn.Peer()
	if !c.node.distant { // a busy machine can make any node look distant
		p.RoundTrip = 1
	}
	return p
}

// closeGate locks gate while a batch is outstanding on the node behind p. At any
// other time, the Locker might already be past Gather.
func closeGate(c *client, p *redisproc.Proxy, gate *sync.RWMutex) {
	var closed atomic.Bool
	p.Intercept(func(r redisproc.Request) redisproc.Verdict {
		if r.Name() == "pttl" && r.Mentions("gate") {
			gate.Lock()
			closed.Store(true)
		}
		return redisproc.Forward
	})
	c.Inspect(c.t.Context(), "gate")
	poll.UntilWithBackoff(c.t, "the gate to close", closed.Load)
}

// A batchShape describes how the calls of a batchRun reach the victim.
type batchShape struct {
	name     string
	uncached bool   // scripts are resent after NOSCRIPT
	overlap  bool   // each call has its own batch, and all are outstanding at once
	fenced   int    // how many of the three acquires are fenced; a batch has all or none
	commands string // what the victim receives if there is no fault
}

// A batchFault acts on the victim just before a command is due to run.
type batchFault struct {
	name       string
	reconnects bool // the client can reconnect afterward
	inject     func(*batchRun) redisproc.Verdict
}

// A batchRun makes four calls that need the grants of both of two nodes.
type batchRun struct {
	t               *testing.T
	victim, witness *server
}

// The fault hits each command of each shape in turn. A call may succeed only if a
// PTTL followed its command, and was answered, before the fault.
func TestFaultInBatchRevokesGrants(t *testing.T) {
	parallel(t)
	shapes := []batchShape{
		{name: "one batch", commands: "set set set evalsha pttl"},
		{name: "fenced", fenced: 3, commands: "evalsha evalsha pttl"},
		{name: "resent", uncached: true, commands: "set set set evalsha pttl eval pttl"},
		{name: "fenced and resent", fenced: 3, uncached: true, commands: "evalsha evalsha pttl eval eval pttl"},
		{name: "overlapping", overlap: true, fenced: 1, commands: "set pttl set pttl evalsha pttl evalsha pttl"},
		{name: "overlapping and resent", overlap: true, fenced: 1, uncached: true, commands: "set pttl set pttl evalsha pttl evalsha pttl eval pttl eval pttl"},
	}
	flush := func(r *batchRun) { r.victim.Do("flushall") }
	faults := []batchFault{
		{"flush", true, func(r *batchRun) redisproc.Verdict { flush(r); return redisproc.Forward }},
		{"flush and new marker", true, func(r *batchRun) redisproc.Verdict {
			flush(r)
			if err := redlock.Init(r.t.Context(), nodesOf(r.victim, r.witness), long); err != nil {
				r.t.Error(err)
			}
			return redisproc.Forward
		}},
		{"flush and lost reply", true, func(r *batchRun) redisproc.Verdict { flush(r); return redisproc.DropReply }},
		{"lost request", false, func(*batchRun) redisproc.Verdict { return redisproc.DropRequest }},
		{"lost reply", false, func(*batchRun) redisproc.Verdict { return redisproc.DropReply }},
	}
	for _, shape := range shapes {
		t.Run(shape.name, func(t *testing.T) {
			if shape.overlap {
				slow(t)
			}
			t.Parallel()
			if redisproc.IsBefore(t, 7) { // SET cannot yet combine NX and GET
				shape.commands = strings.ReplaceAll(shape.commands, "set", "set get")
			}
			servers, n := startServers(t, 2), len(strings.Fields(shape.commands))
			t.Run("no fault", func(t *testing.T) { (&batchRun{t, servers[0], servers[1]}).run(shape, batchFault{}, n) })
			for i, fault := range faults {
				t.Run(fault.name, func(t *testing.T) {
					if i > 0 {
						slow(t)
					}
					for at := range n {
						t.Run(fmt.Sprint(at), func(t *testing.T) { (&batchRun{t, servers[0], servers[1]}).run(shape, fault, at) })
					}
				})
			}
		})
	}
}

// run injects the fault before the command with index at.
func (r *batchRun) run(shape batchShape, fault batchFault, at int) {
	t, ctx := r.t, r.t.Context()
	r.victim.Do("flushall")
	r.witness.Do("flushall")
	provision(t, long, r.victim, r.witness)
	toVictim, toWitness := newProxy(t, r.victim), newProxy(t, r.witness)
	if shape.overlap {
		toVictim.Away(2 * time.Millisecond)
	}
	var gate sync.RWMutex
	cfg := long
	cfg.Fenced = true
	c := newClient(t, []redlock.Node{gatedNode{nodeAt(toVictim.Addr()), &gate, shape.overlap}, nodeAt(toWitness.Addr())}, cfg)
	held := c.acquire("extended")
	check(t, held.Extend(ctx, time.Hour))
	if shape.uncached {
		r.victim.Do("script", "flush")
	}
	if !shape.overlap {
		closeGate(c, toVictim, &gate)
	}
	toVictim.Record()
	toWitness.Record()

	var (
		mu      sync.Mutex          // guards before and faulted
		before  []redisproc.Request // commands that were answered before the fault
		faulted bool
	)
	submitted, submit := context.WithCancel(ctx)
	defer submit()
	toVictim.Intercept(func(next redisproc.Request) redisproc.Verdict {
		<-submitted.Done()
		mu.Lock()
		defer mu.Unlock()
		switch {
		case faulted && !fault.reconnects:
			return redisproc.DropRequest // fails the handshake of each new connection
		case faulted, isPolicyRead(next):
		case len(before) < at:
			before = append(before, next)
		case fault.inject != nil:
			faulted = true
			return fault.inject(r)
		}
		return redisproc.Forward
	})

	keys := []string{"a", "b", "c", "extended"}
	errs := make([]error, len(keys))
	var calls sync.WaitGroup
	for i, key := range keys {
		calls.Go(func() {
			switch {
			case key == "extended":
				errs[i] = held.Extend(ctx, time.Hour)
			case i >= 3-shape.fenced:
				_, errs[i] = c.TryAcquire(ctx, key)
			default:
				_, errs[i] = c.WithoutFencing().TryAcquire(ctx, key)
			}
		})
		if shape.overlap {
			waitRequest(t, toVictim, key)
		} else {
			waitRequest(t, toWitness, key) // a call is queued for the nodes in order
		}
	}
	if !shape.overlap {
		gate.Unlock()
	}
	submit()
	calls.Wait()

	mu.Lock()
	defer mu.Unlock()
	noFault := fault.inject == nil
	if !faulted && !noFault {
		t.Fatalf("no fault occurred: the victim got only %q", names(before))
	}
	for i, key := range keys {
		switch {
		case noFault && errs[i] != nil:
			t.Errorf("%s: %v", key, errs[i])
		case errs[i] == nil && !isConfirmed(before, key, shape.uncached):
			t.Errorf("%s: the grant counted, although the victim answered only %q before the fault", key, names(before))
		}
	}
	if got := names(toVictim.Recorded()); noFault && got != shape.commands {
		t.Errorf("the victim got %q, want %q", got, shape.commands)
	}
}

// isConfirmed reports whether requests has a command that can grant key, followed
// by a PTTL of the marker.
func isConfirmed(requests []redisproc.Request, key string, uncached bool) bool {
	i := slices.IndexFunc(requests, func(r redisproc.Request) bool { return r.Mentions(key) && !(uncached && r.Name() == "evalsha") })
	return i >= 0 && slices.ContainsFunc(requests[i:], func(r redisproc.Request) bool { return r.Name() == "pttl" && r.Mentions(markerKey) })
}

// names lists the commands in requests, without those that depend on the time.
func names(requests []redisproc.Request) string {
	var all []string
	for _, r := range requests {
		if !isPolicyRead(r) {
			all = append(all, r.Name())
		}
	}
	return strings.Join(all, " ")
}

// The first half of a resent batch runs in a database that is swapped in briefly.
// Only the first of the two PTTLs can notice.
func TestMissingMarkerCountsBeforeResend(t *testing.T) {
	parallel(t)
	servers := startServers(t, 2)
	provision(t, long, servers...)
	toVictim, toWitness := newProxy(t, servers[0]), newProxy(t, servers[1])
	var gate sync.RWMutex
	c := newClient(t, []redlock.Node{gatedNode{Node: nodeAt(toVictim.Addr()), gate: &gate}, nodeAt(toWitness.Addr())}, long)
	held := c.acquire("extended")
	check(t, held.Extend(t.Context(), time.Hour)) // only the next extension uses EVALSHA
	servers[0].Do("script", "flush")
	closeGate(c, toVictim, &gate)
	toWitness.Record()
	var out, back sync.Once
	toVictim.Intercept(func(r redisproc.Request) redisproc.Verdict {
		swap := func() { servers[0].Do("swapdb", 0, 1) }
		out.Do(swap)
		if r.Name() == "eval" {
			back.Do(swap)
		}
		return redisproc.Forward
	})

	var err error
	var calls sync.WaitGroup
	calls.Go(func() { _, err = c.TryAcquire(t.Context(), lockKey) })
	waitRequest(t, toWitness, lockKey)
	calls.Go(func() { held.Extend(t.Context(), time.Hour) })
	waitRequest(t, toWitness, "extended")
	gate.Unlock()
	calls.Wait()
	if !servers[0].Has(markerKey) || servers[0].Calls("swapdb") != 2 {
		t.Fatal("the database was not swapped out and back")
	}
	if err == nil {
		t.Error("the grant counted, although the PTTL after it found no marker")
	}
}

func TestPTTLErrorRevokesGrants(t *testing.T) {
	parallel(t)
	s := startServer(t, redisproc.Options{})
	provision(t, long, s)
	c := newClient(t, nodesOf(s), long)
	c.waitConnected(s)
	s.Do("acl", "setuser", "default", "-pttl")
	_, err := c.TryAcquire(t.Context(), lockKey)
	if !errors.Is(err, redlock.ErrNoQuorum) {
		t.Errorf("got %v, want ErrNoQuorum", err)
	}
	if s.Calls("set") < 2 { // InitUnused wrote once
		t.Error("the server did not run the acquire")
	}
}

// NOREPLICAS may mean that another server has become the master.
func TestNoReplicasEndsConnection(t *testing.T) {
	parallel(t)
	redisproc.RequireStrict(t)
	for _, call := range []string{"acquire", "fenced acquire", "extend", "release"} {
		t.Run(call, func(t *testing.T) {
			t.Parallel()
			s, ctx, cfg := startServer(t, redisproc.Options{}), t.Context(), long
			cfg.TTL, cfg.Fenced = cfg.MaxTTL/2, call == "fenced acquire" // an extension must write
			provision(t, cfg, s)
			p := newProxy(t, s)
			c := newClient(t, []redlock.Node{nodeAt(p.Addr())}, cfg)
			lease := c.acquire("held")
			s.Do("config", "set", "min-replicas-to-write", 1)
			var err error
			switch call {
			case "extend":
				err = lease.Extend(ctx, cfg.MaxTTL)
			case "release":
				err = lease.Release(ctx)
			default:
				_, err = c.TryAcquire(ctx, lockKey)
			}
			wantError(t, err, "NOREPLICAS")

			s.Do("config", "set", "min-replicas-to-write", 0)
			c.acquire("later")
			requests := p.Recorded()
			if requests[len(requests)-1].Conn == requests[0].Conn {
				t.Error("the client kept its connection")
			}
			c.wantUndisturbed()
		})
	}
}
