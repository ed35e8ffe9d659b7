package protocol

import (
	"cmp"
	"fmt"
	"strings"
	"time"

	"github.com/quorumlock/quorumlock/internal/random"
	"github.com/quorumlock/quorumlock/internal/stored"
	"github.com/quorumlock/quorumlock/quorum"
	"github.com/quorumlock/quorumlock/redlock/internal/rediserr"
	"github.com/quorumlock/quorumlock/redlock/node"
)

// A marker is the parsed value of a node's marker key:
//
//	1 <id> <run_id> <replication ID or -> <quarantine length in ms> <node count>
//
// The random id is also the key's initial TTL in milliseconds, over a century.
// One reading of the TTL therefore shows that the key exists, that it is still
// the same marker, and how far the node's clock has advanced.
type marker struct {
	id               int64         // random ID and initial TTL in milliseconds; zero if there is no marker
	runID            string        // run_id of the server process that the marker was written on
	replicationID    string        // Peer.ReplicationID when the marker was written, to detect a failover
	quarantineLength time.Duration // how long after its writing the node is quarantined; zero if no locks were lost
	nodes            int           // how many nodes the writer lists, or the latest client with an even number
}

const (
	markerFormat = "1 %d %s %s %d %d"
	minMarkerID  = int64(1) << 42
	maxMarkerID  = int64(1) << 46
	// maxMarkerAge, about 35 years in milliseconds, keeps sums of ages and quarantines
	// within the range of a time.Duration.
	maxMarkerAge = int64(1) << 40
)

// newMarker returns a marker with a new ID for the server p.
func newMarker(p node.Peer, quarantineLength time.Duration, nodes int) node.Marker {
	id := minMarkerID + random.N(maxMarkerID-minMarkerID)
	m := marker{id, markerField(p.RunID), markerField(p.ReplicationID), quarantineLength, nodes}
	return node.Marker{Value: m.String(), TTL: id}
}

// markerField formats s as a field of a marker's value: without spaces, and "-" if it is empty.
func markerField(s string) string { return cmp.Or(strings.Join(strings.Fields(s), "_"), "-") }

// String returns m as the value of the marker key.
func (m marker) String() string {
	return fmt.Sprintf(markerFormat, m.id, m.runID, m.replicationID, m.quarantineLength.Milliseconds(), m.nodes)
}

// parseMarker parses the value of a marker key. It returns the zero marker for an empty value, and a
// *BarredError for a value that this version did not write.
func parseMarker(value string) (m marker, err error) {
	if value == "" {
		return marker{}, nil
	}
	var millis int64
	_, err = fmt.Sscanf(value, markerFormat, &m.id, &m.runID, &m.replicationID, &millis, &m.nodes)
	m.quarantineLength = time.Duration(min(max(millis, 0), maxMarkerAge)) * time.Millisecond
	if err != nil || m.String() != value || m.id < minMarkerID || m.id >= maxMarkerID || m.nodes < 1 {
		return marker{}, &BarredError{Bar: UnknownMarker, why: "its key " + stored.Marker + " has an unknown format: " +
			"upgrade this client if a newer version wrote the key, and otherwise delete it or change Config.KeyPrefix"}
	}
	return m, nil
}

// MarkerID returns the ID of a marker, or zero if it is missing or invalid.
func MarkerID(found node.Marker) int64 {
	m, _ := parseMarker(found.Value)
	return m.id
}

// markerAge returns the age, by the node's clock, of the marker with the given ID
// and remaining TTL. It is negative if the clock was set back.
func markerAge(id, ttl int64) time.Duration {
	return time.Duration(min(max(id-ttl, -maxMarkerAge), maxMarkerAge)) * time.Millisecond
}

// isShortened reports whether ttl is so far below m's initial TTL that the server must have cut it.
// The marker's age is then unknown. Dragonfly caps every TTL at 8.5 years, so that a new marker
// would seem to be a century old.
func (m marker) isShortened(ttl int64) bool { return ttl >= 0 && m.id-ttl >= maxMarkerAge }

// IsShortened reports whether the server has cut the TTL of the marker found, which hides its age.
func IsShortened(found node.Marker) bool {
	m, _ := parseMarker(found.Value)
	return m.isShortened(found.TTL)
}

// ShortMarkerError returns the error that bars p because it shortens the TTL of a marker.
func (r Rules) ShortMarkerError(p node.Peer) error {
	return &BarredError{Bar: ShortMarker, why: "it shortens the TTL of the key " + stored.Marker + ", as Dragonfly does, " +
		"so a loss of data cannot be detected: " + r.ShortMarkerFix(p)}
}

// ShortMarkerFix returns the advice for a server p that shortens the TTL of a marker.
func (r Rules) ShortMarkerFix(p node.Peer) string {
	fix := "use another server" + rediserr.SeeMoving
	if r.Strict && p.RunID == "" {
		fix += ", or unset Strict"
	}
	return fix + rediserr.OrBestEffort
}

// CheckWritten returns a [*BarredError] if the server p has stored the new marker next with a shorter TTL
// than requested. found is the marker that the node reported right after the write.
func (r Rules) CheckWritten(p node.Peer, next, found node.Marker) error {
	if next.TTL != 0 && found.Value == next.Value && markerAge(next.TTL, found.TTL) > uptimeTolerance {
		return r.ShortMarkerError(p)
	}
	return nil
}

// readMarker parses found for a client with the given number of nodes. It returns
// a *BarredError if that client must not use the node.
func (r Rules) readMarker(found node.Marker, nodes int) (marker, error) {
	if found.Value == PlainClaim.Value {
		return marker{}, r.otherKindError("plain", "cluster")
	}
	m, err := parseMarker(found.Value)
	if m.id != 0 && quorum.Majority(nodes)+quorum.Majority(m.nodes) <= max(nodes, m.nodes) {
		return m, &BarredError{Bar: NodeCount, why: fmt.Sprintf("other clients use it in a set of %d nodes, and this client lists %d, "+
			"so their majorities may not overlap: use the same list, or change it one node at a time; "+
			"to start over, stop all clients and delete the key %s, which follows the prefix and any shard's hash tag", m.nodes, nodes, stored.Marker)}
	}
	return m, err
}

// vouchesFor reports whether m, whose key has the given TTL, shows that the server
// p has kept every key since m was written. A marker that reached p through a
// snapshot or replication does not: the copy may lack later writes.
func (r Rules) vouchesFor(m marker, ttl int64, p node.Peer) bool {
	keepsKeys := r.Durable && !p.Volatile && !p.Failover
	switch {
	case m.id == 0 || ttl < 0 || m.isShortened(ttl):
		return false
	case m.runID != markerField(p.RunID) && !keepsKeys:
		return false
	case p.ReplicationID != "" && m.replicationID != markerField(p.ReplicationID):
		return false
	}
	return true
}

// PlanMarker returns the marker that must replace found on node i, whose server is
// p, or the zero Marker if found is acceptable. It returns a [*BarredError] if this
// client must not use the node.
func (v *Voters) PlanMarker(i int, p node.Peer, found node.Marker) (node.Marker, error) {
	nodes := len(v.nodes)
	m, err := v.rules.readMarker(found, nodes)
	known := v.MarkerID(i)
	switch {
	case err != nil:
		return node.Marker{}, err
	case !v.rules.vouchesFor(m, found.TTL, p):
		return newMarker(p, v.quarantineLength, nodes), nil
	case known != 0 && known != m.id && v.quarantineLength > m.quarantineLength:
		// This client may hold a longer lease than the marker's writer knew of.
		return newMarker(p, v.quarantineLength, nodes), nil
	case nodes%2 == 0 && m.nodes != nodes:
		// Record an even node count. Adding or removing nodes one at a time passes through an even
		// count, whose quorums overlap with those of the odd counts on both sides.
		m.nodes = nodes
		return node.Marker{Value: m.String()}, nil
	}
	return node.Marker{}, nil
}

// PlanInit returns the marker to write on the server p of a set of the given size, or the zero Marker
// if found shows that it has one. The marker always imposes a quarantine: a node that has just lost its
// locks looks like a new one. The error is a [*BarredError] if this client must not use found.
func (r Rules) PlanInit(p node.Peer, found node.Marker, nodes int) (node.Marker, error) {
	_, err := r.readMarker(found, nodes)
	if found.Value != "" || !r.NeedsMarker(p) {
		return node.Marker{}, err
	}
	return newMarker(p, r.Quarantine(), nodes), nil
}

// PlanInitUnused is like [Rules.PlanInit], but leaves the node without a quarantine. No client may hold
// a lock on it. It replaces a marker that PlanMarker would not trust, as after a restart. A valid marker
// keeps its ID and TTL, because running clients would take new ones for data loss.
func (r Rules) PlanInitUnused(p node.Peer, found node.Marker, nodes int) (node.Marker, error) {
	switch m, err := r.readMarker(found, nodes); {
	case err != nil || !r.NeedsMarker(p):
		return node.Marker{}, err
	case !r.vouchesFor(m, found.TTL, p):
		return newMarker(p, 0, nodes), nil
	case m.quarantineLength != 0 && markerAge(m.id, found.TTL) < max(m.quarantineLength, r.Quarantine()):
		m.quarantineLength = 0
		return node.Marker{Value: m.String()}, nil
	}
	return node.Marker{}, nil
}
