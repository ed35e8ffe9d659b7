package audit

import (
	"cmp"
	"errors"
	"fmt"
	"math"
	"slices"
	"strings"
	"time"

	"github.com/quorumlock/quorumlock/clock"
	"github.com/quorumlock/quorumlock/quorum"
	"github.com/quorumlock/quorumlock/redlock/internal/protocol"
	"github.com/quorumlock/quorumlock/redlock/internal/rediserr"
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

	// Met reports whether the Locker has finished at least one attempt to
	// connect to the node, successfully or not.
	Met bool
	// Standing is the reason why the Locker currently excludes the node from
	// the quorum, or nil. It can reflect events that Facts does not show, such
	// as a restart that the Locker observed.
	Standing error
	// Hung reports whether the node is excluded because a reply is overdue.
	Hung bool
	// Barred reports whether the node is excluded because it is not eligible
	// to vote, for example because it is a replica.
	Barred bool
	// Run is the run_id that the Locker last accepted for the node, or empty
	// if unknown.
	Run string

	// Marker is the node's marker key. It is read only with Config.Strict.
	Marker node.Marker
	// MarkerErr is the node's error reply, if it refused to read the marker.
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
	// Prefixed reports whether the Locker's Config.KeyPrefix is set.
	Prefixed bool
	// TTL is the Locker's TTL.
	TTL time.Duration
	// FlagKey is the name of the flag key of Config.Fair, or empty without Fair.
	FlagKey string
}

// Judge checks the answers, one per node, against r. It returns a report of
// which nodes may vote and of any problems found. It performs no I/O.
func Judge(answers []Answer, r Rules) *Report {
	report := &Report{Quorum: quorum.Majority(len(answers)), Findings: []Finding{}}
	clocks := []node.ClockFacts{{}} // index 0 is the local clock
	for _, a := range answers {
		if a.Facts != nil && a.Facts.Clock != nil {
			clocks = append(clocks, *a.Facts.Clock)
		}
	}
	nth := 0
	barred := r.admitAll(answers)
	for i, a := range answers {
		n := NodeReport{Node: a.Node, Votes: true, Facts: a.Facts}
		add := func(s Severity, format string, args ...any) {
			report.Findings = append(report.Findings, Finding{s, a.Node, fmt.Sprintf(format, args...)})
		}
		if b := r.findExclusion(a, barred[i]); b != nil {
			n.Votes, n.WhyNot, n.QuarantinedS = false, b.why, b.quarantine.Seconds()
			n.QuarantineCause, n.NeedsMarker = b.cause, b.needsMarker
			add(Problem, "%s", b.text())
		}
		if f := a.Facts; f != nil {
			n.Run = f.RunID[:min(len(f.RunID), 8)]
			n.Durable, _ = durability(f.Persistence)
			if f.Clock != nil {
				nth++
				offset := offsetFromMedian(clocks, nth)
				n.ClockOffset = &offset
			}
			r.checkNode(n, add)
		}
		if n.Votes {
			report.Voters++
		}
		report.Nodes = append(report.Nodes, n)
	}
	report.QuorumMayVote = report.Voters >= report.Quorum
	r.checkNodeSet(report, offsetFromMedian(clocks, 0))
	slices.SortStableFunc(report.Findings, func(a, b Finding) int {
		order := []Severity{Problem, Warning, Note}
		return slices.Index(order, a.Severity) - slices.Index(order, b.Severity)
	})
	return report
}

// An exclusion is the reason why a node cannot vote, with a suggested fix.
type exclusion struct {
	why, fix    string        // fix is empty if none is known
	quarantine  time.Duration // remaining quarantine; 0 for other reasons
	cause       node.QuarantineCause
	needsMarker bool // the quarantine has not started yet
}

func (b *exclusion) text() string {
	if b.fix == "" || strings.Contains(b.why, b.fix) {
		return b.why
	}
	return b.why + ": " + b.fix
}

// admitAll applies the voting rules to the reported facts and returns, for each
// node, why it cannot vote, or nil. If two nodes are the same server, only one
// may vote: the one that the Locker has already accepted, or else the first.
func (r Rules) admitAll(answers []Answer) []error {
	names, why := make([]string, len(answers)), make([]error, len(answers))
	for i, a := range answers {
		names[i] = a.Node
	}
	var now clock.Instant
	voters := protocol.NewElectorate(names, r.Rules, now)
	for _, admitted := range []bool{true, false} {
		for i, a := range answers {
			if a.Facts == nil || (a.Met && !a.Barred) != admitted {
				continue
			}
			if why[i] = voters.Admit(i, peerFromFacts(a.Facts, now), now); why[i] == nil && r.Strict && a.MarkerErr == nil {
				why[i] = admitMarker(voters, i, a, now)
			}
			if why[i] == nil && !a.Met {
				if q := voters.Quarantined(i, now, now); q != nil {
					why[i] = q
				}
			}
		}
	}
	return why
}

// peerFromFacts returns the Peer that a connection to a node with facts f would
// report at now.
func peerFromFacts(f *node.Facts, now clock.Instant) node.Peer {
	p := node.Peer{
		RunID: f.RunID, Uptime: fromSeconds(f.UptimeS), Replica: f.Role != "" && f.Role != "master", ClusterNodes: f.ClusterNodes,
		ReplicationID: f.ReplicationID, Volatile: f.Persistence.AppendOnly == "no", Failover: f.Discovery != "",
		Version: f.RedisVersion, Eviction: evictionPolicy(f),
	}
	if f.Clock != nil {
		p.Time = now.Wall().Add(fromMillis(f.Clock.AheadMS - f.Clock.WithinMS))
	}
	if f.Cluster && f.ClusterNodes < 1 {
		p.ClusterNodes = -1
	}
	return p
}

// findExclusion returns the reason why a node cannot vote, or nil. elected is
// the node's result from admitAll.
func (r Rules) findExclusion(a Answer, elected error) *exclusion {
	f := a.Facts
	if f == nil {
		why := "does not answer" // the doctor command matches this prefix
		if rediserr.Is(a.Err) {
			why = "rejects this client"
		}
		return &exclusion{why: fmt.Sprintf("%s: %v", why, a.Err), fix: rediserr.Remedy(a.Err)}
	}
	var barred *protocol.BarredError
	if errors.As(elected, &barred) || f.Role == "sentinel" && r.Strict {
		barred = cmp.Or(barred, &protocol.BarredError{Bar: protocol.Replica})
		return r.permanentExclusion(f, barred)
	}
	var quarantined *node.QuarantineError
	switch marker := r.markerExclusion(a, elected); {
	case errors.As(a.Standing, &quarantined):
		return quarantineExclusion(quarantined)
	case marker != nil:
		return marker
	case a.Run != "" && a.Run != f.RunID && !r.Durable:
		return quarantineExclusion(&node.QuarantineError{For: r.Quarantine(), Why: "restarted since it was last contacted", MaxTTL: r.MaxTTL, Cause: node.CauseRestart})
	case a.Hung:
		return &exclusion{why: a.Standing.Error(), fix: "audit again shortly"}
	case a.Standing != nil && a.MarkerErr == nil: // disconnected, or ineligible when last connected
		return &exclusion{why: "is " + a.Standing.Error(), fix: "audit again shortly"}
	case errors.As(elected, &quarantined):
		return quarantineExclusion(quarantined)
	case f.Loading:
		return &exclusion{why: "is loading its data", fix: "wait; it rejects lock commands until loading finishes"}
	case f.RefusedWrites != "":
		return &exclusion{why: "rejects writes (" + f.RefusedWrites + ")", fix: rediserr.Remedy(rediserr.Error(f.RefusedWrites))}
	case f.RefusedKey != "" && r.Prefixed:
		return &exclusion{
			why: "denies this user access to the lock keys (" + f.RefusedKey + ")",
			fix: "permit all keys that begin with Config.KeyPrefix: ACL SETUSER … ~PREFIX*",
		}
	}
	if missing := r.missingCommands(f); slices.ContainsFunc(missing, r.neededToVote) {
		return &exclusion{why: "does not allow this user to run " + strings.Join(missing, ", "), fix: permissionFix(f, missing...)}
	}
	if a.MarkerErr != nil {
		return &exclusion{why: "cannot be checked by Config.Strict (" + a.MarkerErr.Error() + ")", fix: rediserr.Remedy(a.MarkerErr)}
	}
	return nil
}

// permanentExclusion returns the exclusion for a node that cannot vote until it
// is reconfigured or replaced.
func (r Rules) permanentExclusion(f *node.Facts, e *protocol.BarredError) *exclusion {
	switch {
	case e.Bar == protocol.SameServer:
		return &exclusion{
			why: "is the same server as " + e.Twin,
			fix: "replace one of the two addresses with an independent server on every client; a server has only one vote",
		}
	case e.Bar == protocol.Member:
		return &exclusion{
			why: fmt.Sprintf("is one of %d nodes of a cluster", f.ClusterNodes),
			fix: protocol.ClusterFix,
		}
	case f.Role == "sentinel":
		return &exclusion{why: "is a sentinel", fix: "use a redis+sentinel:// URL with Config.Strict, or the address of an independent master"}
	case e.Bar > protocol.SameServer:
		return &exclusion{why: "is " + e.Error()}
	case e.Bar == protocol.Replica:
		return &exclusion{
			why: "is a " + f.Role,
			fix: "replace it with an independent master; a replica lags behind and can miss locks",
		}
	case f.RunID != "":
		return &exclusion{why: "is in cluster mode but does not report the cluster size", fix: permissionFix(f, "cluster|info")}
	}
	reason := "INFO has no run_id, possibly because of a proxy"
	if f.RefusedInfo != "" {
		reason = "INFO: " + f.RefusedInfo
	}
	return &exclusion{
		why: "does not report its identity (" + reason + ")",
		fix: r.identityFix(f) + "; the run_id is needed to detect restarts that lose locks",
	}
}

func quarantineExclusion(q *node.QuarantineError) *exclusion {
	return &exclusion{
		why:        "is " + q.Error(),
		fix:        "wait; clients may still hold locks that the node has lost",
		quarantine: q.For,
		cause:      q.Cause,
	}
}

// offsetFromMedian returns the offset of clocks[self] from the median of the
// other clocks. If their number is even, it includes clocks[self] so that there
// is a single middle value.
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

func fromSeconds(s int64) time.Duration { return time.Duration(s) * time.Second }
