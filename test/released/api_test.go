package released

import (
	"fmt"
	"path"
	"path/filepath"
	"slices"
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

const sampleAPI = `package shop
import "time"
const Limit = 3
type Kind uint8
const Small Kind = 1
var ErrGone error
type Order struct { ID string; Kind Kind; For time.Duration }
func (o Order) Total(n int) int { return 0 }
type Store interface { Get(id string) (*Order, error) }
type Hooks struct { Sold func(Order) }
type Counts struct { ByKind [Small + 1]int }
func Open(s Store, at ...string) (*Order, error) { return nil, nil }
`

func TestAPICheckDetectsBreakingChanges(t *testing.T) {
	if testing.Short() {
		t.Skip("slow")
	}
	tests := []struct {
		old, new string
		breaks   bool
	}{
		{"", "", false},
		{"const Limit = 3", "const limit = 3", true},
		{"const Small Kind = 1", "const Small = 1", true},
		{"var ErrGone error", "", true},
		{"ID string;", "", true},
		{"ID string;", "ID string; Note string;", false},
		{"ID string;", "ID string; Notes []string;", true},
		{"ID string;", "ID []byte;", true},
		{"For time.Duration", "For time.Time", true},
		{"func (o Order) Total", "func (o Order) total", true},
		{"func (o Order) Total", "func (o *Order) Total", true},
		{"Total(n int)", "Total(n int64)", true},
		{"Total(n int)", "Total(of int)", false},
		{"Get(id string) (*Order, error)", "Get(id string) (*Order, error); Close() error", true},
		{"Get(id string) (*Order, error)", "Get(id string) (Order, error)", true},
		{"Sold func(Order)", "Sold func(*Order)", true},
		{"Sold func(Order)", "Sold func(Order); Lost func(Order)", false},
		{"at ...string", "at []string", true},
		{"[Small + 1]int", "[Small + 2]int", true},
		{"type Kind uint8", "type kind uint8; type Kind = kind", false},
		{"type Hooks struct", "type Hooked struct", true},
	}
	// Each case is a package of one module, so that a single comparison covers all.
	oldRoot, newRoot := t.TempDir(), t.TempDir()
	pkg := func(i int) string { return fmt.Sprintf("case%02d", i) }
	for _, root := range []string{oldRoot, newRoot} {
		writeFile(t, filepath.Join(root, "go.mod"), "module "+library+"\ngo 1.26\n")
	}
	for i, tt := range tests {
		writeFile(t, filepath.Join(oldRoot, pkg(i), "shop.go"), sampleAPI)
		writeFile(t, filepath.Join(newRoot, pkg(i), "shop.go"), strings.Replace(sampleAPI, tt.old, tt.new, 1))
	}
	writeFile(t, filepath.Join(oldRoot, "public/shop.go"), sampleAPI)
	writeFile(t, filepath.Join(oldRoot, "internal/private/shop.go"), sampleAPI)

	changes := incompatibleChanges(t, oldRoot, newRoot, ".")
	reported := func(pkg string) bool {
		return slices.ContainsFunc(changes, func(change string) bool { return strings.Contains(change, pkg) })
	}
	for i, tt := range tests {
		if got := reported(pkg(i)); got != tt.breaks {
			t.Errorf("replacing %q with %q: reported = %v, want %v", tt.old, tt.new, got, tt.breaks)
		}
	}
	if !reported("public") || reported("private") {
		t.Errorf("changes = %q, want the removed public package but not the internal one", changes)
	}
}
