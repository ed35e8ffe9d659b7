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
	before, err := c.oldDeclarations(ctx)
	if err != nil {
		return nil, err
	}
	return findTests(c.packages, func(p pkg, d declaration) bool {
		return slices.Contains(c.Files, d.fileName) && !slices.Contains(before[path.Dir(d.fileName)], d.text) ||
			strings.Contains(d.text, "testdata") && c.touchesDir(p.dir()+"/testdata")
	})
}

// oldDeclarations returns the source of each declaration that the changed test files had
// before c, by directory.
func (c *Change) oldDeclarations(ctx context.Context) (map[string][]string, error) {
	texts := map[string][]string{}
	for _, file := range c.Files {
		if !isTestFile(file) || slices.Contains(c.added, file) {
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
			texts[path.Dir(file)] = append(texts[path.Dir(file)], d.text)
		}
	}
	return texts, nil
}

func isTestFile(file string) bool { return strings.HasSuffix(file, "_test.go") }
