package diagnosis

import (
	"slices"
	"strings"

	"github.com/quorumlock/quorumlock/internal/stored"
	"github.com/quorumlock/quorumlock/redlock/audit"
	"github.com/quorumlock/quorumlock/redlock/internal/protocol"
)

// riskSeverity returns the severity of a finding that a lock could get two holders: Note with
// Config.BestEffort, which accepts that risk, and Warning otherwise.
func (r Rules) riskSeverity() audit.Severity {
	if r.BestEffort {
		return audit.Note
	}
	return audit.Warning
}

// noteAcceptedRisks adds a note that lists the events on a node that can give a lock two
// holders under Config.BestEffort.
func noteAcceptedRisks(a Answer, add addFunc) {
	f, p := a.Facts, a.peer()
	events := []string{"a flush"}
	if durable, _ := durability(f.Persistence); durable != "yes" {
		events = append(events, "a restart")
	}
	switch {
	case f.Discovery != "" || f.Replicas > 0:
		events = append(events, "a failover")
	case p.Proxied || f.RefusedInfo != "" || slices.Contains(f.Unreported, "connected_slaves"):
		events = append(events, "a failover (it may have unreported replicas)")
	}
	switch {
	case p.Eviction != "":
		events = append(events, "eviction (maxmemory-policy "+p.Eviction+")")
	case p.EvictionUnknown:
		events = append(events, "eviction (it reports no policy)")
	}
	if !protocol.IsDistinctive(p.RunID) {
		events = append(events, "being listed under two addresses (it reports no identity)")
	}
	if last := len(events) - 1; last > 0 {
		events = []string{strings.Join(events[:last], ", "), events[last]}
	}
	add(audit.Note, "can give a lock two holders through %s, which Config.BestEffort accepts", strings.Join(events, " or "))
}

// checkSafeNeighbors adds a warning if clients without Config.BestEffort use, or once used, the
// prefix of a client that has it.
func (r Rules) checkSafeNeighbors(a Answer, add addFunc) {
	if a.Marker.Value == "" {
		return
	}
	key := r.KeyPrefix + stored.Marker
	for _, shard := range stored.Shards {
		if shard.Slot == a.Facts.Slot {
			key = shard.AddTag(r.KeyPrefix, key)
		}
	}
	add(audit.Warning, "has a marker key under this prefix, and one client with Config.BestEffort voids exclusion for the keys that it "+
		"shares with other clients: unset BestEffort, or use another prefix for other keys; if all clients have BestEffort, delete the key %q", key)
}
