package run

import (
	"context"
	"errors"
	"fmt"
	"math"
	"slices"
	"time"

	"github.com/quorumlock/quorumlock/cmd/redlock-bench/internal/cluster"
	"github.com/quorumlock/quorumlock/cmd/redlock-bench/internal/load"
	"github.com/quorumlock/quorumlock/internal/admin"
	"github.com/quorumlock/quorumlock/internal/cli"
	"github.com/quorumlock/quorumlock/internal/harness/nodes"
	"github.com/quorumlock/quorumlock/redlock"
)

// prepareStrict returns how long strict lockers with cfg have to wait for the nodes, or
// an error if they will never have a quorum. It initializes all but remote nodes. That
// is safe even on Compose nodes, because no lock was ever held under the session's prefix.
func (s settings) prepareStrict(ctx context.Context, urls []string, cfg redlock.Config) (wait time.Duration, err error) {
	all, err := admin.ParseNodes(urls, s.nodes.Certificates)
	if err == nil && s.nodes.Kind != cli.KindRemote {
		err = redlock.Init(ctx, all, cfg)
	}
	if err != nil {
		return 0, err
	}
	r, err := redlock.Audit(ctx, all, cfg)
	if err != nil {
		return 0, err
	}
	var excluded []error
	for _, n := range r.Nodes {
		wait = max(wait, time.Duration(math.Ceil(n.QuarantinedS))*time.Second)
		if !n.Votes && n.QuarantinedS == 0 {
			excluded = append(excluded, fmt.Errorf("%s %s", n.Node, n.WhyNot))
		}
	}
	if eligible := len(all) - len(excluded); eligible < r.Quorum {
		return 0, fmt.Errorf("no quorum: %d of %d nodes can vote with -strict, need %d\n%w", eligible, len(all), r.Quorum, errors.Join(excluded...))
	}
	return wait, nil
}

// awaitQuorum waits until every locker has acquired a lock. wait is the expected delay,
// and why is printed if it is not zero.
func (s session) awaitQuorum(ctx context.Context, on testbed, wait time.Duration, why string) error {
	if wait > 0 {
		fmt.Fprintf(s.text, "\nwaiting for a quorum: nodes cannot vote for %v %s\n", wait, why)
	}
	err := load.WarmUp(ctx, on.lockers, wait+warmUpTimeout)
	switch {
	case ctx.Err() != nil:
		return fmt.Errorf("interrupted during setup: %w", ctx.Err())
	case err != nil:
		return fmt.Errorf("warm-up failed before the load started: %w", err)
	}
	return nil
}

// flushes reports whether the plan has a flush.
func (s settings) flushes() bool {
	return slices.ContainsFunc(s.plan, func(a nodes.Act) bool { return a.Fault == nodes.Flush })
}

// checkFlushable returns an error if a flush could delete keys that the drill did not
// write. Compose nodes keep their data between uses.
func checkFlushable(ctx context.Context, c *cluster.Cluster) error {
	for i, n := range c.Nodes {
		empty, err := n.Admin.IsEmpty(ctx)
		if err != nil {
			return fmt.Errorf("check that n%d is empty: %w", i+1, err)
		}
		if !empty {
			return fmt.Errorf("drill not started: n%d has keys that flush would delete: use -nodes spawn:N, or start with empty nodes", i+1)
		}
	}
	return nil
}

// flushAdvice explains the result of a drill that flushed nodes without -strict. It
// returns "" for any other session.
func (r report) flushAdvice() string {
	switch flushed := slices.ContainsFunc(r.Faults, func(a reportAct) bool { return a.Kind == string(nodes.Flush) && a.Error == "" }); {
	case !flushed || r.Settings.Strict:
		return ""
	case r.Check.Overlaps+r.Check.FenceFaults+r.Check.StoreFaults > 0:
		return "a flush deletes locks that are still held, and by default clients do not notice: " +
			"-strict (Config.Strict) prevents this by quarantining flushed nodes"
	}
	return "the flush caused no violation this time, but it can give a key two holders, as a longer -hold is likely to show: " +
		"-strict (Config.Strict) prevents this by quarantining flushed nodes"
}
