package failover

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"math"
	"net"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/quorumlock/quorumlock/internal/harness/poll"
	"github.com/quorumlock/quorumlock/internal/harness/redisproc"
	"github.com/quorumlock/quorumlock/internal/stored"
	"github.com/quorumlock/quorumlock/redlock"
	"github.com/quorumlock/quorumlock/redlock/jobs"
)

// A firewall is a dialer for go-redis clients that can drop their traffic silently.
type firewall struct {
	blocked  sync.Map     // addresses whose connection requests are dropped
	epoch    atomic.Int64 // connections from earlier epochs are forgotten
	dropped  atomic.Int64 // connection requests and writes
	canceled atomic.Int64 // dials that their caller interrupted
}

// forget drops all further requests on the existing connections.
func (f *firewall) forget() { f.epoch.Add(1) }

func (f *firewall) dial(ctx context.Context, network, addr string) (net.Conn, error) {
	if _, blocked := f.blocked.Load(addr); blocked {
		f.dropped.Add(1)
		<-ctx.Done()
		if ctx.Err() == context.Canceled {
			f.canceled.Add(1)
		}
		return nil, &net.OpError{Op: "dial", Net: network, Err: ctx.Err()}
	}
	conn, err := new(net.Dialer).DialContext(ctx, network, addr)
	if err != nil {
		return nil, err
	}
	return firewalledConn{conn, f, f.epoch.Load()}, nil
}

type firewalledConn struct {
	net.Conn
	firewall *firewall
	epoch    int64
}

func (c firewalledConn) Write(b []byte) (int, error) {
	if c.epoch < c.firewall.epoch.Load() {
		c.firewall.dropped.Add(1)
		return len(b), nil
	}
	return c.Conn.Write(b)
}

// A failureHook counts the commands of a go-redis client that their caller canceled.
type failureHook struct{ canceled *atomic.Int64 }

func (failureHook) DialHook(next redis.DialHook) redis.DialHook { return next }

func (failureHook) ProcessPipelineHook(next redis.ProcessPipelineHook) redis.ProcessPipelineHook {
	return next
}

func (h failureHook) ProcessHook(next redis.ProcessHook) redis.ProcessHook {
	return func(ctx context.Context, cmd redis.Cmder) error {
		err := next(ctx, cmd)
		if errors.Is(err, context.Canceled) {
			h.canceled.Add(1)
		}
		return err
	}
}

// lookupContext returns a context that ends long before a client with timeouts of an
// hour gives up.
func lookupContext(ctx context.Context, t *testing.T) context.Context {
	ctx, cancel := context.WithTimeout(ctx, testTimeout/4)
	t.Cleanup(cancel)
	return ctx
}

var sentinelClients = map[string]func(*redis.FailoverOptions) redis.UniversalClient{
	"failover client":         func(o *redis.FailoverOptions) redis.UniversalClient { return redis.NewFailoverClient(o) },
	"failover cluster client": func(o *redis.FailoverOptions) redis.UniversalClient { return redis.NewFailoverClusterClient(o) },
}

func TestLockingOutlastsDroppedSentinelConnections(t *testing.T) {
	ctx := scenario(t)
	g := startSentinels(ctx, t, redisproc.SentinelOptions{Replicas: 1, DownAfter: never, Args: anyLag})
	provision(ctx, t, patientConfig(), fromURL(t, g.url()))
	subtests(t, sentinelClients, func(t *testing.T, _ string, newClient func(*redis.FailoverOptions) redis.UniversalClient) {
		for _, idle := range []int{0, 4} {
			var f firewall
			o := g.options()
			o.Dialer, o.DialTimeout, o.ReadTimeout, o.PoolSize, o.MinIdleConns = f.dial, time.Hour, time.Hour, 20, idle
			n, ctx := fromClient(t, newClient(o)), lookupContext(ctx, t)
			for range 2 {
				l := newLocker(t, patientConfig(), n)
				lockOnce(ctx, t, l)
				closeLocker(l)
				f.forget()
			}
			if f.dropped.Load() == 0 {
				t.Error("no request was dropped")
			}
		}
	})
}

// A master that is busy accepts connections, but completes no TLS handshake.
func TestBusySentinelMasterGetsOneHandshake(t *testing.T) {
	ctx := scenario(t)
	g := startSentinels(ctx, t, redisproc.SentinelOptions{TLS: true, Replicas: -1, DownAfter: never})
	master := g.master(ctx, t, nil)
	cfg := redlock.Config{BestEffort: true, TTL: time.Minute, MaxTTL: time.Minute, NodeTimeout: 10 * time.Second}
	for name, newClient := range sentinelClients {
		o := g.options()
		o.DialTimeout, o.PoolSize = time.Minute, 20
		var handshakes atomic.Int64 // the server does not count those that the client abandons
		o.Dialer = func(ctx context.Context, network, addr string) (net.Conn, error) {
			if addr == master.Addr() {
				handshakes.Add(1)
			}
			return (&tls.Dialer{Config: o.TLSConfig}).DialContext(ctx, network, addr)
		}
		client := newClient(o)
		n := fromClient(t, client)
		must(t, client.Ping(ctx).Err())
		// A lookup that takes over 50 ms is repeated, so a busy machine can add handshakes.
		fewest := math.MaxInt
		for try := 0; try < 5 && fewest > 1; try++ {
			handshakes.Store(0)
			must(t, master.Stop())
			l := newLocker(t, cfg, n)
			pause(ctx, 1500*time.Millisecond)
			must(t, master.Cont())
			lockOnce(ctx, t, l)
			closeLocker(l)
			fewest = min(fewest, int(handshakes.Load()))
		}
		if fewest != 1 {
			t.Errorf("%s: got %d handshakes, want 1", name, fewest)
		}
	}
}

// The Locker has the settings of docs/jobs.md, and the client go-redis' defaults.
func TestLeaderKeepsTermWhenConnectionsAreDropped(t *testing.T) {
	ctx := scenario(t)
	g := startSentinels(ctx, t, redisproc.SentinelOptions{Replicas: 1, DownAfter: never, Args: anyLag})
	cfg := redlock.Config{KeyPrefix: prefix, TTL: 15 * time.Second, Notice: 5 * time.Second}
	provision(ctx, t, cfg, fromURL(t, g.url()))
	subtests(t, sentinelClients, func(t *testing.T, key string, newClient func(*redis.FailoverOptions) redis.UniversalClient) {
		var f firewall
		o := g.options()
		o.Dialer = f.dial
		elector, err := jobs.StartElector(ctx, newLocker(t, cfg, fromClient(t, newClient(o))), key, nil)
		must(t, err)
		defer elector.Stop()
		poll.NoError(ctx, t, func() error { return elector.IsLeader(ctx) })
		must(t, elector.Do(ctx, func(term context.Context, _ *redlock.Lease) error {
			f.forget()
			pause(term, cfg.TTL)
			return context.Cause(term)
		}))
		if f.dropped.Load() == 0 {
			t.Error("no request was dropped")
		}
	})
}

// A clusterWrapper is an application's own type of client.
type clusterWrapper struct{ *redis.ClusterClient }

func TestClusterClientLookup(t *testing.T) {
	ctx := scenario(t)
	c := startShards(ctx, t, redisproc.ClusterOptions{Replicas: -1, NodeTimeout: never})
	cfg := shardConfig()
	provision(ctx, t, cfg, parseNodes(t, c.url())...)
	provision(ctx, t, patientConfig(), fromURL(t, c.cluster.url()))
	newClient := func(t *testing.T, o *redis.ClusterOptions) *redis.ClusterClient {
		client := redis.NewClusterClient(o)
		t.Cleanup(func() { client.Close() })
		return client
	}
	lockBothWays := func(t *testing.T, client redis.UniversalClient) {
		t.Helper()
		ctx := lookupContext(ctx, t)
		l := newLocker(t, cfg, redlock.FromShards(client)...)
		lockOnce(ctx, t, l)
		waitForVoters(ctx, t, l, 3)
		lockOnce(ctx, t, newLocker(t, patientConfig(), redlock.FromClient(client)))
	}
	// The firewall never dials these seeds.
	blockSeeds := func(f *firewall, n int) (seeds []string) {
		for i := range n {
			seeds = append(seeds, fmt.Sprintf("127.0.0.1:%d", i+1))
			f.blocked.Store(seeds[i], true)
		}
		return seeds
	}

	subtests(t, map[string]func(*testing.T){
		"seeds drop connection requests": func(t *testing.T) {
			var f firewall
			seeds := append(blockSeeds(&f, 9), c.Addrs()[0])
			for f.dropped.Load() == 0 { // the order is random
				lockBothWays(t, clusterWrapper{newClient(t, &redis.ClusterOptions{Addrs: seeds, Dialer: f.dial, DialTimeout: time.Hour})})
			}
			if n := f.canceled.Load(); n > 0 {
				t.Errorf("the application's Dialer saw %d cancellations", n)
			}
		},
		"error names the seed": func(t *testing.T) {
			var f firewall
			client := newClient(t, &redis.ClusterOptions{Addrs: blockSeeds(&f, 1), Dialer: f.dial, DialTimeout: 200 * time.Millisecond, DialerRetries: 1000})
			checkRefused(ctx, t, cfg, redlock.FromShards(client)[0], "find master: 127.0.0.1:1: dial")
		},
		"connections are dropped": func(t *testing.T) {
			var f firewall
			client := newClient(t, &redis.ClusterOptions{Addrs: c.Addrs(), Dialer: f.dial, DialTimeout: time.Hour, ReadTimeout: time.Hour})
			must(t, client.ForEachShard(ctx, func(ctx context.Context, member *redis.Client) error { return member.Ping(ctx).Err() }))
			f.forget()
			lockBothWays(t, client)
		},
		"only the client knows the members": func(t *testing.T) {
			seed := redisproc.ProxyForTest(t, c.Addrs()[0])
			client := newClient(t, &redis.ClusterOptions{Addrs: []string{seed.Addr()}})
			must(t, client.Set(ctx, "k", 1, 0).Err())
			seed.Cut()
			lockBothWays(t, client)
		},
		"NewClient rewrites options": func(t *testing.T) {
			const host, alias = "127.0.0.1:", "127.0.0.2:"
			var mu sync.Mutex // guards calls
			calls := map[string]int{}
			client := newClient(t, &redis.ClusterOptions{
				Addrs: c.Addrs(), Username: "nobody", Password: "wrong",
				Dialer: func(ctx context.Context, network, addr string) (net.Conn, error) {
					port, ok := strings.CutPrefix(addr, alias)
					if !ok {
						t.Errorf("dialed %s, which NewClient has not rewritten", addr)
					}
					return new(net.Dialer).DialContext(ctx, network, host+port)
				},
				NewClient: func(o *redis.Options) *redis.Client {
					mu.Lock()
					defer mu.Unlock()
					calls[o.Addr]++
					if calls[o.Addr] > 3 { // by the client, FromShards and FromClient
						t.Errorf("NewClient was called %d times for %s", calls[o.Addr], o.Addr)
					}
					o.Addr, o.Username, o.Password = alias+strings.TrimPrefix(o.Addr, host), "default", "any"
					return redis.NewClient(o)
				},
			})
			must(t, client.Set(ctx, "k", 1, 0).Err())
			lockBothWays(t, client)
		},
		"hooks see no canceled command": func(t *testing.T) {
			var canceled atomic.Int64
			client := newClient(t, &redis.ClusterOptions{Addrs: c.Addrs()})
			client.AddHook(failureHook{&canceled})
			client.OnNewNode(func(member *redis.Client) { member.AddHook(failureHook{&canceled}) })
			must(t, client.Set(ctx, "k", 1, 0).Err())
			lockBothWays(t, client)
			if n := canceled.Load(); n > 0 {
				t.Errorf("the hooks saw %d canceled commands", n)
			}
		},
	}, func(t *testing.T, _ string, test func(*testing.T)) { test(t) })
}

// checkExcluded checks that a new Locker on n cannot acquire the key of held.
func checkExcluded(ctx context.Context, t *testing.T, cfg redlock.Config, n redlock.Node, held *redlock.Lease) {
	t.Helper()
	l := newLocker(t, cfg, n)
	defer closeLocker(l)
	if _, err := l.TryAcquire(ctx, held.Key()); err == nil && held.Remaining() > 0 {
		t.Fatal("two holders")
	}
}

func TestSeedThatJoinsAnotherClusterIsNotPreferred(t *testing.T) {
	ctx := scenario(t)
	cfg := patientConfig()
	var clusters []cluster
	for range 2 {
		c := startCluster(ctx, t, redisproc.ClusterOptions{Replicas: -1, NodeTimeout: never})
		provision(ctx, t, cfg, fromURL(t, c.url()))
		clusters = append(clusters, c)
	}
	// The dialer leads many seeds to the first cluster, and later to the second.
	var seeds []string
	for i := range 30 {
		seeds = append(seeds, fmt.Sprintf("127.0.0.1:%d", i+1))
	}
	var current atomic.Int32
	client := redis.NewClusterClient(&redis.ClusterOptions{Addrs: seeds, Dialer: func(ctx context.Context, network, addr string) (net.Conn, error) {
		if slices.Contains(seeds, addr) {
			addr = clusters[current.Load()].Addrs()[0]
		}
		return new(net.Dialer).DialContext(ctx, network, addr)
	}})
	n := fromClient(t, client)
	held, err := newLocker(t, cfg, n).Acquire(ctx, "k")
	must(t, err)
	held.KeepAlive()
	used := redis.NewClusterClient(&redis.ClusterOptions{Addrs: slices.Clone(seeds), Dialer: client.Options().Dialer})
	must(t, used.Set(ctx, "k", 1, 0).Err())
	current.Store(1)
	for range 5 {
		checkExcluded(ctx, t, cfg, n, held)
	}
	checkExcluded(ctx, t, cfg, fromClient(t, used), held) // only the client knows the members
	// The members answer, but name no master.
	for _, s := range clusters[0].Members() {
		must(t, connect(t, s).ClusterDelSlots(ctx, stored.Slot(prefix)).Err())
	}
	checkExcluded(ctx, t, cfg, n, held)
}

// The client caches a master that has been replaced but not demoted.
func TestCustomSlotMapDoesNotReturnToOldMaster(t *testing.T) {
	ctx := scenario(t)
	cfg := patientConfig()
	var servers []*redisproc.Server
	for range 2 { // a master that a slot map can replace needs min-replicas-to-write, as with Sentinel
		s := redisproc.StartForTest(t, redisproc.Options{Args: anyLag})
		redisproc.StartForTest(t, redisproc.Options{}).Follow(s)
		provision(ctx, t, cfg, fromURL(t, s.Addr()))
		servers = append(servers, s.Server)
	}
	var master atomic.Pointer[redisproc.Server]
	client := redis.NewClusterClient(&redis.ClusterOptions{ClusterSlots: func(context.Context) ([]redis.ClusterSlot, error) {
		s := master.Load()
		if s == nil {
			return nil, errors.New("the registry is down")
		}
		slot := stored.Slot(prefix)
		return []redis.ClusterSlot{
			{Start: 0, End: slot - 1, Nodes: []redis.ClusterNode{{Addr: servers[0].Addr()}}},
			{Start: slot, End: slot, Nodes: []redis.ClusterNode{{Addr: s.Addr()}}},
			{Start: slot + 1, End: 16383, Nodes: []redis.ClusterNode{{Addr: servers[0].Addr()}}},
		}, nil
	}})
	n := fromClient(t, client)
	checkRefused(ctx, t, cfg, n, "the registry is down")
	master.Store(servers[0])
	_, err := client.MasterForKey(ctx, prefix)
	must(t, err)
	master.Store(nil)
	lockOnce(ctx, t, newLocker(t, cfg, n)) // nothing contradicts the cache

	master.Store(servers[1])
	held, err := newLocker(t, cfg, n).Acquire(ctx, "k")
	must(t, err)
	held.KeepAlive()
	must(t, connect(t, servers[1]).Get(ctx, prefix+"k").Err())
	master.Store(nil)
	checkExcluded(ctx, t, cfg, n, held)
}
