package history

import (
	"slices"
	"testing"
	"time"
)

type stretch struct{ from, to time.Duration }

func TestOutages(t *testing.T) {
	const s = time.Second
	gone := func(node int, change func(*Absence)) Absence {
		a := Absence{Node: node, Began: 2 * s, Gone: 3 * s, Returning: 6 * s, Back: 7 * s}
		if change != nil {
			change(&a)
		}
		return a
	}
	restarted := func(a *Absence) { a.Quarantine, a.MaxTTL = 4*s, 2*s }
	for _, test := range []struct {
		name     string
		absences []Absence
		silent   []stretch
		atFault  map[stretch]int // number of faulted nodes per interval
		bad      []stretch       // call and acquisition times of impossible holds
		good     []stretch
	}{
		{name: "no faults", atFault: map[stretch]int{{0, 99 * s}: 0}, good: []stretch{{3 * s, 4 * s}}},
		{name: "a minority", absences: []Absence{gone(0, nil)},
			atFault: map[stretch]int{{0, 1 * s}: 0, {0, 2 * s}: 1, {7 * s, 9 * s}: 1, {8 * s, 9 * s}: 0}, good: []stretch{{4 * s, 5 * s}}},
		{name: "a majority", absences: []Absence{gone(0, nil), gone(1, nil)}, silent: []stretch{{2 * s, 7 * s}},
			atFault: map[stretch]int{{3 * s, 4 * s}: 2},
			bad:     []stretch{{3 * s, 6 * s}, {4 * s, 4*s + 1}},
			good:    []stretch{{3*s - 1, 4 * s}, {4 * s, 6*s + 1}, {6*s + 1, 7 * s}}}, // requested before the outage or granted after it
		{name: "restarted majority is quarantined for at least MaxTTL", absences: []Absence{gone(0, restarted), gone(1, restarted)},
			silent: []stretch{{2 * s, 7 * s}}, atFault: map[stretch]int{{10 * s, 11 * s}: 2, {11*s + 1, 12 * s}: 0},
			bad: []stretch{{7 * s, 8 * s}}, good: []stretch{{7 * s, 8*s + 1}}},
		{name: "one node recovers earlier", absences: []Absence{gone(0, func(a *Absence) { a.Back = 9 * s }), gone(1, nil)}, silent: []stretch{{2 * s, 7 * s}}},
		{name: "slow majority can still grant", absences: []Absence{gone(0, func(a *Absence) { a.Late = true }), gone(1, func(a *Absence) { a.Late = true })},
			atFault: map[stretch]int{{3 * s, 4 * s}: 2}, good: []stretch{{4 * s, 5 * s}}},
		{name: "one after the other", absences: []Absence{gone(0, nil), {Node: 1, Began: 7 * s, Gone: 7 * s, Returning: 9 * s, Back: 9 * s}},
			atFault: map[stretch]int{{6 * s, 8 * s}: 2}, good: []stretch{{4 * s, 8 * s}}},
	} {
		o := Outages{Nodes: 3, Absences: test.absences}
		var silent []stretch
		for from, to := range o.Silent {
			silent = append(silent, stretch{from, to})
		}
		if !slices.Equal(silent, test.silent) {
			t.Errorf("%s: silent %v, want %v", test.name, silent, test.silent)
		}
		for during, want := range test.atFault {
			if got := o.AtFault(during.from, during.to); got != want {
				t.Errorf("%s: %d nodes faulted during %v, want %d", test.name, got, during, want)
			}
		}
		for i, h := range append(slices.Clone(test.bad), test.good...) {
			if got := o.Unfounded([]Hold{{Called: h.from, Acquired: h.to}}); (len(got) == 1) != (i < len(test.bad)) {
				t.Errorf("%s: called and acquired %v: %v", test.name, h, got)
			}
		}
	}
}
