package admin

import (
	"fmt"
	"slices"
	"testing"
)

// Each place by which an entry moves is one copy, so moves would add up to quadratic time.
func TestQueuesOfFreeLocksMoveNoEntries(t *testing.T) {
	const n = 1000
	l := lockList{Locks: []foundLock{{Key: "z", quorumStatus: quorumStatus{Votes: 2}}, {Key: "z", quorumStatus: quorumStatus{Votes: 1}}}}
	queues := map[string]waiterSet{"z": {"id": {}}, "empty": {}}
	for i := range n {
		queues[fmt.Sprint(i)] = waiterSet{"id": {}}
	}
	l.addWaiters(queues)
	if moves := slices.IndexFunc(l.Locks, func(f foundLock) bool { return f.Key == "z" }); moves != 0 {
		t.Errorf("the held lock was moved %d times", moves)
	}
	if len(l.Locks) != n+2 {
		t.Errorf("got %d entries, want %d", len(l.Locks), n+2)
	}
	for _, f := range l.Locks {
		if isFirst := f.Votes != 1; isFirst != (len(f.Waiters) == 1) {
			t.Errorf("%s with %d votes has %d waiters", f.Key, f.Votes, len(f.Waiters))
		}
	}
}
