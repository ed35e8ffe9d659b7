package main

import (
	"bytes"
	"encoding/json"
	"strings"
	"testing"
	"time"

	"github.com/alicebob/miniredis/v2"

	"github.com/quorumlock/quorumlock/cmd/internal/cli"
	"github.com/quorumlock/quorumlock/cmd/internal/cli/clitest"
	"github.com/quorumlock/quorumlock/cmd/redlock-bench/internal/cluster"
	"github.com/quorumlock/quorumlock/cmd/redlock-bench/internal/peer"
	"github.com/quorumlock/quorumlock/internal/harness/redisproc"
)

const (
	mine   = "0b6a2b5e-58a1-4a0c-9d0c-6f3b3b1a2c4d orders-7f9c4"
	theirs = "1c7b3c6f-69b2-4b1d-8e1d-704c4c2b3d5e"
)

// acquireWith acquires key with the named implementation.
func acquireWith(t *testing.T, name string, urls []string, key string) peer.Lease {
	t.Helper()
	lock, _ := peer.Named(name)
	site := peer.Site{URLs: urls, TTL: 30 * time.Second, NodeTimeout: 7 * time.Second}
	if lock.IsQuorumlock() {
		(&cluster.Cluster{URLs: urls}).Mark(t.Context(), site.QuorumConfig(), nil)
	}
	l, err := lock.Open(site)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { l.Close(t.Context()) })
	lease, err := l.Acquire(t.Context(), key)
	if err != nil {
		t.Fatal(err)
	}
	return lease
}

func TestLocksShowsForeignHolders(t *testing.T) {
	clients, urls := redisproc.StartRedis(t)
	nodes := strings.Join(urls, ",")
	acquireWith(t, "redsync", urls, "k")
	bench.Check(t, cli.ExitOK, "k another library", "locks", "-nodes", nodes)
	out, text, _ := bench.Run("locks", "-nodes", nodes, "-json", "-")
	var list struct {
		Locks []struct{ Held, Foreign bool }
	}
	if err := json.Unmarshal([]byte(out), &list); err != nil || len(list.Locks) != 1 || !list.Locks[0].Held || !list.Locks[0].Foreign {
		t.Errorf("want one held foreign lock: %v: %s", err, out)
	}
	if strings.Contains(out+text, clients[0].Get(t.Context(), "k").Val()) {
		t.Error("the output contains the token")
	}
}

func TestLocksIgnoresFenceCounters(t *testing.T) {
	_, urls := redisproc.StartRedis(t)
	for _, key := range []string{"k", "{tag}:k"} {
		if err := acquireWith(t, "quorumlock-fenced", urls[:1], key).Release(t.Context()); err != nil {
			t.Fatal(err)
		}
	}
	bench.Check(t, cli.ExitOK, "no locks", "locks", "-nodes", urls[0])
}

func TestFreeKeepsForeignValues(t *testing.T) {
	clients, urls := redisproc.StartRedis(t)
	nodes := strings.Join(urls, ",")
	acquireWith(t, "redsync", urls, "redsync")
	acquireWith(t, "redsync", urls, "mixed")
	redisproc.SetKey(t, clients[0], "mixed", mine, time.Hour)
	for _, c := range clients {
		redisproc.SetKey(t, c, "data:custom", "worker-1", time.Hour)
		redisproc.SetKey(t, c, "data:empty", "", time.Hour)
		redisproc.SetKey(t, c, "data:persistent", theirs, 0)
		c.HSet(t.Context(), "data:hash", "a", "b")
	}
	if text := bench.Check(t, cli.ExitOK, "4 other keys", "locks", "-nodes", nodes, "-match", "data:*"); strings.Contains(text, "no locks") {
		t.Error(text)
	}
	for _, key := range []string{"redsync", "mixed", "data:custom", "data:empty", "data:persistent", "data:hash"} {
		bench.Check(t, cli.ExitOK, key, "locks", "-nodes", nodes, "-all")
		bench.Check(t, cli.ExitOK, key, "locks", "-nodes", nodes, "-match", key)
		bench.Check(t, cli.ExitFailure, "not a quorumlock lease", "free", "-yes", "-nodes", nodes, key)
		clitest.CheckCopies(t, clients, key, 3)
	}
}

// A lock may be reported as free only if a majority confirms it. Authentication
// errors confirm nothing.
func TestAuthErrorIsNotReportedAsFreeLock(t *testing.T) {
	var urls []string
	for i := range 3 {
		m := miniredis.RunT(t)
		m.Set("stock:42", mine)
		m.SetTTL("stock:42", time.Hour)
		if i > 0 {
			m.RequireAuth("secret")
		}
		urls = append(urls, "redis://"+m.Addr())
	}
	nodes := strings.Join(urls, ",")
	for _, args := range [][]string{{"free", "-yes", "-nodes", nodes, "stock:7"}, {"locks", "-nodes", nodes}} {
		var out, errs bytes.Buffer
		status := execute(args, cli.Console{Stdout: &out, Stderr: &errs})
		if status == cli.ExitOK || !strings.Contains(out.String(), "NOAUTH") || strings.Contains(out.String()+errs.String(), "no locks") || strings.Contains(errs.String(), "not held") {
			t.Errorf("%s: exit status %d\n%s%s", args[0], status, &out, &errs)
		}
	}
}

func TestLocksAndFreeRejectInvalidArguments(t *testing.T) {
	for _, args := range []string{
		"locks", "locks -nodes embedded:3", "locks -nodes redis://ADDR stock:42",
		"free -nodes redis://ADDR", "free -nodes redis://ADDR a b", "free stock:42", "free -nodes spawn:3 stock:42",
	} {
		var out, errs bytes.Buffer
		name, _, _ := strings.Cut(args, " ")
		if status := execute(strings.Fields(strings.ReplaceAll(args, "ADDR", deadNode(t))), cli.Console{Stdout: &out, Stderr: &errs}); status != cli.ExitUsage || !strings.Contains(errs.String(), "help "+name) {
			t.Errorf("%s: exit status %d, %s", args, status, &errs)
		}
	}
}
