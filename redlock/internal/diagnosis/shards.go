package diagnosis

import (
	"fmt"
	"slices"

	"github.com/quorumlock/quorumlock/internal/stored"
	"github.com/quorumlock/quorumlock/redlock/audit"
	"github.com/quorumlock/quorumlock/redlock/internal/rediserr"
	"github.com/quorumlock/quorumlock/redlock/node"
)

// checkShards adds the findings about the nodes that are shards of a cluster.
func (r Rules) checkShards(nodes []audit.NodeReport, add addFunc) {
	shards := slices.DeleteFunc(slices.Clone(nodes), func(n audit.NodeReport) bool { return n.Facts == nil || n.Facts.Slot == 0 })
	for _, n := range shards {
		if size := n.Facts.ClusterShards; size > 0 && size < len(stored.Shards) {
			add(r.riskSeverity(), "the cluster has only %d of the 3 shards that FromShards needs to lock through a failover: "+
				"add shards, or stop all clients and use FromClient (the URL without shards=3) with a hash tag, which sends a third of the commands", size)
			return
		}
	}
	r.checkSharedMasters(shards, add)
	checkCoverage(shards, add)
	if !r.BestEffort && len(shards) > 0 && len(nodes) == len(stored.Shards) {
		add(audit.Note, "if two of the three masters fail over within %v, as in an upgrade that a provider or operator paces, "+
			"all leases end and none is granted for up to that long: schedule upgrades for a time when that is harmless, or %s", r.Quarantine(), shardFix)
	}
}

// shardFix is advice for users who cannot administer their cluster. It avoids the outage that
// follows when two of the three shards fail over together.
const shardFix = "use one slot of the cluster and two small servers as the three nodes, after stopping all clients" + rediserr.SeeMoving + rediserr.OrBestEffort

// checkSharedMasters adds a finding for each node from redlock.FromShards that shares its master
// with another, so that one failover affects both. The finding advises moving its hash slot.
func (r Rules) checkSharedMasters(shards []audit.NodeReport, add addFunc) {
	// Visit voting nodes first, so that their hash slots stay: a move starts a quarantine.
	staying := map[string]int{} // hash slot by master
	for _, votes := range []bool{true, false} {
		for _, n := range shards {
			if n.Votes != votes {
				continue
			}
			switch f := n.Facts; {
			case staying[f.Master] == 0:
				staying[f.Master] = f.Slot
			case staying[f.Master] != f.Slot:
				add(r.riskSeverity(), "slots %d and %d share the master %s, so %s", staying[f.Master], f.Slot, f.Master, r.describeSharing(f))
			}
		}
	}
}

// describeSharing returns the cost and the fix for two of the three shards being on one master.
func (r Rules) describeSharing(f *node.Facts) string {
	move := fmt.Sprintf("move slot %d to a master that has none of the three", f.Slot)
	if r.BestEffort {
		return "locking pauses while it fails over, and a lock that its replica lacks can get two holders: if you can, " + move
	}
	text := fmt.Sprintf("its failover ends all leases and grants none for %v: while the other two nodes vote, %s", r.Quarantine(), move)
	if !(Answer{Facts: f}).isConfigurable() {
		text += "; if the provider blocks CLUSTER SETSLOT, as ElastiCache does, restore a backup into a cluster with evenly split slots, or " + shardFix
	}
	return text
}

// checkCoverage adds a finding if cluster-require-full-coverage may stop all shards when one fails.
func checkCoverage(shards []audit.NodeReport, add addFunc) {
	const fix = "set cluster-require-full-coverage no on all members. Your application's keys on the other shards " +
		"then stay readable and writable too, so it must tolerate errors for only some of its keys"
	has := func(value string) bool {
		return slices.ContainsFunc(shards, func(n audit.NodeReport) bool { return n.Facts.FullCoverage == value })
	}
	switch {
	case has("yes") && slices.ContainsFunc(shards, func(n audit.NodeReport) bool { return n.Facts.Replicas == 0 }):
		add(audit.Warning, "if a master without replicas fails, the whole cluster stops until it returns: add replicas, or %s", fix)
	case has("yes"):
		add(audit.Note, "the whole cluster stops for about a second while it replaces any master: to keep locking, %s", fix)
	case has(""):
		add(audit.Note, "the cluster does not report whether it stops while it replaces a master: unless you have done so, %s", fix)
	}
}
