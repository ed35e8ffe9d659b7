package redisnode

import (
	"cmp"
	"errors"
	"strconv"
	"strings"
	"time"

	"github.com/quorumlock/quorumlock/redlock/internal/rediserr"
	"github.com/quorumlock/quorumlock/redlock/node"
)

// parseInfo reads the name:value lines of INFO.
func parseInfo(info string) map[string]string {
	m := make(map[string]string)
	for line := range strings.Lines(info) {
		if name, value, ok := strings.Cut(strings.TrimSpace(line), ":"); ok {
			m[name] = value
		}
	}
	return m
}

// peerFromInfo builds a Peer from the fields of INFO.
func peerFromInfo(info map[string]string) node.Peer {
	replicationID := info["master_replid"]
	if before := info["master_replid2"]; before != "" && strings.Trim(before, "0") == "" {
		replicationID = "" // the node was never a replica; ignore master_replid, which also changes when a first replica attaches
	}
	p := node.Peer{
		RunID:         info["run_id"],
		ReplicationID: replicationID,
		Replica:       info["role"] != "" && info["role"] != "master",
		Volatile:      info["aof_enabled"] == "0",
		Version:       info["redis_version"],
		Proxied:       isProxied(info),
	}
	if up, err := strconv.ParseInt(info["uptime_in_seconds"], 10, 32); err == nil {
		p.Uptime = time.Duration(up) * time.Second
	} else {
		p.UptimeUnknown = true
	}
	p.Eviction, p.EvictionUnknown = evictionPolicy(info)
	if micros, err := strconv.ParseInt(info["server_time_usec"], 10, 64); err == nil {
		p.Time = time.UnixMicro(micros)
	}
	return p
}

// evictionPolicy returns the policy by which the server may evict keys. policy is empty
// if the server evicts none, or if that is unknown.
func evictionPolicy(info map[string]string) (policy string, unknown bool) {
	policy = info["maxmemory_policy"]
	if policy == "noeviction" || info["maxmemory"] == "0" || isSentinel(info) {
		return "", false
	}
	if policy == "" {
		return "", productName(info) != "kvrocks" // Kvrocks stores its keys on disk
	}
	return policy, false
}

// isProxied reports whether info may describe a proxy's endpoint instead of a server process.
// ElastiCache Serverless always has the run_id 0. Redis Enterprise has one that lasts for years, but
// omits the fields that only a process can have. Envoy reports one shard's run_id and the sum of
// their maxmemory, but no role.
func isProxied(info map[string]string) bool {
	if info["run_id"] == "0" {
		return true
	}
	if info["master_replid"] != "" || isSentinel(info) {
		return false
	}
	return info["maxmemory"] == "" || info["role"] == ""
}

// needsReplicas reports whether min-replicas-to-write is in effect. It is not if min-replicas-max-lag is 0.
func needsReplicas(info map[string]string) bool { return info["min_slaves_good_slaves"] != "" }

// isClusterMode reports whether info comes from a node in cluster mode. Redis
// sets both fields checked here; Valkey renames redis_mode to server_mode.
func isClusterMode(info map[string]string) bool {
	return info["cluster_enabled"] == "1" || info["redis_mode"] == "cluster"
}

// isSentinel reports whether info comes from a sentinel.
func isSentinel(info map[string]string) bool {
	return cmp.Or(info["redis_mode"], info["server_mode"]) == "sentinel"
}

// productName returns the name of the server product, or "" if info has no version.
func productName(info map[string]string) string {
	switch {
	case info["server_name"] != "":
		return info["server_name"]
	case info["dragonfly_version"] != "":
		return "dragonfly"
	case info["kvrocks_version"] != "":
		return "kvrocks"
	case info["mvcc_depth"] != "":
		return "keydb"
	case info["redis_version"] != "":
		return "redis"
	}
	return ""
}

// readInfo fills in f from the fields of INFO.
func readInfo(f *node.Facts, info map[string]string) {
	f.Server, f.RedisVersion = productName(info), info["redis_version"]
	f.Version = cmp.Or(info[f.Server+"_version"], f.RedisVersion)
	f.UptimeS, _ = strconv.ParseInt(info["uptime_in_seconds"], 10, 64)
	f.Loading = isLoading(info)
	if f.Loading {
		return
	}
	for _, field := range []string{"uptime_in_seconds", "connected_slaves", "maxmemory"} {
		if _, err := strconv.ParseInt(info[field], 10, 64); err != nil && f.RefusedInfo == "" {
			f.Unreported = append(f.Unreported, field)
		}
	}
	f.RunID, f.ReplicationID = info["run_id"], peerFromInfo(info).ReplicationID
	f.Role = info["role"]
	if f.Role == "slave" {
		f.Role = "replica"
	}
	if isSentinel(info) {
		f.Role = "sentinel"
	}
	f.Cluster = isClusterMode(info)
	f.Replicas, _ = strconv.Atoi(info["connected_slaves"])
	f.NeedsReplicas = needsReplicas(info)
	f.MaxMemory, _ = strconv.ParseInt(info["maxmemory"], 10, 64)
	f.MaxMemoryPolicy = info["maxmemory_policy"]
	f.Persistence.LastSave = info["rdb_last_bgsave_status"]
	switch info["aof_enabled"] {
	case "0":
		f.Persistence.AppendOnly = "no"
	case "1":
		f.Persistence.AppendOnly = "yes"
		f.Persistence.LastAppend = info["aof_last_write_status"]
		f.Persistence.LastRewrite = info["aof_last_bgrewrite_status"]
	}
}

// isLoading reports whether the server is still loading its data. The rest of info is provisional
// then: aof_enabled is 0 while the append-only file is read, and replication IDs are not restored.
func isLoading(info map[string]string) bool { return info["loading"] == "1" }

// A loadingError reports that a node is loading its data. It holds the fields of the node's INFO, and
// wraps the reply that the node would give to a lock command.
type loadingError struct{ info map[string]string }

func (e loadingError) Error() string { return e.Unwrap().Error() }

func (loadingError) Unwrap() error { return rediserr.Error("LOADING the node is loading its data") }

// LoadingFacts returns what is known of a node if err shows that it is loading its data, or nil.
func LoadingFacts(err error) *node.Facts {
	loading, ok := errors.AsType[loadingError](err)
	if !ok {
		return nil
	}
	f := new(node.Facts)
	readInfo(f, loading.info)
	return f
}
