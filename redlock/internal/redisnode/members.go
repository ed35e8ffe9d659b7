package redisnode

import (
	"errors"
	"fmt"
	"maps"
	"slices"
)

var errOtherCluster = errors.New("server belongs to another cluster: check the configuration for outdated addresses; " +
	"if the cluster was recreated, stop its old servers and restart this process")

// errFewMembers is for a server that lists only known members, but too few of them. It
// stays rejected, because a replaced master that is cut off looks the same.
var errFewMembers = fmt.Errorf("%w; this server may also be the only one left of its cluster: "+
	"if the other members have stopped, restart this process", errOtherCluster)

// A memberList maps the addresses of a cluster's members to their node IDs.
type memberList map[string]string

// ids returns the sorted node IDs.
func (m memberList) ids() []string { return slices.Sorted(maps.Values(m)) }

// compareMembers returns how many node IDs two lists share, and whether they describe the
// same cluster. An empty list contradicts nothing.
//
// A former member's address may lead to another cluster, and a cluster has no ID of its own.
// One shared ID is not enough, because a member can take its ID along when it leaves. Half of
// both lists is enough. So are most of the known members, however many others are listed,
// because CLUSTER SLOTS omits a replica until it has copied something.
func compareMembers(known, members memberList) (shared int, same bool) {
	ids := known.ids()
	for _, id := range members {
		if slices.Contains(ids, id) {
			shared++
		}
	}
	mostRemain := shared > 1 && 2*shared > len(known)
	same = len(known) == 0 || len(members) == 0 || mostRemain || 2*shared >= max(len(known), len(members))
	return shared, same
}

// An earlierList holds a cluster's members before their latest change. A slot map omits replicas that
// are unreachable, out of sync, or new to a promoted master. Without this list, the remaining members
// may be too few to recognize the cluster when those replicas return.
type earlierList struct {
	members memberList // the members before the change
	// keptMaster reports that the change did not remove the master, so any of members may become the
	// next one. Otherwise members includes a replaced master, which may still claim the hash slots.
	keptMaster bool
}

// recognize reports whether members describes the cluster that d knows, now or by d.earlier, and if
// so remembers them. master is the address that the same server gave for the locks' master. shared is
// the number of node IDs that are also in d.members.
func (d *directory) recognize(master string, members memberList) (shared int, same bool) {
	known, _ := d.members.Load().(memberList)
	shared, same = compareMembers(known, members)
	earlier, _ := d.earlier.Load().(earlierList)
	plausibleMaster := earlier.keptMaster || slices.Contains(known.ids(), members[master])
	if !same && plausibleMaster && len(earlier.members) > 0 {
		_, same = compareMembers(earlier.members, members)
	}
	if same && len(members) > 0 {
		d.remember(members)
	}
	return shared, same
}

// remember replaces the known members. If their IDs change, the old list becomes the earlier one.
func (d *directory) remember(members memberList) {
	previous, _ := d.members.Swap(members).(memberList)
	if !slices.Equal(previous.ids(), members.ids()) {
		master, _ := d.masterID.Load().(string)
		d.earlier.Store(earlierList{members: previous, keptMaster: slices.Contains(members.ids(), master)})
	}
}

// knownAddrs returns the addresses of the members that d knows, possibly with duplicates.
func (d *directory) knownAddrs() []string {
	known, _ := d.members.Load().(memberList)
	addrs := slices.Collect(maps.Keys(known))
	if earlier, _ := d.earlier.Load().(earlierList); earlier.keptMaster {
		addrs = slices.AppendSeq(addrs, maps.Keys(earlier.members))
	}
	return addrs
}
