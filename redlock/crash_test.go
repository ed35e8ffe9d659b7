package redlock

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"os"
	"os/exec"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/quorumlock/quorumlock/clock"
	"github.com/quorumlock/quorumlock/internal/redisproc"
	"github.com/quorumlock/quorumlock/redlock/internal/lane"
)

// victimNodes is the environment variable that has this test be the process that is
// killed: it names the servers, and the process.
const victimNodes = "REDLOCK_VICTIM"

// Processes that are killed at any moment while they acquire, hold and renew leave no
// key without an end: the locks go with their TTL and nothing else was kept, but for
// the counters of fences, which have an end of their own.
func TestAKilledProcessLeavesNoKeyWithoutAnEnd(t *testing.T) {
	if settings := os.Getenv(victimNodes); settings != "" {
		victim(strings.Split(settings, ","))
	}
	t.Parallel()
	servers, nodes := startServers(t, 3)
	var addrs []string
	for _, s := range servers {
		addrs = append(addrs, s.Addr())
	}
	const children, atOnce = 40, 4
	var wg sync.WaitGroup
	var mu sync.Mutex // guards what follows
	names, left := map[string]bool{}, 0
	look := func() (locks int) {
		for i, s := range servers {
			for _, key := range s.keys(t) {
				if ttl := s.do(t, "pttl", key).(int64); ttl == -1 {
					t.Errorf("node %d keeps %q for ever", i+1, key)
				}
				if !strings.Contains(key, fenceMark) {
					names[key] = true
					locks++
				}
			}
		}
		return locks
	}
	for c := range atOnce {
		draw := rand.New(rand.NewPCG(64, uint64(c)))
		wg.Go(func() {
			for i := range children / atOnce {
				child := exec.Command(os.Args[0], "-test.run=^"+t.Name()+"$")
				child.Env = append(os.Environ(), fmt.Sprintf("%s=%s,victim %d.%d", victimNodes, strings.Join(addrs, ","), c, i))
				child.Stderr = os.Stderr
				out, err := child.StdoutPipe()
				if err == nil {
					err = child.Start()
				}
				if err != nil {
					t.Error(err)
					return
				}
				if line, err := bufio.NewReader(out).ReadString('\n'); line != "ready\n" {
					t.Errorf("the child says %q, %v", line, err)
				}
				time.Sleep(time.Duration(draw.IntN(5000)) * time.Microsecond) // any moment
				child.Process.Kill()
				child.Wait() // that it was killed is what it says
				mu.Lock()
				left += look()
				mu.Unlock()
			}
		})
	}
	wg.Wait()
	if left == 0 || len(names) < children/4 {
		t.Errorf("%d keys were seen, with %d names: the test shows little", left, len(names))
	}
	eventually(t, "locks that are left", 0, look)
	l := onServers(t, nodes, patient())
	for name := range names {
		lease, err := l.TryAcquire(t.Context(), name)
		if err != nil {
			t.Fatal(err)
		}
		if err := lease.Release(t.Context()); err != nil {
			t.Error(err)
		}
	}
}

// victim acquires one key after another until it is killed. Every other one has
// fences.
func victim(settings []string) {
	var nodes []string
	for _, addr := range settings[:3] {
		nodes = append(nodes, "redis://"+addr)
	}
	for fenced := true; ; fenced = !fenced {
		l, err := Dial(nodes, Config{DurableNodes: true, TTL: 500 * time.Millisecond, Fenced: fenced, Clock: clock.System{}})
		if err != nil {
			panic(err)
		}
		if fenced { // the connections of the other begin while it is said
			if _, err := l.Acquire(context.Background(), settings[3]); err == nil {
				fmt.Println("ready")
			}
		}
		for i := range 20 {
			if lease, err := l.TryAcquire(context.Background(), fmt.Sprint(settings[3], " ", fenced, i)); err == nil {
				lease.KeepAlive()
			}
		}
	}
}

// hasty is a node whose flights are given up early, so that a test sees many
// connections end.
type hasty struct {
	Node
	limit time.Duration
	conns *atomic.Int64
	kills *atomic.Int64 // of connections before
}

func (n hasty) Connect(ctx context.Context, limit time.Duration) (Conn, error) {
	c, err := n.Node.Connect(ctx, limit)
	if err != nil {
		return nil, err
	}
	n.conns.Add(1)
	return hastyConn{c, n}, nil
}

type hastyConn struct {
	Conn
	of hasty
}

func (c hastyConn) Kill(ctx context.Context, id int64) error {
	err := c.Conn.Kill(ctx, id)
	if err == nil {
		c.of.kills.Add(1)
	}
	return err
}

func (c hastyConn) Send(ctx context.Context, flight []*Op) error {
	defer time.AfterFunc(c.of.limit, func() { c.Conn.Close() }).Stop()
	return c.Conn.Send(ctx, flight)
}

// A server that is stopped and goes on at random, on a network that delays at
// random, carries out requests whose connection was given up long ago. None of
// them leaves a phantom, because the connection's successor has it killed before
// it releases anything; without that, which is the control, some do.
func TestNoPhantomOnAStoppedServer(t *testing.T) {
	redisproc.Require(t)
	t.Parallel()
	const cycles = 300
	total := stopAndGo(t, cycles, false)
	t.Logf("%v", total)
	if total.phantoms > 0 {
		t.Errorf("%d phantoms in %d cycles", total.phantoms, total.cycles)
	}
	if total.cycles < cycles || total.stops < cycles/4 || total.conns < cycles/4 || total.kills < cycles/4 {
		t.Errorf("%v: the test shows nothing", total)
	}
	for range 5 {
		control := stopAndGo(t, cycles/5, true)
		t.Logf("control: %v", control)
		if control.phantoms > 0 {
			return
		}
	}
	t.Error("no phantoms even without the kill: the test shows nothing")
}

// tally is what has happened in stopAndGo.
type tally struct{ cycles, stops, conns, kills, phantoms int }

func (n tally) String() string {
	return fmt.Sprintf("%d phantoms in %d cycles with %d stops, on %d connections, %d of which were killed", n.phantoms, n.cycles, n.stops, n.conns, n.kills)
}

// stopAndGo runs so many cycles against servers that are stopped and go on.
func stopAndGo(t *testing.T, cycles int, control bool) (total tally) {
	t.Helper()
	const teams = 4 // they mostly wait
	var mu sync.Mutex
	var wg sync.WaitGroup
	for team := range teams {
		s := startServer(t, redisproc.Options{})
		proxy := proxyTo(t, s)
		wg.Go(func() {
			n := (&stopped{realServer: s, proxy: proxy, draw: rand.New(rand.NewPCG(1, uint64(team)))}).run(t, cycles/teams, control)
			mu.Lock()
			defer mu.Unlock()
			total.cycles += n.cycles
			total.stops += n.stops
			total.conns += n.conns
			total.kills += n.kills
			total.phantoms += n.phantoms
		})
	}
	wg.Wait()
	return total
}

// stopped is a real server that is not there all the time.
type stopped struct {
	*realServer
	proxy *redisproc.Proxy
	draw  *rand.Rand
	lane  *lane.Lane
}

// run has a Locker lock on three nodes of which the server is one.
func (s *stopped) run(t *testing.T, cycles int, control bool) (n tally) {
	s.options.Addr = s.proxy.Addr()
	node := s.node()
	if control {
		node = sparing{node}
	}
	_, nodes := memNodes(3)
	var conns, kills atomic.Int64
	nodes[0] = hasty{node, 20 * time.Millisecond, &conns, &kills}
	cfg := patient()
	cfg.NodeTimeout = 50 * time.Millisecond // the breaker's measure; the other two answer at once
	l, err := New(nodes, cfg)
	if err != nil {
		t.Error(err)
		return n
	}
	defer shut(t, l)
	s.lane = l.lanes[0]
	cycle(t, l, "warm")

	ctx, cancel := context.WithTimeout(context.Background(), hang)
	defer cancel()
	for i := range cycles {
		keys, stop := s.disturb(t, l, fmt.Sprint("k", i))
		if stop {
			n.stops++
		}
		if !s.settle(ctx) {
			t.Error("the lane does not settle")
			return n
		}
		found, err := s.admin.Exists(ctx, keys...).Result()
		if err != nil {
			t.Error(err)
			return n
		}
		n.phantoms += int(found)
		n.cycles++
	}
	n.conns = int(conns.Load())
	n.kills = int(kills.Load())
	return n
}

// disturb acquires and releases a few keys while the server stands still and
// the network is slow, or one of them, or neither. When it returns both are
// well again.
func (s *stopped) disturb(t *testing.T, l *Locker, name string) (keys []string, stop bool) {
	random := func(limit time.Duration) time.Duration { return time.Duration(s.draw.Int64N(int64(limit))) }
	halt := func() {
		if err := s.Stop(); err != nil {
			t.Error(err)
		}
	}
	stop = s.draw.IntN(4) > 0
	before := s.draw.IntN(2) == 0
	if stop && before {
		halt()
	}
	s.proxy.Late(random(150*time.Millisecond) * time.Duration(s.draw.IntN(2)))
	for j := range 1 + s.draw.IntN(3) {
		keys = append(keys, fmt.Sprint(name, "/", j))
		// On a busy machine the others may be late too. What is undone then must leave
		// no phantom either.
		lease, err := l.TryAcquire(context.Background(), keys[j])
		if err != nil {
			if !errors.Is(err, ErrNoQuorum) {
				t.Error(err)
			}
			continue
		}
		time.Sleep(random(3 * time.Millisecond))
		if err := lease.Release(context.Background()); err != nil && !errors.Is(err, ErrNoQuorum) {
			t.Error(err)
		}
	}
	if stop && !before {
		halt()
	}
	s.proxy.Late(0)
	time.Sleep(random(100 * time.Millisecond))
	if stop {
		if err := s.Cont(); err != nil {
			t.Error(err)
		}
	}
	return keys, stop
}

// settle waits until the lane has nothing left to do, nothing is under way to
// the server, and the server has carried out all that has arrived.
func (s *stopped) settle(ctx context.Context) bool {
	idle := func() bool {
		queued, due, open := peek(s.lane)
		return s.lane.Standing(clock.System{}.Now()) == nil && queued+due+open == 0
	}
	for !idle() || s.proxy.Pending() > 0 {
		if ctx.Err() != nil {
			return false
		}
		time.Sleep(time.Millisecond)
	}
	for range 2 { // one round of its loop, whatever the order of connections in it
		if s.admin.Ping(ctx).Err() != nil {
			return false
		}
	}
	return true
}
