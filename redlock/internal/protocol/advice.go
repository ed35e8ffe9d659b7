package protocol

import (
	"fmt"
	"strings"
	"time"

	"github.com/quorumlock/quorumlock/redlock/node"
)

// UnusedFix explains how to let nodes vote at once. It names the prefix, because a
// forgotten or misspelled one has no marker either.
func (r Rules) UnusedFix() string {
	if r.KeyPrefix == "" {
		return `if your clients use no key prefix and none holds a lock, run "redlock init -unused"`
	}
	return fmt.Sprintf(`if your clients use the key prefix %q and none holds a lock, run "redlock init -unused" with that -prefix`, r.KeyPrefix)
}

// MaxTTLFix explains how to resolve a difference that [Rules.OtherMaxTTL] has found.
const MaxTTLFix = "use the same Config.MaxTTL in all clients, and as -max-ttl in commands"

// OtherMaxTTL estimates the MaxTTL of the client that wrote found, from the length of its
// quarantine. It returns zero if that length fits r, or if the marker records none.
func (r Rules) OtherMaxTTL(found node.Marker) time.Duration {
	m, _ := parseMarker(found.Value)
	r.Fenced = false // clients may differ in this
	if own := r.Quarantine(); m.wait == 0 || m.wait == own || m.wait == max(own, fencedQuarantine) {
		return 0
	}
	// Invert Quarantine, to whole seconds.
	withDrift := max(m.wait-time.Second, time.Second)
	share := float64(withDrift) / float64(r.fastest(withDrift))
	return max(time.Duration(share*float64(withDrift)).Truncate(time.Second), time.Second)
}

// adviceFor returns the Advice for a quarantine of n. It suggests skipping only a first
// quarantine: a client that has seen a fault has reason to think that locks were lost.
func (r Rules) adviceFor(n *member) string {
	var advice []string
	if other := n.otherMaxTTL; other != 0 {
		relation := "longer"
		if other < r.MaxTTL {
			relation = "shorter"
		}
		advice = append(advice, fmt.Sprintf("its marker shows another client's %s MaxTTL of about %v: %s", relation, other, MaxTTLFix))
	}
	switch {
	case !n.first || n.cause != node.CauseRestart && n.cause != node.CauseNewMarker:
	case r.Strict:
		advice = append(advice, r.UnusedFix()+", and restart the client")
	default:
		advice = append(advice, r.UnusedFix()+", and set Config.Strict or -strict")
	}
	return strings.Join(advice, "; ")
}
