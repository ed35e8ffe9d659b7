package run

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"slices"
	"time"

	"github.com/quorumlock/quorumlock/cmd/redlock-bench/internal/cluster"
	"github.com/quorumlock/quorumlock/cmd/redlock-bench/internal/load"
	"github.com/quorumlock/quorumlock/cmd/redlock-bench/internal/rival"
	"github.com/quorumlock/quorumlock/internal/cli"
	"github.com/quorumlock/quorumlock/internal/history"
	"github.com/quorumlock/quorumlock/internal/nodes"
	"github.com/quorumlock/quorumlock/redlock"
)

// session is a run or a drill: load on nodes, and a verdict on what came of it.
type session struct {
	settings
	text  io.Writer
	start func(ctx context.Context, set cli.NodeSet, onDisk bool) (*cluster.Cluster, error) // what it is on
	open  func(urls []string, cfg redlock.Config) (rival.Locker, error)                     // what is measured

	// load puts the load on, adds what it did to the report, and returns what was held.
	load func(ctx context.Context, on testbed, r *report) (history.Run, error)
}

// stage is where the load of a session runs.
type testbed struct {
	*cluster.Cluster
	lockers []rival.Locker // with -busy the last is to hold the key
}

// run starts the nodes, puts the load on them, and judges what happened. When ctx ends it
// stops early and judges what there is. Errors come from setup, cleanup or the history file.
func (s session) run(ctx context.Context) (r report, err error) {
	// Made now, so that a long run does not end with a name that is wrong.
	written, err := createHistory(s.history)
	if err != nil {
		return r, err
	}
	defer written.Close()
	c, err := s.start(ctx, s.nodes, s.durable)
	if err != nil {
		return r, err
	}
	defer func() { err = errors.Join(err, c.Close()) }()
	c.Durable = s.durable || c.Durable && !s.isDrill()
	if s.proxied() {
		if err := c.AddProxies(s.rtt); err != nil {
			return r, err
		}
	}
	prefix := load.NewKeyPrefix()
	found := c.Inspect(ctx, prefix)
	if ctx.Err() != nil {
		return r, fmt.Errorf("interrupted before it began: %w", ctx.Err())
	}
	if err := cluster.CheckUsable(found); err != nil {
		return r, err
	}
	r = s.report(found, c.Durable)
	render(s.text, "head", struct {
		report
		Plan []nodes.Act
	}{r, s.plan})

	on := testbed{Cluster: c}
	for range s.lockers + min(1, s.busy) {
		l, err := s.open(c.URLs, s.config(c, prefix))
		if err != nil {
			return r, errors.Join(err, load.CloseAll(ctx, on.lockers))
		}
		on.lockers = append(on.lockers, l)
	}
	run, err := s.load(ctx, on, &r)
	if err != nil {
		return r, errors.Join(err, load.CloseAll(ctx, on.lockers))
	}
	r.Interrupted = ctx.Err() != nil

	// An interrupt ends the load, not the cleaning up after it.
	closing := load.CloseAll(ctx, on.lockers)
	found = c.Inspect(context.WithoutCancel(ctx), prefix)
	r.judge(run, found, closing)
	after, cancel := context.WithTimeout(context.WithoutCancel(ctx), cli.CloseTimeout)
	defer cancel()
	c.DeleteCounters(after, found)
	render(s.text, "foot", r)
	return r, writeHistory(written, run.Holds)
}

// maxTTL is the largest TTL of any client.
func (s settings) maxTTL() time.Duration {
	if s.isDrill() {
		return s.ttl // so that nodes that restart vote soon
	}
	return max(s.ttl, 30*time.Second)
}

func (s settings) config(c *cluster.Cluster, prefix string) redlock.Config {
	return redlock.Config{
		TTL: s.ttl, MaxTTL: s.maxTTL(), NodeTimeout: s.nodeTimeout, Fenced: s.fenced,
		FenceTTL:     max(10*s.maxTTL(), time.Minute), // the least there may be: nobody needs these fences afterwards
		DurableNodes: c.Durable,
		Drift:        rival.Drift(c.ClockLead),
		KeyPrefix:    prefix,
	}
}

// harms says whether faults are made.
func (s settings) isDrill() bool { return len(s.plan) > 0 }

// relayed says whether nodes are reached through proxies: where they are to be far, or
// something is to happen on the way.
func (s settings) proxied() bool {
	return len(s.rtt) > 0 || slices.ContainsFunc(s.plan, func(a nodes.Act) bool { return a.Fault.OnTheWay() })
}

// createHistory makes the file for writeHistory; without a name there is none.
func createHistory(name string) (*os.File, error) {
	if name == "" {
		return nil, nil
	}
	return cli.CreateFile("history", name)
}

// writeHistory writes the events of all leases to a file, if there is one, and
// closes it. An acquire that came to nothing is not among them.
func writeHistory(file *os.File, holds []history.Hold) (err error) {
	if file == nil {
		return nil
	}
	w := bufio.NewWriter(file)
	for i, h := range holds {
		for _, e := range h.Events(i + 1) {
			err = errors.Join(err, history.Write(w, e))
		}
	}
	return errors.Join(err, w.Flush(), file.Close())
}
