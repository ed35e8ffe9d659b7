// Package selection finds the files and tests that a change edits, for make stress and the mutants.
// It reads the source, because a list of names would miss new and renamed tests. When in doubt,
// it chooses too many.
//
// The working directory must be the root of the repository. Files are named by
// slash-separated paths from there, and packages by directories such as "./redlock".
package selection

import (
	"context"
	"encoding/json"
	"fmt"
	"os/exec"
	"path"
	"slices"
	"strings"
)

const modulePrefix = "github.com/quorumlock/quorumlock/"

// A pkg holds the fields of go list that this package uses.
type pkg struct {
	ImportPath                string
	TestGoFiles, XTestGoFiles []string
}

// listPackages returns the packages of the workspace.
func listPackages(ctx context.Context) (packages []pkg, err error) {
	out, err := output(ctx, "go", "list", "-find", "-json=ImportPath,TestGoFiles,XTestGoFiles", "work")
	for d := json.NewDecoder(strings.NewReader(out)); err == nil && d.More(); {
		var p pkg
		err = d.Decode(&p)
		packages = append(packages, p)
	}
	return packages, err
}

// dir returns the directory of p. That of the root package is ".".
func (p pkg) dir() string {
	if p.ImportPath+"/" == modulePrefix {
		return "."
	}
	return "./" + strings.TrimPrefix(p.ImportPath, modulePrefix)
}

// testFiles returns the paths of the test files of p.
func (p pkg) testFiles() (paths []string) {
	for _, name := range slices.Concat(p.TestGoFiles, p.XTestGoFiles) {
		paths = append(paths, path.Join(p.dir(), name))
	}
	return paths
}

// output runs a command and returns its standard output.
func output(ctx context.Context, name string, args ...string) (string, error) {
	var stderr strings.Builder
	cmd := exec.CommandContext(ctx, name, args...)
	cmd.Stderr = &stderr
	out, err := cmd.Output()
	if err != nil {
		return "", fmt.Errorf("%s %s: %w: %s", name, args[0], err, strings.TrimSpace(stderr.String()))
	}
	return string(out), nil
}
