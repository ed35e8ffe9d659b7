package docs

import (
	"encoding/json"
	"fmt"
	"os"
	"os/exec"
	"path"
	"path/filepath"
	"strings"
	"testing"
)

func TestEachImportRuleCanFail(t *testing.T) {
	const library = "github.com/quorumlock/quorumlock/"
	for _, tt := range []struct{ from, to, rule string }{
		{"httpguard", "example.com/other", "an importer gets only"},
		{"fence", library + "quorum", "the bottom packages"},
		{"clock", "github.com/google/uuid", "the bottom packages"},
		{"idempotency/pgstore", library + "redlock", "idempotency does not import redlock"},
		{"redlock", library + "idempotency", "redlock does not import idempotency"},
		{"redlock/internal/protocol", library + "internal/redisaddr", "the lock's decisions"}, // indirectly
		{"idempotency/memstore", "github.com/redis/go-redis/v9", "only redisstore imports go-redis"},
		{"idempotency", library + "internal/txscope", "only through its Driver"},
		{"httpguard", library + "idempotency/pgstore", "only pgstore imports txguard"}, // indirectly
		{"internal/storecall", library + "fingerprint", "the guards' leaves"},
		{"httpguard/internal/recorder", library + "idempotency", "mechanisms know no Guard"},
		{"redlock/internal/lane", library + "redlock/internal/protocol", "lane, protocol and redisnode"},
		{"redlock/internal/redisnode", library + "redlock/internal/lane", "lane, protocol and redisnode"},
		{"redlock/internal/round", library + "internal/harness/poll", "imports the harness"}, // through redlock
		{"internal/harness/poll", library + "redlock", "lies below package redlock"},
	} {
		t.Run(tt.from, func(t *testing.T) {
			t.Parallel()
			cmd := exec.CommandContext(t.Context(), "sh", ".ci/imports")
			cmd.Dir = ".."
			cmd.Env = append(cmd.Environ(), "GOFLAGS=-overlay="+overlayImport(t, tt.from, tt.to))
			out, err := cmd.CombinedOutput()
			if err == nil || !strings.Contains(string(out), tt.rule) {
				t.Errorf("with an import of %s: got %v, want a failure with %q:\n%s", tt.to, err, tt.rule, out)
			}
		})
	}
}

// overlayImport returns a file for the go command's -overlay flag, with which the package in
// the directory from imports the package to. It also provides the module example.com/other.
func overlayImport(t *testing.T, from, to string) string {
	dir := t.TempDir()
	write := func(name, text string) string {
		file := filepath.Join(dir, name)
		if err := os.WriteFile(file, []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
		return file
	}
	write("go.mod", "module example.com/other")
	write("other.go", "package other")
	requireOther := fmt.Sprintf("require example.com/other v0.0.0\nreplace example.com/other => %q\n", dir)
	overlay, err := json.Marshal(map[string]map[string]string{"Replace": {
		"go.mod":           write("root.mod", read(t, "go.mod")+requireOther),
		from + "/added.go": write("added.txt", fmt.Sprintf("package %s\nimport _ %q", path.Base(from), to)),
	}})
	if err != nil {
		t.Fatal(err)
	}
	return write("overlay.json", string(overlay))
}
