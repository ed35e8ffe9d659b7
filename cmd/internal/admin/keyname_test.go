package admin

import (
	"os/exec"
	"strconv"
	"strings"
	"testing"

	"github.com/quorumlock/quorumlock/cmd/internal/cli"
	"github.com/quorumlock/quorumlock/internal/stored"
)

// confusableKeys returns keys that are quoted forms of each other, up to three levels deep.
func confusableKeys() []string {
	keys := []string{"", "k", "-x", "a b", "it's", "a\n", "\xff", `\`, `"`, "'", "*", "p:k", stored.Shards[0].Tag + "k"}
	for level := keys; len(keys) < 500; {
		var next []string
		for _, key := range level {
			next = append(next, strconv.Quote(key), "'"+strings.ReplaceAll(key, "'", `'\''`)+"'", "p:"+key)
		}
		keys, level = append(keys, next...), next
	}
	return keys
}

// checkNames checks that free, under any prefix that key has, and locks -match take arg for key.
func checkNames(t *testing.T, arg, key string) {
	t.Helper()
	shards := directNodes{all: []cli.Node{{Shard: stored.Shards[0]}}}
	for _, prefix := range []string{"", key[:len(key)/2], key[:min(len(key), 2)], key} {
		if got := (lockSettings{nodes: shards, key: arg, prefix: cli.Prefix{Text: prefix}}).fullKey(); got != key {
			t.Errorf("with the prefix %q, free takes %s for %q, want %q", prefix, arg, got, key)
		}
	}
	s, err := parseLocks([]string{"-nodes", "unix:///unused", "-match", arg})
	if err != nil || s.match != escapeGlob(key) && s.match != key {
		t.Errorf("locks -match takes %s for %q, want %q (error %v)", arg, s.match, key, err)
	}
}

func TestPastedNameIdentifiesOneKey(t *testing.T) {
	keys := confusableKeys()
	script := `printf '%s\n'`
	for _, key := range keys {
		script += " " + quoteKey(key)
	}
	shell := exec.Command("sh")
	shell.Stdin = strings.NewReader(script)
	out, err := shell.Output()
	args := strings.Split(strings.TrimSuffix(string(out), "\n"), "\n")
	if err != nil || len(args) != len(keys) {
		t.Fatalf("got %d words for %d keys, and error %v", len(args), len(keys), err)
	}
	for i, key := range keys {
		checkNames(t, args[i], key)
		checkNames(t, quoteKey(key), key)
	}
}

func FuzzPrintedNameIdentifiesOneKey(f *testing.F) {
	for _, key := range []string{"-x", `"-x"`, "'a b'", `'"-x"'`, "p:p:k"} {
		f.Add(key)
	}
	f.Fuzz(func(t *testing.T, key string) {
		name := quoteKey(key)
		if cli.Printable(name) != name {
			t.Errorf("%q is not printable", name)
		}
		checkNames(t, name, key)
		if quoted, ok := strings.CutPrefix(name, "'"); ok {
			checkNames(t, strings.ReplaceAll(quoted[:len(quoted)-1], `'\''`, "'"), key)
		}
	})
}
