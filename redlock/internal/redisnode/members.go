package redisnode

import (
	"errors"
	"maps"
	"slices"
)

var errOtherCluster = errors.New("server belongs to another cluster: check the configuration for outdated addresses; " +
	"if the cluster was recreated, stop its old servers and restart this process")

// A memberList maps the addresses of a cluster's members to their node IDs.
type memberList map[string]string

// compareMembers returns how many node IDs two lists share, and whether they describe the
// same cluster. An empty list contradicts nothing.
//
// A former member's address may lead to another cluster, and a cluster has no ID of its own.
// One shared ID is not enough, because a member can take its ID along when it leaves. Half of
// both lists is enough. So are most of the known members, however many others are listed,
// because CLUSTER SLOTS omits a replica until it has copied something.
func compareMembers(known, members memberList) (shared int, same bool) {
	ids := slices.Collect(maps.Values(known))
	for _, id := range members {
		if slices.Contains(ids, id) {
			shared++
		}
	}
	mostRemain := shared > 1 && 2*shared > len(known)
	same = len(known) == 0 || len(members) == 0 || mostRemain || 2*shared >= max(len(known), len(members))
	return shared, same
}

// An earlierList holds the members that were known before a list named only a master. That
// happens just after a promotion, and while the replicas are unreachable or out of sync. One
// node ID would not be enough to recognize the cluster when the replicas return.
type earlierList struct {
	members memberList
	// mayTakeOver reports that the master has not changed, so the others are its replicas.
	// Otherwise they include a replaced master, which may still claim the slots.
	mayTakeOver bool
}

// recognize compares members with those that d knows. If they are the same cluster, it
// remembers them.
func (d *directory) recognize(members memberList) (shared int, same bool) {
	known, _ := d.members.Load().(memberList)
	shared, same = compareMembers(known, members)
	earlier, _ := d.earlier.Load().(earlierList)
	earlierApplies := len(earlier.members) > 0 && (shared > 0 || earlier.mayTakeOver)
	if !same && earlierApplies {
		shared, same = compareMembers(earlier.members, members)
	}
	if same && len(members) > 0 {
		d.remember(members)
	}
	return shared, same
}

// remember replaces the known members.
func (d *directory) remember(members memberList) {
	previous, _ := d.members.Swap(members).(memberList)
	if len(members) > 1 {
		d.earlier.Store(earlierList{})
	} else if !maps.Equal(previous, members) {
		master, _ := d.masterID.Load().(string)
		sameMaster := slices.Contains(slices.Collect(maps.Values(members)), master)
		d.earlier.Store(earlierList{members: previous, mayTakeOver: sameMaster})
	}
}

// knownAddrs returns the addresses of the members that d knows, possibly with duplicates.
func (d *directory) knownAddrs() []string {
	known, _ := d.members.Load().(memberList)
	addrs := slices.Collect(maps.Keys(known))
	if earlier, _ := d.earlier.Load().(earlierList); earlier.mayTakeOver {
		addrs = slices.AppendSeq(addrs, maps.Keys(earlier.members))
	}
	return addrs
}
