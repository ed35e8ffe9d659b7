package node

// Facts holds the properties of a node that an audit queries or measures.
// Fields that the node does not report have their zero value.
type Facts struct {
	// Server is the product name that the server reports, such as "redis" or "valkey".
	Server string `json:"server,omitempty"`
	// Version is the version of the server product.
	Version string `json:"version,omitempty"`
	// RedisVersion is the Redis version that the server claims compatibility with.
	RedisVersion string `json:"redis_version,omitempty"`

	// RunID identifies the server process. It changes with each restart.
	RunID string `json:"-"`
	// ReplicationID is the master_replid of a master that was promoted from a replica, or empty
	// if the server shows no promotion. An audit uses it to tell a failover from a restart.
	ReplicationID string `json:"-"`
	// UptimeS is the server's uptime in seconds, measured by its wall clock.
	UptimeS int64 `json:"uptime_s"`
	// Role is "master", "replica" or "sentinel".
	Role string `json:"role,omitempty"`
	// Cluster reports whether the node runs in cluster mode.
	Cluster bool `json:"cluster,omitempty"`
	// ClusterNodes is the number of cluster members that the node knows, including itself.
	ClusterNodes int `json:"cluster_nodes,omitempty"`
	// Discovery is "sentinel" or "cluster" if the client finds the master that way.
	Discovery string `json:"discovery,omitempty"`
	// Replicas is the number of replicas that are connected to the node.
	Replicas int `json:"replicas,omitempty"`
	// NeedsReplicas reports that the node rejects writes while too few replicas
	// are connected (min-replicas-to-write).
	NeedsReplicas bool `json:"needs_replicas,omitempty"`
	// IsolationS is how many seconds the node keeps accepting writes after it is cut
	// off from its replicas or its cluster, not counting time for which it is paused.
	// It is zero if unknown or unlimited, and is not queried with Config.BestEffort.
	IsolationS float64 `json:"isolation_s,omitempty"`
	// Loading reports that the node is loading its data set and rejects most
	// commands. Only its product, version and uptime are known then.
	Loading bool `json:"loading,omitempty"`
	// Unreported names what the node did not report, where zero would be a meaningful value too:
	//   - uptime_in_seconds, connected_slaves and maxmemory, if they are missing from INFO
	//   - disconnected_slaves, without Config.BestEffort, if the master of a cluster's only shard may have
	//     replicas, but none is connected
	//   - other_shards, without Config.BestEffort, if the node is behind Codis
	Unreported []string `json:"unreported,omitempty"`

	// MaxMemory is the node's memory limit in bytes, or zero for no limit.
	MaxMemory int64 `json:"maxmemory_bytes"`
	// MaxMemoryPolicy is the node's eviction policy, such as "noeviction".
	MaxMemoryPolicy string `json:"maxmemory_policy,omitempty"`
	// Persistence describes how the node saves its data to disk.
	Persistence Persistence `json:"persistence"`

	// RoundTripMS is the shortest of several measured round trips, in
	// milliseconds.
	RoundTripMS float64 `json:"round_trip_ms"`
	// Clock compares the node's TIME with the client's clock. It is nil if
	// unknown.
	Clock *ClockFacts `json:"clock,omitempty"`

	// Refused lists the tested commands that the node rejects for this user, in
	// ACL notation such as "client|kill".
	Refused []string `json:"refused,omitempty"`
	// Unknown lists the commands in Refused that the node does not recognize
	// for any user.
	Unknown []string `json:"unknown,omitempty"`
	// RefusedKey is the node's error message if it denies access to the audit's test key.
	RefusedKey string `json:"refused_key,omitempty"`
	// RefusedWrites is the node's error message if it currently rejects writes.
	RefusedWrites string `json:"refused_writes,omitempty"`
	// RefusedScripts holds the node's error message for each script that failed in
	// a dry run: "extend", "release" and "swap", "acquire" with Config.Fenced, "marker"
	// without Config.BestEffort, and "queue" and "notify" with Config.Fair. No script is tried
	// if the node rejects writes, the test key, or a command that scripts need.
	RefusedScripts map[string]string `json:"refused_scripts,omitempty"`
	// RefusedInfo is the node's error message if it rejects INFO.
	RefusedInfo string `json:"refused_info,omitempty"`
	// RefusedChannel and RefusedFlag report that the node denies access to the
	// notification channels or to the flag key of Config.Fair. They are tested only
	// with that setting, and the channels only if PUBLISH or SUBSCRIBE is allowed.
	RefusedChannel bool `json:"refused_channel,omitempty"`
	RefusedFlag    bool `json:"refused_flag,omitempty"` // the ACL denies the key that shows whether any lock has waiters

	// ClusterShards is the number of masters that serve hash slots in the node's cluster.
	ClusterShards int `json:"cluster_shards,omitempty"`
	// Slot is the hash slot of a node from redlock.FromShards, and zero for other nodes.
	Slot   int    `json:"slot,omitempty"`
	Master string `json:"master,omitempty"` // for a node from FromShards, the address of its hash slot's master
	// FullCoverage is the setting cluster-require-full-coverage of a node from redlock.FromShards:
	// "yes" if the whole cluster stops while any hash slot has no master, "no", or empty if unknown.
	FullCoverage string `json:"full_coverage,omitempty"`
}

// Persistence holds the settings and status of a node's snapshots and
// append-only file. Settings use the values of redis.conf. An empty field is
// unknown.
type Persistence struct {
	// AppendOnly is the appendonly setting: "yes" or "no".
	AppendOnly string `json:"appendonly,omitempty"`
	// AppendFsync is the appendfsync setting: "always", "everysec" or "no".
	AppendFsync string `json:"appendfsync,omitempty"`
	// NoFsyncOnRewrite is the no-appendfsync-on-rewrite setting: "yes" or "no".
	NoFsyncOnRewrite string `json:"no_appendfsync_on_rewrite,omitempty"`
	// Save is the snapshot schedule, or "no" if snapshots are disabled.
	Save string `json:"save,omitempty"`
	// LastSave is the status of the last snapshot: "ok" or "err".
	LastSave string `json:"last_save,omitempty"`
	// LastAppend is the status of the last write to the append-only file: "ok" or "err".
	LastAppend string `json:"last_append,omitempty"`
	// LastRewrite is the status of the last rewrite of the append-only file: "ok" or "err".
	LastRewrite string `json:"last_rewrite,omitempty"`
}

// ClockFacts holds the measured offset of a node's clock from another clock:
// the client's in [Facts.Clock], and the median in audit.NodeReport.ClockOffset.
type ClockFacts struct {
	// AheadMS is how far the node's clock is ahead, in milliseconds. It is
	// negative if the node's clock is behind.
	AheadMS float64 `json:"ahead_ms"`
	// WithinMS is the error bound of AheadMS, in milliseconds: half the round
	// trip to each node whose clock is compared.
	WithinMS float64 `json:"within_ms"`
}
