package docs

import (
	"cmp"
	"fmt"
	"go/parser"
	"go/token"
	"go/types"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
)

// packages lists the packages that snippets may use without an import. The latest release's
// snippets use it too, so changing a path here hides that their programs have broken.
var packages = map[string]string{
	"context": "context", "errors": "errors", "fmt": "fmt", "http": "net/http", "log": "log", "os": "os", "slog": "log/slog", "sql": "database/sql",
	"strconv": "strconv", "synctest": "testing/synctest", "testing": "testing", "time": "time",
	"gin":         "github.com/gin-gonic/gin",
	"pgx":         "github.com/jackc/pgx/v5",
	"sqlx":        "github.com/jmoiron/sqlx",
	"redis":       "github.com/redis/go-redis/v9",
	"gorm":        "gorm.io/gorm",
	"shopdb":      "github.com/quorumlock/quorumlock/examples/databases/shopdb",
	"fence":       "github.com/quorumlock/quorumlock/fence",
	"httpguard":   "github.com/quorumlock/quorumlock/httpguard",
	"tracelog":    "github.com/quorumlock/quorumlock/tracelog",
	"idempotency": "github.com/quorumlock/quorumlock/idempotency",
	"pgstore":     "github.com/quorumlock/quorumlock/idempotency/pgstore",
	"jobs":        "github.com/quorumlock/quorumlock/redlock/jobs",
	"redlock":     "github.com/quorumlock/quorumlock/redlock",
	"redlocktest": "github.com/quorumlock/quorumlock/redlocktest",
	"telemetry":   "github.com/quorumlock/quorumlock/telemetry",
}

// A snippet is Go code in a page.
type snippet struct {
	text string
	line int // where the text begins
}

var goBlock = regexp.MustCompile("(?ms)^ *```go\n(.*?)^ *```$")

// snippets returns the Go code blocks of a Markdown file.
func snippets(t *testing.T, name string) (found []snippet) {
	page := readFile(t, name)
	for _, match := range goBlock.FindAllStringSubmatchIndex(page, -1) {
		begin, end := match[2], match[3]
		found = append(found, snippet{page[begin:end], 1 + strings.Count(page[:begin], "\n")})
	}
	return found
}

// check runs the go command with args on s, and returns the errors, or "". A snippet without a
// package clause is given one, along with its imports.
func (s snippet) check(t *testing.T, args ...string) string {
	head := ""
	if !strings.HasPrefix(s.text, "package ") {
		file, err := parser.ParseFile(token.NewFileSet(), "", "package p\n"+s.text, 0)
		if err != nil {
			return err.Error()
		}
		imports := map[string]bool{}
		for _, name := range file.Unresolved {
			if path := packages[name.Name]; path != "" {
				imports[fmt.Sprintf("import %q\n", path)] = true
			} else if types.Universe.Lookup(name.Name) == nil {
				return name.Name + " is undefined; if it is a package, add it to .ci/snippets_test.go"
			}
		}
		head = "package p\n"
		for line := range imports {
			head += line
		}
	}
	// Report errors with the page's line numbers.
	source := head + fmt.Sprintf("//line snippet:%d\n", s.line) + s.text
	return checkSources(t, args, source)
}

// checkSources runs the go command with args on a package that consists of sources. It returns
// the errors, or "".
func checkSources(t *testing.T, args []string, sources ...string) string {
	dir, cmd := t.TempDir(), exec.Command("go", args...)
	for i, source := range sources {
		file := filepath.Join(dir, fmt.Sprintf("source%d.go", i))
		if err := os.WriteFile(file, []byte(source), 0o600); err != nil {
			t.Fatal(err)
		}
		// A file passed by name can import any public package that the workspace provides.
		cmd.Args = append(cmd.Args, file)
	}
	if out, err := cmd.CombinedOutput(); err != nil {
		return cmp.Or(strings.TrimSpace(string(out)), err.Error())
	}
	return ""
}
