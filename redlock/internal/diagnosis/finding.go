package diagnosis

import (
	"fmt"
	"math"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/quorumlock/quorumlock/internal/stored"
	"github.com/quorumlock/quorumlock/redlock/audit"
	"github.com/quorumlock/quorumlock/redlock/internal/rediserr"
	"github.com/quorumlock/quorumlock/redlock/internal/redisfacts"
	"github.com/quorumlock/quorumlock/redlock/node"
)

// maxClockOffset is the largest clock offset that causes no warning. It is half
// the amount by which a proposed fencing token may be ahead of a node's clock.
const maxClockOffset = 500 * time.Millisecond

// An addFunc adds a finding, whose text is formatted as by [fmt.Sprintf].
type addFunc func(s audit.Severity, format string, args ...any)

// checkNode adds the findings for a reachable node, except those that prevent it
// from voting.
func (r Rules) checkNode(a Answer, n audit.NodeReport, add addFunc) {
	f := n.Facts
	major, _, _ := strings.Cut(f.RedisVersion, ".")
	// Without a run_id, the server is not Redis, and its version is only a claim.
	if v, err := strconv.Atoi(major); err == nil && v < 6 && f.RunID != "" && f.Server == "redis" {
		severity := audit.Problem
		if r.BestEffort { // the checks below show whether locking works
			severity = audit.Note
		}
		add(severity, "runs %s %s, which is not supported: upgrade to Redis 7 or Valkey (the minimum is Redis 6)"+rediserr.SeeMoving,
			f.Server, f.Version)
	}
	r.checkPermissions(a, add)
	r.checkScripts(a, add)
	r.checkFair(a, add)
	r.checkClusterSize(a, add)
	if r.BestEffort {
		r.checkSafeNeighbors(a, add)
	} else {
		r.checkIdentity(a, add)
		r.checkFailover(a, add)
		r.checkEviction(a, add)
		r.checkMaxTTL(a, add)
	}
	// Without fencing, memory use is bounded by the locks that are held.
	if r.Fenced && f.MaxMemory == 0 && f.MaxMemoryPolicy != "" && !slices.Contains(f.Unreported, "maxmemory") {
		add(audit.Note, "has no memory limit, and each fenced key leaves a counter for Config.FenceTTL: "+
			"if you lock many distinct keys, set maxmemory to half of the memory available to the server, with maxmemory-policy noeviction")
	}
	if n.Votes || n.QuarantinedS > 0 { // persistence is irrelevant on nodes that will not vote
		r.checkPersistence(a, add)
	}
	if rtt := fromMillis(f.RoundTripMS); rtt > r.NodeTimeout/2 && rtt <= r.NodeTimeout {
		add(audit.Warning, "has a round-trip time of at least %v, more than half of Config.NodeTimeout (%v), so many requests will time out: %s",
			rtt, r.NodeTimeout, latencyFix)
	}
	if c := n.ClockOffset; c != nil {
		if off := certainOffset(*c); off > maxClockOffset {
			add(r.riskSeverity(), "has a clock that is %s the others: %s", describeOffset(*c), r.clockConsequence())
		}
	}
}

// cannotVoteWithout reports whether a node needs one of the commands to grant a lock, rather
// than only to extend, release or inspect one.
func (r Rules) cannotVoteWithout(a Answer, commands []string) bool {
	needed := []string{"set"}
	if r.NeedsMarker(a.Peer) {
		needed = append(needed, "mget", "eval", "pttl")
	}
	if r.Fenced {
		needed = append(needed, "mget", "eval", "evalsha", "exists", "time")
	}
	return slices.ContainsFunc(commands, func(c string) bool { return slices.Contains(needed, c) })
}

// checkPermissions adds findings for denied commands and keys that do not keep the node from voting.
func (r Rules) checkPermissions(a Answer, add addFunc) {
	f := a.Facts
	if missing := redisfacts.MissingCommands(f, r.Fenced); len(missing) > 0 && !r.cannotVoteWithout(a, missing) {
		add(audit.Problem, "does not allow this user to run %s, which the lock needs: %s", strings.Join(missing, ", "), a.permissionFix(missing...))
	}
	if f.RefusedKey != "" && r.KeyPrefix == "" {
		add(audit.Warning, "restricts this user to certain keys (%s): set Config.KeyPrefix, allow that prefix in the ACL, and audit again", f.RefusedKey)
	}
	for _, o := range []struct{ command, consequence string }{
		{"client|id", "dropped connections cause extra cleanup traffic"},
		{"client|kill", "dropped connections cause extra cleanup traffic"},
		{"cluster|nodes", "the audit cannot see a disconnected replica, whose takeover could give a lock two holders"},
		{"time", "its clock cannot be checked"},
	} {
		severity := audit.Note
		switch {
		case !slices.Contains(f.Refused, o.command), o.command == "time" && r.Fenced:
			continue
		case o.command == "time" && r.NeedsMarker(a.Peer) && a.Peer.Time.IsZero():
			severity, o.consequence = audit.Warning, "a jump of its clock before a client's first contact goes undetected"
		}
		add(severity, "does not allow this user to run %s, so %s: %s", o.command, o.consequence, a.permissionFix(o.command))
	}
}

// checkClusterSize warns if a voter hides its cluster's size, and so may serve only some keys.
func (r Rules) checkClusterSize(a Answer, add addFunc) {
	if p := a.peer(); p.ClusterNodes < 0 && r.BestEffort && !r.OneSlot && p.Slot == 0 && p.RunID != "" && !p.Proxied {
		add(audit.Warning, "is in cluster mode but does not report the cluster size, so it may serve only some keys: %s", a.permissionFix("cluster|info"))
	}
}

// durability returns "yes", "no" or "unknown" for whether a node keeps every granted key across a
// restart. Unless the result is "yes", why gives the reason.
func durability(p node.Persistence) (durable, why string) {
	switch {
	case p.AppendOnly == "no":
		return "no", "appendonly is no"
	case p.AppendFsync != "" && p.AppendFsync != "always":
		return "no", "appendfsync is " + p.AppendFsync
	case p.NoFsyncOnRewrite == "yes":
		return "no", "no-appendfsync-on-rewrite is yes"
	case p.AppendOnly == "" || p.AppendFsync == "" || p.NoFsyncOnRewrite == "":
		return "unknown", "its configuration cannot be read"
	}
	return "yes", ""
}

// checkPersistence adds findings about whether a restart loses locks, and about failed disk writes.
func (r Rules) checkPersistence(a Answer, add addFunc) {
	p := a.Facts.Persistence
	durable, why := durability(p)
	switch {
	case r.BestEffort:
		noteAcceptedRisks(a, add)
	case r.Durable && durable == "no" && !a.isConfigurable():
		add(audit.Problem, "can lose locks on restart (%s), but Config.DurableNodes is set: unset DurableNodes", why)
	case r.Durable && durable == "no":
		add(audit.Problem, "can lose locks on restart (%s), but Config.DurableNodes is set: set appendonly yes, appendfsync always and "+
			"no-appendfsync-on-rewrite no, then run CONFIG REWRITE; or unset DurableNodes", why)
	case r.Durable && durable == "unknown":
		add(audit.Warning, "may lose locks on restart (%s), but Config.DurableNodes is set: "+
			"unset DurableNodes or, if you run the server, let this user run CONFIG GET (+config|get) and audit again", why)
	case !r.Durable && durable == "no":
		add(audit.Note, "may lose locks on restart (%s), so it cannot vote for %v after restarting: locking pauses unless other nodes form a quorum", why, r.Quarantine())
	}
	for _, step := range []struct{ what, status string }{
		{"snapshot", p.LastSave}, {"write to its append-only file", p.LastAppend}, {"rewrite of its append-only file", p.LastRewrite},
	} {
		if step.status == "err" {
			add(audit.Warning, "could not finish its last %s: check its log and disk space", step.what)
		}
	}
}

// checkNodeSet adds the findings about the node set as a whole and about the local clock. unused
// counts the nodes that only await their first client.
func (r Rules) checkNodeSet(report *audit.Report, unused int, clock node.ClockFacts) {
	add := func(s audit.Severity, format string, args ...any) {
		report.Findings = append(report.Findings, audit.Finding{Severity: s, Text: fmt.Sprintf(format, args...)})
	}
	n := len(report.Nodes)
	if report.Voters+unused < report.Quorum {
		add(audit.Problem, "%d of %d nodes may vote and %d are needed: no lock can be acquired", report.Voters, n, report.Quorum)
	} else if !report.QuorumMayVote {
		add(audit.Note, "the first client with this key prefix will wait %v for its first lock", r.Quarantine())
	}
	r.checkShards(report.Nodes, add)
	switch {
	case n == 1 && report.Nodes[0].Facts != nil && report.Nodes[0].Facts.Discovery != "" && !r.BestEffort:
		fix := "3 independent nodes avoid that"
		if report.Nodes[0].Facts.ClusterShards >= len(stored.Shards) {
			fix += ", as do three shards of this cluster (FromShards, or shards=3 in the URL); all clients must switch together"
		}
		add(audit.Note, "with one node, each failover ends all leases and grants none for %v: %s", r.Quarantine(), fix+rediserr.SeeMoving)
	case n == 1:
		add(audit.Note, "one node is a single point of failure: 3 nodes tolerate one failure, and 5 tolerate two"+rediserr.SeeMoving)
	case n == 2:
		add(audit.Note, "with two nodes, both are needed: add a third to tolerate one failure")
	case n%2 == 0:
		add(audit.Note, "%d nodes tolerate no more failures than %d: remove or add a node", n, n-1)
	}
	if off := certainOffset(clock); off > maxClockOffset && n > 1 {
		add(r.riskSeverity(), "this machine's clock is %s the nodes' clocks: %s", describeOffset(clock), r.clockConsequence())
	}
	if !r.Durable && !r.BestEffort && !slices.ContainsFunc(report.Nodes, func(n audit.NodeReport) bool { return n.Durable != "yes" || n.Facts.Discovery != "" }) {
		add(audit.Note, "all nodes keep their keys across restarts, provided that their settings are saved (CONFIG REWRITE): "+
			"set Config.DurableNodes on all clients to skip the quarantine after a restart")
	}
}

// certainOffset returns the absolute clock offset minus its measurement error.
func certainOffset(c node.ClockFacts) time.Duration {
	return fromMillis(math.Abs(c.AheadMS) - c.WithinMS)
}

// describeOffset formats a clock offset, as in "1.2s ahead of".
func describeOffset(c node.ClockFacts) string {
	where := "ahead of"
	if c.AheadMS < 0 {
		where = "behind"
	}
	return fmt.Sprintf("%v %s", fromMillis(math.Abs(c.AheadMS)).Round(time.Millisecond), where)
}

// clockConsequence returns the fix for a clock offset and the risk of ignoring it.
func (r Rules) clockConsequence() string {
	if r.Fenced {
		return "synchronize it (ntpd, chrony); after a node loses data, fencing tokens depend on accurate clocks to keep increasing"
	}
	return "synchronize it (ntpd, chrony); locks expire early when a node's clock jumps forward"
}

func fromMillis(ms float64) time.Duration { return time.Duration(ms * float64(time.Millisecond)) }
