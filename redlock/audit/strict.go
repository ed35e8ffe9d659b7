package audit

import (
	"cmp"
	"errors"
	"time"

	"github.com/quorumlock/quorumlock/clock"
	"github.com/quorumlock/quorumlock/redlock/internal/protocol"
	"github.com/quorumlock/quorumlock/redlock/node"
)

// errNeedsMarker means that the next client to connect will write a new marker.
var errNeedsMarker = errors.New("has no valid marker key, so Config.Strict quarantines it from the first contact by a client")

// admitMarker applies the rules of Config.Strict to the marker of node i, as a new
// client would. It returns an error if that client could not accept the marker.
func admitMarker(voters *protocol.Electorate, i int, a Answer, now clock.Instant) error {
	p := peerFromFacts(a.Facts, now)
	next, err := voters.PlanMarker(i, p, a.Marker)
	switch {
	case err != nil:
		return err
	case next.TTL != 0:
		return errNeedsMarker
	}
	voters.AcceptMarker(i, p, a.Marker, a.Marker, voters.BeginProbe(i, now), now)
	return nil
}

// markerExclusion returns the reason why a node's marker keeps it from voting, or
// nil. elected is the node's result from admitAll.
func (r Rules) markerExclusion(a Answer, elected error) *exclusion {
	switch {
	case !r.Strict || a.MarkerErr != nil:
		return nil
	case a.MarkerID != 0 && (a.MarkerID != protocol.MarkerID(a.Marker) || elected == errNeedsMarker):
		q := &node.QuarantineError{For: r.Quarantine(), Why: "lost its data since it was last contacted", MaxTTL: r.MaxTTL, Cause: node.CauseDataLoss}
		switch {
		case a.Run == a.Facts.RunID:
		case a.Facts.ReplicationID != "":
			q.Why, q.Cause = "failed over since it was last contacted", node.CauseFailover
		default:
			q.Why, q.Cause = "restarted since it was last contacted", node.CauseRestart
		}
		return quarantineExclusion(q)
	case elected != errNeedsMarker:
		return nil
	}
	fix := "start a client, and wait"
	if a.Marker.Value == "" {
		fix = "run the init command or call Init, unless the nodes have just lost their data"
	}
	return &exclusion{why: elected.Error(), fix: fix, quarantine: r.Quarantine(), cause: node.CauseNewMarker, needsMarker: true}
}

// checkFailover adds the findings for a master that a replica may replace.
func (r Rules) checkFailover(f *node.Facts, add func(Severity, string, ...any)) {
	isolation := time.Duration(f.IsolationS * float64(time.Second))
	switch {
	case f.Role != "master" || f.Discovery == "" && f.Replicas == 0:
	case !r.Strict && f.Discovery != "":
		add(Warning, "fails over to replicas, so two clients could hold the same lock: set Config.Strict on all clients")
	case !r.Strict:
		add(Warning, "has replicas; if one is ever promoted, two clients could hold the same lock: set Config.Strict on all clients")
	case !f.Cluster && !f.NeedsReplicas:
		add(Warning, "keeps accepting writes if a partition separates it from its replicas, so a failover could give a lock two holders: "+
			"set min-replicas-to-write 1 on the master and all replicas, unless the old master is always stopped before a promotion")
	case isolation > 0 && isolation+r.TTL > r.MaxTTL:
		setting := "min-replicas-max-lag"
		if f.Cluster {
			setting = "cluster-node-timeout"
		}
		add(Warning, "can accept writes for %v in a partition, so a failover could give a lock with a TTL of %v two holders: "+
			"raise Config.MaxTTL to %v, or lower the TTL or %s", isolation, r.TTL, isolation+r.TTL, setting)
	}
}

// evictionPolicy returns the policy by which a node evicts keys, or "" if it never
// does.
func evictionPolicy(f *node.Facts) string {
	if f.MaxMemory > 0 && cmp.Or(f.MaxMemoryPolicy, "noeviction") != "noeviction" {
		return f.MaxMemoryPolicy
	}
	return ""
}
