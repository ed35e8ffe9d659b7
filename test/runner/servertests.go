package main

import (
	"context"
	"encoding/json"
	"errors"
	"go/ast"
	"go/parser"
	"go/token"
	"path"
	"path/filepath"
	"slices"
	"strings"
)

// serverPackage starts every server process that a test uses.
const serverPackage = modulePrefix + "internal/harness/redisproc"

// listServerTests returns the tests that may start a server, and the directories of their
// packages. It reads the source, because a list of names would miss new and renamed tests.
func listServerTests(ctx context.Context, patterns []string) (dirs, tests []string, err error) {
	out, err := output(ctx, "go", append([]string{"list", "-json=ImportPath,Dir,Deps,Match,TestGoFiles,XTestGoFiles", "./..."}, patterns...)...)
	if err != nil {
		return nil, nil, err
	}
	type listed struct {
		ImportPath, Dir                        string
		Deps, Match, TestGoFiles, XTestGoFiles []string
	}
	var packages []listed
	var starters []string // import paths of the packages that can start a server
	for d := json.NewDecoder(strings.NewReader(out)); d.More(); {
		var p listed
		if err := d.Decode(&p); err != nil {
			return nil, nil, err
		}
		if p.ImportPath == serverPackage || slices.Contains(p.Deps, serverPackage) {
			starters = append(starters, p.ImportPath)
		}
		if slices.ContainsFunc(p.Match, func(pattern string) bool { return slices.Contains(patterns, pattern) }) {
			packages = append(packages, p)
		}
	}
	for _, p := range packages {
		var files []*ast.File
		for _, name := range slices.Concat(p.TestGoFiles, p.XTestGoFiles) {
			file, err := parser.ParseFile(token.NewFileSet(), filepath.Join(p.Dir, name), nil, parser.SkipObjectResolution)
			if err != nil {
				return nil, nil, err
			}
			files = append(files, file)
		}
		if found := serverTests(files, starters, slices.Contains(starters, p.ImportPath)); len(found) > 0 {
			dirs, tests = append(dirs, packageDir(p.ImportPath)), append(tests, found...)
		}
	}
	if len(tests) == 0 {
		return nil, nil, errors.New("no test uses a server")
	}
	return dirs, tests, nil
}

// serverTests returns the tests in files that refer to one of the packages in starters,
// directly or through other declarations. A type includes its methods. If all is set, or
// TestMain is such a function, it returns every test. It compares only names, so it may
// return too many tests.
func serverTests(files []*ast.File, starters []string, all bool) (tests []string) {
	users := map[string][]string{} // for each name, the declarations that contain it
	var reached []string           // declarations that refer to a starter
	for _, file := range files {
		var imported []string
		for _, spec := range file.Imports {
			switch importPath := strings.Trim(spec.Path.Value, `"`); {
			case !slices.Contains(starters, importPath):
			case spec.Name != nil:
				imported = append(imported, spec.Name.Name)
			default:
				imported = append(imported, path.Base(importPath))
			}
		}
		record := func(name string, decl ast.Node) {
			for n := range ast.Preorder(decl) {
				if id, ok := n.(*ast.Ident); ok && slices.Contains(imported, id.Name) {
					reached = append(reached, name)
				} else if ok {
					users[id.Name] = append(users[id.Name], name)
				}
			}
		}
		ast.Inspect(file, func(n ast.Node) (descend bool) {
			switch n := n.(type) {
			case *ast.File, *ast.GenDecl:
				return true
			case *ast.TypeSpec:
				record(n.Name.Name, n)
			case *ast.ValueSpec:
				for _, name := range n.Names {
					record(name.Name, n)
				}
			case *ast.FuncDecl:
				if n.Recv != nil {
					record(firstName(n.Recv.List[0].Type), n)
				} else if record(n.Name.Name, n); isTest(n.Name.Name) {
					tests = append(tests, n.Name.Name)
				}
			}
			return false
		})
	}
	uses := map[string]bool{"_": true} // the blank identifier refers to nothing
	for i := 0; i < len(reached); i++ {
		if name := reached[i]; !uses[name] {
			uses[name], reached = true, append(reached, users[name]...)
		}
	}
	return slices.DeleteFunc(tests, func(name string) bool { return !all && !uses["TestMain"] && !uses[name] })
}

func isTest(name string) bool {
	return name != "TestMain" && (strings.HasPrefix(name, "Test") || strings.HasPrefix(name, "Fuzz") || strings.HasPrefix(name, "Example"))
}

// firstName returns the first identifier in a receiver's type, which is the type's name.
func firstName(receiver ast.Expr) string {
	for n := range ast.Preorder(receiver) {
		if id, ok := n.(*ast.Ident); ok {
			return id.Name
		}
	}
	return ""
}
