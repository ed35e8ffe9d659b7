package docs

import (
	"go/ast"
	"go/parser"
	"go/token"
	"os"
	"os/exec"
	"path"
	"regexp"
	"slices"
	"strings"
	"testing"
)

func TestDesignNamesExistingCode(t *testing.T) {
	for _, name := range unknownNames(read(t, "docs/design.md"), indexNames(t)) {
		t.Errorf("docs/design.md names %s, which does not exist or is not in the linked file", name)
	}
}

func TestUnknownNamesFindsMissingCode(t *testing.T) {
	const page = "`Locker.attempt`, `redlock.Config`, `Config.TTL`, `attempt`, `lane`, `lane/flow.go`, `release.lua`, `CLIENT KILL`, " +
		"[`attempt`](../redlock/acquire.go), `noSuchFunc`, `Lease.attempt`, `round/flow.go`, `gone.lua`, [`Locker.attempt`](../redlock/lease.go)"
	want := []string{"noSuchFunc", "Lease.attempt", "round/flow.go", "gone.lua", "Locker.attempt"}
	if got := unknownNames(page, indexNames(t)); !slices.Equal(got, want) {
		t.Errorf("got %q, want %q", got, want)
	}
}

var (
	// codeSpan matches inline code, and the Go file that it links to, if any.
	codeSpan = regexp.MustCompile("`([^`\n]+)`" + `(?:\]\(\.\./(\S+?\.go)\))?`)
	nameLike = regexp.MustCompile(`^\w[\w./]*$`)

	// notOurs matches the names of other software, and of tests, which problems checks.
	notOurs = regexp.MustCompile(`^([A-Z]+|run_id|net\.Conn|Test[A-Z]\w*)$`)
)

// unknownNames returns the names in the inline code of page, a file in docs, that index lacks.
// A name that links to a Go file must be declared there.
func unknownNames(page string, index map[string][]string) (unknown []string) {
	for _, match := range codeSpan.FindAllStringSubmatch(page, -1) {
		name, linked := match[1], match[2]
		if !nameLike.MatchString(name) || notOurs.MatchString(name) {
			continue
		}
		files := index[name]
		misplaced := linked != "" && !slices.Contains(files, linked)
		if len(files) == 0 || misplaced {
			unknown = append(unknown, name)
		}
	}
	return unknown
}

// indexNames maps each declared name, and each part of a path, to the files that have it. It
// omits tests.
func indexNames(t *testing.T) map[string][]string {
	out, err := exec.Command("git", "-C", "..", "ls-files", "--cached", "--others", "--exclude-standard", ":!*_test.go", ":!*/testdata/*").Output()
	if err != nil {
		t.Fatal(err)
	}
	index := map[string][]string{}
	for file := range strings.FieldsSeq(string(out)) {
		if _, err := os.Stat("../" + file); os.IsNotExist(err) {
			continue // deleted but not yet committed
		}
		names := slices.Concat(pathSuffixes(file), pathSuffixes(path.Dir(file)))
		if path.Ext(file) == ".go" {
			names = append(names, declaredNames(t, "../"+file)...)
		}
		for _, name := range names {
			index[name] = append(index[name], file)
		}
	}
	return index
}

// pathSuffixes returns "a/b/c", "b/c" and "c" for "a/b/c".
func pathSuffixes(name string) (suffixes []string) {
	for more := true; more; _, name, more = strings.Cut(name, "/") {
		suffixes = append(suffixes, name)
	}
	return suffixes
}

// declaredNames returns the declarations, methods and fields of a Go file. Each appears both
// alone and qualified by its package or type.
func declaredNames(t *testing.T, name string) (names []string) {
	file, err := parser.ParseFile(token.NewFileSet(), name, nil, parser.SkipObjectResolution)
	if err != nil {
		t.Fatal(err)
	}
	add := func(owner *ast.Ident, members ...*ast.Ident) {
		for _, member := range members {
			names = append(names, member.Name, owner.Name+"."+member.Name)
		}
	}
	ast.Inspect(file, func(n ast.Node) bool {
		switch n := n.(type) {
		case *ast.FuncDecl:
			add(ownerOf(n, file), n.Name)
			return false // skip local declarations
		case *ast.ValueSpec:
			add(file.Name, n.Names...)
			return false
		case *ast.TypeSpec:
			add(file.Name, n.Name)
			if s, ok := n.Type.(*ast.StructType); ok {
				for _, field := range s.Fields.List {
					add(n.Name, field.Names...)
				}
			}
		}
		return true
	})
	return names
}

// ownerOf returns the name of the receiver's type if f is a method, and otherwise that of the package.
func ownerOf(f *ast.FuncDecl, file *ast.File) *ast.Ident {
	if f.Recv != nil {
		for n := range ast.Preorder(f.Recv.List[0].Type) {
			if name, ok := n.(*ast.Ident); ok {
				return name
			}
		}
	}
	return file.Name
}
