// Package lockmode names the three ways in which a client treats a node that may have
// lost its keys. Users select one with Config.Strict and Config.BestEffort, or with the
// flags of the same names.
package lockmode

// A Mode determines which faults start a quarantine.
type Mode uint8

const (
	// RestartOnly, the default, assumes independent masters that lose keys only when they
	// restart. It quarantines a node whose identity has changed, and stores no marker, so
	// it can miss a flush, a failover or a clock jump.
	RestartOnly Mode = iota
	// Strict stores a marker key on each node, and detects those faults too.
	Strict
	// BestEffort quarantines no node. The user accepts a second holder.
	BestEffort
)

// Of returns the mode that the two settings select. Validation rejects setting both;
// until then, that counts as Strict.
func Of(strict, bestEffort bool) Mode {
	switch {
	case strict:
		return Strict
	case bestEffort:
		return BestEffort
	default:
		return RestartOnly
	}
}

// AllowsFailover reports whether another server may replace a node's master, as with
// Sentinel, Cluster or a host name that moves. Strict detects that, and BestEffort
// accepts the risk.
func (m Mode) AllowsFailover() bool { return m != RestartOnly }

// ReservesMarker reports whether the name of the marker key is invalid for a lock. Strict
// stores the marker, and an audit with BestEffort reads it to find Strict clients.
func (m Mode) ReservesMarker() bool { return m != RestartOnly }
