package stored

import (
	"cmp"
	"math/rand/v2"
	"slices"
	"testing"
)

// A master is the sorted list of its slots.
type master struct{ slots []int }

func splitEvenly(n int) (masters []*master) {
	for range n {
		masters = append(masters, new(master))
	}
	for slot := range SlotCount {
		m := masters[slot*n/SlotCount]
		m.slots = append(m.slots, slot)
	}
	return masters
}

// rebalance adds masters. Like redis-cli, it fills one after another with the lowest slots
// of the old masters, the largest first. r breaks ties.
func rebalance(r *rand.Rand, old []*master, added int) []*master {
	r.Shuffle(len(old), func(i, j int) { old[i], old[j] = old[j], old[i] })
	slices.SortStableFunc(old, func(a, b *master) int { return cmp.Compare(len(b.slots), len(a.slots)) })
	var spare []int
	for _, m := range old {
		n := len(m.slots) - SlotCount/(len(old)+added)
		spare, m.slots = append(spare, m.slots[:n]...), m.slots[n:]
	}
	for i := range added {
		old = append(old, &master{slices.Sorted(slices.Values(spare[i*len(spare)/added : (i+1)*len(spare)/added]))})
	}
	return old
}

// findMasters returns the master of each shard, and whether they all differ.
func findMasters(masters []*master) (of [len(Shards)]*master, distinct bool) {
	for i, s := range Shards {
		of[i] = masters[slices.IndexFunc(masters, func(m *master) bool { return slices.Contains(m.slots, s.Slot) })]
	}
	return of, of[0] != of[1] && of[1] != of[2] && of[0] != of[2]
}

func TestShardsHaveDifferentMastersInEvenSplits(t *testing.T) {
	for n := 3; n <= SlotCount; n++ {
		for shift := -2; shift <= 2; shift++ { // tools round the boundaries differently
			owner := func(i int) int { return (Shards[i].Slot + shift) * n / SlotCount }
			if owner(0) == owner(1) || owner(1) == owner(2) {
				t.Fatalf("two shards share one of %d masters", n)
			}
		}
	}
}

// If two slots moved at once, both would be quarantined.
func TestRebalanceMovesAtMostOneShard(t *testing.T) {
	if testing.Short() {
		t.Skip("slow: only computes")
	}
	r := rand.New(rand.NewPCG(1, 2))
	for start := 3; start <= 10; start++ {
		for _, added := range slices.Repeat([]int{1, 2, 3}, 20) {
			for masters := splitEvenly(start); len(masters)+added <= 16; {
				before, _ := findMasters(masters)
				masters = rebalance(r, masters, added)
				after, distinct := findMasters(masters)
				kept := slices.DeleteFunc(after[:], func(m *master) bool { return !slices.Contains(before[:], m) })
				if !distinct || len(kept) < 2 {
					t.Errorf("from %d to %d masters in steps of %d: %d slots stay, distinct masters: %t", start, len(masters), added, len(kept), distinct)
				}
			}
		}
	}
}

func FuzzRemoveTagReversesAddTag(f *testing.F) {
	for _, key := range []string{"k", "{}", "a{b}", Shards[0].Tag, Shards[1].Tag} {
		f.Add("", key)
		f.Add("a}:", key)
	}
	f.Fuzz(func(t *testing.T, prefix, key string) {
		if !CanPrecedeTag(prefix) || key == "" {
			return
		}
		stored := Shards[0].AddTag(prefix, prefix+key)
		if name, ok := Shards[0].RemoveTag(stored); !ok || name != prefix+key {
			t.Errorf("RemoveTag(%q) = %q, %t", stored, name, ok)
		}
		if _, ok := Shards[1].RemoveTag(stored); ok {
			t.Errorf("%q belongs to two shards", stored)
		}
	})
}
