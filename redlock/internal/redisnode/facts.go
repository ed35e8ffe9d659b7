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

// Facts implements Conn.
func (c *redisConn) Facts(ctx context.Context, key string, clk clock.Clock) (*node.Facts, error) {
	c.calling.Lock()
	defer c.calling.Unlock()
	f := &node.Facts{}
	err := c.queryInfo(ctx, f)
	if err == nil {
		err = c.queryTime(ctx, clk, f)
	}
	if err == nil { // last: after a refusal to write, go-redis gives the connection up
		err = c.probePermissions(ctx, key, f)
	}
	if err != nil {
		return nil, err
	}
	return f, nil
}

// settings are what CONFIG GET is asked for.
var settings = []string{"appendonly", "appendfsync", "no-appendfsync-on-rewrite", "save"}

// queryInfo has the node say what it is.
func (c *redisConn) queryInfo(ctx context.Context, f *node.Facts) error {
	pipe := c.conn.Pipeline()
	info := pipe.Info(ctx)
	cluster := pipe.ClusterInfo(ctx)
	var config []*redis.MapStringStringCmd
	for _, s := range settings { // before Redis 7, one call takes one name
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

// readInfo takes what stands in INFO.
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

// readConfig takes what CONFIG GET says. Of the append-only file INFO knows too,
// and better: whether there is one now, not whether there is to be one.
func readConfig(f *node.Facts, set map[string]string) {
	p := &f.Persistence
	if p.AppendOnly == "" {
		p.AppendOnly = set["appendonly"]
	}
	p.AppendFsync = set["appendfsync"]
	p.NoFsyncOnRewrite = set["no-appendfsync-on-rewrite"]
	p.Save = set["save"]
}

// recordRejection notes that the node does not run a command, if that is what err says.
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

// timings is how often a node is asked the time: of that many round trips one is
// likely to have met no delay.
const timeSamples = 5

// queryTime measures the round trip, and what the node's clock says.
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

// clockFacts are what it means that a node, asked at sent, said that it was its,
// and that this took so long: it looked at its clock some time in between.
func clockFacts(sent time.Time, took time.Duration, its time.Time) *node.ClockFacts {
	return &node.ClockFacts{
		AheadMS:  toMillis(its.Sub(sent.Add(took / 2))),
		WithinMS: toMillis(took / 2),
	}
}

// toMillis is d in milliseconds, to the microsecond.
func toMillis(d time.Duration) float64 {
	return float64(d.Round(time.Microsecond)) / float64(time.Millisecond)
}
