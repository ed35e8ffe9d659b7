package cli

import (
	"strings"
	"testing"
)

func TestParseFlagsExplainsDetachedBoolean(t *testing.T) {
	for args, want := range map[string]string{
		"-strict true":          "write -strict or -strict=true",
		"--best-effort False x": "write -best-effort=false",
		"-strict=true true":     "unexpected argument",
		"-strict a:1":           "unexpected argument",
		"true":                  "unexpected argument",
	} {
		if err := ParseVersion(strings.Fields(args), Console{}); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%q: error %v, want %q", args, err, want)
		}
	}
}
