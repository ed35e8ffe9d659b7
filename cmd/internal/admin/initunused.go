package admin

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/quorumlock/quorumlock/clock"
	"github.com/quorumlock/quorumlock/cmd/internal/cli"
	"github.com/quorumlock/quorumlock/internal/stored"
	"github.com/quorumlock/quorumlock/redlock"
	"github.com/quorumlock/quorumlock/redlock/node"
)

// A skippedQuarantine describes a node whose quarantine init -unused would end or prevent.
type skippedQuarantine struct {
	redlock.NodeReport
	outdated bool // the node's marker predates a restart or failover
}

// checkUnused checks init -unused, by which the user asserts that no lock is held. It returns an error if
// that would skip a quarantine although a node has a lock. Otherwise it returns the warnings to print once
// the markers are written. before is an audit of nodes. It cannot confirm the user's assertion, because
// locks that all nodes have lost leave no trace.
func (s initSettings) checkUnused(ctx context.Context, nodes []redlock.Node, before *redlock.Report) (warnings []string, err error) {
	direct := newDirectNodes(s.nodes, s.KeyPrefix)
	skips, err := s.findSkips(ctx, nodes, direct, before)
	unanswered := slices.ContainsFunc(before.Nodes, func(n redlock.NodeReport) bool { return n.Facts == nil })
	if err != nil || len(skips) == 0 && !unanswered {
		return nil, err
	}
	lock, failures := direct.findAnyLock(ctx, s.scanTimeout)
	if ctx.Err() != nil {
		return nil, ctx.Err()
	}
	if lock != nil {
		return nil, s.explainExclusions(before, refuseSkips(skips, lock.describe(), before.Nodes[lock.node].Node))
	}
	if len(failures) > 0 && unanswered { // a stalled node may return in time for the write, with its locks unseen
		return nil, s.explainExclusions(before, errors.New(strings.Join(failures, "; ")))
	}
	if len(failures) > 0 {
		warnings = append(warnings, "could not check that no lock is held, and relied on your assertion: "+strings.Join(failures, "; "))
	}
	return append(warnings, warnOfSkips(skips)...), nil
}

// findSkips returns the nodes whose quarantine init -unused would end or prevent, given r, their audit.
func (s initSettings) findSkips(ctx context.Context, nodes []redlock.Node, direct directNodes, r *redlock.Report) (skips []skippedQuarantine, err error) {
	if slices.ContainsFunc(r.Nodes, func(n redlock.NodeReport) bool { return n.QuarantineCause == node.CauseClockJump }) {
		// A node whose clock is ahead of this machine's gets a quarantine that -unused cannot end.
		// That can hide a quarantine in the marker, which -unused would end. To reveal it, audit
		// again with a clock 100 years ahead.
		cfg, later := s.config(), clock.NewSkewed(1)
		later.Step(time.Since(later.Now().Wall()) + 100*365*24*time.Hour)
		cfg.Clock = later
		if r, err = auditNodes(ctx, nodes, cfg); err != nil {
			return nil, err
		}
	}
	// Read the markers directly. An audit does not tell a missing marker from an outdated one, and
	// reports neither if the node has another problem.
	ctx, cancel := context.WithTimeout(ctx, s.scanTimeout)
	defer cancel()
	missing, present := make([]bool, len(r.Nodes)), make([]bool, len(r.Nodes))
	cli.FanOut(len(r.Nodes), func(i int) error {
		if r.Nodes[i].Votes || r.Nodes[i].Facts == nil {
			return nil
		}
		err := direct.readMarker(ctx, i)
		missing[i], present[i] = errors.Is(err, redis.Nil), err == nil
		return nil
	})
	for i, n := range r.Nodes {
		if n.QuarantinedS > 0 || missing[i] {
			skips = append(skips, skippedQuarantine{n, n.NeedsMarker && present[i]})
		}
	}
	return skips, nil
}

// readMarker returns nil if node i has a marker key, and an error that wraps redis.Nil if it has none.
func (n directNodes) readMarker(ctx context.Context, i int) error {
	key := n.prefix + stored.Marker
	return n.onMasters(ctx, i, key, func(c server) error { return c.Get(ctx, c.shard.AddTag(n.prefix, key)).Err() })
}

// refuseSkips returns the error with which -unused refuses to skip quarantines, because the named
// node has the described lock.
func refuseSkips(skips []skippedQuarantine, lock, node string) error {
	var b strings.Builder
	fmt.Fprintf(&b, "nothing was written: the prefix is in use, since %s has the lock %s. "+
		"These nodes may have lost locks that are still held, so skipping their quarantine could give a lock two holders:", node, lock)
	for _, n := range skips {
		if wait := wholeSeconds(n.QuarantinedS); n.NeedsMarker {
			fmt.Fprintf(&b, "\n  %s: the quarantine ends by itself %v after the first client connects", n.Node, wait)
		} else {
			fmt.Fprintf(&b, "\n  %s: the quarantine ends by itself in %v", n.Node, wait)
		}
	}
	return errors.New(b.String())
}

// warnOfSkips returns the warnings to print after -unused has skipped these quarantines. A node that
// had no marker gets none, because that is normal on first use.
func warnOfSkips(skips []skippedQuarantine) (warnings []string) {
	var ended, replaced []string
	for _, n := range skips {
		if n.outdated {
			replaced = append(replaced, n.Node)
		} else if !n.NeedsMarker && n.QuarantinedS > 0 {
			ended = append(ended, n.Node)
		}
	}
	const effect = ". A lock that was lost there and is still held can now get a second holder. " +
		"Only new clients skip the quarantine: running clients still wait"
	if len(ended) > 0 {
		warnings = append(warnings, "ended the quarantine of "+strings.Join(ended, ", ")+effect)
	}
	if len(replaced) > 0 {
		warnings = append(warnings, "replaced a marker from before a restart or failover on "+strings.Join(replaced, ", ")+effect)
	}
	return warnings
}
