package fencemodel

import "slices"

// visited is every state found so far, in the order in which it was found and
// with the one that it was found from. It is also the queue of the search, and
// what a shortest way is read from.
type visited struct {
	ids   []stateID
	from  []int32 // a state's number, or none
	slots []int32 // where an ID's hash leads: a state's number + 1, or 0
}

const none = -1

func newVisited() *visited { return &visited{slots: make([]int32, 1<<16)} }

// add takes in a state found from another, unless it is known.
func (v *visited) add(k stateID, from int) {
	if len(v.ids) >= len(v.slots)/4*3 {
		v.grow()
	}
	slot := v.slot(k)
	if v.slots[slot] != 0 {
		return
	}
	v.ids = append(v.ids, k)
	v.from = append(v.from, int32(from))
	v.slots[slot] = int32(len(v.ids))
}

// slot is where k is, or where it belongs.
func (v *visited) slot(k stateID) uint64 {
	mask := uint64(len(v.slots) - 1)
	slot := k.hash() & mask
	for v.slots[slot] != 0 && v.ids[v.slots[slot]-1] != k {
		slot = (slot + 1) & mask
	}
	return slot
}

func (v *visited) grow() {
	v.slots = make([]int32, 2*len(v.slots))
	for i, k := range v.ids {
		v.slots[v.slot(k)] = int32(i + 1)
	}
}

// pathTo is how state i was found: a first state, and so on to i.
func (v *visited) pathTo(i int) []stateID {
	var way []stateID
	for ; i != none; i = int(v.from[i]) {
		way = append(way, v.ids[i])
	}
	slices.Reverse(way)
	return way
}
