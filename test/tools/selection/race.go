package selection

import (
	"context"
	"path"
	"strings"
)

// RaceAwareTests returns the tests that are skipped or scaled down under the race detector,
// by package. Such tests look for "-race" in the build settings, or use a declaration in a
// file named norace_test.go.
func RaceAwareTests(ctx context.Context) (map[string][]string, error) {
	packages, err := listPackages(ctx, "work")
	if err != nil {
		return nil, err
	}
	return findTests(packages, func(_ pkg, d declaration) bool {
		return strings.Contains(d.text, `Key: "-race"`) || path.Base(d.fileName) == "norace_test.go"
	})
}
