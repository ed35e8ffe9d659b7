//go:build unix

package main

import (
	"cmp"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/quorumlock/quorumlock/cmd/internal/cli"
	"github.com/quorumlock/quorumlock/internal/harness/redisproc"
	"github.com/quorumlock/quorumlock/internal/stored"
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

func TestBestEffortWarnsOfOneShardUntilPrefixHasHashTag(t *testing.T) {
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

func TestCommandsRefuseSecondKindOfClientOnOneShard(t *testing.T) {
	redisproc.RequireStrict(t)
	h := newHost(t)
	addr := h.startCluster(redisproc.ClusterOptions{Shards: 1, Replicas: -1})
	client := redis.NewClient(&redis.Options{Addr: addr})
	defer client.Close()
	urls := map[string]string{"plain": nodeURL(addr), "cluster": "redis+cluster://" + addr + "?dial_timeout=1m&shards=3"}
	for first, second := range map[string]string{"plain": "cluster", "cluster": "plain"} {
		prefix := first + ":"
		check := func(kind, line string, status int, want string) string {
			t.Helper()
			return inProcess.Check(t, status, want, append(strings.Fields(line), "-prefix", prefix, "-nodes", urls[kind])...)
		}
		run := func(kind string) string {
			return "redlock exec -prefix " + prefix + " -nodes '" + urls[kind] + "' k -- true"
		}
		var keys []string
		for _, shard := range stored.Shards {
			keys = append(keys, shard.AddTag(prefix, prefix+stored.Marker))
		}

		check(first, "init -unused", cli.ExitOK, "locks can be acquired")
		h.check(run(first), 0, "")
		status := cli.ExitOK
		if first == "cluster" {
			status = cli.ExitWarnings // its three nodes share a master
		}
		if text := check(first, "doctor -ttl 20s -node-timeout 5s", status, "nodes may vote"); strings.Contains(text, "put a hash tag") {
			t.Errorf("doctor warns a lone kind of client: %s", text)
		}
		check(first, "init -unused", cli.ExitOK, "kept")
		for _, kind := range []string{first, second} {
			if text := check(kind, "locks -all", cli.ExitOK, ""); text != "no locks" {
				t.Errorf("locks as a %s client: %s", kind, text)
			}
			check(kind, "free -yes "+keys[0], cli.ExitFailure, "is a marker")
		}

		size := client.DBSize(t.Context()).Val()
		refusal := first + " clients use this Cluster"
		h.check(run(second), exitNoQuorum, refusal)
		for _, line := range []string{"doctor", "init", "init -unused"} {
			text := check(second, line, cli.ExitProblems, refusal)
			for _, key := range keys {
				if !strings.Contains(text, key) {
					t.Errorf("%s does not name the key %s: %s", line, key, text)
				}
			}
		}
		if now := client.DBSize(t.Context()).Val(); now != size {
			t.Errorf("refused %s clients changed the number of keys from %d to %d", second, size, now)
		}

		for _, key := range keys {
			h.must(client.Del(t.Context(), key).Err())
		}
		check(second, "init -unused", cli.ExitOK, "locks can be acquired")
		h.check(run(second), 0, "")
		h.check(run(first), exitNoQuorum, second+" clients use this Cluster")
	}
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

// startStartingMaster returns a master that stays in the first two seconds after its start.
// others holds the slots of its cluster's other members, which have no addresses.
func startStartingMaster(t *testing.T, own string, others ...string) *redisproc.TestServer {
	t.Helper()
	redisproc.RequireClock(t)
	members := fmt.Sprintf("%040d :0@0 myself,master - 0 0 1 connected %s\n", 1, own)
	for i, slots := range others {
		members += fmt.Sprintf("%040d :0@0 master,noaddr - 0 0 %[1]d disconnected %s\n", i+2, slots)
	}
	file := filepath.Join(t.TempDir(), "nodes.conf")
	o := redisproc.ClusterModeOptions(t)
	o.SkewedClock, o.Args = true, append(o.Args, "--cluster-config-file", file)
	s := redisproc.StartForTest(t, o)
	err := cmp.Or(s.Kill(), s.FreezeClock(time.Now()), os.WriteFile(file, []byte(strings.ReplaceAll(members, " \n", "\n")), 0o644), s.Restart(t.Context(), redisproc.Keep))
	if err != nil {
		t.Fatal(err)
	}
	return s
}

func TestOneShardWarningWhileMasterStarts(t *testing.T) {
	for name, test := range map[string]struct {
		own       string
		others    []string
		denySlots bool
		warns     bool
	}{
		"three shards":             {own: "2-16383", others: []string{"0", "1"}},
		"one shard":                {own: "0-16383", others: []string{""}, warns: true},
		"one shard in two ranges":  {own: "0 2-16383", others: []string{""}, warns: true},
		"one member, slots denied": {own: "0-16383", denySlots: true, warns: true},
	} {
		t.Run(name, func(t *testing.T) {
			h := newHost(t)
			s := startStartingMaster(t, test.own, test.others...)
			nodes := "redis+cluster://" + s.Addr() + "?dial_timeout=1m&shards=3"
			if test.denySlots {
				s.Do("acl", "setuser", "default", "-cluster", "+cluster|info")
				nodes = nodeURL(s.Addr())
			}
			for _, command := range []string{"doctor %s", "exec %s k -- true"} {
				run := h.start("redlock " + fmt.Sprintf(command, "-best-effort -nodes '"+nodes+"'"))
				run.Wait()
				out := strings.Join(strings.Fields(run.output.String()), " ")
				if !strings.Contains(out, "CLUSTERDOWN") {
					t.Fatalf("%s did not find the cluster down: %s", command, out)
				}
				if warns := strings.Contains(out, "one shard") || strings.Contains(out, "only 1 of"); warns != test.warns {
					t.Errorf("%s warns of one shard: %v, want %v: %s", command, warns, test.warns, out)
				}
			}
		})
	}
}
