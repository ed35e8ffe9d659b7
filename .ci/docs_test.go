// Package docs checks that the documentation's links resolve, that the code it
// names exists, and that its Go snippets compile, as do those of the latest release. It also tests
// the import rules. Run it with go test ./.ci, because ./... skips directories that begin with a dot.
package docs

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
	"unicode"
)

func TestDocumentationLinksAndSnippets(t *testing.T) {
	out, err := exec.Command("git", "-C", "..", "ls-files", "--cached", "--others", "--exclude-standard", "*.md").Output()
	if err != nil {
		t.Fatal(err)
	}
	pages := strings.Fields(string(out))
	if len(pages) < 5 {
		t.Fatalf("found pages %q, want at least 5", pages)
	}
	for _, name := range pages {
		if strings.Contains(name, "testdata/") {
			continue
		}
		if _, err := os.Stat(filepath.Join("..", name)); os.IsNotExist(err) {
			continue // deleted but not yet committed
		}
		for _, p := range problems(t, filepath.Join("..", name)) {
			t.Error(p)
		}
	}
}

// Errors, help texts, alerts and doc comments link to pages by their URLs.
func TestLinksFromCodeResolve(t *testing.T) {
	const prefix = "quorumlock/blob/main/"
	out, err := exec.Command("git", "-C", "..", "grep", "-ohE", prefix+`[a-zA-Z/]+\.md(#[a-z-]+)?`).Output()
	if err != nil { // also if it finds none
		t.Fatal(err)
	}
	for url := range strings.FieldsSeq(string(out)) {
		if why := follow(t, "../README.md", strings.TrimPrefix(url, prefix)); why != "" {
			t.Errorf("link to %s: %s", url, why)
		}
	}
}

// read returns the text of a file, given its path from the repository's root.
func read(t *testing.T, name string) string {
	t.Helper()
	return readFile(t, "../"+name)
}

// findFunc returns the declaration of the named function in text, or "" if there is none.
func findFunc(text, name string) string {
	return regexp.MustCompile(`(?ms)^func ` + name + `\(.*?^}$`).FindString(text)
}

// Tests run copies of these recipes, so the copies must not diverge.
func TestRecipesMatchTheirTests(t *testing.T) {
	var page string
	for _, name := range []string{"docs/locks.md", "docs/http.md", "docs/jobs.md", "docs/stores.md", "examples/routers/README.md", "redlock/recipes_example_test.go"} {
		page += read(t, name)
	}
	for name, file := range map[string]string{
		"backUpNightly": "redlock/jobs/period_test.go", "payInterest": "test/postgres/jobs_test.go",
		"sellHandler": "test/postgres/txrecipes_test.go", "doWhileMoving": "test/failover/migration_test.go",
		"routes": "examples/checkout/main.go", "createOrder": "examples/checkout/main.go",
		"chargeNext": "test/postgres/txrecipes_test.go", "enqueueCharge": "test/postgres/txrecipes_test.go",
		"TestWorkStopsWhenLockIsLost": "redlocktest/example_test.go", "updateStock": "test/postgres/fencedwrite_test.go",
		"inFencedTx":   "test/postgres/fencedwrite_test.go",
		"renderErrors": "examples/routers/ginorder_test.go", "placeOrder": "examples/routers/ginorder_test.go",
		"mount": "test/postgres/txrecipes_test.go",
	} {
		recipe := findFunc(page, name)
		if recipe == "" || !strings.Contains(read(t, file), recipe) {
			t.Errorf("%s in the manual differs from its copy in %s", name, file)
		}
	}
}

// The compiler does not check the code in a comment, and examples that need a server do not run.
func TestReferenceShowsTestedRecipes(t *testing.T) {
	for _, c := range []struct{ name, tested, shown string }{
		{"ordersHandler", "test/postgres/readme_test.go", "httpguard/doc.go"},
		{"ordersHandler", "test/postgres/readme_test.go", "httpguard/orders_example_test.go"},
		{"ordersHandler", "test/postgres/readme_test.go", "examples/databases/handler.go"},
		{"sellHandler", "test/postgres/txrecipes_test.go", "idempotency/pgstore/pgstore.go"},
	} {
		recipe := findFunc(read(t, c.tested), c.name)
		shown := strings.ReplaceAll(read(t, c.shown), "\n//\t", "\n")
		if recipe == "" || !strings.Contains(shown, recipe) {
			t.Errorf("%s in %s differs from its copy in %s", c.name, c.shown, c.tested)
		}
	}
}

// A command with another prefix or mode than the manual's programs would not exclude them.
func TestManualUsesOnePrefixAndMode(t *testing.T) {
	setsPrefix := regexp.MustCompile(`REDLOCK_PREFIX(=lock:\s|(, value)?: "lock:")`)
	command := regexp.MustCompile(`redlock,? exec,? `)
	for _, page := range []string{"docs/jobs.md", "docs/production.md"} {
		for i, block := range strings.Split(read(t, page), "```") {
			if i%2 == 0 {
				continue // prose
			}
			if (command.MatchString(block) || strings.Contains(block, "REDLOCK_NODES")) && !setsPrefix.MatchString(block) {
				t.Errorf("%s: this example does not set REDLOCK_PREFIX to lock:%s", page, block)
			}
			if strings.Contains(block, "-best-effort") || strings.Contains(block, "-strict") {
				t.Errorf("%s: this example does not use the default mode:%s", page, block)
			}
		}
	}
}

func TestMigrationPageShowsTestedCode(t *testing.T) {
	const page, file = "docs/redsync.md", "test/interop/migration_recipes_test.go"
	_, tested, _ := strings.Cut(read(t, file), "\n)\n") // after the imports
	for _, block := range regexp.MustCompile("(?s)```go(\n.*?)```").FindAllStringSubmatch(read(t, page), -1) {
		if !strings.Contains(tested, block[1]) {
			t.Errorf("this code in %s has no identical copy in %s:%s", page, file, block[1])
		}
		tested = strings.Replace(tested, block[1], "", 1)
	}
	if strings.TrimSpace(tested) != "" {
		t.Errorf("this code in %s is missing from %s:%s", file, page, tested)
	}
}

func TestDatabasesPageShowsTestedCode(t *testing.T) {
	var tested string
	for _, file := range []string{"gorm.go", "sqlc.go", "sqlx.go", "repository.go", "handler.go", "handler_test.go"} {
		tested += read(t, "examples/databases/"+file)
	}
	shown := regexp.MustCompile(`(?ms)^(func|type) .*?^}$`).FindAllString(read(t, "examples/databases/README.md"), -1)
	if len(shown) == 0 {
		t.Error("the page has no code")
	}
	for _, code := range shown {
		if !strings.Contains(tested, code) {
			t.Errorf("this code has no identical copy in examples/databases:\n%s", code)
		}
	}
}

func TestManualKeepsItsWordLimits(t *testing.T) {
	for limit, pages := range map[int]string{
		1_000:  "README.md",
		6_000:  "docs/locks.md docs/jobs.md docs/http.md docs/production.md",
		11_000: "docs/safety.md docs/servers.md docs/operations.md docs/stores.md docs/performance.md docs/redsync.md",
	} {
		words := 0
		for page := range strings.FieldsSeq(pages) {
			text, _, _ := strings.Cut(read(t, page), "\n## Problems\n") // problem types are API
			words += len(strings.Fields(text))
		}
		if words > limit {
			t.Errorf("%s: %d words, want at most %d; see CONTRIBUTING.md", pages, words, limit)
		}
	}
}

func TestProblemsFindsBrokenReferences(t *testing.T) {
	found := problems(t, "testdata/broken.md")
	for _, want := range []string{
		`testdata/broken.md:3: link to gone.md: no such file`,
		`testdata/broken.md:4: link to #no-such-heading: no such heading`,
		`testdata/broken.md:5: link to ../../README.md#no-such-heading: no such heading`,
		`testdata/broken.md:5: TestOfNothing: no such test`,
		`testdata/broken.md:8: snippet: `,
		`testdata/broken.md:14: snippet: `,
		`testdata/broken.md:18: snippet: unknown is undefined`,
		`testdata/broken.md:22: snippet: `,
	} {
		i := slices.IndexFunc(found, func(p string) bool { return strings.HasPrefix(p, want) })
		if i < 0 {
			t.Errorf("not found: %s", want)
			continue
		}
		found = slices.Delete(found, i, i+1)
	}
	if len(found) > 0 {
		t.Errorf("false positives: %q", found)
	}
}

var (
	link  = regexp.MustCompile(`\]\(([^()\s]+)\)`)
	cited = regexp.MustCompile("`(Test[A-Z]\\w*)`")
)

// problems returns a page's broken links, test names and snippets, with line numbers.
func problems(t *testing.T, name string) (found []string) {
	report := func(line int, format string, args ...any) {
		found = append(found, fmt.Sprintf("%s:%d: ", name, line)+fmt.Sprintf(format, args...))
	}
	for _, s := range snippets(t, name) {
		if why := s.check(t, "vet"); why != "" {
			report(s.line, "snippet: %s", why)
		}
	}
	inBlock := false
	for i, line := range lines(t, name) {
		if strings.HasPrefix(strings.TrimSpace(line), "```") {
			inBlock = !inBlock
		}
		if inBlock {
			continue
		}
		for _, match := range link.FindAllStringSubmatch(line, -1) {
			if why := follow(t, name, match[1]); why != "" {
				report(i+1, "link to %s: %s", match[1], why)
			}
		}
		for _, match := range cited.FindAllStringSubmatch(line, -1) {
			if exec.Command("git", "-C", "..", "grep", "-q", "func "+match[1]+"(", "--", "*_test.go").Run() != nil {
				report(i+1, "%s: no such test", match[1])
			}
		}
	}
	return found
}

func lines(t *testing.T, name string) []string { return strings.Split(readFile(t, name), "\n") }

func readFile(t *testing.T, name string) string {
	t.Helper()
	text, err := os.ReadFile(name)
	if err != nil {
		t.Fatal(err)
	}
	return string(text)
}

// follow returns the reason that a link is broken, or "". It skips external links.
func follow(t *testing.T, from, to string) string {
	if strings.Contains(to, "://") || strings.HasPrefix(to, "mailto:") {
		return ""
	}
	path, anchor, hasAnchor := strings.Cut(to, "#")
	target := from
	if path != "" {
		target = filepath.Join(filepath.Dir(from), path)
	}
	if _, err := os.Stat(target); err != nil {
		return "no such file"
	}
	if hasAnchor && !slices.Contains(anchors(lines(t, target)), anchor) {
		return "no such heading"
	}
	return ""
}

// anchors returns the anchors that GitHub generates for a page's headings.
func anchors(page []string) (names []string) {
	seen := map[string]int{}
	block := false
	for _, line := range page {
		if strings.HasPrefix(line, "```") {
			block = !block
		}
		if text := strings.TrimLeft(line, "#"); !block && text != line && strings.HasPrefix(text, " ") {
			name := strings.Map(func(r rune) rune {
				switch {
				case r == ' ':
					return '-'
				case r == '-' || r == '_' || unicode.IsLetter(r) || unicode.IsDigit(r):
					return unicode.ToLower(r)
				}
				return -1
			}, strings.TrimSpace(text))
			if n := seen[name]; n > 0 {
				names = append(names, fmt.Sprintf("%s-%d", name, n))
			} else {
				names = append(names, name)
			}
			seen[name]++
		}
	}
	return names
}
