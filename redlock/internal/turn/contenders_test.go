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
		if c.holderChanges != test.want {
			t.Errorf("%s: %d holder changes, want %d", test.name, c.holderChanges, test.want)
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
		{"one holder", "aaaaa aaaaa", 0, 0},
		{"one holder, check is due", "aaaaa a---- a---- a----", 0, AllNodes},
		{"new holder", "aaaaa bbbbb", 0, 0},
		{"first node was not awaited", "-aaa- -bbb-", 0, 0},
		{"few nodes were awaited", "a-a-- b-b--", 0, 0},
		{"first node is down", "-aaaa -bbbb", 1, 1},
		{"first node fails", "!aaaa !bbbb -c---", 0, 1},
		{"first node has recovered", "!aaaa bbbbb", 0, 0},
		{"bare majority", "", 2, 2},
		{"bare majority, one holder for long", "--a-- --a-- --a-- --a--", 2, AllNodes},
		{"no majority", "---aa ---bb", 3, AllNodes},
		{"majority fails", "aaaaa bb!!!", 0, AllNodes},
	} {
		c, first := NewContenders("k"), FirstNode("k", 5)
		learn(&c, test.attempts)
		got := c.First(5, func(i int) bool { return (i-first+5)%5 >= test.down })
		if got != AllNodes {
			got = (got - first + 5) % 5
		}
		if got != test.want {
			t.Errorf("%s: first node is %d, want %d", test.name, got, test.want)
		}
	}
}

func TestContendersFindBlocker(t *testing.T) {
	// Attempts are written as above. In states, a dot is a prompt node, "s" a slow one, and "x"
	// one that cannot vote.
	const none = -1
	for _, test := range []struct {
		name, attempts, states string
		want                   int
	}{
		{"healthy nodes", "aaaaa aaaaa", ".....", none},
		{"one vote to spare", "-aaxy -aa--", "x....", none},
		{"holder seen once", "--xya", "xx...", none},
		{"holder lacks the first nodes", "--xya --z-- ----a", "xx...", 4},
		{"minority hangs", "--xya ----a", "ss...", 4},
		{"all nodes are slow", "--xya ----a", "xxsss", 4},
		{"holder has left", "--xya ----a ----b", "xx...", none},
		{"failed nodes may have recovered", "!!xya ----a", ".....", none},
		{"blocker has failed", "--xya ----a ----!", "xx...", none},
		{"no majority", "--xya ----a", "xxx..", none},
	} {
		c, first := NewContenders("k"), FirstNode("k", 5)
		learn(&c, test.attempts)
		state := func(i int) byte { return test.states[(i-first+5)%5] }
		got, ok := c.Blocker(5, func(i int) bool { return state(i) != 'x' }, func(i int) bool { return state(i) == '.' })
		got = (got - first + 5) % 5
		if !ok {
			got = none
		}
		if got != test.want {
			t.Errorf("%s: blocker is %d, want %d", test.name, got, test.want)
		}
	}
}

// learn passes attempts on five nodes to c.
func learn(c *Contenders, attempts string) {
	for attempt := range strings.FieldsSeq(attempts) {
		replies := make([]Reply, len(attempt))
		for i, r := range attempt {
			holder := strings.Trim(string(r), "-!")
			replies[(FirstNode(c.key, 5)+i)%5] = Reply{Voted: holder != "", Failed: r == '!', Holder: holder}
		}
		c.Learn(replies)
		c.Pause(firstCheck / 4)
	}
}
