package redisnode_test

import (
	"context"
	"errors"
	"fmt"
	"net"
	"os"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/quorumlock/quorumlock/internal/harness/bubble"
	"github.com/quorumlock/quorumlock/internal/harness/poll"
	"github.com/quorumlock/quorumlock/internal/harness/redisproc"
	"github.com/quorumlock/quorumlock/internal/stored"
	"github.com/quorumlock/quorumlock/redlock"
	"github.com/quorumlock/quorumlock/redlock/internal/batchtest"
	"github.com/quorumlock/quorumlock/redlock/internal/redisnode"
	"github.com/quorumlock/quorumlock/redlock/node"
	"github.com/quorumlock/quorumlock/redlocktest"
)

// With these settings, no lease or quarantine ends during a test.
var (
	bestEffort = redlock.Config{BestEffort: true, TTL: time.Hour, MaxTTL: time.Hour, NodeTimeout: time.Minute}
	safe       = redlock.Config{TTL: time.Hour, MaxTTL: time.Hour, NodeTimeout: time.Minute}
)

func slow(t *testing.T) {
	t.Helper()
	if testing.Short() {
		t.Skip("slow")
	}
	if redisproc.IsBefore(t, 7) {
		t.Skip("needs Redis 7")
	}
}

func start(t *testing.T, args ...string) *redisproc.TestServer {
	t.Helper()
	return redisproc.StartForTest(t, redisproc.Options{Args: args})
}

// startPair starts the servers at h's old and new address.
func (h *host) startPair() (old, next *redisproc.TestServer) {
	old, next = start(h.t), start(h.t)
	h.serve(oldIP, old)
	h.serve(newIP, next)
	return old, next
}

func (h *host) options() *redis.Options {
	return &redis.Options{Addr: h.addr(), DialTimeout: batchtest.HangTimeout}
}

func (h *host) node() redlock.Node { return redlock.Redis(h.options()) }

func parse(t *testing.T, url string) redlock.Node {
	t.Helper()
	nodes, err := redlock.ParseNodes(url)
	check(t, err)
	return nodes[0]
}

func fromClient(t *testing.T, c redis.UniversalClient) redlock.Node {
	t.Cleanup(func() { c.Close() })
	return redlock.FromClient(c)
}

// A process is a Locker that records why its connections ended.
type process struct {
	*redlock.Locker
	t *testing.T

	mu      sync.Mutex // guards the fields below
	ups     int
	endings []error
	stuck   []error // moves that could not be completed
}

// startProcess returns a process that is connected to n.
func startProcess(t *testing.T, n redlock.Node, cfg redlock.Config) *process {
	t.Helper()
	p := &process{t: t}
	cfg.Trace = &redlock.Trace{Node: func(e redlock.NodeEvent) {
		p.mu.Lock()
		defer p.mu.Unlock()
		switch {
		case e.Up && e.Err != nil:
			p.stuck = append(p.stuck, e.Err)
		case e.Up:
			p.ups++
		case p.ups > 0:
			p.endings = append(p.endings, e.Err)
		}
	}}
	var err error
	p.Locker, err = redlock.New([]redlock.Node{n}, cfg)
	check(t, err)
	t.Cleanup(func() { p.Close(t.Context()) })
	p.waitConnections(1)
	return p
}

func (p *process) waitConnections(n int) {
	p.t.Helper()
	poll.Until(p.t, "a new connection", func() bool {
		p.mu.Lock()
		defer p.mu.Unlock()
		return p.ups >= n
	})
}

func (p *process) ended() []error {
	p.mu.Lock()
	defer p.mu.Unlock()
	return slices.Clone(p.endings)
}

// wantReports waits for n reports of moves that could not be completed, checks that there
// are no more, and returns them.
func (p *process) wantReports(n int) (reports []error) {
	p.t.Helper()
	poll.Until(p.t, "a report of the move", func() bool {
		p.mu.Lock()
		defer p.mu.Unlock()
		reports = slices.Clone(p.stuck)
		return len(reports) >= n
	})
	if len(reports) > n {
		p.t.Errorf("got the reports %v, want %d", reports, n)
	}
	return reports
}

func (p *process) acquire(key string) *redlock.Lease {
	p.t.Helper()
	ctx, cancel := context.WithTimeout(p.t.Context(), batchtest.HangTimeout)
	defer cancel()
	lease, err := p.Acquire(ctx, key)
	check(p.t, err)
	return lease
}

// wantOn checks that p takes a lock on s.
func (p *process) wantOn(s *redisproc.TestServer) {
	p.t.Helper()
	lease, err := p.TryAcquire(p.t.Context(), "where")
	check(p.t, err)
	if s.Do("keys", "*where") == "[]" {
		p.t.Errorf("the lock is not on %s", s.Addr())
	}
	check(p.t, lease.Release(p.t.Context()))
}

// wantStayed checks that p still has its first connection, to s.
func (p *process) wantStayed(s *redisproc.TestServer) {
	p.t.Helper()
	p.wantOn(s)
	if ended := p.ended(); len(ended) > 0 {
		p.t.Errorf("connections ended: %v", ended)
	}
}

func (p *process) wantQuarantined(key string) {
	p.t.Helper()
	_, err := p.TryAcquire(p.t.Context(), key)
	if attempt, ok := errors.AsType[*redlock.AttemptError](err); !ok || !errors.As(attempt.Votes[0].Err, new(*redlock.QuarantineError)) {
		p.t.Fatalf("TryAcquire(%q): got error %v, want a quarantine", key, err)
	}
}

// keepBusy takes and releases locks until stop is called, which returns the errors.
func (p *process) keepBusy() (stop func() error) {
	var done atomic.Bool
	var worker sync.WaitGroup
	var failures error
	worker.Go(func() {
		for !done.Load() {
			lease, err := p.TryAcquire(p.t.Context(), "busy")
			failures = errors.Join(failures, err)
			if err == nil {
				lease.Release(p.t.Context()) // a move loses the key
			}
		}
	})
	stop = func() error {
		done.Store(true)
		worker.Wait()
		return failures
	}
	p.t.Cleanup(func() { stop() })
	return stop
}

func TestIdleProcessFollowsHostName(t *testing.T) {
	h := newHost(t)
	_, next := h.startPair()
	p := startProcess(t, h.node(), bestEffort)
	h.point(newIP)
	began := time.Now()
	p.waitConnections(2)
	t.Logf("moved after %v", time.Since(began))
	p.wantOn(next)
	if want := h.name + " has moved from " + oldIP + " to " + newIP; !strings.Contains(p.ended()[0].Error(), want) {
		t.Errorf("the connection ended with %q, want %q", p.ended()[0], want)
	}
}

func TestEveryKindOfNodeFollowsHostName(t *testing.T) {
	slow(t)
	for name, newNode := range map[string]func(*testing.T, *host, *redis.Options) redlock.Node{
		"URL":         func(t *testing.T, h *host, _ *redis.Options) redlock.Node { return parse(t, "redis://"+h.addr()) },
		"options TLS": func(_ *testing.T, _ *host, o *redis.Options) redlock.Node { return redlock.Redis(o) },
		"client":      func(t *testing.T, _ *host, o *redis.Options) redlock.Node { return fromClient(t, redis.NewClient(o)) },
		"client TLS":  func(t *testing.T, _ *host, o *redis.Options) redlock.Node { return fromClient(t, redis.NewClient(o)) },
		"dialer without context": func(_ *testing.T, _ *host, o *redis.Options) redlock.Node {
			o.Dialer = func(_ context.Context, network, addr string) (net.Conn, error) { return net.Dial(network, addr) }
			return redlock.Redis(o)
		},
		"sentinel URL": func(t *testing.T, h *host, _ *redis.Options) redlock.Node {
			return parse(t, "redis+sentinel://"+startSentinel(t, "127.0.0.1", h.name, h.port)+"?master_name=locks")
		},
		"sentinel client": func(t *testing.T, h *host, _ *redis.Options) redlock.Node {
			return fromClient(t, redis.NewFailoverClient(&redis.FailoverOptions{MasterName: "locks", SentinelAddrs: []string{startSentinel(t, "127.0.0.1", h.name, h.port)}}))
		},
	} {
		t.Run(name, func(t *testing.T) {
			h, o := newHost(t), new(redis.Options)
			if strings.HasSuffix(name, "TLS") {
				o.TLSConfig = h.useTLS()
			}
			old, next := h.startPair()
			o.Addr = h.addr()
			p := startProcess(t, newNode(t, h, o), bestEffort)
			h.waitLookups(2)
			p.wantStayed(old)
			stop := p.keepBusy()
			h.point(newIP)
			p.waitConnections(2)
			check(t, stop())
			p.wantOn(next)
		})
	}
}

func TestClusterMasterIsFollowedByHostName(t *testing.T) {
	slow(t)
	h, cfg := newHost(t), bestEffort
	cfg.KeyPrefix = "{locks}:"
	var servers []*redisproc.TestServer
	for _, ip := range []string{oldIP, newIP} {
		s := redisproc.StartForTest(t, redisproc.ClusterModeOptions(t))
		h.serve(ip, s)
		s.Do("config", "set", "cluster-announce-hostname", h.name, "cluster-announce-port", h.port, "cluster-preferred-endpoint-type", "hostname")
		s.Do("cluster", "addslotsrange", 0, 16383)
		servers = append(servers, s)
	}
	for _, s := range servers {
		poll.Until(t, "the cluster", func() bool { return strings.Contains(s.Do("cluster", "info"), "cluster_state:ok") })
	}
	processes := []*process{
		startProcess(t, parse(t, "redis+cluster://"+h.addr()), cfg),
		startProcess(t, fromClient(t, redis.NewClusterClient(&redis.ClusterOptions{Addrs: []string{h.addr()}})), cfg),
	}
	h.point(newIP)
	for _, p := range processes {
		p.waitConnections(2)
		p.wantOn(servers[1])
	}
}

func TestHostNameIsFollowedAcrossAddressFamilies(t *testing.T) {
	slow(t)
	h := newHost(t)
	old, next := h.startPair()
	h.serve("::1", next)
	p := startProcess(t, h.node(), bestEffort)
	h.point("::ffff:" + oldIP)
	h.waitLookups(5)
	p.wantStayed(old)
	h.point("::1")
	p.waitConnections(2)
	p.wantOn(next)
	h.point(oldIP)
	p.waitConnections(3)
	p.wantOn(old)
}

// The dialer gets the old address, and every later lookup the new one.
func TestHostNameThatMovesDuringHandshakeIsFollowed(t *testing.T) {
	slow(t)
	h := newHost(t)
	_, next := h.startPair()
	o := h.options()
	o.OnConnect = func(context.Context, *redis.Conn) error { h.point(newIP); return nil }
	p := startProcess(t, fromClient(t, redis.NewClient(o)), bestEffort)
	p.waitConnections(2)
	p.wantOn(next)
}

func TestSubscriptionFollowsHostName(t *testing.T) {
	slow(t)
	h, cfg := newHost(t), bestEffort
	cfg.Fair = true
	old, next := h.startPair()
	for _, s := range []*redisproc.TestServer{old, next} {
		_, err := startProcess(t, parse(t, s.Addr()), cfg).TryAcquire(t.Context(), "k")
		check(t, err)
	}
	p := startProcess(t, h.node(), cfg)
	var waiter sync.WaitGroup
	t.Cleanup(waiter.Wait)
	waiter.Go(func() { p.Acquire(t.Context(), "k") })
	subscribed := func(s *redisproc.TestServer) bool { return s.Do("pubsub", "channels") != "[]" }
	poll.Until(t, "a subscription", func() bool { return subscribed(old) })
	h.point(newIP)
	poll.Until(t, "the subscription to move", func() bool { return subscribed(next) && !subscribed(old) })
}

func TestConnectionIsKeptUntilNewServerIsUsable(t *testing.T) {
	slow(t)
	answer := func(code byte) func(*host, *redisproc.TestServer) {
		return func(h *host, _ *redisproc.TestServer) { h.answerWith(func() ([]string, byte) { return nil, code }) }
	}
	for name, fault := range map[string]func(h *host, old *redisproc.TestServer){
		"lookup fails":    answer(serverFailure),
		"lookup hangs":    answer(noReply),
		"name is unknown": answer(noSuchName),
		"answer is empty": answer(0),
		"answer has both": func(h *host, _ *redisproc.TestServer) { h.point(newIP, oldIP) },
		"nothing listens": func(h *host, _ *redisproc.TestServer) { h.point(thirdIP) },
		"login is refused": func(h *host, _ *redisproc.TestServer) {
			s := start(h.t)
			s.Do("config", "set", "requirepass", "other")
			h.serve(thirdIP, s)
			h.point(thirdIP)
		},
		"server hangs": func(h *host, _ *redisproc.TestServer) {
			l, err := net.Listen("tcp", net.JoinHostPort(thirdIP, h.port))
			check(h.t, err)
			h.t.Cleanup(func() { l.Close() })
			h.point(thirdIP)
		},
		"server is a replica": func(h *host, old *redisproc.TestServer) {
			s := start(h.t)
			s.Follow(old)
			h.serve(thirdIP, s)
			h.point(thirdIP)
		},
	} {
		t.Run(name, func(t *testing.T) {
			h := newHost(t)
			old, _ := h.startPair()
			check(t, redlock.InitUnused(t.Context(), []redlock.Node{h.node()}, safe))
			p := startProcess(t, redlock.Redis(&redis.Options{Addr: h.addr(), DialTimeout: 300 * time.Millisecond}), safe)
			fault(h, old)
			h.waitLookups(8)
			p.wantStayed(old)
			if strings.Contains(name, "lookup") || strings.Contains(name, "answer") || name == "name is unknown" {
				p.wantReports(0)
			} else {
				p.wantReports(1)
			}
			h.point(newIP)
			p.waitConnections(2)
			p.wantQuarantined("k")
		})
	}
}

func TestIncompleteMoveIsReportedOnce(t *testing.T) {
	h := newHost(t)
	old, next := h.startPair()
	next.Do("config", "set", "requirepass", "new")
	p := startProcess(t, h.node(), bestEffort)
	for moves := 1; moves <= 2; moves++ {
		h.point(newIP)
		report := p.wantReports(moves)[moves-1].Error()
		for _, want := range []string{h.name + " has left " + oldIP, "NOAUTH", "#moving-to-a-new-server"} {
			if !strings.Contains(report, want) {
				t.Errorf("the report %q lacks %q", report, want)
			}
		}
		// A failed lookup does not end the move.
		h.answerWith(func() ([]string, byte) { return nil, noSuchName })
		h.waitLookups(3)
		h.point(newIP)
		h.waitLookups(6)
		p.wantReports(moves)
		p.wantStayed(old)
		check(t, p.Ready(t.Context()))
		h.point(oldIP)
		h.waitLookups(3)
	}
}

// Package telemetry takes a node's state from audits.
func TestAuditShowsIncompleteMove(t *testing.T) {
	slow(t)
	h := newHost(t)
	_, next := h.startPair()
	next.Do("config", "set", "requirepass", "new")
	p := startProcess(t, h.node(), bestEffort)
	h.point(newIP)
	report, err := p.Audit(t.Context())
	check(t, err)
	if n := report.Nodes[0]; n.Votes || !strings.Contains(n.WhyNot, "NOAUTH") {
		t.Errorf("got %+v, want a node that rejects new connections", n)
	}
}

func TestMoveToSentinelIsReported(t *testing.T) {
	slow(t)
	h := newHost(t)
	old, _ := h.startPair()
	group, err := redisproc.StartSentinelGroup(t.Context(), redisproc.SentinelOptions{Replicas: -1, DownAfter: time.Hour})
	check(t, err)
	t.Cleanup(func() { group.Close() })
	h.relay(thirdIP, group.SentinelAddrs()[0])
	p := startProcess(t, h.node(), bestEffort)
	h.point(thirdIP)
	if report := p.wantReports(1)[0]; !strings.Contains(report.Error(), "not a master") {
		t.Errorf("got the report %q, want one about a server that is not a master", report)
	}
	p.wantStayed(old)
}

func TestCloseDuringMoveReportsNothing(t *testing.T) {
	slow(t)
	h := newHost(t)
	h.startPair()
	l, err := net.Listen("tcp", net.JoinHostPort(thirdIP, h.port))
	check(t, err)
	defer l.Close()
	p := startProcess(t, h.node(), bestEffort)
	h.point(thirdIP)
	silent, err := l.Accept()
	check(t, err)
	defer silent.Close()
	check(t, p.Close(t.Context()))
	p.wantReports(0)
}

// A process can get the old address for one DNS TTL after another has reached the new
// server. It leaves after that lookup, a pause, another lookup and a connection. Its last
// lease must then expire within the new server's quarantine, which is at least MaxTTL.
func TestManualGivesLongestDNSTTL(t *testing.T) {
	manual, err := os.ReadFile("../../../docs/servers.md")
	check(t, err)
	bubble.Test(t, func(t *testing.T) {
		locker := redlocktest.NewNodes(1).Locker(t, redlock.Config{})
		lease, err := locker.Acquire(t.Context(), "k")
		check(t, err)
		ttl := lease.Remaining().Round(time.Second)
		maxTTL := ttl
		for lease.Extend(t.Context(), maxTTL+time.Second) == nil {
			maxTTL += time.Second
		}
		longest := maxTTL - ttl - redisnode.DefaultLookupInterval - 3*redisnode.DialTimeout
		text := strings.Join(strings.Fields(string(manual)), " ")
		for _, want := range []string{
			fmt.Sprintf("The defaults tolerate a DNS TTL of %v s", longest.Seconds()),
			fmt.Sprintf("every %v s", redisnode.DefaultLookupInterval.Seconds()),
		} {
			if !strings.Contains(text, want) {
				t.Errorf("the manual lacks %q", want)
			}
		}
	})
}

func TestCloseInterruptsLookup(t *testing.T) {
	slow(t)
	h := newHost(t)
	h.startPair()
	p := startProcess(t, redlock.Redis(&redis.Options{Addr: h.addr(), DialTimeout: time.Hour}), bestEffort)
	h.answerWith(func() ([]string, byte) { return nil, noReply })
	h.waitLookups(1)
	check(t, p.Close(t.Context()))
}

func TestRotatingAnswersCostNoLease(t *testing.T) {
	slow(t)
	for name, test := range map[string]struct {
		cfg        redlock.Config
		identified bool
	}{
		"default":                 {safe, true},
		"BestEffort":              {bestEffort, true},
		"BestEffort without INFO": {bestEffort, false},
	} {
		t.Run(name, func(t *testing.T) {
			h, s := newHost(t), start(t)
			ips := []string{oldIP, newIP, thirdIP}
			for _, ip := range ips {
				h.serve(ip, s)
			}
			check(t, redlock.InitUnused(t.Context(), []redlock.Node{h.node()}, safe))
			if !test.identified {
				s.Do("acl", "setuser", "default", "-info", "-client")
			}
			p := startProcess(t, h.node(), test.cfg)
			lease, err := p.TryAcquire(t.Context(), "k")
			check(t, err)
			stop := p.keepBusy()
			rotate := func() {
				for _, ip := range ips {
					h.point(ip)
					h.waitLookups(5)
				}
			}
			rotate()
			accepted := h.accepts.Load()
			rotate()
			failures := stop()
			if !test.identified { // nothing shows that the server is the same, and calls cannot be resent
				p.waitConnections(2)
				poll.Until(t, "an extension", func() bool { return lease.Extend(t.Context(), time.Hour) == nil })
				return
			}
			check(t, failures)
			check(t, lease.Extend(t.Context(), time.Hour))
			p.wantStayed(s)
			if n := h.accepts.Load() - accepted; n > 0 {
				t.Errorf("opened %d connections to addresses that were known", n)
			}
		})
	}
}

func TestTunnelAndUnusedConnectionRepeatNoLookups(t *testing.T) {
	slow(t)
	h, pace := newHost(t), newHost(t)
	old, _ := h.startPair()
	pace.serve(oldIP, old)
	startProcess(t, pace.node(), bestEffort)

	tunnel := h.options()
	tunnel.Dialer = func(ctx context.Context, network, _ string) (net.Conn, error) {
		return new(net.Dialer).DialContext(ctx, network, old.Addr())
	}
	tunneled := startProcess(t, redlock.Redis(tunnel), bestEffort)
	n, err := redisnode.Bind(h.node(), redisnode.Binding{NeedsMarker: func(node.Peer) bool { return true }})
	check(t, err)
	unused, err := n.Connect(t.Context(), time.Minute) // as in Init and Audit
	check(t, err)
	defer unused.Close()

	before := h.lookups.Load()
	h.point(newIP)
	pace.waitLookups(10)
	if n := h.lookups.Load() - before; n > 0 {
		t.Errorf("got %d lookups, want none", n)
	}
	tunneled.wantStayed(old)
}

func TestTunnelOnSamePortIsLeftAlone(t *testing.T) {
	slow(t)
	h := newHost(t)
	old, _ := h.startPair()
	h.serve(thirdIP, old)
	o := h.options()
	o.Dialer = func(ctx context.Context, network, _ string) (net.Conn, error) {
		return new(net.Dialer).DialContext(ctx, network, net.JoinHostPort(thirdIP, h.port))
	}
	p := startProcess(t, redlock.Redis(o), bestEffort)
	h.waitLookups(2)
	h.point(newIP)
	h.waitLookups(5)
	p.wantStayed(old)
	if n := h.accepts.Load(); n != 1 {
		t.Errorf("got %d connections, want 1", n)
	}
}

// Sentinels often share machines with the master, which they announce by its IP address.
func TestNamesOfSentinelsAreNotTakenForTheMasters(t *testing.T) {
	slow(t)
	master, pace := newHost(t), newHost(t)
	old, _ := master.startPair()
	pace.serve(oldIP, old)
	startProcess(t, pace.node(), bestEffort)
	var addrs []string
	for _, ip := range []string{oldIP, newIP, thirdIP} {
		h := newHost(t)
		h.point(ip)
		_, port, _ := net.SplitHostPort(startSentinel(t, ip, oldIP, master.port))
		addrs = append(addrs, net.JoinHostPort(h.name, port))
	}
	p := startProcess(t, fromClient(t, redis.NewFailoverClient(&redis.FailoverOptions{MasterName: "locks", SentinelAddrs: addrs})), bestEffort)
	before := master.accepts.Load()
	pace.waitLookups(10)
	if n := master.accepts.Load() - before; n > 0 {
		t.Errorf("got %d more connections, want none", n)
	}
	p.wantStayed(old)
}

func TestOldAndNewProcessExcludeEachOtherAfterMove(t *testing.T) {
	slow(t)
	h := newHost(t)
	h.startPair()
	cfg := redlock.Config{TTL: 1900 * time.Millisecond, MaxTTL: 1900 * time.Millisecond, NodeTimeout: 400 * time.Millisecond}
	running := startProcess(t, h.node(), cfg)
	running.acquire("warm-up")
	h.point(newIP)
	second := startProcess(t, h.node(), cfg).acquire("k")
	if first, err := running.TryAcquire(t.Context(), "k"); err == nil && first.Remaining() > 0 && second.Remaining() > 0 {
		t.Fatal("two holders")
	}
}

// If the new server lacks the key, the lease was lost: the first release cannot have deleted it.
func TestReleaseThatFindsMoveHasNoEffect(t *testing.T) {
	h := newHost(t)
	h.startPair()
	bound, err := redisnode.Bind(h.node(), redisnode.Binding{BestEffort: true})
	check(t, err)
	conn, err := bound.Connect(t.Context(), batchtest.HangTimeout)
	check(t, err)
	defer conn.Close()
	h.point(newIP)
	release := &node.Op{Kind: node.OpRelease, Key: "k", Token: "token"}
	poll.Until(t, "the end of the connection", func() bool { return conn.Send(t.Context(), []*node.Op{release}) != nil })
	if !release.Reply.Nothing {
		t.Errorf("got %+v, want a reply that says the release had no effect", release.Reply)
	}
}

// Each process has its own name, as if it had its own cache.
func TestFirstProcessToMoveStopsGrantsOfOldServer(t *testing.T) {
	slow(t)
	early, late := newHost(t), newHost(t)
	old, next := early.startPair()
	late.serve(oldIP, old)
	late.serve(newIP, next)
	check(t, redlock.InitUnused(t.Context(), []redlock.Node{early.node()}, safe))
	first, second := startProcess(t, early.node(), safe), startProcess(t, late.node(), safe)
	second.wantStayed(old)

	early.point(newIP)
	first.waitConnections(2)
	first.wantQuarantined("k")
	marker := next.Do("get", stored.Marker)
	waitRetired(t, old)
	second.wantQuarantined("k")

	late.point(newIP)
	second.waitConnections(3)
	second.wantQuarantined("k")
	waitRetired(t, old)
	if got := next.Do("get", stored.Marker); got != marker {
		t.Errorf("the late process restarted the quarantine: marker %q became %q", marker, got)
	}
}

func waitRetired(t *testing.T, s *redisproc.TestServer) {
	t.Helper()
	poll.Until(t, "the old marker to lose its TTL", func() bool { return s.Do("pttl", stored.Marker) == "-1" })
}

func TestMoveBackQuarantinesOldServer(t *testing.T) {
	slow(t)
	h := newHost(t)
	old, next := h.startPair()
	cfg := redlock.Config{TTL: 4900 * time.Millisecond, MaxTTL: 4900 * time.Millisecond, NodeTimeout: time.Second}
	running := startProcess(t, h.node(), cfg)
	h.point(newIP)
	running.waitConnections(2)
	first := running.acquire("k")
	if !next.Has("k") {
		t.Fatal("the lock is not on the new server")
	}

	// This process has never seen the new server.
	second, err := startProcess(t, parse(t, old.Addr()), cfg).TryAcquire(t.Context(), "k")
	if err == nil && second.Remaining() > 0 && first.Remaining() > 0 {
		t.Fatal("two holders")
	}
	h.point(oldIP)
	running.waitConnections(3)
	running.wantQuarantined("other")
	waitRetired(t, next)
}
