package random

import (
	"slices"
	"testing"
	"testing/cryptotest"
)

func TestSeedDeterminesResults(t *testing.T) {
	for name, f := range map[string]func() []int64{
		"N":       func() []int64 { return []int64{N[int64](1 << 40), N[int64](1 << 40)} },
		"Shuffle": func() []int64 { s := []int64{0, 1, 2, 3, 4, 5, 6, 7, 8, 9}; Shuffle(s); return s },
	} {
		draw := func(seed uint64) []int64 { cryptotest.SetGlobalRandom(t, seed); return f() }
		if first, again, other := draw(1), draw(1), draw(2); !slices.Equal(first, again) || slices.Equal(first, other) {
			t.Errorf("%s: seed 1 gave %v and %v, and seed 2 gave %v", name, first, again, other)
		}
	}
}
