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

// Answer is what one node has said to an audit.
type Answer struct {
	Node  string
	Facts *node.Facts
	Err   error // why there are none

	// Met: the Locker has connected to the node, or tried to. Standing is then why it
	// counts no vote of it; it has seen more than the node says.
	Met      bool
	Standing error
	Hung     bool   // since it does not answer what it was sent
	Barred   bool   // since it has no vote of its own
	Run      string // the process that it met, "" if it does not know
}

// Rules are what nodes are judged by: those by which they vote, and what is good for the lock.
type Rules struct {
	protocol.Rules
	NodeTimeout time.Duration
	Prefixed    bool // all keys begin with Config.KeyPrefix
}

// Judge says what follows from what the nodes have said.
func Judge(answers []Answer, r Rules) *Report {
	report := &Report{Quorum: quorum.Majority(len(answers)), Findings: []Finding{}}
	clocks := []node.ClockFacts{{}} // this machine's first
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

// exclusion is what keeps a node from voting, and what to do about it.
type exclusion struct {
	why, fix   string        // todo is "" if nobody knows
	quarantine time.Duration // 0: not that
}

func (b *exclusion) text() string {
	if b.fix == "" || strings.Contains(b.why, b.fix) {
		return b.why
	}
	return b.why + ": " + b.fix
}

// admitAll has an electorate judge what the nodes say now. Of two names for one server that
// which the Locker has admitted keeps the vote, else the first.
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
			if why[i] = voters.Admit(i, peerFromFacts(a.Facts), now); why[i] == nil && !a.Met {
				if q := voters.Quarantined(i, now, now); q != nil {
					why[i] = q
				}
			}
		}
	}
	return why
}

// peerFromFacts is what a Locker's connection would be told by a node with these facts.
func peerFromFacts(f *node.Facts) node.Peer {
	p := node.Peer{
		RunID: f.RunID, Uptime: fromSeconds(f.UptimeS), Replica: f.Role != "" && f.Role != "master", ClusterNodes: f.ClusterNodes,
	}
	if f.Cluster && f.ClusterNodes < 1 {
		p.ClusterNodes = -1
	}
	return p
}

// findExclusion is what keeps a node from voting, or nil. elected is what an electorate says of it.
func (r Rules) findExclusion(a Answer, elected error) *exclusion {
	f := a.Facts
	if f == nil {
		why := "does not answer"
		if rediserr.Is(a.Err) {
			why = "takes no work from this client"
		}
		return &exclusion{why: fmt.Sprintf("%s: %v", why, a.Err), fix: rediserr.Remedy(a.Err)}
	}
	var barred *protocol.BarredError
	if errors.As(elected, &barred) {
		return permanentExclusion(f, barred)
	}
	var quarantined *node.QuarantineError
	switch {
	case errors.As(a.Standing, &quarantined):
		return quarantineExclusion(quarantined)
	case a.Run != "" && a.Run != f.RunID && !r.Durable:
		return quarantineExclusion(&node.QuarantineError{For: r.Quarantine(), Why: "restarted since it was last asked", MaxTTL: r.MaxTTL})
	case a.Hung:
		return &exclusion{why: a.Standing.Error(), fix: "ask again in a moment"}
	case a.Standing != nil: // not connected, or no voter when it was
		return &exclusion{why: "is " + a.Standing.Error(), fix: "ask again in a moment"}
	case errors.As(elected, &quarantined):
		return quarantineExclusion(quarantined)
	case f.Loading:
		return &exclusion{why: "is loading its data", fix: "wait until it has; it answers nothing else before"}
	case f.RefusedWrites != "":
		return &exclusion{why: "writes nothing (" + f.RefusedWrites + ")", fix: rediserr.Remedy(rediserr.Error(f.RefusedWrites))}
	case f.RefusedKey != "" && r.Prefixed:
		return &exclusion{
			why: "does not let its user touch the keys of the lock (" + f.RefusedKey + ")",
			fix: "permit all keys that begin with Config.KeyPrefix: ACL SETUSER … ~PREFIX*",
		}
	}
	if missing := r.missingCommands(f); slices.ContainsFunc(missing, r.neededToVote) {
		return &exclusion{why: "does not let its user run " + strings.Join(missing, ", "), fix: permissionFix(f, missing...)}
	}
	return nil
}

// permanentExclusion is what keeps a node from ever voting as it is.
func permanentExclusion(f *node.Facts, e *protocol.BarredError) *exclusion {
	switch {
	case e.Bar == protocol.SameServer:
		return &exclusion{
			why: "is the same server as " + e.Twin,
			fix: "take one of the two off the list of every client, and put a server of its own in its place; one server has one vote",
		}
	case e.Bar == protocol.Member:
		return &exclusion{
			why: fmt.Sprintf("is one of %d nodes of a cluster", f.ClusterNodes),
			fix: "put a server of its own in its place; a cluster moves keys, and lets replicas take over. One node alone in its cluster is fine",
		}
	case f.Role == "sentinel":
		return &exclusion{why: "is a sentinel", fix: "put a master in its place, on a port of its own"}
	case e.Bar == protocol.Replica:
		return &exclusion{
			why: "is a " + f.Role,
			fix: "put a master of its own in its place; a copy lags behind, and forgets what it had not copied",
		}
	case f.RunID != "":
		return &exclusion{why: "is in cluster mode, and does not say whether it is alone there", fix: permissionFix(f, "cluster|info")}
	}
	reason := "INFO names no run_id, as behind a proxy"
	if f.RefusedInfo != "" {
		reason = "INFO: " + f.RefusedInfo
	}
	return &exclusion{
		why: "does not say what it is (" + reason + ")",
		fix: identityFix(f) + "; otherwise a restart that forgot every lock would go unnoticed",
	}
}

func quarantineExclusion(q *node.QuarantineError) *exclusion {
	return &exclusion{
		why:        "is " + q.Error(),
		fix:        "wait; a lock that it may have forgotten could still be held until then",
		quarantine: q.For,
	}
}

// offsetFromMedian is how a clock stands to the middle of the others, or of all where the
// others are even in number and have no middle.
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
