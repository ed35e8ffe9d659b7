package fencemodel

import "slices"

// visited is the set of discovered states, in discovery order and with the predecessor of each. It
// also serves as the search queue and yields shortest paths.
type visited struct {
	ids   []stateID // the states, in discovery order
	from  []int32   // index of each state's predecessor, or none
	slots []int32   // hash table of indexes into ids, plus 1; 0 marks an empty slot
}

const none = -1

func newVisited() *visited { return &visited{slots: make([]int32, 1<<16)} }

// add records state k with predecessor from, unless k is already present.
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

// slot returns the slot that holds k, or the empty slot in which to insert it.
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

// pathTo returns the path from an initial state to state i.
func (v *visited) pathTo(i int) []stateID {
	var way []stateID
	for ; i != none; i = int(v.from[i]) {
		way = append(way, v.ids[i])
	}
	slices.Reverse(way)
	return way
}
