package released

import (
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/quorumlock/quorumlock/test/released/past"
)

// The tests of package telemetry check that its README lists exactly the exported metrics.
func TestTelemetryKeepsReleasedMetrics(t *testing.T) {
	if testing.Short() {
		t.Skip("slow")
	}
	released, current := listedMetrics(t, past.Checkout(t)), listedMetrics(t, "../..")
	for names, attributes := range released {
		for _, attribute := range attributes {
			if !slices.Contains(current[names], attribute) {
				t.Errorf("missing metric %s with the attribute %s", names, attribute)
			}
		}
	}
}

// metricRow matches a metric's names in OpenTelemetry and Prometheus, and then its attributes.
var metricRow = regexp.MustCompile("(?m)^\\| (`quorumlock\\.\\S+` \\| `\\w+`) \\| ([^|]+) \\|")

// listedMetrics maps the names of each metric in the tree at root to its attributes.
func listedMetrics(t *testing.T, root string) map[string][]string {
	t.Helper()
	page := filepath.Join(root, "telemetry/README.md")
	metrics := map[string][]string{}
	for _, row := range metricRow.FindAllStringSubmatch(readFile(t, page), -1) {
		metrics[row[1]] = strings.Split(row[2], ", ")
	}
	if len(metrics) == 0 {
		t.Fatalf("%s lists no metrics", page)
	}
	return metrics
}
