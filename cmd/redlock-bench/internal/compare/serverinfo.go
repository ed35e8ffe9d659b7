package compare

import (
	"context"
	"errors"
	"maps"
	"math"
	"slices"
	"strconv"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/quorumlock/quorumlock/cmd/redlock-bench/internal/cluster"
	"github.com/quorumlock/quorumlock/cmd/redlock-bench/internal/load"
	"github.com/quorumlock/quorumlock/internal/harness/nodes"
)

// recheckTimeout limits the wait for a server that was down before the measurement.
const recheckTimeout = 500 * time.Millisecond

// A serverInfo holds a server's INFO fields. It is nil if the server did not
// reply, and empty if it refused the command.
type serverInfo map[string]string

// readInfo returns the fields of the given INFO sections, which it queries in order.
func readInfo(ctx context.Context, d nodes.Direct, sections ...string) serverInfo {
	info := serverInfo{}
	for _, section := range sections {
		fields, err := d.Fields(ctx, section)
		if err != nil && !errors.As(err, new(redis.Error)) {
			return nil
		}
		maps.Copy(info, fields)
	}
	return info
}

// readServers calls read concurrently with each server's index and a timeout, and returns the INFO fields by index.
func (m meter) readServers(ctx context.Context, read func(ctx context.Context, i int) serverInfo) []serverInfo {
	all := make([]serverInfo, len(m.servers))
	load.Parallel(len(all), func(i int) error {
		timeout := cluster.ConnectTimeout
		if slices.Contains(m.down, i) {
			timeout = recheckTimeout
		}
		ctx, cancel := context.WithTimeout(ctx, timeout)
		defer cancel()
		all[i] = read(ctx, i)
		return nil
	})
	return all
}

// serversBefore returns the servers' counters at the start of a measured period.
func (m meter) serversBefore(ctx context.Context) []serverInfo {
	// Connect to all servers before reading any counter. Otherwise the counters of the healthy
	// servers would grow stale while a hung server is awaited.
	identities := m.readServers(ctx, func(ctx context.Context, i int) serverInfo {
		return readInfo(ctx, m.servers[i], "server")
	})
	return m.readServers(ctx, func(ctx context.Context, i int) serverInfo {
		info := identities[i]
		if info == nil {
			return nil
		}
		maps.Copy(info, readInfo(ctx, m.servers[i], "cpu"))
		stats := readInfo(ctx, m.servers[i], "stats")
		stats.countOwnQuery()
		maps.Copy(info, stats)
		return info
	})
}

// serversAfter returns the servers' counters at the end of a measured period.
func (m meter) serversAfter(ctx context.Context) []serverInfo {
	return m.readServers(ctx, func(ctx context.Context, i int) serverInfo {
		return readInfo(ctx, m.servers[i], "stats", "cpu", "server")
	})
}

// countOwnQuery adds the INFO command and its reply to the counters in info. The server counts them
// only after replying, so they would otherwise be charged to the measurement.
func (info serverInfo) countOwnQuery() {
	var size int64
	for name, value := range info {
		size += int64(len(name) + len(value) + len(":\r\n"))
	}
	for name, cost := range map[string]int64{"total_commands_processed": 1, "total_net_output_bytes": size} {
		if n, err := strconv.ParseInt(info[name], 10, 64); err == nil {
			info[name] = strconv.FormatInt(n+cost, 10)
		}
	}
}

// counter returns the named INFO field as a number, or NaN if it is missing or not a finite number.
func (info serverInfo) counter(name string) float64 {
	n, err := strconv.ParseFloat(info[name], 64)
	if err != nil || math.IsInf(n, 0) {
		return math.NaN()
	}
	return n
}

// growth returns the total increase of the named counters on all servers, except those that replied
// neither time. It returns unknown if nothing increased, or if the total would miss some work: a
// server replied only once, restarted, or lacks a counter.
func growth(from, to []serverInfo, names ...string) float64 {
	var total float64
	for i := range from {
		if from[i] == nil && to[i] == nil {
			continue
		}
		if from[i]["run_id"] != to[i]["run_id"] {
			return unknown
		}
		for _, name := range names {
			increase := to[i].counter(name) - from[i].counter(name)
			if math.IsNaN(increase) || increase < 0 {
				return unknown
			}
			total += increase
		}
	}
	if total == 0 {
		return unknown
	}
	return total
}
