// Package selection chooses the tests for a stage of CI: those that use a server, those
// that adapt to the race detector, those that were edited, and the packages that a change
// can affect. It reads the source, because a list of names would miss new and renamed
// tests. When in doubt, it chooses too many.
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

// Dir returns the directory of the workspace's package with the given import path.
// That of the root package is ".".
func Dir(importPath string) string {
	if importPath+"/" == modulePrefix {
		return "."
	}
	return "./" + strings.TrimPrefix(importPath, modulePrefix)
}

// A pkg holds the fields of go list that this package uses.
type pkg struct {
	ImportPath, Name                string
	Match                           []string
	Deps, TestImports, XTestImports []string
	GoFiles, EmbedFiles             []string
	TestGoFiles, XTestGoFiles       []string
}

// listPackages returns the packages that match patterns.
func listPackages(ctx context.Context, patterns ...string) (packages []pkg, err error) {
	const fields = "ImportPath,Name,Match,Deps,TestImports,XTestImports,GoFiles,EmbedFiles,TestGoFiles,XTestGoFiles"
	out, err := output(ctx, "go", append([]string{"list", "-json=" + fields}, patterns...)...)
	for d := json.NewDecoder(strings.NewReader(out)); err == nil && d.More(); {
		var p pkg
		err = d.Decode(&p)
		packages = append(packages, p)
	}
	return packages, err
}

// paths returns the paths of the files of p with the given names.
func (p pkg) paths(names ...[]string) (paths []string) {
	for _, name := range slices.Concat(names...) {
		paths = append(paths, path.Join(Dir(p.ImportPath), name))
	}
	return paths
}

func (p pkg) testFiles() []string { return p.paths(p.TestGoFiles, p.XTestGoFiles) }

// isBelow reports whether name is in dir or one of its subdirectories. Nothing counts as
// below the root, whose tests build no command.
func isBelow(name, dir string) bool { return strings.HasPrefix(path.Clean(name), path.Clean(dir)+"/") }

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
