package diagnosis

import (
	"cmp"
	"errors"
	"fmt"
	"strings"
	"time"

	"github.com/quorumlock/quorumlock/clock"
	"github.com/quorumlock/quorumlock/redlock/internal/protocol"
	"github.com/quorumlock/quorumlock/redlock/internal/rediserr"
	"github.com/quorumlock/quorumlock/redlock/internal/redisfacts"
	"github.com/quorumlock/quorumlock/redlock/node"
)

// An exclusion is the reason why a node cannot vote, with a suggested fix.
type exclusion struct {
	why, fix    string               // why the node cannot vote, and the advice; fix is empty if none is known
	quarantine  time.Duration        // remaining quarantine; 0 for other reasons
	cause       node.QuarantineCause // cause of the quarantine, if any
	needsMarker bool                 // the node has no valid marker, so its quarantine has not started yet
}

// text returns the reason followed by the fix, as the text of a Finding.
func (b *exclusion) text() string {
	if b.fix == "" || strings.Contains(b.why, b.fix) {
		return b.why
	}
	return b.why + ": " + b.fix
}

// judgedAt is the arbitrary instant, always zero, that stands for the present when answers are
// judged.
var judgedAt clock.Instant

// admitAll applies the voting rules to the reported facts and returns, for each
// node, why it cannot vote, or nil. If two nodes are the same server, only one
// may vote: the one that the Locker has already accepted, or else the first.
func (r Rules) admitAll(answers []Answer) []error {
	names, why := make([]string, len(answers)), make([]error, len(answers))
	for i, a := range answers {
		names[i] = a.Node
	}
	voters := protocol.NewVoters(names, r.Rules, judgedAt)
	for _, admitted := range []bool{true, false} {
		for i, a := range answers {
			if a.Facts == nil || a.Facts.Loading || (a.Met && !a.Barred) != admitted {
				continue
			}
			why[i] = voters.Admit(i, a.peer(), a.Traits, judgedAt)
			if why[i] == nil && r.NeedsMarker(a.Peer) && a.MarkerErr == nil {
				why[i] = r.admitMarker(voters, i, a)
			}
			if why[i] == nil && !a.Met {
				if q := voters.Quarantined(i, judgedAt, judgedAt); q != nil {
					why[i] = q
				}
			}
		}
	}
	return why
}

// peer returns the Peer that a new connection to the node would report now.
func (a Answer) peer() node.Peer {
	p := a.Peer
	if !p.Time.IsZero() {
		p.Time = judgedAt.Wall().Add(p.Time.Sub(a.Connected.Wall()))
	}
	return p
}

// findExclusion returns the reason why a node cannot vote, or nil. admitErr is the node's result
// from admitAll. It prefers a lasting reason to a temporary one, so that nobody waits for the end of
// a quarantine after which the node still cannot vote.
func (r Rules) findExclusion(a Answer, admitErr error) *exclusion {
	f := a.Facts
	if f == nil {
		why := "does not answer" // the doctor command matches this prefix
		if rediserr.Is(a.Err) {
			why = "rejects this client"
		}
		return &exclusion{why: fmt.Sprintf("%s: %v", why, a.Err), fix: rediserr.Remedy(a.Err)}
	}
	var barred *protocol.BarredError
	switch {
	case f.Loading:
		return &exclusion{why: "is loading its data", fix: "wait; it rejects lock commands until loading finishes"}
	case f.Role == "sentinel":
		return &exclusion{why: "is a sentinel", fix: "use a redis+sentinel:// URL, or the address of an independent master" + rediserr.SeeMoving}
	case errors.As(admitErr, &barred):
		return r.barExclusion(a, barred)
	}
	return cmp.Or(r.failureExclusion(a), r.temporaryExclusion(a, admitErr))
}

// failureExclusion returns the exclusion for a node on which every acquire fails, or nil.
func (r Rules) failureExclusion(a Answer) *exclusion {
	f := a.Facts
	switch missing := redisfacts.MissingCommands(f, r.Fenced); {
	case f.RefusedWrites != "":
		return &exclusion{why: "rejects writes (" + f.RefusedWrites + ")", fix: a.remedy(f.RefusedWrites)}
	case f.RefusedKey != "" && r.KeyPrefix != "":
		return &exclusion{
			why: "denies this user access to the lock keys (" + f.RefusedKey + ")",
			fix: "permit all keys that begin with Config.KeyPrefix: ACL SETUSER … ~PREFIX*",
		}
	case r.cannotVoteWithout(a, missing):
		return &exclusion{why: "does not allow this user to run " + strings.Join(missing, ", "), fix: a.permissionFix(missing...)}
	case fromMillis(f.RoundTripMS) > r.NodeTimeout && r.NodeTimeout > 0:
		return &exclusion{
			why: fmt.Sprintf("has a round-trip time of at least %v, so no reply arrives within Config.NodeTimeout (%v)", fromMillis(f.RoundTripMS), r.NodeTimeout),
			fix: latencyFix,
		}
	case a.MarkerErr != nil && !r.BestEffort:
		return &exclusion{why: "cannot be checked for a loss of data (" + a.MarkerErr.Error() + ")", fix: cmp.Or(rediserr.Remedy(a.MarkerErr), scriptFix)}
	case f.RefusedScripts["marker"] != "":
		return &exclusion{why: "cannot store the marker key (" + f.RefusedScripts["marker"] + ")", fix: scriptFix}
	}
	return a.fencingExclusion()
}

// temporaryExclusion returns the exclusion for a node that cannot vote for now, as when it is
// quarantined or disconnected, or nil. admitErr is the node's result from admitAll.
func (r Rules) temporaryExclusion(a Answer, admitErr error) *exclusion {
	var quarantined *node.QuarantineError
	if errors.As(a.Standing, &quarantined) {
		return quarantineExclusion(quarantined)
	}
	if marker := r.markerExclusion(a, admitErr); marker != nil {
		return marker
	}
	if a.Hung {
		return &exclusion{why: a.Standing.Error(), fix: "audit again shortly"}
	}
	if a.Standing != nil { // disconnected, or barred when last connected
		return &exclusion{why: "is " + a.Standing.Error(), fix: "audit again shortly"}
	}
	if errors.As(admitErr, &quarantined) {
		return quarantineExclusion(quarantined)
	}
	return nil
}

// barExclusion returns the exclusion for a node that cannot vote until it is
// reconfigured or replaced.
func (r Rules) barExclusion(a Answer, e *protocol.BarredError) *exclusion {
	f, allow := a.Facts, protocol.AllowFix(r.Rules, a.peer())+rediserr.OrBestEffort
	switch {
	case e.Bar == protocol.SameServer:
		return &exclusion{
			why: "is the same server as " + e.Twin,
			fix: "replace one of the two addresses with an independent server on every client; a server has only one vote" + rediserr.SeeMoving,
		}
	case e.Bar == protocol.Member:
		return &exclusion{why: fmt.Sprintf("is one of %d nodes of a cluster", f.ClusterNodes), fix: protocol.ClusterFix}
	case e.Bar == protocol.Replica:
		return &exclusion{why: "is a replica", fix: "replace it with an independent master; a replica lags behind and can miss locks" + rediserr.SeeMoving}
	case e.Bar != protocol.Unidentified:
		return &exclusion{why: "is " + e.Error()}
	case r.Strict && shortensTTLs(f): // Config.AllowUnidentified would not help
		return &exclusion{why: "is " + r.ShortMarkerError(a.Peer).Error()}
	case f.RunID != "":
		return &exclusion{why: "is in cluster mode but does not report the cluster size", fix: a.permissionFix("cluster|info") + ", or " + allow}
	}
	reason := "INFO has no run_id"
	if f.RefusedInfo != "" {
		reason = "INFO: " + f.RefusedInfo
	}
	return &exclusion{
		why: "does not report its identity (" + reason + ")",
		fix: a.identityFix() + "; without that, a restart or eviction may go unnoticed, and give a lock two holders. To accept that, " + allow,
	}
}

// quarantineExclusion returns the exclusion for the quarantine q, with the advice to wait.
func quarantineExclusion(q *node.QuarantineError) *exclusion {
	plain := *q
	plain.Advice = ""
	fix := "wait; clients may still hold locks that the node has lost (" + cmp.Or(q.Advice, protocol.EndsByItself) + ")"
	return &exclusion{why: "is " + plain.Error(), fix: fix, quarantine: q.For, cause: q.Cause}
}
