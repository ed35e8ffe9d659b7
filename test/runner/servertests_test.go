package main

import (
	"slices"
	"strings"
	"testing"
)

func TestListServerTests(t *testing.T) {
	t.Chdir(t.TempDir())
	t.Setenv("GOWORK", "off")
	writeFile(t, "go.mod", "module "+strings.TrimSuffix(modulePrefix, "/")+"\n")
	const redisproc = `import "` + serverPackage + `"` + "\n"
	for name, text := range map[string]string{
		"internal/harness/redisproc/p.go": "package redisproc\nfunc Start() {}",
		"wrapper/w.go":                    "package wrapper\n" + redisproc + "func Start() { redisproc.Start() }",
		"wrapper/w_test.go":               "package wrapper\nfunc TestOfStarter() {}",
		"main/m_test.go":                  "package main\n" + redisproc + "func TestMain() { redisproc.Start() }\nfunc TestSharesServer() {}",
		"none/n_test.go":                  "package none\nfunc TestPure() {}",
		"unlisted/u_test.go":              "package unlisted\n" + redisproc + "func TestUnlisted() { redisproc.Start() }",
		"some/helpers_test.go": "package some\n" + redisproc + `func start() { redisproc.Start() }
			var table, _ = []func(){start}, 0
			type fixture[T any] struct{}
			func (*fixture[T]) open() { start() }`,
		"some/some_test.go": `package some
			import w "` + modulePrefix + `wrapper"
			func TestHelper() { start() }
			func TestVariable() { table[0]() }
			func TestMethod() { new(fixture[int]).open() }
			func TestOtherPackage() { w.Start() }
			func TestWithoutServer() { _, open := 0, 1 }`,
	} {
		writeFile(t, name, text)
	}
	dirs, tests, err := listServerTests(t.Context(), []string{"./wrapper", "./main", "./none", "./some"})
	wantDirs := []string{"./main", "./some", "./wrapper"}
	wantTests := []string{"TestSharesServer", "TestHelper", "TestVariable", "TestMethod", "TestOtherPackage", "TestOfStarter"}
	if err != nil || !slices.Equal(dirs, wantDirs) || !slices.Equal(tests, wantTests) {
		t.Errorf("got %q, %q, %v; want %q, %q", dirs, tests, err, wantDirs, wantTests)
	}
	if _, _, err := listServerTests(t.Context(), []string{"./none"}); err == nil {
		t.Error("got no error for packages in which no test uses a server")
	}
}
