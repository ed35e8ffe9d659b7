//go:build unix

package main

import (
	"errors"
	"strings"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/quorumlock/quorumlock/internal/cli"
	"github.com/quorumlock/quorumlock/internal/harness/redisproc"
	"github.com/quorumlock/quorumlock/redlock"
)

// startCluster starts a Cluster, and returns the address of a member.
func (h *host) startCluster(o redisproc.ClusterOptions) string {
	h.Helper()
	o.NodeTimeout = time.Minute
	cluster, err := redisproc.StartCluster(h.Context(), o)
	h.must(err)
	h.Cleanup(func() { cluster.Close() })
	return cluster.Addrs()[0]
}

// checkOneShardWarning checks that doctor and exec succeed with the given flags, and that
// each gives the warning about one shard as often as want.
func (h *host) checkOneShardWarning(flags string, want int) {
	h.Helper()
	for _, line := range []string{"redlock doctor " + flags, "redlock exec " + flags + " k -- true"} {
		s := h.start(line)
		s.Wait()
		out := strings.Join(strings.Fields(s.output.String()), " ")
		if status := s.ProcessState.ExitCode(); status != cli.ExitOK {
			h.Errorf("%s: got status %d, want 0: %s", line, status, out)
		}
		for _, text := range []string{"one shard", "stop all clients, then put a hash tag", "-prefix '{locks}:'", "renames the keys"} {
			if got := strings.Count(out, text); got != want {
				h.Errorf("%s: got %q %d times, want %d: %s", line, text, got, want, out)
			}
		}
		if warns := strings.Contains(out, "warning"); warns != (want > 0) {
			h.Errorf("%s: has a warning: %v, want %v: %s", line, warns, want > 0, out)
		}
	}
}

// clientsExclude reports whether a plain client's lock at addr excludes a cluster client.
func (h *host) clientsExclude(addr, prefix string) bool {
	h.Helper()
	var last error
	for _, client := range []redis.UniversalClient{
		redis.NewClient(&redis.Options{Addr: addr, DialTimeout: hang}),
		redis.NewClusterClient(&redis.ClusterOptions{Addrs: []string{addr}, DialTimeout: hang}),
	} {
		h.must(last)
		defer client.Close()
		locker, err := redlock.Open(client, redlock.Config{KeyPrefix: prefix, BestEffort: true, TTL: time.Hour, MaxTTL: time.Hour, NodeTimeout: hang})
		h.must(err)
		defer locker.Close(h.Context())
		_, last = locker.TryAcquire(h.Context(), "report")
	}
	if errors.Is(last, redlock.ErrHeld) {
		return true
	}
	h.must(last)
	return false
}

func TestCommandsWarnOfOneShardUntilPrefixHasHashTag(t *testing.T) {
	h := newHost(t)
	addr := h.startCluster(redisproc.ClusterOptions{Shards: 1, Replicas: -1})
	plain := "-best-effort -nodes '" + nodeURL(addr) + "'"
	cluster := "-best-effort -nodes 'redis+cluster://" + addr + "?dial_timeout=1m'"

	if h.clientsExclude(addr, "lock:") {
		t.Error("the clients exclude each other without a hash tag")
	}
	h.checkOneShardWarning(plain+" -prefix lock:", 1)
	h.checkOneShardWarning(cluster+"'&shards=3' -prefix lock:", 1)
	h.check("redlock doctor -prefix lock: "+cluster, cli.ExitUsage, "stop")

	const tag = " -prefix '{locks}:'"
	if !h.clientsExclude(addr, "{locks}:") {
		t.Error("the clients do not exclude each other with a hash tag")
	}
	h.checkOneShardWarning(plain+tag, 0)
	h.checkOneShardWarning(cluster+tag, 0)
	h.check("redlock exec "+plain+tag+" k -- redlock exec "+cluster+tag+" k -- true", exitHeld, "held")
}

func TestOneShardWarningDependsOnShards(t *testing.T) {
	if testing.Short() {
		t.Skip("slow")
	}
	h := newHost(t)
	sharded := func(o redisproc.ClusterOptions) string {
		return "-best-effort -nodes 'redis+cluster://" + h.startCluster(o) + "?dial_timeout=1m&shards=3'"
	}
	h.checkOneShardWarning(sharded(redisproc.ClusterOptions{Shards: 1, Replicas: 1}), 1)
	flags := sharded(redisproc.ClusterOptions{Shards: 2, Replicas: -1})
	h.check("redlock exec "+flags+" k -- true", 0, "")
	h.check("redlock doctor "+flags+" | grep -c 'one shard'", 1, "0\n")
}

func TestExecWarnsOfOneShardBeforeCommandAndWithoutLock(t *testing.T) {
	if testing.Short() {
		t.Skip("slow")
	}
	h := newHost(t)
	h.env = append(h.env, cli.PrefixEnv+"=lock:")
	run := "redlock exec -best-effort -nodes '" + nodeURL(h.startCluster(redisproc.ClusterOptions{Shards: 1, Replicas: -1})) + "' k -- "
	h.check(run+"cat log 2>log", 0, cli.PrefixEnv+"='{locks}:'")
	h.check(run+"sh -c \""+run+"true 2>&1\" 2>log", exitHeld, "one shard")
}
