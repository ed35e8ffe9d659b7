package compare

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"time"

	"github.com/quorumlock/quorumlock/cmd/redlock-bench/internal/cluster"
	"github.com/quorumlock/quorumlock/cmd/redlock-bench/internal/load"
	"github.com/quorumlock/quorumlock/cmd/redlock-bench/internal/output"
	"github.com/quorumlock/quorumlock/cmd/redlock-bench/internal/peer"
	"github.com/quorumlock/quorumlock/internal/cli"
	"github.com/quorumlock/quorumlock/internal/harness/proc"
)

// A contest runs the measurements of a comparison.
type contest struct {
	compareSettings
	say io.Writer // receives progress messages

	measure func(ctx context.Context, t task) (figures, error)
}

// report checks the nodes, runs all measurements and summarizes them. If ctx is
// canceled while measuring, it returns partial results marked as interrupted.
func (c contest) report(ctx context.Context) (comparison, error) {
	r := comparison{Heading: output.NewHeading(), Settings: comparisonSettings{
		Nodes: c.nodes.Kind, Count: c.nodes.Count, Repetitions: c.reps, LengthS: c.length.Seconds(), Quick: c.quick,
		AllowUnidentified: c.allowUnidentified,
	}}
	for _, l := range c.peers {
		r.Rivals = append(r.Rivals, contestant{Lock: l, Version: peer.Version(l.Module)})
	}
	on, err := cluster.Start(ctx, c.nodes, false)
	if err != nil {
		return r, err
	}
	on.AllowUnidentified = c.allowUnidentified
	found := on.Inspect(ctx, load.NewKeyPrefix(c.nodes))
	err = cluster.CheckUsable(found)
	if ctx.Err() != nil {
		err = fmt.Errorf("interrupted during setup: %w", ctx.Err())
	}
	if err := errors.Join(err, on.Close()); err != nil {
		return r, err
	}
	for _, node := range found {
		if node.Err == nil {
			r.Server = cmp.Or(r.Server, node.Server)
		}
	}
	all, stopped := c.run(ctx)
	if stopped != nil {
		r.Stopped = stopped.Error()
	}
	r.Taken, r.OtherPool = c.choosePools(all)
	r.Interrupted, r.Took = ctx.Err() != nil, time.Since(r.Started).Seconds()
	r.Scenes = c.score(r.Taken)
	r.StrictCost = r.Taken.strictCosts(r.Scenes)
	if c.nodes.Kind != cli.KindEmbedded { // performance targets do not apply to embedded servers
		r.Aims = r.Taken.aims()
	}
	return r, nil
}

// A step is a planned measurement.
type step struct {
	scenario
	pool
	who        string
	repetition int
}

// title describes the step for a progress message.
func (s step) title() string {
	title := s.Title + ": " + titleOf(s.who)
	if s.Pool == poolLarger {
		title += fmt.Sprintf(", %d connections", s.PoolSize)
	}
	return title
}

// plan returns a step for each repetition, scenario, library and pool. The order
// of the libraries and of their pools rotates between repetitions.
func (s compareSettings) plan() (steps []step) {
	for rep := 1; rep <= s.reps; rep++ {
		for _, sc := range s.scenarios() {
			once := sc.Mode == modeAlive || sc.Mode == modeIdle // slow, and one run shows whether the client keeps up
			if once && rep > 1 {
				continue
			}
			for i := range sc.subjects {
				who := sc.subjects[(i+rep-1)%len(sc.subjects)]
				pools := s.pools(sc, who)
				for j := range pools {
					steps = append(steps, step{scenario: sc, pool: pools[(j+rep-1)%len(pools)], who: who, repetition: rep})
				}
			}
		}
	}
	return steps
}

// run takes the planned measurements. If ctx is canceled, it returns the
// completed ones. If a majority of the servers stays unavailable, it returns
// them with the cause.
func (c contest) run(ctx context.Context) (all measurements, stopped error) {
	steps := c.plan()
	began := time.Now()
	servers := probe(ctx, c.nodes)
	previous := servers
	for _, s := range steps {
		servers = servers.awaitRecovery(ctx, c.nodes, previous)
		previous = servers
		if ctx.Err() != nil {
			return all, nil
		}
		if err := servers.checkQuorum(); err != nil {
			return all, err
		}
		var t measurement
		t, servers = c.takeStep(ctx, s, servers)
		if ctx.Err() != nil {
			return all, nil // discard the interrupted measurement
		}
		said := output.Truncate(t.Error, 60)
		if t.Figures != nil {
			said = headline(t.Figures)
		}
		all = append(all, t)
		left := time.Since(began) / time.Duration(len(all)) * time.Duration(len(steps)-len(all))
		fmt.Fprint(c.say, cli.Wrap(fmt.Sprintf("%3d of %d, %v left: %s: %s\n",
			len(all), len(steps), left.Round(time.Second), s.title(), said)))
	}
	return all, nil
}

// takeStep measures s and returns the servers' health afterward. The measurement
// fails if servers that it needs are unavailable before or after it.
func (c contest) takeStep(ctx context.Context, s step, before health) (t measurement, after health) {
	t = measurement{Scene: s.Name, Who: s.who, Repetition: s.repetition, pool: s.pool}
	if err := before.checkStep(s); err != nil {
		t.Error, t.NodesDown = err.Error(), nodesDown(before, before)
		return t, before
	}
	prefix := load.NewKeyPrefix(c.nodes)
	f, err := c.runStep(ctx, s, prefix, before.down())

	ctx = context.WithoutCancel(ctx) // clean up after an interrupt too
	after = probe(ctx, c.nodes)
	c.deleteAuxiliary(ctx, prefix, after)
	t.NodesDown = nodesDown(before, after)
	if f.Overlaps == 0 { // an outage does not excuse an overlap
		err = cmp.Or(after.checkStep(s), err)
	}
	if err != nil {
		t.Error = err.Error()
		return t, after
	}
	t.Figures = &f
	return t, after
}

// deleteAuxiliary deletes the auxiliary keys under prefix from the available
// servers. It ignores errors, because those keys expire anyway.
func (c contest) deleteAuxiliary(ctx context.Context, prefix string, servers health) {
	available := c.nodes
	available.URLs = nil
	for i, err := range servers {
		if err == nil {
			available.URLs = append(available.URLs, c.nodes.URLs[i])
		}
	}
	if len(available.URLs) == 0 {
		return
	}
	ctx, cancel := context.WithTimeout(ctx, cleanupTimeout)
	defer cancel()
	on, err := cluster.Start(ctx, available, false)
	if err != nil {
		return
	}
	defer on.Close()
	on.AllowUnidentified = c.allowUnidentified
	on.DeleteAuxiliary(ctx, on.Inspect(ctx, prefix))
}

// headline formats the main result of a measurement for a progress message.
func headline(f *figures) string {
	if f.hung() {
		return "hung"
	}
	all := f.metrics()
	if during, is := all["faulty_cycles_per_s"]; is {
		return fmt.Sprintf("%.0f cycles/s, %.0f during the fault", f.Rate, during)
	}
	if cores, is := all["idle_cores"]; is {
		return fmt.Sprintf("%s cores, %.0f lost", formatMetric("idle_cores", &cores), all["lost_leases"])
	}
	if lag, is := all["lag_p50_ms"]; is {
		return formatMetric("lag_p50_ms", &lag) + " lag"
	}
	if handovers, is := all["handovers_per_s"]; is {
		return fmt.Sprintf("%.0f handovers/s, held %.0f%%", handovers, 100*all["utilization"])
	}
	return fmt.Sprintf("%.0f cycles/s", f.Rate)
}

// runStep runs the workload of s. It starts new servers unless the user supplied
// server URLs.
func (c contest) runStep(ctx context.Context, s step, prefix string, down []int) (f figures, err error) {
	on, err := cluster.Start(ctx, c.nodes, false)
	if err != nil {
		return f, err
	}
	defer func() { err = errors.Join(err, on.Close()) }()
	if s.Mode == modeLimit {
		return s.limit(ctx, on, prefix)
	}
	t := task{scenario: s.scenario, Who: s.who}
	for _, n := range on.Nodes {
		t.PIDs = append(t.PIDs, n.Server.(interface{ PID() int }).PID())
	}
	if s.rtt > 0 {
		if err := on.AddProxies([]time.Duration{s.rtt}); err != nil {
			return f, err
		}
	}
	t.Site = peer.Site{URLs: on.URLs, Prefix: prefix, Fresh: on.Durable || c.durable, Lead: on.ClockLead, PoolSize: s.PoolSize, Down: down}
	t.Site.Certificates, t.Site.AllowUnidentified = c.nodes.Certificates, c.allowUnidentified
	return c.measure(ctx, t)
}

const (
	// childGrace is how long a child process may run beyond its scenario's
	// planned duration.
	childGrace = time.Minute
	// childEnd is how long an interrupted child process has to release its
	// locks before it is killed.
	childEnd = 10 * time.Second
	// cleanupTimeout limits deleteAuxiliary.
	cleanupTimeout = time.Minute
)

// errHung indicates that a measurement timed out.
var errHung = errors.New("hung")

// measureInChild runs t in a child process. If the child times out, the error
// wraps errHung.
func measureInChild(ctx context.Context, t task) (f figures, err error) {
	self, err := os.Executable()
	if err != nil {
		return f, err
	}
	limit := t.WarmUp + t.Length + t.Faulty + t.After + t.TTL/3 + childGrace
	ctx, cancel := context.WithTimeoutCause(ctx, limit, errHung)
	defer cancel()
	cmd := exec.CommandContext(ctx, self, MeasureName)
	proc.SetProcessGroup(cmd) // so that Ctrl-C reaches the child only once, through Cancel
	cmd.Cancel = func() error { return cmd.Process.Signal(os.Interrupt) }
	cmd.WaitDelay = childEnd
	var out, stderr bytes.Buffer
	cmd.Stdout, cmd.Stderr = &out, &stderr
	in, err := cmd.StdinPipe() // kept open, so that EOF means the parent has exited
	if err != nil {
		return f, err
	}
	if err := cmd.Start(); err != nil {
		return f, err
	}
	told := json.NewEncoder(in).Encode(t)
	ended := cmd.Wait()
	var a taskResult
	switch err := json.Unmarshal(out.Bytes(), &a); {
	case context.Cause(ctx) == errHung:
		return f, fmt.Errorf("%w: measurement timed out after %v", errHung, limit)
	case err != nil:
		return f, errors.Join(told, ended, errors.New(output.Truncate(stderr.String(), 1000)))
	case a.Error != "":
		return f, errors.New(a.Error)
	}
	return *a.Figures, nil
}
