// Package audit defines the report that redlock.Locker.Audit returns.
//
// A [Report] rests on the facts that the nodes reported and the state that the Locker observed. An
// audit acquires no locks, so a report without findings does not guarantee that an acquire will
// succeed.
package audit

import (
	"fmt"

	"github.com/quorumlock/quorumlock/redlock/node"
)

// A Report is the result of auditing a Locker's nodes. It is a snapshot for
// operators and alerts, and may already be stale when read. Never use it to
// decide whether work that needs a lock may proceed.
//
// The JSON field names are stable. New fields may be added.
type Report struct {
	// Nodes describes each node, in the order passed to redlock.New or
	// redlock.Dial.
	Nodes []NodeReport `json:"nodes"`
	// Findings lists the problems, warnings and notes, most severe first.
	Findings []Finding `json:"findings"`
	// Voters is the number of nodes whose grants currently count toward the
	// quorum.
	Voters int `json:"voters"`
	// Quorum is the number of grants needed to acquire a lock.
	Quorum int `json:"quorum"`
	// QuorumMayVote reports whether Voters is at least Quorum.
	QuorumMayVote bool `json:"quorum_may_vote"`
}

// A NodeReport is the audit result for one node.
type NodeReport struct {
	// Node is the node's name, usually its address.
	Node string `json:"node"`
	// Votes reports whether the node's grants currently count toward the
	// quorum.
	Votes bool `json:"votes"`
	// WhyNot explains why Votes is false. It is empty if Votes is true.
	WhyNot string `json:"why_not,omitempty"`
	// QuarantinedS is the remaining quarantine in seconds. A node that may have
	// lost keys, as in a restart, cannot vote until they would have expired.
	// QuarantinedS is zero if the node votes or is excluded for another reason.
	QuarantinedS float64 `json:"quarantined_s,omitempty"`
	// QuarantineCause is the cause of the quarantine, if QuarantinedS is not zero.
	QuarantineCause node.QuarantineCause `json:"quarantine_cause,omitempty"`
	// NeedsMarker reports that the node has no valid marker key.
	// Its quarantine starts, and QuarantinedS counts down, only once it gets one.
	NeedsMarker bool `json:"needs_marker,omitempty"`
	// Run is the first eight characters of the node's run_id, or empty if that is unknown or does
	// not identify one server. Two nodes with the same non-empty Run are the same server.
	Run string `json:"run,omitempty"`
	// Durable states whether the node keeps every key across a restart: "yes",
	// "no" or "unknown". It is empty if Facts is nil.
	Durable string `json:"durable,omitempty"`
	// ClockOffset is the offset of the node's clock from the median of the
	// other clocks, including the local one, or nil if it could not be
	// measured. In contrast, Facts.Clock is relative to the local clock only.
	ClockOffset *node.ClockFacts `json:"clock_offset,omitempty"`
	// Facts holds the node's reported configuration and state. It is nil if the
	// node could not be queried.
	Facts *node.Facts `json:"facts,omitempty"`
}

// A Finding is a problem, warning or note about one node or about the node set
// as a whole.
type Finding struct {
	// Severity indicates how serious the finding is.
	Severity Severity `json:"severity"`
	// Node is the name of the affected node. It is empty if the finding is not
	// about a single node.
	Node string `json:"node,omitempty"`
	// Text describes the finding and, if known, the fix. If Node is set, Text
	// continues a sentence that starts with the node's name.
	Text string `json:"text"`
}

// String formats the finding on one line, as in "problem: n2 is a replica".
func (f Finding) String() string {
	if f.Node == "" {
		return fmt.Sprintf("%s: %s", f.Severity, f.Text)
	}
	return fmt.Sprintf("%s: %s %s", f.Severity, f.Node, f.Text)
}

// A Severity indicates how serious a [Finding] is.
type Severity string

const (
	// Problem means that a node cannot vote, that a node does not meet the
	// requirements of the Locker's configuration, or that there is no quorum.
	Problem Severity = "problem"
	// Warning means that locking works now but may fail under some conditions,
	// or that the audit could not verify a requirement.
	Warning Severity = "warning"
	// Note marks an informational finding that requires no action.
	Note Severity = "note"
)
