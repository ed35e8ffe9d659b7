package failover

import (
	"context"
	"errors"
	"fmt"
	"net"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/quorumlock/quorumlock/internal/harness/poll"
	"github.com/quorumlock/quorumlock/internal/harness/redisproc"
	"github.com/quorumlock/quorumlock/internal/stored"
	"github.com/quorumlock/quorumlock/redlock"
	"github.com/quorumlock/quorumlock/test/cluster/client"
)

// An outageSetup is a running deployment with a fault that has yet to happen.
type outageSetup struct {
	prefix string
	ways   [][]redlock.Node // the same nodes, from a URL and from a client
	inject func()
}

type outageStarter func(ctx context.Context, t testing.TB, f fault) outageSetup

// BenchmarkOutage reports, for each fault of one master, the longest time in milliseconds
// for which a key was not granted, and the number of renewed leases that were lost. The
// faults of a deployment run at the same time, each on its own servers. Use -benchtime 1x.
func BenchmarkOutage(b *testing.B) {
	redisproc.RequireStrict(b)
	for _, d := range []struct {
		name   string
		faults []fault
		start  outageStarter
	}{
		{"one server", []fault{killed}, plainOutage},
		{"three servers", []fault{killed}, withTwoServers(plainOutage)},
		{"Sentinel", sentinelFaults, sentinelOutage},
		{"Sentinel and two servers", sentinelFaults, withTwoServers(sentinelOutage)},
		{"one slot", clusterFaults, clusterOutage(3, false)},
		{"shards of 3", clusterFaults, clusterOutage(3, true)},
		{"shards of 5", clusterFaults, clusterOutage(5, true)},
		{"shards of 3, partial coverage", clusterFaults, clusterOutage(3, true, partialCoverage...)},
		{"shards of 5, partial coverage", clusterFaults, clusterOutage(5, true, partialCoverage...)},
	} {
		b.Run(d.name, func(b *testing.B) {
			ctx, cancel := context.WithTimeout(b.Context(), 2*testTimeout)
			defer cancel()
			setups, meters := map[fault]outageSetup{}, map[fault]*outageMeter{}
			for _, f := range d.faults {
				setups[f] = d.start(ctx, b, f)
				meters[f] = startOutageMeter(ctx, b, setups[f])
			}
			for f, s := range setups {
				meters[f].longest.Store(0)
				s.inject()
			}
			lost := 0
			for f, m := range meters {
				lost += m.wait(ctx, b)
				b.ReportMetric(float64(m.longest.Load())/1e6, "ms/"+string(f))
			}
			b.ReportMetric(float64(lost), "lost")
			b.ReportMetric(0, "ns/op")
		})
	}
}

// plainOutage kills a server, and restarts it at once without its data.
func plainOutage(ctx context.Context, t testing.TB, _ fault) outageSetup {
	s := startServer(t)
	return outageSetup{"", [][]redlock.Node{parseNodes(t, s.Addr()), {redlock.FromClient(connect(t, s))}}, func() {
		must(t, errors.Join(s.Kill(), s.Restart(ctx, redisproc.Wipe)))
	}}
}

var sentinelFaults = []fault{killed, paused, cutOff, failedOver}

func sentinelOutage(ctx context.Context, t testing.TB, f fault) outageSetup {
	g := startSentinels(ctx, t, redisproc.SentinelOptions{DownAfter: 5 * time.Second, Args: minReplicas(10), Partitionable: f == cutOff})
	old := g.master(ctx, t, nil)
	return outageSetup{"", [][]redlock.Node{parseNodes(t, g.url()), {fromClient(t, g.newClient())}}, func() {
		switch f {
		case killed:
			must(t, old.Kill())
		case paused:
			must(t, old.Stop())
		case cutOff:
			must(t, g.Isolate(ctx, old))
		default:
			sentinel := connect(t, g.Sentinels()[0])
			poll.NoError(ctx, t, func() error { return sentinel.Do(ctx, "sentinel", "failover", g.MasterName()).Err() })
		}
	}}
}

func withTwoServers(start outageStarter) outageStarter {
	return func(ctx context.Context, t testing.TB, f fault) outageSetup {
		s := start(ctx, t, f)
		others := parseNodes(t, startServer(t).Addr(), startServer(t).Addr())
		for i := range s.ways {
			s.ways[i] = append(s.ways[i], others...)
		}
		return s
	}
}

func clusterOutage(size int, sharded bool, args ...string) outageStarter {
	return func(ctx context.Context, t testing.TB, f fault) outageSetup {
		c := startShards(ctx, t, redisproc.ClusterOptions{Shards: size, NodeTimeout: 15 * time.Second, Partitionable: f == cutOff, Args: args})
		s, key := outageSetup{prefix: shardPrefix, ways: [][]redlock.Node{parseNodes(t, c.url()), c.fromClient(t)}}, stored.Shards[0].Tag
		if !sharded {
			s.prefix, key, s.ways = prefix, prefix, [][]redlock.Node{parseNodes(t, c.cluster.url()), {fromClient(t, c.newClient())}}
		}
		old, err := c.Master(ctx, key)
		must(t, err)
		s.inject = func() { c.inject(ctx, t, f, old) }
		if f == slotMoved {
			s.inject = func() { must(t, c.MoveSlot(ctx, key, c.nextMaster(old))) }
		}
		return s
	}
}

// An outageMeter runs one Locker for each way to reach a deployment. Each renews a lease,
// and every 10 ms locks a key of its own and one that they share. Times are in nanoseconds,
// by client.Now.
type outageMeter struct {
	longest     atomic.Int64             // time between two grants of a key
	granted     map[string]*atomic.Int64 // latest grant, by key
	quarantined []*atomic.Int64          // start of each Locker's latest quarantine
	leases      []*redlock.Lease
}

func startOutageMeter(ctx context.Context, t testing.TB, s outageSetup) *outageMeter {
	cfg := redlock.Config{Fenced: true, KeyPrefix: s.prefix}
	provision(ctx, t, cfg, s.ways[0]...)
	m := &outageMeter{granted: map[string]*atomic.Int64{"shared": {}}}
	var loops sync.WaitGroup
	t.Cleanup(loops.Wait)
	for i, nodes := range s.ways {
		own, quarantined := fmt.Sprint("own", i), new(atomic.Int64)
		cfg.Trace = &redlock.Trace{Quarantined: func(redlock.QuarantineEvent) { quarantined.Store(int64(client.Now())) }}
		l := newLocker(t, cfg, nodes...)
		waitForVoters(ctx, t, l, len(nodes))
		quarantined.Store(0)
		lease, err := l.Acquire(ctx, fmt.Sprint(renewedKey, i))
		must(t, err)
		lease.KeepAlive()
		m.granted[own], m.quarantined, m.leases = new(atomic.Int64), append(m.quarantined, quarantined), append(m.leases, lease)
		for _, key := range []string{own, "shared"} {
			granted := m.granted[key]
			granted.Store(int64(client.Now()))
			loops.Go(func() {
				for pause(t.Context(), 10*time.Millisecond) {
					l.Do(t.Context(), key, func(context.Context, *redlock.Lease) error {
						now := int64(client.Now())
						m.recordGap(now - granted.Swap(now))
						return nil
					})
				}
			})
		}
	}
	return m
}

func (m *outageMeter) recordGap(gap int64) {
	for old := m.longest.Load(); gap > old && !m.longest.CompareAndSwap(old, gap); {
		old = m.longest.Load()
	}
}

// wait waits until every Locker has met the new master, and every key has been granted
// over a TTL later. It returns the number of lost leases.
func (m *outageMeter) wait(ctx context.Context, t testing.TB) (lost int) {
	t.Helper()
	for _, quarantined := range m.quarantined {
		for key, granted := range m.granted {
			poll.NoError(ctx, t, func() error {
				if at := quarantined.Load(); at == 0 || granted.Load() < at+int64(10*time.Second) {
					return fmt.Errorf("%s was last granted at %d, and the quarantine began at %d", key, granted.Load(), at)
				}
				return nil
			})
		}
	}
	for _, lease := range m.leases {
		if lease.Remaining() == 0 {
			lost++
		}
	}
	return lost
}

// managedOutage imitates a provider, which kills the primary, promotes its replica and
// gives it the primary's host name.
func managedOutage(ctx context.Context, t testing.TB, _ fault) outageSetup {
	g := startSentinels(ctx, t, redisproc.SentinelOptions{Replicas: 1, DownAfter: never})
	var primary atomic.Int32
	endpoint := redis.NewClient(&redis.Options{Addr: g.Members()[0].Addr(), Dialer: func(ctx context.Context, network, _ string) (net.Conn, error) {
		return new(net.Dialer).DialContext(ctx, network, g.Members()[primary.Load()].Addr())
	}})
	return outageSetup{"", [][]redlock.Node{{redlock.Redis(endpoint.Options())}, {fromClient(t, endpoint)}}, func() {
		must(t, g.Members()[0].Kill())
		must(t, connect(t, g.Members()[1]).Do(ctx, "replicaof", "no", "one").Err())
		primary.Store(1)
	}}
}

func TestGroupWithTwoServersLocksThroughFaults(t *testing.T) {
	check := func(name string, start outageStarter, f fault) {
		t.Run(name+" "+string(f), func(t *testing.T) {
			ctx := scenario(t)
			s := withTwoServers(start)(ctx, t, f)
			cfg := fencedConfig()
			cfg.TTL, cfg.MaxTTL = 8*time.Second, 20*time.Second // covers min-replicas-max-lag
			provision(ctx, t, cfg, s.ways[0]...)
			l := newLoad(ctx, t, cfg)
			for i, nodes := range s.ways {
				l.add(fmt.Sprint("worker ", i), nodes...)
				l.addRenewals(newLocker(t, cfg, nodes...))
			}
			l.waitForLocks(0)
			l.waitForQuarantinesToEnd()
			began := client.Now()
			s.inject()
			l.lockThroughQuarantine(began)
			l.checkRenewedLeaseLasted()
		})
	}
	t.Parallel()
	check("managed primary", managedOutage, killed)
	for _, f := range sentinelFaults {
		check("Sentinel", sentinelOutage, f)
	}
}
