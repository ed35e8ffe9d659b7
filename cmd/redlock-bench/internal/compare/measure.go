package compare

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"slices"
	"time"

	"github.com/quorumlock/quorumlock/cmd/internal/cli"
	"github.com/quorumlock/quorumlock/cmd/redlock-bench/internal/cluster"
	"github.com/quorumlock/quorumlock/cmd/redlock-bench/internal/load"
	"github.com/quorumlock/quorumlock/cmd/redlock-bench/internal/peer"
	"github.com/quorumlock/quorumlock/internal/harness/nodes"
)

// MeasureName is the name under which the program must register MeasureCommand. Command runs each
// measurement in a child process with this argument. It is not meant for users.
const MeasureName = "measure"

// A task describes one measurement for a child process to run.
type task struct {
	scenario
	Who  string    // name of the library to measure
	Site peer.Site // the nodes and settings with which to open the library
	PIDs []int     // server process IDs, if this program spawned the servers
}

// A taskResult is the output of a child process: either results or an error message.
type taskResult struct {
	Figures *figures // the measurement's results; nil if it failed
	Error   string   // why the measurement failed; "" on success
}

const (
	// stopTimeout limits the wait for in-flight calls, and then for Close, at the end of a measurement.
	stopTimeout = 3 * time.Second
	// settleTime is how long nodes have to apply the last releases before leftover keys are counted.
	settleTime = 300 * time.Millisecond
)

// MeasureCommand reads one task from standard input, measures it and writes the result
// to standard output as JSON.
func MeasureCommand(args []string, c cli.Console) (int, error) {
	ctx, cancel := context.WithCancel(context.Background())
	defer cancel()
	go cli.HandleSignals(c.Signals, cancel, os.Exit, c.Stderr)
	var t task
	if err := json.NewDecoder(os.Stdin).Decode(&t); err != nil {
		return 0, errors.New("measure is an internal command: use compare instead")
	}
	go func() { // stop when the parent exits, which closes standard input
		json.NewDecoder(os.Stdin).Decode(new(any))
		cancel()
	}()
	f, err := t.measure(ctx)
	a := taskResult{Figures: &f}
	if err != nil {
		a = taskResult{Error: err.Error()}
	}
	if json.NewEncoder(c.Stdout).Encode(a) != nil || err != nil {
		return cli.ExitFailure, nil
	}
	return cli.ExitOK, nil
}

// measure runs the task. If ctx is canceled, it stops early and returns an error.
func (t task) measure(ctx context.Context) (f figures, err error) {
	lock, known := peer.Named(t.Who)
	if !known {
		return f, fmt.Errorf("unknown lock library %q", t.Who)
	}
	if lock.Single { // measure the resource usage of only the one server in use
		t.Site.URLs, t.PIDs = t.Site.URLs[:1], t.PIDs[:min(1, len(t.PIDs))]
	}
	m := meter{pids: t.PIDs, down: t.Site.Down}
	for _, u := range t.Site.URLs {
		d, err := cluster.NewClient(u, t.Site.Certificates)
		if err != nil {
			return f, err
		}
		defer d.Close()
		m.servers = append(m.servers, d)
	}
	var lockers []peer.Locker
	switch t.Mode {
	case modeAlive:
		lockers, f, err = t.keepAlive(ctx, lock, m)
	case modeIdle:
		lockers, f, err = t.holdIdle(ctx, lock)
	default:
		for i := range max(1, t.Lockers) + min(1, t.Beside) { // an extra locker holds the key that the t.Beside workers wait for
			site := t.Site
			if i == max(1, t.Lockers) {
				site.PoolSize = 0 // the extra locker makes one call at a time
			}
			l, err := lock.Open(site)
			if err != nil {
				return f, err
			}
			lockers = append(lockers, l)
		}
		if t.Mode == modeWakeUp {
			f, err = t.measureWakeUp(ctx, lockers)
		} else {
			f, err = t.underLoad(ctx, lockers, m)
		}
	}
	if err == nil {
		time.Sleep(settleTime)
		f.Left = t.countLeftovers(ctx, m)
	}
	// A Close error does not invalidate the results. A Close that hangs is
	// abandoned, since the process is about to exit.
	closed := make(chan error, 1)
	go func() { closed <- load.CloseAll(ctx, lockers) }()
	select {
	case complaint := <-closed:
		if complaint != nil {
			f.Closing = complaint.Error()
		}
	case <-time.After(stopTimeout):
		f.Closing = "close timed out"
	}
	return f, err
}

// countLeftovers returns the number of lock keys that a measurement left behind on the servers. It skips
// servers that the fault mode killed, and returns nil if another server is down or a scan fails.
func (t task) countLeftovers(ctx context.Context, m meter) *int {
	count := 0
	for i, d := range m.servers {
		if t.Act == nodes.Kill && i < t.Nodes {
			continue
		}
		if slices.Contains(m.down, i) {
			return nil
		}
		locks, _, err := cluster.Keys(ctx, d, t.Site.Prefix)
		if err != nil {
			return nil
		}
		count += len(locks)
	}
	return &count
}

// underLoad runs the acquire-release workload and summarizes the cycles that
// end within the measured period. It also injects the task's fault, if any.
func (t task) underLoad(ctx context.Context, lockers []peer.Locker, m meter) (f figures, err error) {
	l := load.Config{Name: t.Mode, Lockers: lockers, Workers: t.Workers, Seed: 1, Hold: t.Hold, Keys: load.DistinctKeys}
	oneKey := t.Mode == modeContended || t.Mode == modeWaiting
	if oneKey {
		l.Keys = func(int) []string { return []string{"shared"} }
	}
	epoch := time.Now()
	if t.Beside > 0 {
		last := len(lockers) - 1
		l.Lockers = lockers[:last]
		_, end, err := load.Config{Lockers: l.Lockers, Workers: t.Beside, FirstID: t.Workers}.StartBlocked(ctx, lockers[last], epoch)
		if err != nil {
			return f, err
		}
		defer end()
	}
	c := l.Start(ctx, epoch)
	if t.Mode == modeWaiting {
		awaitFirstRound(ctx, c)
	}
	c.Sleep(t.WarmUp)
	resume := func() error { return nil }
	if t.Stopped > 0 {
		if m, resume, err = t.suspendNodes(ctx, m); err != nil {
			err = errors.Join(err, resume())
			c.Stop(stopTimeout)
			return f, err
		}
	}
	from := m.begin(ctx, c)
	c.Sleep(t.Length)
	to := m.readLocal(c)
	waiting := c.InFlight()
	to.servers = m.serversAfter(ctx)
	if t.Act != "" {
		f.Fault, err = t.throughFault(c, from.at, to.at)
	}
	err = errors.Join(err, resume())
	f.Cut = c.Stop(stopTimeout)

	took := to.at - from.at
	x := load.Summarize(c.Between(from.at, to.at))
	f.Seconds, f.Cycles, f.Rate, f.Failed = took.Seconds(), x.OK, float64(x.OK)/took.Seconds(), x.Failed
	f.Acquire, f.Release, f.Cycle = x.Acquire.Latency(), x.Release.Latency(), x.Cycle.Latency()
	f.Others = othersOf(from, to)
	if t.Act == "" {
		f.Cost = costOf(from, to, x.OK)
	}
	for _, e := range c.FirstErrors() {
		f.FirstError = cmp.Or(f.FirstError, e)
	}
	if oneKey {
		var handovers int64
		f.Contended, handovers = fairness(c, waiting, from.at, to.at)
		f.Contended["utilization"] = utilization(c, from.at, to.at)
		f.Contended["max_overtaken"] = maxOvertaken(c, c.InFlight(), from.at, to.at)
		if commands, is := costOf(from, to, handovers)["server_commands"]; is && t.Workers > 1 {
			f.Contended["commands_per_handover"] = commands
		}
	}
	f.Overlaps = len(c.History().Judge().Overlaps)
	return f, errors.Join(err, ctx.Err())
}

// fairness measures how evenly the workers shared one key in [from, to), and counts the handovers.
// The acquires in waiting, which were still in flight at the end, count with their duration so far.
func fairness(c *load.Pool, waiting []load.Call, from, to time.Duration) (f part, handovers int64) {
	type turn struct {
		worker int
		at     time.Duration
	}
	var turns []turn
	waits := load.NewDurations()
	for w, x := range c.Between(from, load.Forever) {
		if x.Acquired >= from && x.Acquired < to {
			turns = append(turns, turn{w, x.Acquired})
			waits.Add(x.Acquired - x.Called)
		}
	}
	for _, call := range waiting {
		if !call.Releasing {
			waits.Add(to - max(call.Began, from))
		}
	}
	slices.SortFunc(turns, func(a, b turn) int { return cmp.Compare(a.at, b.at) })
	shares := make([]int64, c.Workers)
	for i, t := range turns {
		if i == 0 || turns[i-1].worker != t.worker {
			shares[t.worker]++
			handovers++
		}
	}
	slices.SortFunc(shares, func(a, b int64) int { return cmp.Compare(b, a) })
	f = part{"handovers": handovers, "handovers_per_s": float64(handovers) / (to - from).Seconds(), "jain": jain(shares), "shares": shares}
	if l := waits.Latency(); l != nil {
		f["wait_p50_us"], f["wait_p99_us"], f["longest_wait_us"], f["longest_over_median_wait"] = l.P50, l.P99, l.Max, l.Max/max(l.P50, 1)
	}
	return f, handovers
}

// jain returns Jain's fairness index: 1 if all n shares are equal, 1/n if only
// one is nonzero, and 0 if all are zero. (R. Jain, D. Chiu, W. Hawe, "A
// quantitative measure of fairness and discrimination", 1984.)
func jain(shares []int64) float64 {
	var sum, squares float64
	for _, s := range shares {
		sum += float64(s)
		squares += float64(s) * float64(s)
	}
	if squares == 0 {
		return 0
	}
	return sum * sum / (float64(len(shares)) * squares)
}
