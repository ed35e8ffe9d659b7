package diagnosis

import (
	"errors"
	"time"

	"github.com/quorumlock/quorumlock/redlock/audit"
	"github.com/quorumlock/quorumlock/redlock/internal/protocol"
	"github.com/quorumlock/quorumlock/redlock/node"
)

// errNeedsMarker means that a node has no valid marker, so the next client to connect will write
// one.
var errNeedsMarker = errors.New("has no valid marker key, so it is quarantined from the first contact by a client")

// admitMarker judges the marker of node i, as a new
// client would. It returns an error if that client could not accept the marker.
func (r Rules) admitMarker(voters *protocol.Voters, i int, a Answer) error {
	if err := r.CheckClaims(a.Claims); err != nil {
		return err
	}
	p := a.peer()
	next, err := voters.PlanMarker(i, p, a.Marker)
	switch {
	case err != nil:
		return err
	case next.TTL != 0 && shortensTTLs(a.Facts):
		return r.ShortMarkerError(p)
	case next.TTL != 0:
		return errNeedsMarker
	}
	voters.AcceptMarker(i, p, a.Marker, a.Marker, voters.BeginProbe(i, judgedAt), judgedAt)
	return nil
}

// markerExclusion returns the reason why a node's marker keeps it from voting, or
// nil. admitErr is the node's result from admitAll.
func (r Rules) markerExclusion(a Answer, admitErr error) *exclusion {
	switch {
	case !r.NeedsMarker(a.Peer):
		return nil
	case a.MarkerID != 0 && (a.MarkerID != protocol.MarkerID(a.Marker) || admitErr == errNeedsMarker):
		q := &node.QuarantineError{For: r.Quarantine(), MaxTTL: r.MaxTTL}
		switch {
		case a.Run == a.Facts.RunID:
			q.Why, q.Cause = "lost its data since it was last contacted", node.CauseDataLoss
		case a.Facts.ReplicationID != "":
			q.Why, q.Cause = "failed over since it was last contacted", node.CauseFailover
		default:
			q.Why, q.Cause = "restarted since it was last contacted", node.CauseRestart
		}
		return quarantineExclusion(q)
	case admitErr != errNeedsMarker:
		return nil
	}
	fix := r.UnusedFix()
	if protocol.IsShortened(a.Marker) {
		fix += "; if the server shortens the TTL of the next marker too, " + r.ShortMarkerFix(a.Peer)
	}
	return &exclusion{why: admitErr.Error(), fix: fix, quarantine: r.Quarantine(), cause: node.CauseNewMarker, needsMarker: true}
}

// toleratesFirstWait reports whether it is only a note that the node awaits its first marker. That is
// so if the first client's wait is short, and that client is not the one that is auditing.
func (r Rules) toleratesFirstWait(a Answer) bool {
	return !r.Strict && r.Quarantine() <= time.Minute && a.Standing == nil && !protocol.IsShortened(a.Marker)
}

// checkMaxTTL adds a note if a client with a longer MaxTTL wrote the node's marker. It is
// not a warning, because the marker outlives that client and its settings.
func (r Rules) checkMaxTTL(a Answer, add addFunc) {
	if other := r.OtherMaxTTL(a.Marker); other > r.MaxTTL {
		add(audit.Note, "has a marker from a client with a longer MaxTTL (about %v, not %v) or a larger Drift; "+
			"if clients still differ, two could hold the same lock after a restart: %s", other, r.MaxTTL, protocol.MaxTTLFix)
	}
}

// shortensTTLs reports whether a node is known to cap the TTL of a marker. For other
// nodes, only a write can show that.
func shortensTTLs(f *node.Facts) bool { return f.Server == "dragonfly" }
