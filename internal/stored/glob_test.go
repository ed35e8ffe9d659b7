package stored

import (
	"strings"
	"testing"
)

func TestMatchGlob(t *testing.T) {
	for _, c := range []struct {
		pattern, s string
		want       bool
	}{
		{"*", "", true}, {"*", "a/b", true}, {"a*c", "abbc", true}, {"a*c", "abb", false}, {"?", "", false}, {"a?c", "abc", true},
		{"[a-c]x", "bx", true}, {"[c-a]x", "bx", true}, {"[^a-c]x", "bx", false}, {"[^a-c]x", "dx", true}, {`[\]]`, "]", true}, {"[ab", "b", true},
		{"[", "x", false}, {`\*`, "*", true}, {`\*`, "a", false}, {`a\`, `a\`, true}, {"", "", true}, {"", "a", false}, {"**a", "ba", true},
		{"*ab*c", "aabxcc", true}, {"a*", "ba", false}, {strings.Repeat("*a", 50) + "b", strings.Repeat("a", 200), false},
	} {
		if got := MatchGlob(c.pattern, c.s); got != c.want {
			t.Errorf("MatchGlob(%q, %q) = %v", c.pattern, c.s, got)
		}
	}
}
