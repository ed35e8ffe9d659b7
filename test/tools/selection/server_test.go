package selection

import "testing"

func TestServerTests(t *testing.T) {
	const redisproc = `import "` + serverPackage + `"` + "\n"
	enterModule(t, files{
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
	})
	tests, err := ServerTests(t.Context(), []string{"./wrapper", "./main", "./none", "./some"})
	const want = "./main: TestSharesServer; ./some: TestHelper TestVariable TestMethod TestOtherPackage; ./wrapper: TestOfStarter"
	if err != nil || format(tests) != want {
		t.Errorf("got %q, %v; want %q", format(tests), err, want)
	}
	if _, err := ServerTests(t.Context(), []string{"./none"}); err == nil {
		t.Error("got no error for packages in which no test uses a server")
	}
}
