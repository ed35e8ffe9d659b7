package audit_test

import (
	"testing"

	"github.com/quorumlock/quorumlock/redlock/audit"
)

func TestFindingString(t *testing.T) {
	for want, f := range map[string]audit.Finding{
		"problem: n2 is a replica":     {Severity: audit.Problem, Node: "n2", Text: "is a replica"},
		"note: there is only one node": {Severity: audit.Note, Text: "there is only one node"},
	} {
		if f.String() != want {
			t.Errorf("got %q, want %q", f, want)
		}
	}
}
