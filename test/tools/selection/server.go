package selection

import (
	"context"
	"errors"
	"path"
	"slices"
	"strings"
)

// serverPackage starts every server process that a test uses.
const serverPackage = modulePrefix + "internal/harness/redisproc"

// ServerTests returns the tests that may start a server, by package. It considers the
// packages that match patterns, and returns an error if it finds no such test.
func ServerTests(ctx context.Context, patterns []string) (map[string][]string, error) {
	packages, err := listPackages(ctx, append([]string{"./..."}, patterns...)...)
	if err != nil {
		return nil, err
	}
	var starters []string // import paths of the packages that can start a server
	for _, p := range packages {
		if p.ImportPath == serverPackage || slices.Contains(p.Deps, serverPackage) {
			starters = append(starters, p.ImportPath)
		}
	}
	packages = slices.DeleteFunc(packages, func(p pkg) bool {
		return !slices.ContainsFunc(p.Match, func(pattern string) bool { return slices.Contains(patterns, pattern) })
	})
	tests, err := findTests(packages, func(p pkg, d declaration) bool {
		return slices.Contains(starters, p.ImportPath) || d.usesPackage(starters)
	})
	if err == nil && len(tests) == 0 {
		err = errors.New("no test uses a server")
	}
	return tests, err
}

// usesPackage reports whether d refers to a package with one of the given import paths.
func (d declaration) usesPackage(importPaths []string) bool {
	for _, spec := range d.file.Imports {
		importPath := strings.Trim(spec.Path.Value, `"`)
		name := path.Base(importPath)
		if spec.Name != nil {
			name = spec.Name.Name
		}
		if slices.Contains(importPaths, importPath) && slices.Contains(identifiers(d.node), name) {
			return true
		}
	}
	return false
}
