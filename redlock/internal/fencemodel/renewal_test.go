package fencemodel

import (
	"fmt"
	"strings"
	"testing"

	"github.com/quorumlock/quorumlock/quorum"
	"github.com/quorumlock/quorumlock/redlock/internal/protocol"
)

func TestShippedRenewalHasNoViolation(t *testing.T) {
	for _, world := range []struct {
		model  Renewal
		states int
		deep   bool
	}{
		{Renewal{Nodes: 3, Extensions: 2, Overlap: 1}, 6_802, false},
		{Renewal{Nodes: 3, Extensions: 3}, 24_921, false},
		{Renewal{Nodes: 3, Extensions: 3, Overlap: 1, Freed: true}, 249_119, false},
		{Renewal{Nodes: 3, Extensions: 4, Freed: true}, 383_148, false},

		{Renewal{Nodes: 5, Extensions: 2}, 288_023, true},
		{Renewal{Nodes: 3, Extensions: 4, Overlap: 1, Freed: true}, 1_976_107, true},
		{Renewal{Nodes: 4, Extensions: 3, Freed: true}, 320_566, true},
		{Renewal{Nodes: 5, Extensions: 2, Freed: true}, 424_297, true},
	} {
		m := world.model
		t.Run(fmt.Sprintf("%d nodes, %d extensions, overlap %d, freed %t", m.Nodes, m.Extensions, m.Overlap, m.Freed), func(t *testing.T) {
			skipIfLarge(t, world.states, world.deep)
			m.RenewalRules = ShippedRenewal()
			result := m.Search()
			if result.Broken != Intact {
				t.Fatalf("property %q is violated:\n%s", result.Broken, strings.Join(result.Steps, "\n"))
			}
			if result.States != world.states {
				t.Errorf("visited %d states, want %d", result.States, world.states)
			}
		})
	}
}

// restoresWith returns a rule that restores the key after any extension that was not
// refused and has at least the given number of grants.
func restoresWith(grants int) func(*RenewalRules) {
	return func(r *RenewalRules) {
		r.MayRestore = func(p *protocol.Placement, extension int, found []protocol.KeyStatus, votes quorum.Tally, i int) bool {
			lacks := found[i] == protocol.Missing || found[i] == protocol.Vanished
			return lacks && p.Nodes[i].Restored < extension && votes.Granted >= grants && quorum.Decide(votes) != quorum.Refused
		}
	}
}

// Run with -v to print the shortest counterexample for each flaw.
func TestRenewalFlawsAreFound(t *testing.T) {
	if testing.Short() {
		t.Skip("slow")
	}
	overwrite := func(n Node, t Token, fence Counter) (Node, Counter) {
		n.Owner = 0
		return n.Acquire(t, fence)
	}
	for _, flaw := range []struct {
		name   string
		change func(*RenewalRules)
		breaks Property
		steps  int
	}{
		{"restore unless refused", restoresWith(0), Final, 15},
		{"restore if one node grants", restoresWith(1), Final, 17},
		{"restore if a quorum grants", restoresWith(2), Final, 19},
		{"anchor counts an outstanding restore", func(r *RenewalRules) { r.IgnoresPending = true }, Final, 18},
		{"free deletes once", func(r *RenewalRules) { r.DeletesOnce = true }, Final, 19},
		{"restore overwrites", func(r *RenewalRules) { r.Restore = overwrite }, Exclusive, 13},
	} {
		t.Run(flaw.name, func(t *testing.T) {
			m := Renewal{RenewalRules: ShippedRenewal(), Nodes: 3, Extensions: 3, Freed: flaw.breaks == Final}
			flaw.change(&m.RenewalRules)
			result := m.Search()
			t.Log("\n" + strings.Join(result.Steps, "\n"))
			if steps := len(result.Steps) - 1; result.Broken != flaw.breaks || steps != flaw.steps {
				t.Errorf("broken: %v after %d steps, want %v after %d", result.Broken, steps, flaw.breaks, flaw.steps)
			}
		})
	}
}
