package compare

import (
	"strings"
	"testing"

	"github.com/quorumlock/quorumlock/cmd/redlock-bench/internal/peer"
)

func TestMedianIntervalMatchesSignTest(t *testing.T) {
	for n, want := range map[int][2]float64{1: {0, 0}, 5: {0, 0}, 6: {1, 6}, 10: {2, 9}, 24: {7, 18}, 100: {40, 61}} {
		var values []float64
		for i := range n {
			values = append(values, float64(n-i))
		}
		if low, high := medianInterval(values); [2]float64{low, high} != want {
			t.Errorf("%d values: got ranks %v and %v, want %v", n, low, high, want)
		}
	}
}

func TestStrictCostPairsRepetitions(t *testing.T) {
	r := comparison{Scenes: []sceneResult{{Name: "a", Title: "first"}, {Name: "b"}}}
	for i, rate := range []float64{100, 400, 200, 800, 50, 1000} {
		r.Measurements = append(r.Measurements,
			measurement{Scene: "a", Who: "quorumlock", Repetition: i + 1, Figures: &figures{Rate: rate}},
			measurement{Scene: "a", Who: peer.StrictName, Repetition: i + 1, Figures: &figures{Rate: rate * (0.90 + 0.01*float64(i))}},
			measurement{Scene: "b", Who: "quorumlock", Repetition: i + 1, Figures: &figures{Rate: rate}})
	}
	r.StrictCost = r.Measurements.strictCosts(r.Scenes)
	var text, page strings.Builder
	r.writeText(&text)
	if err := r.html(&page); err != nil {
		t.Fatal(err)
	}
	const want = "0.925× (0.90–0.95)"
	if len(r.StrictCost) != 1 || !strings.Contains(text.String(), want) || !strings.Contains(page.String(), want) {
		t.Errorf("want one row with %s in the text and the page:\n%s", want, &text)
	}
}
