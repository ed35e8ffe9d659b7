package local

import (
	"slices"
	"testing"
)

// Log lines may arrive after the next click, or belong to another client.
func TestHeardCountsRequestUnderItsOwnRun(t *testing.T) {
	d := &demo{}
	first := d.begin(Orders{User: "u1", Key: "a", Quantity: 1, Times: 2})
	second := d.begin(Orders{User: "u1", Key: "b", Quantity: 1, Times: 1})
	for _, id := range []string{first, second, "unrelated", first} {
		d.heard(Line{"msg": "request", "route": "POST /orders", "request": id, "status": 201})
	}
	for n, want := range []int{1, 2} { // newest first
		if run := d.runs[n]; len(run.Paths) != 1 || run.Paths[0].Times != want {
			t.Errorf("%s: got %+v, want one path taken %d times", run.Title, run.Paths, want)
		}
	}
}

func TestPathShowsGuardOnlyForKeylessRequest(t *testing.T) {
	for keyless, guard := range map[bool]string{true: "admitted", false: "skipped"} {
		got := pathOf(Line{"keyless": keyless, "idempotency": "replay"}).Layers
		if want := []string{guard, "replayed"}; !slices.Equal(got, want) {
			t.Errorf("keyless = %t: got %q, want %q", keyless, got, want)
		}
	}
}
