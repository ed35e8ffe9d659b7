package released

import (
	"path"
	"path/filepath"
	"strings"
	"testing"

	"github.com/quorumlock/quorumlock/test/released/past"
)

const apidiff = "golang.org/x/exp/cmd/apidiff@v0.0.0-20261211212107-2c960c75c82f"

// allowedAPIChanges maps a line of apidiff's report to the reason why the change
// is compatible, as when a type moves to another package and leaves an alias.
var allowedAPIChanges = map[string]string{}

// The latest release is compatible with all earlier ones, so it is the only
// baseline needed.
func TestAPIIsCompatible(t *testing.T) {
	if testing.Short() {
		t.Skip("slow")
	}
	released := past.Require(t, past.Latest())
	for _, module := range []string{".", "telemetry", "cmd/redlock-bench"} {
		t.Run(path.Base(path.Join(library, module)), func(t *testing.T) {
			for _, change := range incompatibleChanges(t, released, repoRoot(t), module) {
				if allowedAPIChanges[change] == "" {
					t.Errorf("incompatible with %s: %q", past.Latest().Name(), change)
				}
			}
		})
	}
}

// incompatibleChanges compares a module in two trees and returns the lines of
// apidiff's report. The tool exits with status 0 even if it finds changes.
func incompatibleChanges(t *testing.T, oldRoot, newRoot, module string) (changes []string) {
	t.Helper()
	exports, modulePath := filepath.Join(t.TempDir(), "exports"), path.Join(library, module)
	runGo(t, oldRoot, module, "run", apidiff, "-m", "-w", exports, modulePath)
	report := runGo(t, newRoot, module, "run", apidiff, "-m", "-incompatible", exports, modulePath)
	for line := range strings.Lines(report) {
		changes = append(changes, strings.TrimSpace(strings.TrimPrefix(line, "- ")))
	}
	return changes
}

func TestAPICheckDetectsBreakingChange(t *testing.T) {
	if testing.Short() {
		t.Skip("slow")
	}
	oldRoot, newRoot := t.TempDir(), t.TempDir()
	for _, root := range []string{oldRoot, newRoot} {
		writeFile(t, filepath.Join(root, "go.mod"), "module "+library+"\ngo 1.26\n")
	}
	writeFile(t, filepath.Join(oldRoot, "shop/shop.go"), "package shop\nfunc Open() {}\n")
	writeFile(t, filepath.Join(newRoot, "shop/shop.go"), "package shop\n")

	changes := incompatibleChanges(t, oldRoot, newRoot, ".")
	if len(changes) != 1 || !strings.Contains(changes[0], "Open") {
		t.Errorf("changes = %q, want the removal of Open", changes)
	}
}
