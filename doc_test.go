package quorumlock

import (
	"errors"
	"go/ast"
	"go/build"
	"go/doc"
	"go/parser"
	"go/token"
	"io/fs"
	"path/filepath"
	"slices"
	"strings"
	"testing"
)

// The go doc command reads unexported declarations too, unlike pkg.go.dev. If one of them
// embeds error or is a variable declared as an error, the command takes error for a type of
// the package. A function that returns (*T, error) is then no longer a constructor of T.
// The same holds for the other predeclared types.
func TestGoDocListsNamesUnderTheirTypes(t *testing.T) {
	packages := publicPackages(t)
	if len(packages) < 2 {
		t.Fatal("found no package below the root")
	}
	for _, p := range packages {
		got := typesByName(t, p, doc.AllDecls)
		for name, want := range typesByName(t, p, 0) {
			if got[name] != want {
				t.Errorf("%s: go doc lists %s under type %q, want %q; look for declarations like struct{ error } and var x error",
					p.Dir, name, got[name], want)
			}
		}
	}
}

// publicPackages returns the packages that users import, in all modules of the repository.
func publicPackages(t *testing.T) (packages []*build.Package) {
	t.Helper()
	private := []string{"examples", "internal", "test", "testdata", "vendor"}
	err := filepath.WalkDir(".", func(dir string, entry fs.DirEntry, err error) error {
		if err != nil || !entry.IsDir() {
			return err
		}
		hidden := dir != "." && strings.HasPrefix(entry.Name(), ".")
		if hidden || slices.Contains(private, entry.Name()) {
			return fs.SkipDir
		}
		p, err := build.ImportDir(dir, 0)
		if errors.As(err, new(*build.NoGoError)) || p.IsCommand() {
			return nil
		}
		packages = append(packages, p)
		return err
	})
	if err != nil {
		t.Fatal(err)
	}
	return packages
}

// typesByName maps each function, constant and variable that mode shows to the type under
// which it is listed, or to "" if there is none.
func typesByName(t *testing.T, p *build.Package, mode doc.Mode) map[string]string {
	t.Helper()
	fset := token.NewFileSet()
	var files []*ast.File
	for _, name := range p.GoFiles {
		file, err := parser.ParseFile(fset, filepath.Join(p.Dir, name), nil, 0)
		if err != nil {
			t.Fatal(err)
		}
		files = append(files, file)
	}
	docs, err := doc.NewFromFiles(fset, files, p.Dir, mode)
	if err != nil {
		t.Fatal(err)
	}
	types := map[string]string{}
	topLevel := &doc.Type{Funcs: docs.Funcs, Consts: docs.Consts, Vars: docs.Vars}
	for _, typ := range append(docs.Types, topLevel) {
		for _, f := range typ.Funcs {
			types[f.Name] = typ.Name
		}
		for _, value := range slices.Concat(typ.Consts, typ.Vars) {
			for _, name := range value.Names {
				types[name] = typ.Name
			}
		}
	}
	delete(types, "_")
	return types
}
