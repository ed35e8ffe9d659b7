package selection

import "testing"

func TestRaceAwareTests(t *testing.T) {
	enterModule(t, files{
		"a/a_test.go":      "package a\nfunc TestScaled() { _ = 100 / slower }\nfunc TestPlain() {}",
		"a/norace_test.go": "//go:build !race\n\npackage a\nconst slower = 1",
		"b/b_test.go":      "package b\nfunc enabled() { _ = setting{Key: \"-race\"} }\nfunc TestSkipped() { enabled() }",
	})
	tests, err := RaceAwareTests(t.Context())
	if want := "./a: TestScaled; ./b: TestSkipped"; err != nil || format(tests) != want {
		t.Errorf("got %q, %v; want %q", format(tests), err, want)
	}
}
