package compare

import (
	"strings"
	"testing"
	"unicode/utf8"

	"github.com/quorumlock/quorumlock/cmd/internal/cli"
	"github.com/quorumlock/quorumlock/cmd/redlock-bench/internal/load"
)

// Throughput alone hides what a library pays to continue during a fault.
func TestFaultTablesShowGoroutinesFailuresAndRecovery(t *testing.T) {
	s, err := parseCompare([]string{"-modes", "fault"})
	if err != nil {
		t.Fatal(err)
	}
	f := figures{Rate: 4769, Fault: part{
		"faulty": interval{Rate: 4096, Failed: 321, Acquire: &load.Latency{P99: 14_000}}, "after": interval{Rate: 654},
		"faulty_over_healthy_rate": 0.86, "longest_call_ms": 4000, "unfinished": 64,
		"goroutines_before": 987, "goroutines_at_end_of_fault": 25_033,
	}}
	r := comparison{Scenes: s.score(measurements{{Scene: "fault stop 1", Who: "redsync-failfast", Repetition: 1, Figures: &f}})}
	var text strings.Builder
	for _, table := range r.Tables() {
		text.WriteString(table.String())
		table.Notes = nil // notes are wrapped by the caller
		for line := range strings.Lines(table.String()) {
			if n := utf8.RuneCountInString(line) - 1; n > cli.LineWidth {
				t.Errorf("line too long (%d columns): %s", n, line)
			}
		}
	}
	for _, want := range []float64{4096, 321, 654, 987, 25_033} {
		if !strings.Contains(text.String(), "  "+cli.FormatNumber(want)) {
			t.Errorf("tables do not show %v:\n%s", want, &text)
		}
	}
}
