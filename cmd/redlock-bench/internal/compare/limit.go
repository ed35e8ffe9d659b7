package compare

import (
	"bytes"
	"context"
	"encoding/csv"
	"errors"
	"fmt"
	"math"
	"net/url"
	"os/exec"
	"strconv"
	"time"

	"github.com/quorumlock/quorumlock/cmd/internal/cli"
	"github.com/quorumlock/quorumlock/cmd/redlock-bench/internal/cluster"
	"github.com/quorumlock/quorumlock/cmd/redlock-bench/internal/load"
)

// benchmark is the name of the tool that measures the servers' throughput limit.
const benchmark = "redis-benchmark"

// benchmarkGrace is how long redis-benchmark may run beyond its expected duration. Tests shorten it.
var benchmarkGrace = childGrace

// releaseScript is the standard compare-and-delete script of a single-node lock.
const releaseScript = "if redis.call('GET', KEYS[1]) == ARGV[1] then return redis.call('DEL', KEYS[1]) end return 0"

// measureLimit runs redis-benchmark on sc.Nodes nodes in parallel and returns the
// cycle rate of the slowest. A cycle is one SET and one release script.
func (sc scenario) measureLimit(ctx context.Context, c *cluster.Cluster, prefix string) (f figures, err error) {
	program, err := exec.LookPath(benchmark)
	if err != nil {
		program, err = exec.LookPath("valkey-benchmark")
	}
	if err != nil {
		return f, errors.New("neither redis-benchmark nor valkey-benchmark is installed")
	}
	key := prefix + "__rand_int__"
	began := time.Now()
	slowest := make([]float64, sc.Nodes)
	err = load.Parallel(sc.Nodes, func(i int) error {
		for _, command := range [][]string{{"SET", key, "token", "NX", "PX", "1000"}, {"EVAL", releaseScript, "1", key, "token"}} {
			rate, err := sc.commandRate(ctx, program, c.URLs[i], command)
			if err != nil {
				return err
			}
			slowest[i] += 1 / rate
		}
		return nil
	})
	if err != nil {
		return f, err
	}
	for _, each := range slowest {
		if rate := 1 / each; f.Rate == 0 || rate < f.Rate {
			f.Rate = rate
		}
	}
	f.Seconds = time.Since(began).Seconds()
	f.Cycles = int64(f.Rate * f.Seconds)
	return f, nil
}

// commandRate returns a node's throughput for command in requests per second. It increases the
// number of requests until a run lasts at least a quarter of sc.Length.
func (sc scenario) commandRate(ctx context.Context, program, nodeURL string, command []string) (float64, error) {
	u, err := url.Parse(nodeURL)
	if err != nil || u.Scheme != "redis" || u.User != nil || u.Port() == "" {
		return 0, fmt.Errorf("cannot run %s on %s: want redis://HOST:PORT without credentials", benchmark, cli.RedactURL(nodeURL))
	}
	for n := 1000; ; n *= 8 {
		args := []string{
			"-h", u.Hostname(), "-p", u.Port(), "-r", "100000", "--csv", "-n", strconv.Itoa(n),
			"-c", strconv.Itoa(min(sc.Workers, 4)), "-P", strconv.Itoa(max(1, sc.Workers/4)),
		}
		began := time.Now()
		out, err := sc.runBenchmark(ctx, program, append(args, command...))
		if err != nil {
			return 0, err
		}
		rate, ok := parseRate(out)
		if !ok {
			return 0, fmt.Errorf("%s: unexpected output %.100q", benchmark, out)
		}
		if time.Since(began) >= sc.Length/4 {
			return rate, nil
		}
	}
}

// runBenchmark runs redis-benchmark, which has no timeout of its own, and returns
// its output. If it takes too long, the error wraps errHung.
func (sc scenario) runBenchmark(ctx context.Context, program string, args []string) ([]byte, error) {
	limit := 4*sc.Length + benchmarkGrace // at a steady rate, a run lasts up to 2*sc.Length
	ctx, cancel := context.WithTimeoutCause(ctx, limit, errHung)
	defer cancel()
	out, err := exec.CommandContext(ctx, program, args...).Output()
	if err == nil {
		return out, nil
	}
	if context.Cause(ctx) == errHung {
		return nil, fmt.Errorf("%w: %s timed out after %v", errHung, benchmark, limit)
	}
	return nil, fmt.Errorf("%s: %w", benchmark, err)
}

// parseRate returns the requests per second in redis-benchmark's CSV output, and
// reports whether it found a positive, finite number.
func parseRate(out []byte) (rate float64, ok bool) {
	lines, err := csv.NewReader(bytes.NewReader(out)).ReadAll()
	if err != nil || len(lines) == 0 || len(lines[len(lines)-1]) < 2 {
		return 0, false
	}
	rate, err = strconv.ParseFloat(lines[len(lines)-1][1], 64)
	return rate, err == nil && rate > 0 && !math.IsInf(rate, 1)
}
