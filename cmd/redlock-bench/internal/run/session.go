package run

import (
	"bufio"
	"context"
	"errors"
	"io"
	"os"
	"time"

	"github.com/quorumlock/quorumlock/cmd/redlock-bench/internal/cluster"
	"github.com/quorumlock/quorumlock/cmd/redlock-bench/internal/load"
	"github.com/quorumlock/quorumlock/cmd/redlock-bench/internal/peer"
	"github.com/quorumlock/quorumlock/internal/cli"
	"github.com/quorumlock/quorumlock/internal/harness/history"
	"github.com/quorumlock/quorumlock/internal/harness/nodes"
	"github.com/quorumlock/quorumlock/redlock"
)

// A session is one run or drill. It applies load to the nodes and checks the
// result.
type session struct {
	settings
	text  io.Writer
	start func(ctx context.Context, set cli.NodeSet, onDisk bool) (*cluster.Cluster, error) // starts the nodes
	open  func(urls []string, cfg redlock.Config) (peer.Locker, error)                      // creates a locker under test

	// load runs the workloads, adds their results to r and returns the recorded
	// history.
	load func(ctx context.Context, on testbed, r *report) (history.Run, error)
}

// run starts the nodes, applies the load and checks the history. If ctx is
// canceled, it stops the load and checks the history so far. Violations are
// recorded in the report; an error means that setup, cleanup or writing the
// history file failed.
func (s session) run(ctx context.Context) (r report, err error) {
	// Create the file first, so that a bad path fails before a long run.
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
	on := testbed{Cluster: c}
	prefix := load.NewKeyPrefix(s.nodes)
	found, err := s.prepare(ctx, &on, prefix)
	if err != nil {
		return r, err
	}
	r = s.report(found, c.Durable)
	render(s.text, "head", struct {
		report
		Plan []nodes.Act
	}{r, s.plan})

	run, err := s.applyLoad(ctx, &on, prefix, &r)
	r.Interrupted = ctx.Err() != nil

	// Clean up even after an error or an interrupt.
	after := context.WithoutCancel(ctx)
	if s.isDrill() && err == nil {
		awaitCleanup(ctx, c, prefix)
	}
	closing := load.CloseAll(after, on.lockers)
	var markersLeft []error
	if s.strict {
		markersLeft = c.DeleteMarkers(after, prefix)
	}
	if err != nil {
		return r, errors.Join(err, closing, errors.Join(markersLeft...))
	}
	found = c.Inspect(after, prefix)
	r.judge(run, found, closing)
	for _, err := range markersLeft {
		r.Check.MarkersLeft = append(r.Check.MarkersLeft, err.Error())
	}
	after, cancel := context.WithTimeout(after, cli.CloseTimeout)
	defer cancel()
	c.DeleteAuxiliary(after, found)
	render(s.text, "foot", r)
	return r, writeHistory(written, run.Holds)
}

// reconnectTime is how long the lockers get to reach the nodes that a drill has just healed.
const reconnectTime = 2 * time.Second

// awaitCleanup waits until no node has a lock, reconnectTime has passed or ctx is done. Close
// would leave a minority's keys to expire, and the check would report them.
func awaitCleanup(ctx context.Context, c *cluster.Cluster, prefix string) {
	ctx, cancel := context.WithTimeout(ctx, reconnectTime)
	defer cancel()
	for ctx.Err() == nil {
		if keys, _ := cluster.Leftovers(c.Inspect(ctx, prefix)); len(keys) == 0 {
			return
		}
		time.Sleep(50 * time.Millisecond)
	}
}

// applyLoad adds the lockers to on, waits for a quorum if necessary and runs the
// workloads. The caller must close the lockers, even if there is an error.
func (s session) applyLoad(ctx context.Context, on *testbed, prefix string, r *report) (run history.Run, err error) {
	if err := s.connect(ctx, on, prefix); err != nil {
		return run, err
	}
	return s.load(ctx, *on, r)
}

// createHistory creates the -history file. It returns nil, nil if name is
// empty.
func createHistory(name string) (*os.File, error) {
	if name == "" {
		return nil, nil
	}
	return cli.CreateFile("history", name)
}

// writeHistory writes the events of all leases to file and closes it. Failed
// acquires are not included. It does nothing if file is nil.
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
