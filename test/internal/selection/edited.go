package selection

import (
	"context"
	"path"
	"slices"
	"strings"
)

// EditedTests returns the tests that c adds or edits, by package. Editing a helper in a
// test file, or the directory testdata, edits the tests that use it. Moving a test to
// another file of its package does not.
func (c *Change) EditedTests(ctx context.Context) (map[string][]string, error) {
	tests := map[string][]string{}
	for _, p := range c.packages {
		dir := Dir(p.ImportPath)
		if !c.Touches(dir) {
			continue
		}
		now, err := readDeclarations(p.testFiles())
		if err != nil {
			return nil, err
		}
		before, err := c.oldDeclarations(ctx, dir)
		if err != nil {
			return nil, err
		}
		newData := c.Touches(dir + "/testdata")
		found := testsReaching(now, func(d declaration) bool {
			inChangedFile := slices.Contains(c.Files, d.fileName)
			return inChangedFile && !before[d.text] || newData && strings.Contains(d.text, "testdata")
		})
		if len(found) > 0 {
			tests[dir] = found
		}
	}
	return tests, nil
}

// oldDeclarations returns the source of each declaration in the changed test files of dir,
// as it was before c.
func (c *Change) oldDeclarations(ctx context.Context, dir string) (map[string]bool, error) {
	texts := map[string]bool{}
	for _, file := range c.Files {
		if path.Dir(file) != path.Clean(dir) || !isTestFile(file) || slices.Contains(c.added, file) {
			continue
		}
		source, err := output(ctx, "git", "show", c.commit+":"+file)
		if err != nil {
			return nil, err
		}
		all, err := parseDeclarations(file, source)
		if err != nil {
			return nil, err
		}
		for _, d := range all {
			texts[d.text] = true
		}
	}
	return texts, nil
}

func isTestFile(file string) bool { return strings.HasSuffix(file, "_test.go") }
