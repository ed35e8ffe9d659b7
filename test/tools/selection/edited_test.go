package selection

import (
	"strings"
	"testing"
)

func TestEditedTests(t *testing.T) {
	const tests = `package a
		func TestPlain() { _ = 1 }
		func TestHelped() { outer() }
		func TestData() { _ = "testdata/x" }
		func Example() {
			// Output: 1
		}`
	const helpers = `package a
		func outer() { new(fixture).open() }
		type fixture struct{}
		func (fixture) open() { _ = limit }
		const limit = 1`
	enterRepository(t, files{"a/a.go": "package a", "a/a_test.go": tests, "a/helpers_test.go": helpers, "a/b/b_test.go": "package b\nfunc TestPlain() {}"})
	edit := func(text, old, new string) string { return strings.Replace(text, old, new, 1) }
	for name, tt := range map[string]struct {
		change files
		want   string
	}{
		"nothing":      {nil, ""},
		"code":         {files{"a/a.go": "package a\nvar X int"}, ""},
		"doc comment":  {files{"a/a_test.go": edit(tests, "func TestPlain", "// Comment.\n\t\tfunc TestPlain")}, ""},
		"moved":        {files{"a/a_test.go": "", "a/c_test.go": tests}, ""},
		"deleted":      {files{"a/a_test.go": ""}, ""},
		"body":         {files{"a/a_test.go": edit(tests, "_ = 1", "_ = 2")}, "./a: TestPlain"},
		"output":       {files{"a/a_test.go": edit(tests, "Output: 1", "Output: 2")}, "./a: Example"},
		"constant":     {files{"a/helpers_test.go": edit(helpers, "= 1", "= 2")}, "./a: TestHelped"},
		"testdata":     {files{"a/testdata/y": "text"}, "./a: TestData"},
		"new files":    {files{"a/b/c_test.go": "package b_test\nfunc FuzzNew() {}", "c/c_test.go": "package c\nfunc TestC() {}"}, "./a/b: FuzzNew; ./c: TestC"},
		"new TestMain": {files{"a/b/main_test.go": "package b\nfunc TestMain() {}"}, "./a/b: TestPlain"},
	} {
		got, err := changeOf(t, tt.change).EditedTests(t.Context())
		if err != nil || format(got) != tt.want {
			t.Errorf("%s: got %q, %v; want %q", name, format(got), err, tt.want)
		}
	}
}
