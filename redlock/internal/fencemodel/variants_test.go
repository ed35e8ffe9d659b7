package fencemodel

import "testing"

// Run with -v to print the shortest counterexample for each flaw.
func TestFlawsAreFound(t *testing.T) {
	for _, flaw := range []struct {
		name        string
		protocol    Protocol
		timingHolds bool
		losses      int
		breaks      Property
		steps       int
	}{
		{"stamp accepts a larger counter, timing holds", FarEnough(), timingHolds, 0, Unique, 12},
		{"stamp accepts a larger counter, timing broken", FarEnough(), timingBroken, 0, Unique, 11},
		{"stamp accepts a larger counter and release raises it, timing holds", ReleaseRaises(FarEnough()), timingHolds, 0, Unique, 12},
		{"stamp accepts a larger counter and release raises it, timing broken", ReleaseRaises(FarEnough()), timingBroken, 0, Unique, 11},
		{"stamping without owning, timing holds", Unowned(), timingHolds, 0, Successive, 12},
		{"owner's stamp accepts a larger counter, timing broken", OwnedFarEnough(), timingBroken, 0, Unique, 13},
		{"one node loses its data, timing holds", Shipped(), timingHolds, 1, Unique, 9},
		{"one node loses its data, timing broken", Shipped(), timingBroken, 1, Unique, 9},
	} {
		t.Run(flaw.name, func(t *testing.T) {
			m := Model{Protocol: flaw.protocol, TimingHolds: flaw.timingHolds, Losses: flaw.losses,
				Nodes: 3, Attempts: 2, Counters: 2, Sends: 1}
			result := m.Search()
			t.Log(result)
			if result.Broken != flaw.breaks {
				t.Fatalf("broken: %v, want %v", result.Broken, flaw.breaks)
			}
			if got := result.Trace.Len(); got != flaw.steps || result.Depth != got {
				t.Errorf("a trace of %d steps, and depth %d, want %d", got, result.Depth, flaw.steps)
			}
		})
	}
}

// These variants look flawed but violate no property.
func TestHarmlessVariantsHaveNoViolation(t *testing.T) {
	for _, variant := range []struct {
		name   string
		model  Model
		states int
		deep   bool
	}{
		// Only the owner raises the counter, so each value still belongs to one
		// attempt. Grants agree less often, which costs a round trip.
		{"resent request raises the counter, timing holds",
			Model{Protocol: ResendCounts(Shipped()), TimingHolds: timingHolds, Attempts: 2, Sends: 2}, 90_918, false},
		{"resent request raises the counter, timing broken",
			Model{Protocol: ResendCounts(Shipped()), TimingHolds: timingBroken, Attempts: 2, Sends: 2}, 2_030_391, true},

		// The release raises the counter under another attempt's lock, but does
		// not count as a vote. At worst, the owner's stamp fails on that node.
		{"release raises without owning, timing holds",
			Model{Protocol: ReleaseRaises(Shipped()), TimingHolds: timingHolds, Attempts: 2, Counters: 2, Sends: 1}, 9_748, false},
		{"release raises without owning, timing broken",
			Model{Protocol: ReleaseRaises(Shipped()), TimingHolds: timingBroken, Attempts: 2, Counters: 2, Sends: 1}, 68_670, false},
		{"release raises without owning, three attempts, timing holds",
			Model{Protocol: ReleaseRaises(Shipped()), TimingHolds: timingHolds, Attempts: 3, Sends: 1}, 344_072, true},
		{"release raises without owning, three attempts, timing broken",
			Model{Protocol: ReleaseRaises(Shipped()), TimingHolds: timingBroken, Attempts: 3, Sends: 1}, 2_395_723, true},

		// Unique and Ordered require only that the stamp itself raised the
		// counter. Ownership is needed for Successive.
		{"stamping without owning, timing broken",
			Model{Protocol: Unowned(), TimingHolds: timingBroken, Attempts: 2, Counters: 2, Sends: 1}, 150_733, false},
		{"stamping without owning, three attempts, timing broken",
			Model{Protocol: Unowned(), TimingHolds: timingBroken, Attempts: 3, Sends: 1}, 10_281_252, true},

		// Under the timing assumption, the attempt still owns the quorum from
		// which it chose its fencing token, so no other attempt can have
		// returned.
		{"owner's stamp accepts a larger counter, timing holds",
			Model{Protocol: OwnedFarEnough(), TimingHolds: timingHolds, Attempts: 3, Sends: 1}, 139_267, false},
	} {
		t.Run(variant.name, func(t *testing.T) {
			skipIfLarge(t, variant.states, variant.deep)
			variant.model.Nodes = 3
			exhaust(t, variant.model, variant.states)
		})
	}
}
