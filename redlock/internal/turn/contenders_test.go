package turn

import (
	"strings"
	"testing"
)

func TestContendersCountHolderChanges(t *testing.T) {
	// An attempt lists the holder on each of three nodes, starting with the key's
	// first node. A dash is a node that did not report one.
	for _, test := range []struct {
		name, attempts string
		want           int
	}{
		{"same holder", "aaa aaa aaa", 0},
		{"new holder each time", "aaa bbb ccc", 2},
		{"first node replies late every other time", "aa- -bb c-c -dd", 3},
		{"same holder on varying nodes", "aa- -aa a-a", 0},
		{"stale token on the first node", "xa- -aa x-a", 0},
		{"competitors' tokens on the last node", "aax aay aaz", 0},
		{"no node in common", "a-- -bb", 0},
		{"outage between two holders", "aaa --- bbb", 1},
	} {
		c := NewContenders("k")
		for attempt := range strings.FieldsSeq(test.attempts) {
			holders := make([]Reply, len(attempt))
			for i, holder := range attempt {
				holders[(FirstNode("k", 3)+i)%3].Holder = strings.Trim(string(holder), "-")
			}
			c.Learn(holders)
		}
		if c.passed != test.want {
			t.Errorf("%s: %d holder changes, want %d", test.name, c.passed, test.want)
		}
	}
}
