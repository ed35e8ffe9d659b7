package journal

import (
	"fmt"
	"math/rand/v2"
	"reflect"
	"slices"
	"testing"
	"time"

	"github.com/quorumlock/quorumlock/fence"
	"github.com/quorumlock/quorumlock/internal/harness/history"
)

// soundHold returns the nth hold of a history without violations.
func soundHold(key string, n int) history.Hold {
	at := time.Duration(1000 + 10*n)
	return history.Hold{Key: key, Holder: n, Fence: fence.Token(1000 + n), Called: at - 2, Acquired: at, Released: at + 5, Until: at + 500}
}

// randomHolds returns a shuffled history with occasional stalls and violations.
func randomHolds(r *rand.Rand) []history.Hold {
	holds := make([]history.Hold, r.IntN(200))
	keys := 1 + r.IntN(3)
	rarity := 12 + r.IntN(200)
	for n := range holds {
		h := soundHold(fmt.Sprint("key", r.IntN(keys)), n)
		distance := 1 + r.IntN(1<<r.IntN(7))
		stall := time.Duration(10 * distance)
		h.Called -= time.Duration(r.IntN(50))
		switch r.IntN(rarity) {
		case 0: // the worker stalls while it holds the lock
			h.Released += stall
		case 1: // the worker stalls before it sees the grant, which has expired by then
			h.Fence -= fence.Token(distance)
			h.Called -= stall
			h.Until = h.Acquired - 1
		case 2:
			h.Fence -= fence.Token(distance)
		case 3:
			h.Fence += fence.Token(distance)
		case 4:
			h.Fence = 0
		case 5:
			h.Fence = -1
		case 6:
			h.Until, h.Released = 0, 0
		case 7:
			h.Until, h.Lost = 0, h.Acquired+3
		case 8:
			h.Released = h.Acquired - 1
		}
		holds[n] = h
	}
	r.Shuffle(len(holds), reflect.Swapper(holds))
	return holds
}

// forEachHistory calls test with random histories and their journals, which have tiny blocks.
func forEachHistory(t *testing.T, test func(j *Journal, holds []history.Hold)) {
	for seed := range uint64(300) {
		r := rand.New(rand.NewPCG(seed, 0))
		holds := randomHolds(r)
		j := newJournal(20+r.IntN(100), 1+r.IntN(5), nil)
		for _, h := range holds {
			j.Add(h)
		}
		test(j, holds)
		j.Close()
		if t.Failed() {
			t.Fatalf("seed %d", seed)
		}
	}
}

func wantSameVerdict(t *testing.T, j *Journal, holds []history.Hold) history.Verdict {
	t.Helper()
	want := history.Run{Holds: holds}.Judge()
	if got, err := j.Judge(); err != nil || !reflect.DeepEqual(got, want) {
		t.Errorf("error %v\ngot  %+v\nwant %+v", err, got, want)
	}
	return want
}

func TestPartsGiveSameVerdictAsWhole(t *testing.T) {
	var cuts, overlaps, broken int
	rules := make(map[history.Rule]int)
	forEachHistory(t, func(j *Journal, holds []history.Hold) {
		v := wantSameVerdict(t, j, holds)
		cuts += len(j.partSizes()) - v.Keys
		overlaps += len(v.Overlaps)
		broken += len(v.Broken)
		for _, m := range v.Misordered {
			rules[m.Rule]++
		}
	})
	if min(cuts, overlaps, broken) == 0 || len(rules) != 3 {
		t.Errorf("cases are missing: %d cuts, %d overlaps, %d broken holds, rules %v", cuts, overlaps, broken, rules)
	}
}

// A hold without duration overlaps a longer one that starts at the same time. Impossible
// holds that start at the same time are listed by their ends.
func TestPartsKeepSimultaneousHoldsTogether(t *testing.T) {
	holds := []history.Hold{
		{Key: "k", Holder: 1, Acquired: 5, Released: 5},
		{Key: "k", Holder: 2, Acquired: 5, Released: 9},
		{Key: "k", Holder: 3, Acquired: 20, Released: 18},
		{Key: "k", Holder: 4, Acquired: 20, Released: 19},
	}
	j := newJournal(10, 1, nil)
	defer j.Close()
	for _, h := range holds {
		j.Add(h)
	}
	if v := wantSameVerdict(t, j, holds); len(v.Overlaps) == 0 {
		t.Error("the history has no overlap")
	}
}

func TestPartsOfHotKeyStaySmall(t *testing.T) {
	for _, fenced := range []bool{false, true} {
		j := newJournal(100, 10, nil)
		defer j.Close()
		for n := range 1000 {
			h := soundHold("k", n)
			if !fenced {
				h.Fence = 0
			}
			if n == 9 { // the worker stalls, and its lease expires
				h.Until, h.Released = h.Released, time.Hour
			}
			j.Add(h)
		}
		if got := slices.Max(j.partSizes()); got != 10 {
			t.Errorf("fenced %v: the largest part has %d holds, want 10", fenced, got)
		}
	}
}

func TestPartsGiveSameWaitsAsWhole(t *testing.T) {
	forEachHistory(t, func(j *Journal, holds []history.Hold) {
		var gotHolds []history.Hold
		var got []time.Duration
		for h, wait := range j.Waits() {
			gotHolds = append(gotHolds, h)
			got = append(got, wait)
		}
		want := history.Waits(holds)
		if !slices.Equal(got, want) || !slices.Equal(gotHolds, holds) {
			t.Errorf("got  %v\nwant %v", got, want)
		}
	})
}

func TestGrantsGiveSameGapAsWhole(t *testing.T) {
	r := rand.New(rand.NewPCG(1, 0))
	for range 100 {
		holds := randomHolds(r)
		holds = holds[:len(holds)/4]
		g := NewGrants(nil)
		for _, h := range holds {
			g.Add(h.Acquired)
		}
		began, ended := g.LongestGap(1100, 2000)
		g.Close()
		wantBegan, wantEnded := history.LongestGap(holds, 1100, 2000)
		if began != wantBegan || ended != wantEnded {
			t.Fatalf("gap from %v to %v, want %v to %v", began, ended, wantBegan, wantEnded)
		}
	}
}

func TestStoreGivesSameVerdictAsWhole(t *testing.T) {
	r := rand.New(rand.NewPCG(1, 0))
	parts := NewStore()
	var whole history.Store
	var run history.Run
	for n := range 100 * storePartSize {
		key := fmt.Sprint(r.IntN(1 << r.IntN(8))) // some keys skip parts
		a := history.Append{
			Entry: history.Entry{Key: key, Fence: fence.Token(1 + n/100 + r.IntN(5)), Element: fmt.Sprint(n)},
			Lease: n, Called: time.Duration(n - r.IntN(n+1)), Returned: time.Duration(n + 1),
		}
		parts.Append(a, func() time.Duration { return a.Returned })
		a.Outcome = history.OK
		if whole.Append(a.Key, a.Fence, a.Element) != nil {
			a.Outcome = history.Fail
		}
		run.Appends = append(run.Appends, a)
	}
	if kept := len(parts.appends); kept > storePartSize {
		t.Errorf("the store keeps %d appends, want at most %d", kept, storePartSize)
	}
	run.Log = whole.Log()
	want := run.Judge()
	if want.Clean() || want.Appended == len(run.Appends) {
		t.Fatal("the history lacks reused or stale fencing tokens")
	}
	if accepted, misplaced := parts.Judge(); accepted != want.Appended || !slices.Equal(misplaced, want.Misplaced) {
		t.Errorf("%d writes and %d violations, want %d and %d", accepted, len(misplaced), want.Appended, len(want.Misplaced))
	}
}
