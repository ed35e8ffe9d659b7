package failover

import (
	"context"
	"fmt"
	"regexp"
	"strconv"
	"sync"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/quorumlock/quorumlock/internal/harness/poll"
	"github.com/quorumlock/quorumlock/internal/harness/redisproc"
	"github.com/quorumlock/quorumlock/internal/stored"
	"github.com/quorumlock/quorumlock/redlock"
)

var connectionsReceived = regexp.MustCompile(`total_connections_received:(\d+)`)

// countConnections returns how many connections the servers have accepted.
func countConnections(ctx context.Context, t *testing.T, servers ...*redis.Client) (total int) {
	for _, s := range servers {
		stats, err := s.Info(ctx, "stats").Result()
		must(t, err)
		n, _ := strconv.Atoi(connectionsReceived.FindStringSubmatch(stats)[1])
		total += n
	}
	return total
}

// A clusterMode is a way to lock on a cluster.
type clusterMode struct{ bestEffort, sharded bool }

var clusterModes = map[string]clusterMode{
	"default in one slot":    {},
	"default on shards":      {sharded: true},
	"BestEffort in one slot": {bestEffort: true},
	"BestEffort on shards":   {bestEffort: true, sharded: true},
}

// start returns a Locker whose nodes all vote, and the number of those nodes.
func (m clusterMode) start(ctx context.Context, t *testing.T, c shardedCluster) (*redlock.Locker, int) {
	cfg := redlock.Config{BestEffort: m.bestEffort, KeyPrefix: prefix, TTL: 30 * time.Second, MaxTTL: time.Minute, NodeTimeout: 2500 * time.Millisecond}
	nodes := parseNodes(t, c.cluster.url())
	if m.sharded {
		cfg.KeyPrefix, nodes = shardPrefix, c.fromClient(t)
	}
	provision(ctx, t, cfg, nodes...)
	l := newLocker(t, cfg, nodes...)
	waitForVoters(ctx, t, l, len(nodes))
	return l, len(nodes)
}

// Run with -v for the figures. A busy machine only lowers them.
func TestWaitingCallRarelyConnectsWhileClusterIsDown(t *testing.T) {
	for name, mode := range clusterModes {
		t.Run(name, func(t *testing.T) {
			ctx := scenario(t)
			c := startShards(ctx, t, redisproc.ClusterOptions{NodeTimeout: never})
			l, nodes := mode.start(ctx, t, c)
			held, err := l.Acquire(ctx, "held")
			must(t, err)
			held.KeepAlive()
			var admins []*redis.Client
			for _, s := range c.Members() {
				admins = append(admins, c.admin[s])
			}
			// One slot without a master stops the whole cluster. Gossip would restore
			// the slot, so its master gives it up first.
			for _, admin := range admins {
				poll.NoError(ctx, t, func() error {
					admin.ClusterDelSlots(ctx, 0)
					if err := admin.Get(ctx, prefix).Err(); !redis.IsClusterDownError(err) {
						return fmt.Errorf("got %v, want CLUSTERDOWN", err)
					}
					return nil
				})
			}
			var waiting sync.WaitGroup
			defer waiting.Wait()
			waiting.Go(func() {
				if err := l.Do(ctx, "k", doNothing); err != nil {
					t.Error(err)
				}
			})
			checkRate := func(when string, limitPerNode int) {
				begun, before := time.Now(), countConnections(ctx, t, admins...)
				pause(ctx, 4*time.Second)
				rate := float64(countConnections(ctx, t, admins...)-before) / time.Since(begun).Seconds()
				t.Logf("%s: %.1f connections per second", when, rate)
				if limit := float64(limitPerNode * nodes); rate > limit {
					t.Errorf("%s: want at most %v connections per second", when, limit)
				}
			}
			checkRate("at first", 30)
			checkRate("later", 8)

			must(t, admins[0].ClusterAddSlots(ctx, 0).Err())
			waiting.Wait()
			waitForVoters(lookupContext(ctx, t), t, l, nodes) // a quarantine would take longer
			must(t, held.Release(ctx))
		})
	}
}

func TestBestEffortLeavesMasterThatIsCutOff(t *testing.T) {
	for name, mode := range clusterModes {
		if !mode.bestEffort {
			continue // see TestClusterPartition and TestShardsLockThroughFaults
		}
		t.Run(name, func(t *testing.T) {
			ctx := scenario(t)
			c := startShards(ctx, t, redisproc.ClusterOptions{Partitionable: true, NodeTimeout: 5 * time.Second})
			l, _ := mode.start(ctx, t, c)
			key := prefix + "k"
			if mode.sharded {
				key = shardPrefix + stored.Shards[0].Tag + "k"
			}
			old, err := c.Master(ctx, key)
			must(t, err)
			must(t, c.Isolate(ctx, old))
			master := c.admin[c.replicaOf(old)]
			poll.NoError(ctx, t, func() error {
				l.TryDo(ctx, "during", doNothing)
				return master.Set(ctx, key+"2", 1, 0).Err()
			})
			promoted := time.Now()
			ctx = lookupContext(ctx, t)
			poll.NoError(ctx, t, func() error {
				return l.TryDo(ctx, "k", func(ctx context.Context, _ *redlock.Lease) error { return master.Get(ctx, key).Err() })
			})
			t.Logf("locked on the new master %v after its promotion", time.Since(promoted).Round(10*time.Millisecond))
		})
	}
}
