package cluster

import (
	"context"
	"errors"
	"strconv"
	"time"

	"github.com/quorumlock/quorumlock/cmd/internal/cli"
)

// A CPUTime is the CPU time that a server process has used. The zero CPUTime is unknown.
type CPUTime struct {
	runID   string  // the server's run_id, which identifies the process
	seconds float64 // user and system time together
}

// Since returns the CPU time between an earlier reading and t. It returns false if either
// is unknown, or if they come from different processes.
func (t CPUTime) Since(earlier CPUTime) (time.Duration, bool) {
	known := earlier.seconds > 0 && t.seconds >= earlier.seconds && t.runID == earlier.runID
	return time.Duration((t.seconds - earlier.seconds) * float64(time.Second)), known
}

// ReadCPU returns the CPU time of each node's master, according to INFO. It skips the nodes
// whose inspection failed in found, because they may hang.
func (c *Cluster) ReadCPU(ctx context.Context, found []NodeState, prefix string) []CPUTime {
	ctx, cancel := context.WithTimeout(ctx, ConnectTimeout)
	defer cancel()
	all := cli.ListNodes(c.URLs)
	times := make([]CPUTime, len(all))
	cli.FanOut(len(all), func(i int) (err error) {
		if found[i].Err == nil {
			times[i], err = c.readCPU(ctx, all[i], prefix)
		}
		return err
	})
	return times
}

// readCPU returns the CPU time of n's master, which in a Redis Cluster is the one that serves prefix.
func (c *Cluster) readCPU(ctx context.Context, n cli.Node, prefix string) (CPUTime, error) {
	d, err := c.NewMasterClient(ctx, n, prefix)
	if err != nil {
		return CPUTime{}, err
	}
	defer d.Close()
	fields, err := d.Fields(ctx, "default")
	if err != nil {
		return CPUTime{}, err
	}
	system, systemErr := strconv.ParseFloat(fields["used_cpu_sys"], 64)
	user, userErr := strconv.ParseFloat(fields["used_cpu_user"], 64)
	if err := errors.Join(systemErr, userErr); err != nil {
		return CPUTime{}, err
	}
	return CPUTime{fields["run_id"], system + user}, nil
}
