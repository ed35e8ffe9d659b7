package protocol

import (
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/quorumlock/quorumlock/internal/optional"
	"github.com/quorumlock/quorumlock/redlock/internal/rediserr"
	"github.com/quorumlock/quorumlock/redlock/node"
)

// ErrNoVoter means that a node is barred. Every [*BarredError] matches it.
var ErrNoVoter = errors.New("not a voter")

// A BarredError explains why a node is not eligible to vote.
type BarredError struct {
	Bar  Bar    // which rule bars the node, such as Replica or SameServer
	Twin string // if Bar is SameServer, the name of the node that already votes for this server
	why  string // the reason and its fix, as the error's text states them
}

// A Bar is a reason why a node is not eligible to vote.
type Bar uint8

const (
	Unidentified Bar = iota // the node does not report its run_id or its cluster size
	Replica                 // the node is not a master
	Member                  // the node belongs to a multi-node cluster
	SameServer              // the same server already votes under another name

	// The remaining bars do not apply with BestEffort.
	Evicting      // the node can evict keys
	Outdated      // the server is too old
	NodeCount     // other clients list an incompatible number of nodes
	OtherKind     // other clients of a Cluster with one member name their locks differently
	UnknownMarker // the marker key has an unknown format
	Unverifiable  // the node may fail over or evict without reporting it
	Sharded       // one marker may not cover all keys
	Replaceable   // the node may keep granting locks after a replica has replaced it
	Inconsistent  // the node can grant a key to two clients without any fault
	ShortMarker   // the node shortens the marker's TTL
)

// Error returns "not a voter" followed by the reason.
func (e *BarredError) Error() string { return ErrNoVoter.Error() + ": " + e.why }

// Is reports whether target is ErrNoVoter.
func (e *BarredError) Is(target error) bool { return target == ErrNoVoter }

// checkVoter returns a [*BarredError] if p is barred, or nil. Lockers, Init and audits all decide by
// this rule. If several reasons apply, it prefers one that no setting of the client can remove.
func (r Rules) checkVoter(p node.Peer, t optional.Traits) error {
	outdated := IsOutdated(p.Version) && r.NeedsMarker(p)
	replicated := p.Failover || p.ClusterNodes != 0 || t.NeedsReplicas
	switch {
	case p.Replica:
		return &BarredError{Bar: Replica, why: "it is a replica, and only masters vote: use the address of the master or primary endpoint"}
	case p.ClusterNodes > 1 && !r.keepsOneSlot(p):
		return &BarredError{Bar: Member, why: fmt.Sprintf("it is one of %d nodes of a cluster, and holds only some of the keys: %s", p.ClusterNodes, ClusterFix)}
	case r.BestEffort:
		return nil // it accepts the remaining risks
	case t.Upstash:
		return &BarredError{Bar: Inconsistent, why: "it is Upstash, where the last write wins, so two clients can get the same lock without any fault: " +
			"use another server" + rediserr.SeeMoving}
	case outdated && replicated:
		return &BarredError{Bar: Outdated, why: "it runs Redis " + p.Version + ", and a server in a Cluster, behind Sentinel or with min-replicas-to-write needs 6.2.7 or later: " +
			"upgrade the server if you can, or use independent masters without replicas" + rediserr.SeeMoving + rediserr.OrBestEffort}
	case outdated && r.Strict:
		return &BarredError{Bar: Outdated, why: "it runs Redis " + p.Version + ", and Config.Strict needs 6.2.7 or later: " +
			"upgrade the server if you can, or unset Strict and use independent masters without replicas" + rediserr.SeeMoving + rediserr.OrBestEffort}
	case p.Eviction != "":
		return &BarredError{Bar: Evicting, why: "it can evict locks (maxmemory-policy " + p.Eviction + "): " + r.evictionFix(p, t) + rediserr.OrBestEffort}
	case p.Failover && p.Proxied && p.RunID == "":
		return &BarredError{Bar: Unverifiable, why: "it fails over, and does not report its identity, which is needed to detect that: " +
			infoFix(p) + unidentifiedReason(p) + rediserr.OrBestEffort}
	case (p.RunID == "" || p.ClusterNodes < 0) && !r.Anonymous:
		return &BarredError{Bar: Unidentified, why: "it does not report its identity, so a restart or eviction may go unnoticed, and give a lock two holders: " +
			infoFix(p) + "; or, to accept that, " + AllowFix(r, p) + unidentifiedReason(p) + rediserr.OrBestEffort}
	case !r.Anonymous && (p.Proxied || p.EvictionUnknown):
		return &BarredError{Bar: Unverifiable, why: "it " + describeUnreported(p) + ", and two clients could hold the same lock: " +
			"use another server" + rediserr.SeeMoving + " or, to accept that, " + AllowFix(r, p) + rediserr.OrBestEffort}
	case t.WritesAlone && !t.NeedsReplicas && !r.Anonymous:
		return &BarredError{Bar: Replaceable, why: "it lacks min-replicas-to-write, so it would keep granting locks after a replica has replaced it: " +
			MinReplicasFix(p.ClusterNodes != 0) + "; if the provider forbids that, " + AllowFix(r, p) + " to accept the risk" + rediserr.OrBestEffort}
	case r.needsHashTag(p):
		return &BarredError{Bar: Sharded, why: "it may spread keys over several shards, and its marker key covers only one: " + hashTagFix}
	}
	return nil
}

// keepsOneSlot reports whether all of this client's keys on p are in one hash slot.
func (r Rules) keepsOneSlot(p node.Peer) bool { return r.OneSlot || p.Slot != 0 }

// needsHashTag reports whether the key prefix needs a hash tag, because p may
// otherwise store locks on other shards than their marker.
func (r Rules) needsHashTag(p node.Peer) bool {
	return r.NeedsMarker(p) && !r.keepsOneSlot(p) && (p.Proxied || p.ClusterNodes < 0)
}

// describeUnreported says which faults cannot be detected on p, and why.
func describeUnreported(p node.Peer) string {
	switch {
	case !p.Proxied:
		return "does not report its eviction policy, so eviction cannot be detected"
	case !p.EvictionUnknown:
		return "is behind a proxy that hides its process, so a failover cannot be detected"
	}
	return "is behind a proxy that hides its process and eviction policy, so neither a failover nor eviction can be detected"
}

// AllowFix returns advice on letting p vote although it hides its identity or eviction policy.
func AllowFix(r Rules, p node.Peer) string {
	const allow = "set Config.AllowUnidentified (-allow-unidentified in the commands)"
	r.Anonymous = true // the advice must suffice once it is followed
	if r.needsHashTag(p) {
		return allow + " and " + hashTagFix
	}
	return allow
}

// MinReplicasFix returns the advice to set min-replicas-to-write, which takes effect at once.
func MinReplicasFix(inCluster bool) string {
	const fix = "connect two replicas first, because a master without one will reject all writes, " +
		"and then set min-replicas-to-write 1 on every server, with min-replicas-max-lag above 0"
	if inCluster {
		return fix + "; attach replicas to any new master before you move slots to it, or Redis 8.4 to 8.10 can lose the moved keys"
	}
	return fix
}

const hashTagFix = "put a hash tag in Config.KeyPrefix, such as {locks}: (that renames the keys, so stop all clients first)"

// evictionFix returns the advice for a server p that evicts keys. It names any further reason to bar p,
// so that nobody stops a cache from evicting in vain.
func (r Rules) evictionFix(p node.Peer, t optional.Traits) string {
	change := "set maxmemory-policy to noeviction"
	if p.Eviction == "eviction" { // Dragonfly's only such policy
		change = "start Dragonfly without --cache_mode"
	}
	fix := "use a separate small server" + rediserr.SeeMoving + ", or " + change + ", after which a full server rejects all writes, also your application's"
	p.Eviction = ""
	if next, ok := errors.AsType[*BarredError](r.checkVoter(p, t)); ok {
		fix += "; it would then still be refused, because " + strings.NewReplacer(rediserr.SeeMoving, "", rediserr.OrBestEffort, "").Replace(next.why)
	}
	return fix
}

// ClusterFix explains how to use a cluster as a node.
const ClusterFix = "use a redis+cluster:// URL with shards=3, or a cluster client with Open or FromShards"

// IsOutdated reports whether a server is too old to fail over safely, and for Rules.Strict. Earlier versions
// do not report their time in INFO, or ignore min-replicas-to-write in scripts, so
// that an isolated master keeps renewing leases.
func IsOutdated(version string) bool {
	v := make([]int, 3)
	n, _ := fmt.Sscanf(version, "%d.%d.%d", &v[0], &v[1], &v[2])
	return n > 0 && slices.Compare(v, []int{6, 2, 7}) < 0
}

// unidentifiedReason returns the node's error reply to INFO or CLUSTER INFO in
// parentheses, or "" if there was none.
func unidentifiedReason(p node.Peer) string {
	if p.Untold == "" {
		return ""
	}
	return " (" + p.Untold + ")"
}

// infoFix returns advice on making an unidentified node report its identity.
func infoFix(p node.Peer) string {
	switch rediserr.Of(rediserr.Error(p.Untold)) {
	case rediserr.Command:
		return "permit INFO with " + rediserr.Permit("info") + ", and in cluster mode +cluster|info"
	case rediserr.Unknown:
		return rediserr.Restore("info")
	}
	return "bypass any proxy that filters INFO (and CLUSTER INFO in cluster mode)"
}
