package redisnode

import (
	"context"
	"math"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/quorumlock/quorumlock/clock"
	"github.com/quorumlock/quorumlock/redlock/internal/rediserr"
	"github.com/quorumlock/quorumlock/redlock/internal/redisfacts"
	"github.com/quorumlock/quorumlock/redlock/node"
)

// Facts queries the server's settings, state and clock, and tests permissions on the unused key.
func (c *redisConn) Facts(ctx context.Context, key string, clk clock.Clock) (*node.Facts, error) {
	return c.queryFacts(ctx, c.keys.tagKey(key), clk, nil)
}

// queryFacts queries the server's settings, state and clock, and tests permissions on key, which must
// have any shard's hash tag. It reports the commands in known as rejected without sending them.
func (c *redisConn) queryFacts(ctx context.Context, key string, clk clock.Clock, known rejections) (*node.Facts, error) {
	c.clientMu.Lock()
	defer c.clientMu.Unlock()
	f := &node.Facts{Discovery: c.discovery}
	if c.keys.IsShard() {
		f.Slot, f.Master = c.keys.Slot, c.addr
	}
	err := c.queryInfo(ctx, known, f)
	if err == nil {
		err = c.queryTime(ctx, key, clk, known, f)
	}
	if err != nil {
		return nil, err
	}
	// This must be last: go-redis drops the connection after a rejected write.
	switch err := c.checkPermissions(ctx, key, known, f); {
	case err != nil && c.peer.Replica: // ElastiCache disconnects a client that writes to a replica
		f.RefusedWrites = err.Error()
	case err != nil:
		return nil, err
	}
	return f, nil
}

// settings lists the parameters to read with CONFIG GET.
var settings = []string{"appendonly", "appendfsync", "no-appendfsync-on-rewrite", "save"}

// failoverSettings lists the parameters to read in addition on a server with a marker.
var failoverSettings = []string{"min-replicas-max-lag", "cluster-node-timeout"}

// coverageSetting is read in addition on a shard.
const coverageSetting = "cluster-require-full-coverage"

// queryInfo fills in f from INFO, CLUSTER INFO and CONFIG GET.
func (c *redisConn) queryInfo(ctx context.Context, known rejections, f *node.Facts) error {
	pipe := c.conn.Pipeline()
	info := pipe.Info(ctx)
	var cluster *redis.StringCmd
	if c.peer.ClusterNodes != 0 { // other servers reply with an error
		cluster = pipe.ClusterInfo(ctx)
	}
	var section *redis.StringCmd
	if c.peer.ID == 0 && c.peer.RunID != "" && !c.bestEffort { // as behind Codis
		section = pipe.Info(ctx, "replication")
	}
	config := make(map[string]*redis.MapStringStringCmd)
	if !known.has("config|get") {
		names := settings
		if c.marked {
			names = slices.Concat(settings, failoverSettings)
		}
		if c.keys.IsShard() {
			names = slices.Concat(names, []string{coverageSetting})
		}
		for _, s := range names { // before Redis 7, CONFIG GET accepts only one parameter
			config[s] = pipe.ConfigGet(ctx, s)
		}
	}
	if _, err := pipe.Exec(ctx); err != nil && !rediserr.Is(err) {
		return err
	}
	if err := notReadyError(info.Err()); err != nil {
		return err
	}
	if err := info.Err(); err != nil {
		f.RefusedInfo = err.Error()
		recordRejection(f, "info", rediserr.Of(err))
	}
	infoFields := parseInfo(info.Val())
	if isLoading(infoFields) {
		return loadingError{infoFields}
	}
	readInfo(f, infoFields)
	if section != nil && redis.HasErrorPrefix(section.Err(), "backend server ") { // Codis takes the section for an address
		f.Unreported = append(f.Unreported, redisfacts.OtherShards)
	}
	if cluster != nil {
		recordRejection(f, "cluster|info", rediserr.Of(cluster.Err()))
		fields, err := c.parseClusterInfo(ctx, cluster.Val())
		if err != nil {
			return err
		}
		f.ClusterNodes, _ = strconv.Atoi(fields["cluster_known_nodes"])
		f.ClusterShards, _ = strconv.Atoi(fields["cluster_size"])
	}
	set := make(map[string]string)
	recordRejection(f, "config|get", known["config|get"])
	for s, reply := range config {
		recordRejection(f, "config|get", rediserr.Of(reply.Err()))
		value, found := reply.Val()[s]
		if s == "save" && found && value == "" {
			value = "no"
		}
		set[s] = value
	}
	readConfig(f, set)
	return c.queryAbsentReplicas(ctx, f)
}

// parseClusterInfo returns the fields of a reply to CLUSTER INFO. If cluster_size may be outdated, it
// takes that from CLUSTER SLOTS if it can. A master counts the shards only 2 s after its start, and Redis
// does not count them again after an atomic slot migration.
func (c *redisConn) parseClusterInfo(ctx context.Context, reply string) (map[string]string, error) {
	fields := parseInfo(reply)
	mayHaveGrown := fields["cluster_size"] == "1" && fields["cluster_known_nodes"] != "1"
	if fields["cluster_state"] != "fail" && !mayHaveGrown {
		return fields, nil
	}
	//lint:ignore SA1019 Redis 6.2 has no CLUSTER SHARDS.
	slots, err := c.conn.ClusterSlots(ctx).Result()
	if rediserr.Is(err) {
		return fields, nil
	}
	masters := make(map[string]bool)
	for _, slot := range slots {
		if len(slot.Nodes) > 0 {
			masters[slot.Nodes[0].ID] = true
		}
	}
	if len(masters) > 0 {
		fields["cluster_size"] = strconv.Itoa(len(masters))
	}
	return fields, err
}

// queryAbsentReplicas records in f whether the master of a cluster's only shard may be cut off from
// all its replicas. It needs CLUSTER NODES, because the other members may be masters without slots.
func (c *redisConn) queryAbsentReplicas(ctx context.Context, f *node.Facts) error {
	unclear := f.ClusterShards == 1 && f.ClusterNodes > 1 && f.Replicas == 0 && !c.peer.Replica
	if !unclear || !c.marked {
		return nil
	}
	members, err := c.conn.ClusterNodes(ctx).Result()
	if err != nil && !rediserr.Is(err) {
		return err
	}
	if rediserr.RejectsCommand(err) {
		recordRejection(f, "cluster|nodes", rediserr.Of(err))
	} else if listsOwnReplica(members) {
		f.Unreported = append(f.Unreported, redisfacts.AbsentReplicas)
	}
	return nil
}

// listsOwnReplica reports whether a reply to CLUSTER NODES has a replica of its sender.
func listsOwnReplica(members string) bool {
	for line := range strings.Lines(members) {
		// A line has a member's ID, address, flags and master's ID.
		if fields := strings.Fields(line); len(fields) > 2 && strings.Contains(fields[2], "myself") {
			return strings.Contains(members, " "+fields[0]+" ")
		}
	}
	return true // unknown
}

// readConfig fills in f from the results of CONFIG GET. For appendonly, INFO takes precedence,
// because it reports the actual rather than the configured state.
func readConfig(f *node.Facts, set map[string]string) {
	p := &f.Persistence
	if p.AppendOnly == "" {
		p.AppendOnly = set["appendonly"]
	}
	p.AppendFsync = set["appendfsync"]
	p.NoFsyncOnRewrite = set["no-appendfsync-on-rewrite"]
	p.Save = set["save"]
	f.FullCoverage = set[coverageSetting]
	timesOut := f.ClusterNodes > 1 && redisfacts.StopsInMinority(f)
	if ms, err := strconv.Atoi(set["cluster-node-timeout"]); err == nil && timesOut {
		f.IsolationS = float64(ms) / 1000
	} else if lag, err := strconv.Atoi(set["min-replicas-max-lag"]); err == nil && f.NeedsReplicas {
		f.IsolationS = float64(lag) + redisfacts.ReplicaCheckDelay.Seconds()
	}
}

// recordRejection records command in f if r shows that it is denied or unknown.
func recordRejection(f *node.Facts, command string, r rediserr.Kind) {
	rejected := r == rediserr.Command || r == rediserr.Unknown
	if !rejected || slices.Contains(f.Refused, command) {
		return
	}
	f.Refused = append(f.Refused, command)
	if r == rediserr.Unknown {
		f.Unknown = append(f.Unknown, command)
	}
}

// timeSamples is the number of TIME calls per audit, enough that one of them is
// likely to be free of delays.
const timeSamples = 5

// queryTime records in f the round-trip time and the node's clock offset, using the fastest sample.
// If the node rejects TIME, it measures only the round trip, with PTTL on key.
func (c *redisConn) queryTime(ctx context.Context, key string, clk clock.Clock, known rejections, f *node.Facts) error {
	recordRejection(f, "time", known["time"])
	best := time.Duration(math.MaxInt64)
	for range timeSamples {
		var nodeTime time.Time
		var err error
		before := clk.Now()
		if slices.Contains(f.Refused, "time") {
			err = c.conn.PTTL(ctx, key).Err()
		} else {
			nodeTime, err = c.conn.Time(ctx).Result()
			recordRejection(f, "time", rediserr.Of(err))
		}
		if err != nil && !rediserr.Is(err) {
			return err
		}
		took := clk.Now().Lower(before)
		if took >= best {
			continue
		}
		best = took
		f.RoundTripMS = toMillis(took)
		if !nodeTime.IsZero() {
			f.Clock = clockFacts(before.Wall(), took, nodeTime)
		}
	}
	return nil
}

// clockFacts estimates a node's clock offset from the send time, duration and result of a TIME call.
// The node read its clock during the call, so the error is at most half the duration.
func clockFacts(sent time.Time, took time.Duration, nodeTime time.Time) *node.ClockFacts {
	return &node.ClockFacts{
		AheadMS:  toMillis(nodeTime.Sub(sent.Add(took / 2))),
		WithinMS: toMillis(took / 2),
	}
}

// toMillis returns d in milliseconds, rounded to the microsecond.
func toMillis(d time.Duration) float64 {
	return float64(d.Round(time.Microsecond)) / float64(time.Millisecond)
}
