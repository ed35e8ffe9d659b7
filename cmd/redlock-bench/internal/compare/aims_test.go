package compare

import (
	"slices"
	"strings"
	"testing"

	"github.com/quorumlock/quorumlock/cmd/redlock-bench/internal/peer"
)

func TestAimsNameExistingScenarios(t *testing.T) {
	s, err := parseCompare(nil)
	if err != nil {
		t.Fatal(err)
	}
	for _, a := range fromPages[[]aim]("aims.json") {
		for _, name := range []string{a.Scene, a.AgainstScene} {
			if name != "" && !slices.ContainsFunc(s.scenarios(), func(sc scenario) bool { return sc.Name == name }) {
				t.Errorf("target %q uses unknown scenario %q", a.What, name)
			}
		}
	}
}

func TestFairTargetsShowMisses(t *testing.T) {
	var r comparison
	add := func(scene string, rep int, f figures) {
		f.Rate = 1
		r.Measurements = append(r.Measurements, measurement{Scene: scene, Who: peer.FairName, Repetition: rep, Figures: &f})
	}
	for i, overtaken := range []int{0, 4, 0} {
		add(waitingName(1, 1, 0, 0), i+1, figures{Contended: part{"utilization": 0.8}})
		add(waitingName(8, 8, 0, 0), i+1, figures{Contended: part{"utilization": 0.7, "max_overtaken": overtaken, "commands_per_handover": 150}})
		add(modeWakeUp, i+1, figures{WakeUp: part{"lag_p50_ms": 3.5, "uncontended_cycle_ms": 0.4}})
	}
	r.Measurements = append(r.Measurements, measurement{Scene: waitingName(8, 8, 2, 0), Who: peer.FairName, Repetition: 1, Error: "gone"})
	r.Aims = r.Measurements.aims()
	var got []string
	for _, row := range r.fairTables()[0].Rows {
		got = append(got, strings.Join(row[1:], "|"))
	}
	want := []string{"4|≤ 3|MISSED", "3.50 ms|≤ 3.80 ms|met", "0.875×|≥ 0.800×|met", "–|≥ 0.800×|MISSED", "150|≤ 150|met"}
	if !slices.Equal(got, want) {
		t.Errorf("got rows %q, want %q", got, want)
	}
	var page strings.Builder
	if err := r.html(&page); err != nil || !strings.Contains(page.String(), "MISSED") {
		t.Errorf("the page does not show the misses: %v", err)
	}
}
