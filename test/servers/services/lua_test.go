package services

import (
	"io/fs"
	"os"
	"path"
	"regexp"
	"strings"
	"testing"
)

var flooredQuotient = regexp.MustCompile(`math\.floor\([^/]*/ \d+\)`)

// In Dragonfly's Lua 5.4, every quotient and power is a float, and a script returns a float as
// text. No proxy can imitate that with the Lua 5.1 of Redis.
func TestScriptsComputeNoFloats(t *testing.T) {
	root, scripts := os.DirFS("../../.."), 0
	check(t, fs.WalkDir(root, ".", func(name string, _ fs.DirEntry, err error) error {
		if err != nil || path.Ext(name) != ".lua" {
			return err
		}
		scripts++
		source, err := fs.ReadFile(root, name)
		for line := range strings.Lines(string(source)) {
			code, _, _ := strings.Cut(line, "--")
			code = flooredQuotient.ReplaceAllString(code, "")
			if strings.Contains(code, "/") || strings.Contains(code, " ^ ") {
				t.Errorf("%s computes a float: %s", name, line)
			}
		}
		return err
	}))
	if scripts == 0 {
		t.Error("found no scripts")
	}
}
