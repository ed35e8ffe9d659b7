package services

import (
	"context"
	"fmt"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/redis/go-redis/v9"

	"github.com/quorumlock/quorumlock/idempotency/redisstore"
	"github.com/quorumlock/quorumlock/internal/harness/poll"
	"github.com/quorumlock/quorumlock/internal/harness/redisproc"
	"github.com/quorumlock/quorumlock/redlock"
)

// While Redis reads its append-only file, it reports that it has none.
func TestDurableNodeVotesAsSoonAsItHasLoaded(t *testing.T) {
	if testing.Short() {
		t.Skip("depends on timing")
	}
	t.Parallel()
	// Loading takes half a minute, unless the test removes the delay.
	server := startServer(t, "--appendonly", "yes", "--appendfsync", "always", "--key-load-delay", "100")
	server.Do("eval", "for i = 1, 200000 do redis.call('INCR', KEYS[1]) end", 1, "ballast")
	var quarantines atomic.Int64
	cfg := config("")
	cfg.DurableNodes, cfg.Trace = true, &redlock.Trace{Quarantined: func(redlock.QuarantineEvent) { quarantines.Add(1) }}
	nodes := []redlock.Node{redlock.Redis(&redis.Options{Addr: server.Addr(), DialTimeout: patience})}
	check(t, redlock.InitUnused(t.Context(), nodes, cfg))
	l := newLocker(t, nodes, cfg)
	lease, err := l.TryAcquire(t.Context(), "key")
	check(t, err)

	check(t, server.Kill())
	restarted := make(chan error, 1)
	go func() { restarted <- server.Restart(t.Context(), redisproc.Keep) }()
	poll.UntilWithBackoff(t, "the Locker to reach the loading server", func() bool {
		_, err := l.Inspect(t.Context(), "key")
		return strings.Contains(fmt.Sprint(err), "LOADING")
	})
	report := audit(t, nodes, cfg)
	if n, got := report.Nodes[0], findings(report); n.Facts == nil || !n.Facts.Loading || n.Durable != "unknown" ||
		got != "problem: is loading its data: wait; it rejects lock commands until loading finishes\n" {
		t.Errorf("while loading: got %+v with\n%s", n, got)
	}
	client := redis.NewClient(&redis.Options{Addr: server.Addr(), Protocol: 2, DisableIdentity: true, ReadTimeout: patience})
	defer client.Close()
	store := redisstore.New(client, redisstore.Config{})
	if text := fmt.Sprint(store.Check(t.Context())); !strings.Contains(text, "is loading its data") || strings.Contains(text, "appendonly") {
		t.Errorf("while loading, Store.Check returned: %s", text)
	}
	if server.Info("persistence", "loading") != "1" {
		t.Fatal("the server finished loading too early")
	}
	server.Do("config", "set", "key-load-delay", 0)
	check(t, <-restarted)

	poll.UntilWithBackoff(t, "a new connection", func() bool {
		_, err := l.Inspect(t.Context(), "key")
		return err == nil || quarantines.Load() > 0
	})
	check(t, lease.Extend(t.Context(), cfg.TTL))
	ctx, cancel := context.WithTimeout(t.Context(), patience)
	defer cancel()
	check(t, l.Close(ctx)) // waits for the hooks
	if n := quarantines.Load(); n > 0 {
		t.Errorf("got %d quarantines, want none", n)
	}
}
