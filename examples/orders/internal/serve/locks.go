package serve

import (
	"errors"
	"fmt"
	"strings"
	"time"

	"github.com/quorumlock/quorumlock/internal/redisaddr"
	"github.com/quorumlock/quorumlock/redlock"
)

// groupMaxTTL replaces maxTTL if a lock node can fail over. It must also cover the
// time for which a partitioned master keeps accepting writes; see
// [redlock.FromClient]. The default min-replicas-max-lag and cluster-node-timeout
// fit in the 24s that it adds, unless the master is paused.
const groupMaxTTL = 30 * time.Second

// lockConfig returns the Locker's configuration, or an error if the lock nodes
// cannot be used with these settings.
func (s Settings) lockConfig() (redlock.Config, error) {
	cfg := redlock.Config{
		KeyPrefix: "lock:", TTL: s.LockTTL, Fenced: true, Strict: s.Strict,
		NodeTimeout: min(250*time.Millisecond, s.LockTTL/4),
		MaxTTL:      maxTTL, // determines how long locks are unavailable after a majority of the nodes restart
	}
	addrs, err := redisaddr.Parse(s.Locks...)
	if err != nil {
		return cfg, fmt.Errorf("-locks: %w", err)
	}
	clusters := 0
	for _, addr := range addrs {
		if !addr.IsGroup() {
			continue
		}
		cfg.MaxTTL = groupMaxTTL
		if addr.Cluster != nil && !addr.Sharded {
			cfg.KeyPrefix = "{lock}:" // the hash tag keeps all keys in one slot
			clusters++
		}
	}
	if clusters > 0 && clusters < len(addrs) {
		// Instances with and without the Cluster in their lists would use different
		// keys on the same nodes, and so would not exclude each other.
		return cfg, errors.New("-locks mixes a Cluster with other kinds of nodes, whose keys its hash tag would rename: list only Clusters, or none")
	}
	return cfg, nil
}

// clickConfig derives from cfg the configuration for a double-submit guard that lets orders proceed
// without Redis. It has its own prefix, because BestEffort voids exclusion for any keys that it shares.
func clickConfig(cfg redlock.Config) redlock.Config {
	cfg.BestEffort, cfg.Fenced, cfg.Strict = true, false, false
	cfg.KeyPrefix = strings.Replace(cfg.KeyPrefix, "lock", "click", 1)
	return cfg
}
