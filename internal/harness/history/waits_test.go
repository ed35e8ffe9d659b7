package history

import (
	"slices"
	"testing"
	"time"
)

func TestLongestGapAndWait(t *testing.T) {
	const ms = time.Millisecond
	hold := func(key string, called, acquired, released time.Duration) Hold {
		return Hold{Key: key, Called: called * ms, Acquired: acquired * ms, Released: released * ms, Until: 1000 * ms}
	}
	for _, test := range []struct {
		name          string
		holds         []Hold
		without, wait time.Duration
	}{
		{"no grants", nil, 100, 0},
		{"uncontended", []Hold{hold("a", 10, 40, 50)}, 60, 30},
		{"acquired 5ms after release", []Hold{hold("a", 1, 2, 60), hold("a", 10, 65, 70)}, 63, 5},
		{"acquired 5ms after expiry", []Hold{{Key: "a", Called: 1 * ms, Acquired: 2 * ms, Until: 60 * ms}, hold("a", 10, 65, 70)}, 63, 5},
		{"another key does not count", []Hold{hold("a", 1, 2, 60), hold("b", 10, 65, 70)}, 63, 55},
		{"gap before the first grant", []Hold{hold("a", 90, 91, 95)}, 91, 1},
	} {
		if from, to := LongestGap(test.holds, 0, 100*ms); to-from != test.without*ms {
			t.Errorf("%s: %v without a grant, want %v", test.name, to-from, test.without*ms)
		}
		if got := slices.Max(append(Waits(test.holds), 0)); got != test.wait*ms {
			t.Errorf("%s: longest wait %v, want %v", test.name, got, test.wait*ms)
		}
	}
}

func TestWaitsExcludesTimeHeldByOthers(t *testing.T) {
	s := time.Second
	holds := []Hold{
		{Key: "b", Called: 1 * s, Acquired: 4 * s, Released: 5 * s, Until: 9 * s},  // the key was free: 3 s
		{Key: "a", Called: 1 * s, Acquired: 2 * s, Released: 7 * s, Until: 20 * s}, // 1 s
		{Key: "a", Called: 3 * s, Acquired: 9 * s, Lost: 12 * s, Until: 20 * s},    // released at 7 s: 2 s
		{Key: "a", Called: 3 * s, Acquired: 16 * s, Until: 17 * s},                 // lost at 12 s: 4 s
		{Key: "a", Called: 18 * s, Acquired: 18*s + 1, Released: 19 * s},           // expired before the call: 1 ns
		{Key: "c", Called: 1 * s, Acquired: 2 * s, Released: 9 * s, Until: 99 * s}, // 1 s
		{Key: "c", Called: 3 * s, Acquired: 4 * s, Released: 5 * s, Until: 99 * s}, // acquired before the release: 0
	}
	slices.Reverse(holds)
	if got, want := Waits(holds), []time.Duration{1 * s, 2 * s, 4 * s, 1, 3 * s, 1 * s, 0}; !slices.Equal(got, want) {
		t.Errorf("%v, want %v", got, want)
	}
}

func TestHoldRoundTripsThroughEvents(t *testing.T) {
	for _, h := range []Hold{
		{Key: "a", Holder: 2, Fence: 1007, Called: 1, Acquired: 2, Until: 9, Released: 5},
		{Key: "a", Holder: 2, Called: 1, Acquired: 2, Until: 9, Lost: 7, Released: 8},
	} {
		run, err := Recorded(h.Events(1))
		if err != nil || len(run.Holds) != 1 || run.Holds[0] != h {
			t.Errorf("%+v, %v, want %+v", run.Holds, err, h)
		}
	}
}
