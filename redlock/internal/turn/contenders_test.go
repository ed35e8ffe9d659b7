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

func TestContendersChooseFirstNode(t *testing.T) {
	// An attempt lists five nodes, starting with the key's first. A letter is a holder, a
	// dash a node that was not awaited, and an exclamation mark one that failed. The first
	// down nodes are known not to vote.
	for _, test := range []struct {
		name, attempts string
		down, want     int
	}{
		{"one holder", "aaaaa aaaaa", 0, AllNodes},
		{"new holder", "aaaaa bbbbb", 0, 0},
		{"first node was not awaited", "-aaa- -bbb-", 0, 0},
		{"few nodes were awaited", "a-a-- b-b--", 0, 0},
		{"first node is down", "-aaaa -bbbb", 1, 1},
		{"first node fails", "!aaaa !bbbb -c---", 0, 1},
		{"first node has recovered", "!aaaa bbbbb", 0, 0},
		{"bare majority", "", 2, 2},
		{"bare majority, one holder for long", "--a-- --a-- --a-- --a--", 2, 2},
		{"bare majority, holder lacks the first nodes", "--xya --z-- ----a", 2, 4},
		{"bare majority, that holder has left", "--xya ----a ----b", 2, 2},
		{"failed nodes may have recovered", "!!--a ----a ----a ----a ----a", 0, AllNodes},
		{"one vote to spare", "-aaxy -aa-- -aa--", 1, AllNodes},
		{"no majority", "---aa ---bb", 3, AllNodes},
		{"majority fails", "aaaaa bb!!!", 0, AllNodes},
	} {
		c, first := NewContenders("k"), FirstNode("k", 5)
		for attempt := range strings.FieldsSeq(test.attempts) {
			replies := make([]Reply, len(attempt))
			for i, r := range attempt {
				holder := strings.Trim(string(r), "-!")
				replies[(first+i)%5] = Reply{Voted: holder != "", Failed: r == '!', Holder: holder}
			}
			c.Learn(replies)
		}
		got := c.First(5, func(i int) bool { return (i-first+5)%5 >= test.down })
		if got != AllNodes {
			got = (got - first + 5) % 5
		}
		if got != test.want {
			t.Errorf("%s: first node is %d, want %d", test.name, got, test.want)
		}
	}
}
