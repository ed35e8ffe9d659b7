package main

import (
	"context"
	"os"
	"path"
	"regexp"
	"slices"
	"strings"

	"github.com/quorumlock/quorumlock/test/tools/selection"
)

// A scope describes a change to the repository.
type scope struct {
	files []string
	tests map[string][]string // the tests that it adds or edits, by package
}

// readScope returns the change since the commit base. It makes root the working directory.
func readScope(ctx context.Context, root, base string) (scope, error) {
	if err := os.Chdir(root); err != nil {
		return scope{}, err
	}
	c, err := selection.ChangeSince(ctx, base)
	if err != nil {
		return scope{}, err
	}
	tests, err := c.EditedTests(ctx)
	return scope{c.Files, tests}, err
}

// concerns reports whether m must run again after the change.
func (s scope) concerns(m mutant) bool {
	isChecker := m.layer == "sim" || m.layer == "fencemodel" // the package's own code detects the bug
	for _, file := range s.files {
		dir, isCode := "./"+path.Dir(file), path.Ext(file) == ".go" && !strings.HasSuffix(file, "_test.go")
		if file == path.Join(patchDir, m.name+".patch") || slices.ContainsFunc(m.patch, func(c change) bool { return c.file == file }) ||
			isCode && (dir == "./"+patchDir || isChecker && dir == m.pkg) {
			return true
		}
	}
	pattern, _, _ := strings.Cut(m.run, "/") // the rest selects subtests
	return slices.ContainsFunc(s.tests[m.pkg], func(test string) bool {
		matched, err := regexp.MatchString(pattern, test)
		return matched || err != nil
	})
}
