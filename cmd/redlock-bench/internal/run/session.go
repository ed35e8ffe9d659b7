package run

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"io"
	"iter"
	"os"
	"slices"
	"time"

	"github.com/quorumlock/quorumlock/cmd/internal/cli"
	"github.com/quorumlock/quorumlock/cmd/redlock-bench/internal/cluster"
	"github.com/quorumlock/quorumlock/cmd/redlock-bench/internal/load"
	"github.com/quorumlock/quorumlock/cmd/redlock-bench/internal/output"
	"github.com/quorumlock/quorumlock/cmd/redlock-bench/internal/peer"
	"github.com/quorumlock/quorumlock/internal/harness/history"
	"github.com/quorumlock/quorumlock/internal/harness/nodes"
	"github.com/quorumlock/quorumlock/redlock"
)

// A session is one run or drill. It applies load to the nodes and checks the result.
type session struct {
	settings
	text  io.Writer                                                                         // receives the text report
	start func(ctx context.Context, set cli.NodeSet, onDisk bool) (*cluster.Cluster, error) // starts the nodes
	open  func(urls []string, cfg redlock.Config) (peer.Locker, error)                      // creates a locker under test

	// load runs the workloads, and adds their results to r and the history to rec.
	load func(ctx context.Context, on testbed, rec *recording, r *report) error

	competeFor time.Duration // length of the competition after the load; if zero, there is none
}

// run starts the nodes, applies the load and checks the history. If ctx is canceled, it stops the
// load and checks the history so far. Violations are recorded in the report; an error means that
// setup, cleanup, a temporary file or writing the history file failed.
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
	prefix := load.NewKeyPrefix(s.nodes)
	on := testbed{Cluster: c, prefix: prefix}
	found, err := s.prepare(ctx, &on)
	if err != nil {
		return r, err
	}
	r = s.report(found)
	render(s.text, "head", struct {
		report
		Plan []nodes.Act
	}{r, s.plan})

	rec := newRecording(s.text)
	defer rec.close()
	if err := s.checkTempDir(); err != nil {
		rec.warn(err)
	}
	err = s.applyLoad(ctx, &on, rec, &r)
	r.Interrupted = ctx.Err() != nil
	if errors.Is(err, errNoLoad) && !r.Interrupted {
		r.Check.addViolation("%s", output.OneLine(err.Error()))
		err = nil
	}

	// Clean up even after an error or an interrupt.
	after := context.WithoutCancel(ctx)
	if s.isDrill() && err == nil {
		s.awaitCleanup(ctx, on, reconnectTime, s.overdueAfter(r.Faults, r.Settings.LengthS))
	} else if err == nil {
		s.awaitCleanup(ctx, on, s.cleanupTime(), s.ttl-s.hold-s.cleanupTime())
	}
	closing := load.CloseAll(after, on.lockers)
	completed := err == nil && ctx.Err() == nil && r.Stopped == ""
	competes := s.competeFor > 0 && completed && !rec.holds.Empty()
	found = on.inspectAndTidy(after) // scan before the competition, or a leaked lock could expire unseen
	if competes {
		closing = errors.Join(closing, s.compete(ctx, on, found, &r))
		r.Interrupted = ctx.Err() != nil
	}
	stayedDown := slices.DeleteFunc(on.unmarked, func(i int) bool { return found[i].Err == nil })
	markersLeft := c.DeleteMarkers(ctx, s.lockerConfig(c, prefix), stayedDown)
	if err != nil {
		return r, errors.Join(err, closing, errors.Join(markersLeft...))
	}
	verdict, err := rec.judge()
	if err != nil {
		return r, errors.Join(err, closing, errors.Join(markersLeft...))
	}
	r.judge(verdict, found, closing)
	tooBrief := competes && s.ttl < 2*cluster.ExpiryLag // DeleteLocks could miss a leak with so short a TTL
	blind := tooBrief || !rec.couldSeeLeak(found, r.Faults)
	r.Check.LeaksUntested = blind && r.Total().Left == 0
	for _, err := range markersLeft {
		r.Check.MarkersLeft = append(r.Check.MarkersLeft, err.Error())
	}
	render(s.text, "foot", r)
	if err := writeHistory(written, rec.holds.All()); err != nil {
		return r, fmt.Errorf("the -history file is incomplete: %w", err)
	}
	return r, recordingError(rec.holds.Err())
}

// applyLoad adds the lockers to on, waits for a quorum if necessary and runs the
// workloads. The caller must close the lockers, even if there is an error.
func (s session) applyLoad(ctx context.Context, on *testbed, rec *recording, r *report) error {
	if err := s.connect(ctx, on); err != nil {
		return err
	}
	return s.load(ctx, *on, rec, r)
}

// createHistory creates the -history file. It returns nil, nil if name is empty.
func createHistory(name string) (*os.File, error) {
	if name == "" {
		return nil, nil
	}
	return cli.CreateFile("history", name)
}

// writeHistory writes the events of all leases to file and closes it. Failed acquires are not
// included. It stops at the first error, and does nothing if file is nil.
func writeHistory(file *os.File, holds iter.Seq[history.Hold]) error {
	if file == nil {
		return nil
	}
	defer file.Close()
	w := bufio.NewWriter(file)
	lease := 0
	for h := range holds {
		lease++
		for _, e := range h.Events(lease) {
			if err := history.Write(w, e); err != nil {
				return err
			}
		}
	}
	return errors.Join(w.Flush(), file.Close())
}
