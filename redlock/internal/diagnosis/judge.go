// Package diagnosis finds the problems of a Locker's nodes and suggests fixes, for redlock.Audit.
// It performs no I/O. Start with [Judge], in judge.go.
package diagnosis

import (
	"cmp"
	"fmt"
	"math"
	"slices"
	"time"

	"github.com/quorumlock/quorumlock/clock"
	"github.com/quorumlock/quorumlock/internal/optional"
	"github.com/quorumlock/quorumlock/quorum"
	"github.com/quorumlock/quorumlock/redlock/audit"
	"github.com/quorumlock/quorumlock/redlock/internal/protocol"
	"github.com/quorumlock/quorumlock/redlock/node"
)

// An Answer is the input to [Judge] for one node: the facts that the node
// reported, and the Locker's own view of it.
type Answer struct {
	// Node is the node's name.
	Node string
	// Facts describes the node. It is nil if the node could not be queried.
	Facts *node.Facts
	// Err is the reason why Facts is nil.
	Err error
	// Peer is the server as the audit's connection identified it. Judge decides from it whether the
	// node may vote, as a Locker does. It is zero if the audit could not connect.
	Peer      node.Peer
	Traits    optional.Traits // what that connection knows of the server beyond Peer
	Connected clock.Instant   // when the audit connected and read Peer; used to compare clocks

	// Met reports whether the Locker's first attempt to connect to the node has ended, successfully
	// or not. Until then, Judge derives any quarantine from Peer and Marker, as a new client would.
	Met bool
	// Standing is the reason why the Locker does not count the node's votes now, or nil if it does:
	// the node is down, unresponsive, barred or quarantined. It can reflect events that Facts does
	// not show, such as a restart that the Locker observed.
	Standing error
	// Hung reports that Standing is set because the node is connected but has stopped replying.
	Hung bool
	// Barred reports that Standing is set because the node is reachable but not eligible to vote,
	// for example as a replica. Unlike a quarantine, that does not end with time.
	Barred bool
	// Run is the run_id that the Locker last accepted for the node, or empty if unknown.
	Run string

	// Marker is the node's marker key. It is not read on a node that Config.AllowUnidentified exempts.
	Marker node.Marker
	// Claims holds the contents of the keys that a plain client claims on a Cluster of one member.
	Claims []node.Marker
	// MarkerErr is the node's error reply, if it refused to read the marker or the claims.
	MarkerErr error
	// MarkerID identifies the marker that the Locker last accepted for the node.
	// It is zero if there is none.
	MarkerID int64
}

// Rules holds the Locker settings that [Judge] checks the nodes against.
type Rules struct {
	// Rules holds the settings that determine which nodes may vote.
	protocol.Rules
	// NodeTimeout is how long the Locker waits for a node's reply.
	NodeTimeout time.Duration
	// TTL is the Locker's TTL.
	TTL time.Duration
	// FlagKey names the key that shows whether any lock has waiters. It is empty without
	// Config.Fair.
	FlagKey string
}

// Judge checks the answers, one per node, against r. It returns a report of
// which nodes may vote and of any problems found. It performs no I/O.
func Judge(answers []Answer, r Rules) *audit.Report {
	report := &audit.Report{Quorum: quorum.Majority(len(answers)), Findings: []audit.Finding{}}
	clocks := []node.ClockFacts{{}} // index 0 is the local clock
	for _, a := range answers {
		if a.Facts != nil && a.Facts.Clock != nil {
			clocks = append(clocks, *a.Facts.Clock)
		}
	}
	nth, unused := 0, 0
	admitErrs := r.admitAll(answers)
	for i, a := range answers {
		n := audit.NodeReport{Node: a.Node, Votes: true, Facts: a.Facts}
		add := func(s audit.Severity, format string, args ...any) {
			report.Findings = append(report.Findings, audit.Finding{Severity: s, Node: a.Node, Text: fmt.Sprintf(format, args...)})
		}
		if b := r.findExclusion(a, admitErrs[i]); b != nil {
			n.Votes, n.WhyNot, n.QuarantinedS = false, b.why, b.quarantine.Seconds()
			n.QuarantineCause, n.NeedsMarker = b.cause, b.needsMarker
			severity := audit.Problem
			if b.needsMarker && r.toleratesFirstWait(a) {
				severity = audit.Note
				unused++
			}
			add(severity, "%s", b.text())
		}
		if f := a.Facts; f != nil {
			if protocol.IsDistinctive(f.RunID) {
				n.Run = f.RunID[:min(len(f.RunID), 8)]
			}
			n.Durable, _ = durability(f.Persistence)
			if f.Clock != nil {
				nth++
				offset := offsetFromMedian(clocks, nth)
				n.ClockOffset = &offset
			}
			if !f.Loading {
				r.checkNode(a, n, add)
			}
		}
		if n.Votes {
			report.Voters++
		}
		report.Nodes = append(report.Nodes, n)
	}
	report.QuorumMayVote = report.Voters >= report.Quorum
	r.checkNodeSet(report, unused, offsetFromMedian(clocks, 0))
	slices.SortStableFunc(report.Findings, func(a, b audit.Finding) int {
		order := []audit.Severity{audit.Problem, audit.Warning, audit.Note}
		return slices.Index(order, a.Severity) - slices.Index(order, b.Severity)
	})
	return report
}

// offsetFromMedian returns the offset of clocks[self] from the median of the other clocks. If their
// number is even, it includes clocks[self] so that there is a single middle value.
func offsetFromMedian(clocks []node.ClockFacts, self int) node.ClockFacts {
	others := slices.Clone(clocks)
	if len(clocks)%2 == 0 {
		others = slices.Delete(others, self, self+1)
	}
	slices.SortFunc(others, func(a, b node.ClockFacts) int { return cmp.Compare(a.AheadMS, b.AheadMS) })
	middle := others[len(others)/2]
	micros := func(ms float64) float64 { return math.Round(ms*1000) / 1000 }
	return node.ClockFacts{
		AheadMS:  micros(clocks[self].AheadMS - middle.AheadMS),
		WithinMS: micros(clocks[self].WithinMS + middle.WithinMS),
	}
}
