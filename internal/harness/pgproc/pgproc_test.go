package pgproc

import (
	"context"
	"errors"
	"os"
	"testing"
)

func TestCanceledStartLeavesNoFiles(t *testing.T) {
	Require(t)
	t.Setenv("TMPDIR", t.TempDir())
	ctx, cancel := context.WithCancel(t.Context())
	cancel()
	if s, err := Start(ctx); !errors.Is(err, context.Canceled) || s != nil {
		t.Errorf("Start = %v, %v; want nil, context.Canceled", s, err)
	}
	if left, err := os.ReadDir(os.TempDir()); len(left) != 0 || err != nil {
		t.Errorf("leftover files: %v, %v", left, err)
	}
}

func TestVersionParsesInstallPaths(t *testing.T) {
	for path, want := range map[string]int{
		"/usr/lib/postgresql/15/bin/initdb":          15,
		"/usr/pgsql-16/bin/initdb":                   16,
		"/opt/homebrew/opt/postgresql@17/bin/initdb": 17,
		"/usr/lib/postgresql/9.6/bin/initdb":         0, // older than any supported version
	} {
		if got := version(path); got != want {
			t.Errorf("%s: %d, want %d", path, got, want)
		}
	}
}
