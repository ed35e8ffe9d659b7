package main

import (
	"encoding/json"
	"os/exec"
	"strings"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/quorumlock/quorumlock/cmd/redlock-bench/internal/rival"
)

// CheckCopies checks that key exists on exactly want of the servers.
func CheckCopies(t *testing.T, clients []*redis.Client, key string, want int64) {
	t.Helper()
	var got int64
	for _, c := range clients {
		got += c.Exists(t.Context(), key).Val()
	}
	if got != want {
		t.Errorf("%q exists on %d nodes, want %d", key, got, want)
	}
}

// acquireWith acquires key with the named implementation.
func acquireWith(t *testing.T, name string, urls []string, key string) rival.Lease {
	t.Helper()
	lock, _ := rival.Named(name)
	l, err := lock.Open(rival.Site{URLs: urls, TTL: 30 * time.Second, Fresh: true})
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
	clients, urls := StartRedis(t)
	nodes := strings.Join(urls, ",")
	acquireWith(t, "redsync", urls, "k")
	checkCommand(t, ExitOK, "k another library", "locks", "-nodes", nodes)
	out, text, _ := outcome("locks", "-nodes", nodes, "-json", "-")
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
	_, urls := StartRedis(t)
	for _, key := range []string{"k", "{tag}:k"} {
		if err := acquireWith(t, "quorumlock-fenced", urls[:1], key).Release(t.Context()); err != nil {
			t.Fatal(err)
		}
	}
	checkCommand(t, ExitOK, "no locks", "locks", "-nodes", urls[0])
}

func TestFreeKeepsForeignValues(t *testing.T) {
	clients, urls := StartRedis(t)
	nodes := strings.Join(urls, ",")
	acquireWith(t, "redsync", urls, "redsync")
	acquireWith(t, "redsync", urls, "mixed")
	SetKey(t, clients[0], "mixed", mine, time.Hour)
	for _, c := range clients {
		SetKey(t, c, "data:custom", "worker-1", time.Hour)
		SetKey(t, c, "data:empty", "", time.Hour)
		SetKey(t, c, "data:persistent", theirs, 0)
		c.HSet(t.Context(), "data:hash", "a", "b")
	}
	if text := checkCommand(t, ExitOK, "4 other keys", "locks", "-nodes", nodes, "-match", "data:*"); strings.Contains(text, "no locks") {
		t.Error(text)
	}
	for _, key := range []string{"redsync", "mixed", "data:custom", "data:empty", "data:persistent", "data:hash"} {
		checkCommand(t, ExitOK, key, "locks", "-nodes", nodes, "-all")
		checkCommand(t, ExitOK, key, "locks", "-nodes", nodes, "-match", key)
		checkCommand(t, ExitFailure, "not a quorumlock lease", "free", "-yes", "-nodes", nodes, key)
		CheckCopies(t, clients, key, 3)
	}
}

func TestMissingPrefixSuggestsKey(t *testing.T) {
	clients, urls := StartRedis(t)
	nodes := strings.Join(urls, ",")
	const key = "app[1]:stock:42"
	for _, c := range clients {
		SetKey(t, c, key, mine, time.Hour)
	}
	text := checkCommand(t, ExitFailure, key, "free", "-yes", "-nodes", nodes, "stock:42") +
		checkCommand(t, ExitOK, key, "locks", "-nodes", nodes, "-match", "stock:*") +
		checkCommand(t, ExitOK, key, "locks", "-nodes", nodes, "-match", key) +
		checkCommand(t, ExitOK, "3 of 3", "locks", "-nodes", nodes, "-prefix", "app[1]:")
	for _, c := range clients {
		c.Do(t.Context(), "acl", "setuser", "default", "-scan")
	}
	text += checkCommand(t, ExitFailure, "-prefix", "free", "-yes", "-nodes", nodes, "stock:42")
	if strings.Contains(text, "no locks") || strings.Contains(text, "nobody") {
		t.Errorf("reported as free: %s", text)
	}
	CheckCopies(t, clients, key, 3)
	checkCommand(t, ExitOK, "freed on 3", "free", "-yes", "-nodes", nodes, "-prefix", "app[1]:", "stock:42")
}

func TestFreeAcceptsPastedKeys(t *testing.T) {
	clients, urls := StartRedis(t)
	for _, key := range []string{"a\nb", "a\x00b", "\xff'", "a\u00a0b", " a b ", "it's", `"a"`, `"a\n"`, `a\n`, "$HOME*", "-a", "größe"} {
		SetKey(t, clients[0], key, mine, time.Hour)
		out, _, _ := outcome("locks", "-nodes", urls[0])
		shown, _, _ := strings.Cut(strings.Split(out, "\n")[1], "  ")
		pasted, err := exec.Command("sh", "-c", "printf %s "+shown).Output()
		if err != nil {
			t.Errorf("%s: %v", shown, err)
		}
		for _, arg := range []string{string(pasted), shown} {
			SetKey(t, clients[0], key, mine, time.Hour)
			checkCommand(t, ExitOK, shown, "locks", "-nodes", urls[0], "-match", arg)
			checkCommand(t, ExitOK, "freed on 1", "free", "-yes", "-nodes", urls[0], arg)
		}
		clients[0].Del(t.Context(), key)
	}
}

func TestUnreadableNodesAreNotFree(t *testing.T) {
	clients, urls := StartRedis(t)
	for _, c := range clients {
		SetKey(t, c, "k", mine, time.Hour)
	}
	checkCommand(t, ExitFailure, "WRONGPASS", "free", "-nodes", "redis://u:p@"+clients[0].Options().Addr, "k")
	checkCommand(t, ExitFailure, "out of range", "free", "-nodes", urls[0]+"/99", "k")
	clients[2].Do(t.Context(), "acl", "setuser", "default", "-eval")
	checkCommand(t, ExitFailure, "may still be held", "free", "-yes", "-nodes", urls[2], "k")
	for _, c := range clients[1:] {
		c.ConfigSet(t.Context(), "requirepass", "p")
	}
	nodes := strings.Join(urls, ",")
	checkCommand(t, ExitProblems, "1 of 3, may be held", "locks", "-nodes", nodes)
	checkCommand(t, ExitFailure, "may still be held", "free", "-yes", "-nodes", nodes, "k")
}
