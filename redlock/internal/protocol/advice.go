package protocol

import (
	"fmt"
	"time"

	"github.com/quorumlock/quorumlock/internal/stored"
	"github.com/quorumlock/quorumlock/redlock/internal/rediserr"
	"github.com/quorumlock/quorumlock/redlock/node"
)

// UnusedFix returns the advice for a node on which no client has written a marker. It names the key
// prefix, because a forgotten or misspelled prefix has no marker either. It does not suggest
// starting a client: the quarantine would then be over before a later move from another server, when
// it has to outlast the locks on that server.
func (r Rules) UnusedFix() string {
	prefix := "no key prefix"
	if r.KeyPrefix != "" {
		prefix = fmt.Sprintf("the key prefix %q", stored.Excerpt(r.KeyPrefix))
	}
	return fmt.Sprintf("if your clients use %s, the quarantine ends by itself %v after that; "+
		"while any of them locks on a server that this one replaces, let none connect here"+rediserr.SeeMoving, prefix, r.Quarantine())
}

// MaxTTLFix explains how to resolve a difference that [Rules.OtherMaxTTL] has found.
const MaxTTLFix = "use the same Config.MaxTTL in all clients, and as -max-ttl in commands"

// OtherMaxTTL estimates the MaxTTL of the client that wrote found, from the quarantine length in
// that marker. It returns zero if r gives the same length, or if the marker records none.
func (r Rules) OtherMaxTTL(found node.Marker) time.Duration {
	m, _ := parseMarker(found.Value)
	r.Fenced = false // the writer may or may not use fencing, so accept both lengths
	if own := r.Quarantine(); m.quarantineLength == 0 || m.quarantineLength == own || m.quarantineLength == max(own, fencedQuarantine) {
		return 0
	}
	// Invert Quarantine, to whole seconds.
	withDrift := max(m.quarantineLength-time.Second, time.Second)
	share := float64(withDrift) / float64(r.maxNodeElapsed(withDrift))
	return max(time.Duration(share*float64(withDrift)).Truncate(time.Second), time.Second)
}

// EndsByItself starts the advice for every quarantine. No advice suggests skipping one:
// a client cannot tell a first use from a loss of data.
const EndsByItself = "this ends by itself"

// adviceFor returns the advice for a quarantine of n: that it ends by itself, and what to do if it
// will recur, or if the marker shows another client's different MaxTTL.
func (r Rules) adviceFor(n *member) string {
	if n.cause == node.CauseClockJump {
		return EndsByItself + ", but every new process waits again while the node's clock is ahead: synchronize the clocks"
	}
	if n.otherMaxTTL == 0 {
		return EndsByItself
	}
	relation := "longer"
	if n.otherMaxTTL < r.MaxTTL {
		relation = "shorter"
	}
	return fmt.Sprintf("%s; its marker shows another client's %s MaxTTL of about %v: %s", EndsByItself, relation, n.otherMaxTTL, MaxTTLFix)
}
