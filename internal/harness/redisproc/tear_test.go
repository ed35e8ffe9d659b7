package redisproc

import (
	"os"
	"path/filepath"
	"strings"
	"testing"
)

func TestTearLosesLastWrite(t *testing.T) {
	for name, rewrites := range map[string]int{"never rewritten": 0, "rewritten": 1} {
		t.Run(name, func(t *testing.T) {
			// Avoid everysec: it can postpone writes during an fsync, which
			// would lose more than the truncated tail.
			s := start(t, Options{Args: []string{"--appendonly", "yes", "--appendfsync", "no"}})
			c := dial(t, "tcp", s.Addr())
			for range rewrites {
				c.ask("SET", "old", "v")
				if got := c.ask("BGREWRITEAOF"); !strings.HasPrefix(got, "+") {
					t.Fatalf("BGREWRITEAOF: %q", got)
				}
				for busy := true; busy; {
					c.send("INFO", "persistence")
					info := c.bulk()
					busy = strings.Contains(info, "aof_rewrite_in_progress:1") || strings.Contains(info, "aof_rewrite_scheduled:1")
				}
			}
			for _, key := range []string{"a", "b", "c"} {
				if got := c.ask("SET", key, "v"); got != "+OK" {
					t.Fatalf("SET: %q", got)
				}
			}
			if err := s.Tear(1); err == nil {
				t.Error("Tear succeeded on a running server")
			}
			if err := s.Kill(); err != nil {
				t.Fatal(err)
			}
			if err := s.Tear(1); err != nil {
				t.Fatal(err)
			}
			if err := s.Restart(timeoutContext(t), Keep); err != nil {
				t.Fatal(err)
			}
			if log := s.Log(); !strings.Contains(log, "runcat") {
				t.Errorf("server log does not mention truncation:\n%s", log)
			}
			c = dial(t, "tcp", s.Addr())
			checkValue(t, c, "a", "v")
			checkValue(t, c, "b", "v")
			if got := c.ask("GET", "c"); got != "$-1" {
				t.Errorf("GET of the last key = %q, want nil", got)
			}
		})
	}
}

func TestTearRejectsInvalidLength(t *testing.T) {
	for name, o := range map[string]Options{"no file": {}, "short file": {Args: []string{"--appendonly", "yes"}}} {
		s := start(t, o)
		dial(t, "tcp", s.Addr()).ask("SET", "k", "v")
		if err := s.Kill(); err != nil {
			t.Fatal(err)
		}
		for _, n := range []int64{-1, 1 << 20} {
			if err := s.Tear(n); err == nil {
				t.Errorf("%s: Tear(%d) succeeded, want an error", name, n)
			}
		}
	}
}

func TestNewestLogSelectsLastRewrite(t *testing.T) {
	for want, names := range map[string][]string{
		"":                            {"dump.rdb"},
		"appendonly.aof":              {"appendonly.aof", "dump.rdb"},
		"logs/appendonly.10.incr.aof": {"logs/appendonly.9.incr.aof", "logs/appendonly.10.incr.aof", "logs/appendonly.11.base.aof", "appendonly.aof"},
	} {
		dir := t.TempDir()
		for _, name := range names {
			path := filepath.Join(dir, name)
			if err := os.MkdirAll(filepath.Dir(path), 0o700); err != nil {
				t.Fatal(err)
			}
			if err := os.WriteFile(path, nil, 0o600); err != nil {
				t.Fatal(err)
			}
		}
		got, err := newestLog(dir)
		if (err == nil) != (want != "") || err == nil && got != filepath.Join(dir, want) {
			t.Errorf("files %q: got %q, %v", names, got, err)
		}
	}
}
