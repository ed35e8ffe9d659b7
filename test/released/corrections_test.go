package released

import (
	"errors"
	"fmt"
	"strings"
	"testing"
)

// corrections lists the edits to each release's tests, in the order applied.
// Change only the expectation that no longer holds, so that the rest of the test
// still runs.
var corrections = map[string][]correction{
	"c6b172d": {},
	"9c63929": {
		{
			file:   "telemetry/readme_test.go",
			old:    `t.Errorf("%s is not in the table", name)`,
			new:    `t.Logf("%s is not in the table", name)`,
			reason: "adding a metric is compatible",
		},
		{
			file:   "telemetry/readme_test.go",
			old:    `var rules = []string{"alerts.yml", "../examples/orders/alerts.yml"}`,
			new:    `var rules []string`,
			reason: "the tests of alert rules do not exercise the library",
		},
	},
}

// A correction is a textual replacement in a released test.
type correction struct {
	file     string // relative to the root of the release
	old, new string // old must occur exactly once in file
	reason   string
}

// apply returns source with the correction applied.
func (c correction) apply(source string) (string, error) {
	if c.reason == "" {
		return "", errors.New("missing reason")
	}
	if n := strings.Count(source, c.old); n != 1 {
		return "", fmt.Errorf("found %d occurrences of %q, want 1", n, c.old)
	}
	return strings.Replace(source, c.old, c.new, 1), nil
}

func TestCorrectionRequiresUniqueMatchAndReason(t *testing.T) {
	for _, tt := range []struct{ source, reason, want string }{
		{"a old b", "changed", "a new b"},
		{"a old b", "", ""},
		{"a b", "changed", ""},
		{"old old", "changed", ""},
	} {
		got, err := correction{old: "old", new: "new", reason: tt.reason}.apply(tt.source)
		if got != tt.want || (err != nil) != (tt.want == "") {
			t.Errorf("apply(%q) with reason %q = %q, %v, want %q", tt.source, tt.reason, got, err, tt.want)
		}
	}
}
