package selection

import (
	"go/ast"
	"go/parser"
	"go/token"
	"os"
	"slices"
	"strings"
)

// A declaration is a top-level function, type, variable or constant in a test file. A
// method has the name of its type.
type declaration struct {
	name     string
	isTest   bool
	node     ast.Node
	fileName string
	text     string // the source, without the doc comment
}

// readDeclarations returns the declarations in files.
func readDeclarations(files []string) (all []declaration, err error) {
	for _, name := range files {
		source, err := os.ReadFile(name)
		if err != nil {
			return nil, err
		}
		found, err := parseDeclarations(name, string(source))
		if err != nil {
			return nil, err
		}
		all = append(all, found...)
	}
	return all, nil
}

func parseDeclarations(fileName, source string) (all []declaration, err error) {
	file, err := parser.ParseFile(token.NewFileSet(), fileName, source, parser.SkipObjectResolution)
	if err != nil {
		return nil, err
	}
	add := func(name string, isTest bool, n ast.Node) {
		all = append(all, declaration{name, isTest, n, fileName, source[n.Pos()-file.FileStart : n.End()-file.FileStart]})
	}
	ast.Inspect(file, func(n ast.Node) (descend bool) {
		switch n := n.(type) {
		case *ast.File, *ast.GenDecl:
			return true
		case *ast.TypeSpec:
			add(n.Name.Name, false, n)
		case *ast.ValueSpec:
			for _, name := range n.Names {
				add(name.Name, false, n)
			}
		case *ast.FuncDecl:
			if n.Recv != nil {
				add(identifiers(n.Recv.List[0].Type)[0], false, n)
			} else {
				add(n.Name.Name, isTest(n.Name.Name), n)
			}
		}
		return false
	})
	return all, nil
}

func isTest(name string) bool {
	return name != "TestMain" && (strings.HasPrefix(name, "Test") || strings.HasPrefix(name, "Fuzz") || strings.HasPrefix(name, "Example"))
}

// identifiers returns the names in n, in order.
func identifiers(n ast.Node) (names []string) {
	for n := range ast.Preorder(n) {
		if id, ok := n.(*ast.Ident); ok {
			names = append(names, id.Name)
		}
	}
	return names
}

// findTests returns the result of testsReaching for each package in which it is not empty.
func findTests(packages []pkg, isTarget func(pkg, declaration) bool) (map[string][]string, error) {
	tests := map[string][]string{}
	for _, p := range packages {
		all, err := readDeclarations(p.testFiles())
		if err != nil {
			return nil, err
		}
		if found := testsReaching(all, func(d declaration) bool { return isTarget(p, d) }); len(found) > 0 {
			tests[p.dir()] = found
		}
	}
	return tests, nil
}

// testsReaching returns the tests that are a target or refer to one, directly or through
// other declarations. Every test refers to TestMain and init. It compares only names, so
// it may return too many tests.
func testsReaching(all []declaration, isTarget func(declaration) bool) (tests []string) {
	users := map[string][]string{} // for each name, the declarations that contain it
	var queue []string
	for _, d := range all {
		for _, name := range identifiers(d.node) {
			users[name] = append(users[name], d.name)
		}
		if isTarget(d) {
			queue = append(queue, d.name)
		}
	}
	reached := map[string]bool{"_": true} // the blank identifier refers to nothing
	for i := 0; i < len(queue); i++ {
		if name := queue[i]; !reached[name] {
			reached[name], queue = true, append(queue, users[name]...)
		}
	}
	for _, d := range all {
		if d.isTest && (reached[d.name] || reached["TestMain"] || reached["init"]) && !slices.Contains(tests, d.name) {
			tests = append(tests, d.name)
		}
	}
	return tests
}
