package split

import (
	"testing"
	"time"
)

func TestDelayLetsOneCallerLead(t *testing.T) {
	const unit = time.Millisecond
	for _, test := range []struct {
		votes, previous string
		split, leads    bool
	}{
		{"+ a b", "", true, true},
		{"a + b", "", true, false},
		{"x + b", "", true, true},
		{"a + b", "a + c", true, true}, // a is not retrying
		{"a a a", "", false, true},
	} {
		least := 3 * unit
		if test.leads {
			least = unit
		}
		for now := range int64(100) {
			r := Retry{
				Votes: parseVotes(test.votes), Previous: parseVotes(test.previous), Split: test.split,
				Took: unit, Left: time.Second, Limit: time.Second, Now: time.Unix(0, now),
			}
			if got, ok := r.Delay(); !ok || got < least || got >= 2*least {
				t.Fatalf("%+v: Delay() = %v, %t, want between %v and %v", test, got, ok, least, 2*least)
			}
		}
	}
}

func TestDelayLeavesTimeForAttempt(t *testing.T) {
	for _, left := range []time.Duration{0, 50 * time.Millisecond} {
		if got, ok := (Retry{Took: time.Millisecond, Left: left, Limit: time.Second}).Delay(); ok {
			t.Errorf("Delay() = %v, true with %v of 1s left, want false", got, left)
		}
	}
}

func TestJudge(t *testing.T) {
	for _, test := range []struct {
		n               int
		held            bool
		votes, previous string
		want            Verdict
	}{
		{0, true, "a a +", "", Taken},
		{0, true, "a b +", "", Again},
		{1, true, "a b +", "a b +", Undecided},
		{maxCalls - 1, true, "a b +", "c d +", Undecided},
		{0, true, "a a x", "", Again}, // the keys may not last
		{1, true, "a a x", "a a x", Taken},
		{0, true, "- - -", "", Undecided},
		{1, false, "a a x", "a a x", Undecided},
	} {
		if got := Judge(test.n, test.held, parseVotes(test.votes), parseVotes(test.previous)); got != test.want {
			t.Errorf("%+v: got %v", test, got)
		}
	}
}
