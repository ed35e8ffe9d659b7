package failover

import (
	"context"
	"regexp"
	"strconv"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/quorumlock/quorumlock/internal/harness/redisproc"
	"github.com/quorumlock/quorumlock/redlock"
)

// Each attempt to connect to a shard fetches the slot map from another server. Run with -v
// for the figures.
func TestIdleLockerRarelyLooksForDeadShard(t *testing.T) {
	ways := map[string]func(shardedCluster, *testing.T) []redlock.Node{
		"URL":    func(c shardedCluster, t *testing.T) []redlock.Node { return parseNodes(t, c.url()) },
		"client": func(c shardedCluster, t *testing.T) []redlock.Node { return c.fromClient(t) },
	}
	for name, way := range ways {
		t.Run(name, func(t *testing.T) {
			ctx := scenario(t)
			c := startShards(ctx, t, redisproc.ClusterOptions{Shards: 3, NodeTimeout: time.Minute})
			cfg := shardConfig()
			cfg.BestEffort, cfg.Fenced = true, false
			waitForVoters(ctx, t, newLocker(t, cfg, way(c, t)...), 3)
			dead := c.masters(ctx, t)[0]
			var others []*redis.Client
			for _, s := range c.Members() {
				if s != dead {
					others = append(others, connect(t, s))
				}
			}
			must(t, dead.Kill())
			pause(ctx, 2*time.Second)

			begun, before := time.Now(), countSlotMaps(ctx, t, others)
			pause(ctx, 5*time.Second)
			rate := float64(countSlotMaps(ctx, t, others)-before) / time.Since(begun).Seconds()
			t.Logf("%.1f slot maps per second", rate)
			if rate == 0 || rate > 3 {
				t.Errorf("got %.1f slot maps per second, want about 1", rate)
			}
		})
	}
}

var clusterCalls = regexp.MustCompile(`cmdstat_cluster(?:\|slots)?:calls=(\d+)`)

// countSlotMaps returns how often the servers have run CLUSTER SLOTS. Before Redis 7, that
// includes the other subcommands.
func countSlotMaps(ctx context.Context, t *testing.T, servers []*redis.Client) (total int) {
	for _, s := range servers {
		stats, err := s.Info(ctx, "commandstats").Result()
		must(t, err)
		if m := clusterCalls.FindStringSubmatch(stats); m != nil {
			n, _ := strconv.Atoi(m[1])
			total += n
		}
	}
	return total
}
