package admin

import (
	"bytes"
	"context"
	"encoding/json"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/quorumlock/quorumlock/cmd/internal/cli"
	"github.com/quorumlock/quorumlock/internal/harness/redisproc"
	"github.com/quorumlock/quorumlock/redlock"
)

const (
	mine   = "0b6a2b5e-58a1-4a0c-9d0c-6f3b3b1a2c4d orders-7f9c4"
	theirs = "1c7b3c6f-69b2-4b1d-8e1d-704c4c2b3d5e"
)

func TestLocksAreListedWithTheirHolders(t *testing.T) {
	clients, urls := redisproc.StartRedis(t)
	nodes := strings.Join(urls, ",")
	for i, c := range clients {
		redisproc.SetKey(t, c, "stock:42", mine, time.Duration(i+1)*100*time.Second)
		redisproc.SetKey(t, c, "stock:42:fence", "1797874312630948", time.Hour)
		redisproc.SetKey(t, c, "stock:a page", "<html>", time.Hour)
		redisproc.SetKey(t, c, "stock:for ever", theirs, 0)
		redisproc.SetKey(t, c, "cart:\x1b[2J", theirs, time.Hour)
		c.LPush(context.Background(), "stock:list", theirs)
	}
	redisproc.SetKey(t, clients[1], "stock:7", theirs, time.Hour)

	var out, errs bytes.Buffer
	if status := execute([]string{"locks", "-nodes", nodes, "-match", "stock:*"}, cli.Console{Stdout: &out, Stderr: &errs}); status != cli.ExitOK {
		t.Fatalf("exit status %d: %s", status, &errs)
	}
	lines := strings.Split(strings.TrimSpace(out.String()), "\n")
	if len(lines) != 3 {
		t.Fatalf("want 3 lines, got:\n%s", &out)
	}
	digest := redlock.Token(mine).Digest()
	for i, want := range [][]string{
		{"stock:42 ", "orders-7f9c4 (" + digest + ")", " 3m", "3 of 3"}, // the majority expires with the second node's key
		{"stock:7 ", redlock.Token(theirs).Digest(), "1 of 3, no majority"},
	} {
		for _, word := range want {
			if !strings.Contains(lines[i+1], word) {
				t.Errorf("%q lacks %q", lines[i+1], word)
			}
		}
	}

	out.Reset()
	if status := execute([]string{"locks", "-nodes", nodes, "-match", "cart*"}, cli.Console{Stdout: &out, Stderr: &errs}); status != cli.ExitOK || strings.Contains(out.String(), "\x1b") {
		t.Errorf("exit status %d, %q", status, &out)
	}
	out.Reset()
	execute([]string{"locks", "-nodes", nodes, "-json", "-"}, cli.Console{Stdout: &out, Stderr: &errs})
	var list lockList
	if err := json.Unmarshal(out.Bytes(), &list); err != nil || len(list.Locks) != 3 || strings.Contains(out.String(), mine[:36]) {
		t.Errorf("%v: %s", err, &out)
	}

	for i, want := range []int{cli.ExitWarnings, cli.ExitProblems} {
		urls[i] = "unix://" + filepath.Join(t.TempDir(), "missing")
		nodes = strings.Join(urls, ",")
		if status := execute([]string{"locks", "-nodes", nodes}, cli.Console{Stdout: &out, Stderr: &errs}); status != want {
			t.Errorf("%d unreachable nodes: exit status %d, want %d", i+1, status, want)
		}
	}
}
