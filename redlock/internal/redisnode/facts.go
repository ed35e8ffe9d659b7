package redisnode

import (
	"cmp"
	"context"
	"math"
	"slices"
	"strconv"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/quorumlock/quorumlock/clock"
	"github.com/quorumlock/quorumlock/redlock/internal/rediserr"
	"github.com/quorumlock/quorumlock/redlock/node"
)

// Facts implements [node.Conn].
func (c *redisConn) Facts(ctx context.Context, key string, clk clock.Clock) (*node.Facts, error) {
	c.calling.Lock()
	defer c.calling.Unlock()
	f := &node.Facts{}
	err := c.queryInfo(ctx, f)
	if err == nil {
		err = c.queryTime(ctx, clk, f)
	}
	if err == nil { // must be last: go-redis drops the connection after a rejected write
		err = c.probePermissions(ctx, key, f)
	}
	if err != nil {
		return nil, err
	}
	return f, nil
}

// settings lists the parameters to read with CONFIG GET.
var settings = []string{"appendonly", "appendfsync", "no-appendfsync-on-rewrite", "save"}

// queryInfo fills in f from INFO, CLUSTER INFO and CONFIG GET.
func (c *redisConn) queryInfo(ctx context.Context, f *node.Facts) error {
	pipe := c.conn.Pipeline()
	info := pipe.Info(ctx)
	cluster := pipe.ClusterInfo(ctx)
	var config []*redis.MapStringStringCmd
	for _, s := range settings { // before Redis 7, CONFIG GET accepts only one parameter
		config = append(config, pipe.ConfigGet(ctx, s))
	}
	if _, err := pipe.Exec(ctx); err != nil && !rediserr.Is(err) {
		return err
	}
	if err := notReadyError(info.Err()); err != nil {
		return err
	}
	if err := info.Err(); err != nil {
		f.RefusedInfo = err.Error()
		recordRejection(f, "info", err)
	}
	readInfo(f, parseInfo(info.Val()))
	if f.Cluster {
		recordRejection(f, "cluster|info", cluster.Err())
		f.ClusterNodes, _ = strconv.Atoi(parseInfo(cluster.Val())["cluster_known_nodes"])
	}
	set := make(map[string]string)
	for i, s := range settings {
		recordRejection(f, "config|get", config[i].Err())
		value, known := config[i].Val()[s]
		if s == "save" && known && value == "" {
			value = "no"
		}
		set[s] = value
	}
	readConfig(f, set)
	return nil
}

// readInfo fills in f from the fields of INFO.
func readInfo(f *node.Facts, info map[string]string) {
	f.Server, f.RedisVersion = "redis", info["redis_version"]
	f.Version = f.RedisVersion
	if name := info["server_name"]; name != "" && name != "redis" {
		f.Server, f.Version = name, info[name+"_version"]
	}
	if f.Version == "" {
		f.Server = ""
	}
	f.RunID = info["run_id"]
	f.UptimeS, _ = strconv.ParseInt(info["uptime_in_seconds"], 10, 64)
	if f.Role = info["role"]; f.Role == "slave" {
		f.Role = "replica"
	}
	if cmp.Or(info["redis_mode"], info["server_mode"]) == "sentinel" {
		f.Role = "sentinel"
	}
	f.Cluster = isClusterMode(info)
	f.Loading = info["loading"] == "1"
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

// readConfig fills in f from the results of CONFIG GET. For appendonly, INFO
// takes precedence because it reports the actual rather than the configured
// state.
func readConfig(f *node.Facts, set map[string]string) {
	p := &f.Persistence
	if p.AppendOnly == "" {
		p.AppendOnly = set["appendonly"]
	}
	p.AppendFsync = set["appendfsync"]
	p.NoFsyncOnRewrite = set["no-appendfsync-on-rewrite"]
	p.Save = set["save"]
}

// recordRejection records command in f if err shows that it is denied or
// unknown.
func recordRejection(f *node.Facts, command string, err error) {
	r := rediserr.Of(err)
	if r != rediserr.Command && r != rediserr.Unknown || slices.Contains(f.Refused, command) {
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

// queryTime measures the round-trip time and the node's clock offset, using the
// fastest sample.
func (c *redisConn) queryTime(ctx context.Context, clk clock.Clock, f *node.Facts) error {
	best := time.Duration(math.MaxInt64)
	for range timeSamples {
		before := clk.Now()
		its, err := c.conn.Time(ctx).Result()
		if err != nil && !rediserr.Is(err) {
			return err
		}
		took := clk.Now().Lower(before)
		if took >= best {
			continue
		}
		best = took
		f.RoundTripMS = toMillis(took)
		if err == nil {
			f.Clock = clockFacts(before.Wall(), took, its)
		}
		recordRejection(f, "time", err)
	}
	return nil
}

// clockFacts estimates a node's clock offset from the send time, duration and
// result of a TIME call. The node read its clock at some point during the call,
// so the error is at most half the duration.
func clockFacts(sent time.Time, took time.Duration, its time.Time) *node.ClockFacts {
	return &node.ClockFacts{
		AheadMS:  toMillis(its.Sub(sent.Add(took / 2))),
		WithinMS: toMillis(took / 2),
	}
}

// toMillis returns d in milliseconds, rounded to the microsecond.
func toMillis(d time.Duration) float64 {
	return float64(d.Round(time.Microsecond)) / float64(time.Millisecond)
}
