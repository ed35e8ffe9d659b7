package protocol

import (
	"fmt"

	"github.com/quorumlock/quorumlock/internal/stored"
	"github.com/quorumlock/quorumlock/redlock/node"
)

// A Cluster of one member accepts plain clients as well as cluster clients. Without a hash tag in the
// prefix, the two kinds name their locks differently, so only one kind may use it. A plain client
// therefore claims the three keys in which cluster clients keep their markers. The kind that has
// written two of them wins, and a cluster client has no quorum without two.

// PlainClaim is what a plain client stores in the marker key of each shard. Like a marker, it lasts
// for over a century.
var PlainClaim = node.Marker{Value: "plain", TTL: minMarkerID}

// ClaimKeys returns the keys that a client must claim on p before it locks there, or nil.
func (r Rules) ClaimKeys(p node.Peer) []string {
	if p.ClusterNodes != 1 || p.Slot != 0 || !r.NeedsMarker(p) || !stored.CanPrecedeTag(r.KeyPrefix) {
		return nil
	}
	return r.shardMarkerKeys()
}

// shardMarkerKeys returns the names of the shards' marker keys.
func (r Rules) shardMarkerKeys() (keys []string) {
	for _, shard := range stored.Shards {
		keys = append(keys, shard.AddTag(r.KeyPrefix, r.KeyPrefix+stored.Marker))
	}
	return keys
}

// CheckClaims returns a [*BarredError] if found, the contents of [Rules.ClaimKeys], shows that cluster
// clients came first.
func (r Rules) CheckClaims(found []node.Marker) error {
	taken := 0
	for _, m := range found {
		if m.Value != "" && m.Value != PlainClaim.Value {
			taken++
		}
	}
	if 2*taken > len(found) {
		return r.otherKindError("cluster", "plain")
	}
	return nil
}

// otherKindError returns the error that bars a client of its own kind because another kind came first.
func (r Rules) otherKindError(other, own string) error {
	keys := r.shardMarkerKeys()
	return &BarredError{Bar: OtherKind, why: fmt.Sprintf("%s clients use this Cluster with the same key prefix, and do not exclude a %s client such as this one: "+
		"connect as they do; to change the kind, stop all clients and delete the keys %q, %q and %q, one at a time", other, own, keys[0], keys[1], keys[2])}
}
