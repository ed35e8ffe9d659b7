package main

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/quorumlock/quorumlock/cmd/internal/cli"
	"github.com/quorumlock/quorumlock/internal/harness/redisproc"
	"github.com/quorumlock/quorumlock/internal/stored"
)

const groupPassword = "hunter2"

// checkProcess runs the program in a new process, where go-redis could log. It checks
// the exit status, that the output contains want, and that it has no password or log.
func checkProcess(t *testing.T, status int, want string, args ...string) string {
	t.Helper()
	cmd := program(t, args...)
	out, _ := cmd.CombinedOutput()
	text := strings.Join(strings.Fields(string(out)), " ")
	if got := cmd.ProcessState.ExitCode(); got != status || !strings.Contains(text, want) ||
		strings.Contains(text, groupPassword) || strings.Contains(text, ".go:") {
		t.Errorf("%q: status %d, want %d and %q:\n%s", args, got, status, want, out)
	}
	return text
}

// testGroup runs every command on the group at url. master holds the keys under
// "{locks}:", and masters hold all keys.
func testGroup(t *testing.T, url, facts string, master *redisproc.Server, masters ...*redisproc.Server) {
	connect := func(s *redisproc.Server) *redis.Client {
		c := redis.NewClient(&redis.Options{Addr: s.Addr(), Password: groupPassword})
		t.Cleanup(func() { c.Close() })
		return c
	}
	with := func(args ...string) []string {
		return append([]string{args[0], "-nodes", url, "-prefix", "{locks}:"}, args[1:]...)
	}
	checkProcess(t, cli.ExitOK, "verdict: clean", "run", "-nodes", url, "-fenced", "-n", "8", "-c", "2")
	checkProcess(t, cli.ExitOK, "verdict: clean", "run", "-nodes", url, "-best-effort", "-n", "8", "-c", "2")
	checkProcess(t, cli.ExitProblems, facts, with("doctor", "-max-ttl", "1h")...)
	for _, m := range masters {
		if keys, err := connect(m).Keys(t.Context(), "*").Result(); len(keys) > 0 || err != nil {
			t.Errorf("run and doctor left keys %q, %v", keys, err)
		}
	}

	checkProcess(t, cli.ExitOK, "written", with("init")...)
	c := connect(master)
	redisproc.SetKey(t, c, "{locks}:k", mine, time.Hour)
	checkProcess(t, cli.ExitOK, "'{locks}:k' orders-7f9c4", with("locks")...)
	checkProcess(t, cli.ExitOK, "'{locks}:k' orders-7f9c4", "locks", "-nodes", url)
	checkProcess(t, cli.ExitOK, "freed on 1 of 1", with("free", "-yes", "k")...)
	if keys := c.Keys(t.Context(), "*").Val(); len(keys) != 1 || keys[0] != "{locks}:"+stored.Marker {
		t.Errorf("got keys %q, want only the marker", keys)
	}

	url = strings.NewReplacer(groupPassword+"&", groupPassword+"x&", groupPassword+"@", groupPassword+"x@").Replace(url)
	checkProcess(t, cli.ExitProblems, "WRONGPASS", with("locks")...)
	checkProcess(t, cli.ExitProblems, "WRONGPASS", with("init")...)
}

func TestCommandsWorkOnSentinelGroup(t *testing.T) {
	if testing.Short() {
		t.Skip("slow")
	}
	t.Parallel()
	redisproc.RequireStrict(t)
	g, err := redisproc.StartSentinelGroup(t.Context(), redisproc.SentinelOptions{
		Replicas: 1, DownAfter: time.Minute, Password: groupPassword, SentinelPassword: groupPassword + "s",
		Args: []string{"--min-replicas-to-write", "1"},
	})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { g.Close() })
	url := "redis+sentinel://:" + groupPassword + "s@" + deadNode(t) + "?addr=" + g.SentinelAddrs()[0] + "&password=" + groupPassword + "&master_name="
	testGroup(t, url+g.MasterName(), "Sentinel master with 1 replica", g.Members()[0], g.Members()[0])
	checkProcess(t, cli.ExitProblems, "check master_name", "locks", "-nodes", url+"other")
	checkProcess(t, cli.ExitProblems, "is a sentinel: use a redis+sentinel:// URL, or", "init", "-nodes", "redis://:"+groupPassword+"s@"+g.SentinelAddrs()[0])
}

func TestCommandsWorkOnCluster(t *testing.T) {
	if testing.Short() {
		t.Skip("slow")
	}
	t.Parallel()
	redisproc.RequireStrict(t)
	g, err := redisproc.StartCluster(t.Context(), redisproc.ClusterOptions{Replicas: -1, NodeTimeout: 5 * time.Second, Password: groupPassword})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { g.Close() })
	master, err := g.Master(t.Context(), "{locks}:")
	if err != nil {
		t.Fatal(err)
	}
	seed := g.Members()[0]
	if seed == master { // commands must follow a redirection
		seed = g.Members()[1]
	}
	// testGroup also checks that these runs leave no keys.
	shards := "redis+cluster://:" + groupPassword + "@" + seed.Addr() + "?shards=3"
	text := checkProcess(t, cli.ExitOK, "verdict: clean", "run", "-nodes", shards, "-fenced", "-fair", "-ttl", "30s", "-n", "8", "-c", "2")
	for warning, want := range map[string]int{"the whole cluster stops": 1, "avoid a failover": 1, "no lock can be acquired": 0, "MaxTTL": 0} {
		if got := strings.Count(text, warning); got != want {
			t.Errorf("got %q %d times, want %d: %s", warning, got, want, text)
		}
	}
	checkProcess(t, cli.ExitOK, "verdict: clean", "run", "-nodes", shards, "-best-effort", "-fair", "-n", "8", "-c", "2")
	testGroup(t, "redis+cluster://:"+groupPassword+"@"+seed.Addr(), "Cluster master with 0 replicas", master, g.Members()...)
	checkProcess(t, cli.ExitProblems, "use a redis+cluster:// URL with shards=3", "init", "-nodes", "redis://:"+groupPassword+"@"+seed.Addr())
}

func TestGroupErrorsNameFlags(t *testing.T) {
	addr := deadNode(t)
	expand := strings.NewReplacer(
		"SENTINEL", "redis+sentinel://"+addr+"?master_name=m&password="+groupPassword,
		"CLUSTER", "redis+cluster://:"+groupPassword+"@"+addr,
	).Replace
	for args, want := range map[string]string{
		"compare -quick -nodes CLUSTER":             "measure it with the run command",
		"doctor -nodes CLUSTER":                     "flag -prefix: node 1 is a Cluster",
		"init -prefix locks: -nodes CLUSTER":        "flag -prefix: node 1 is a Cluster",
		"init -prefix {a}: -nodes CLUSTER?shards=3": "remove the braces",
		"free -prefix a{ -nodes CLUSTER?shards=3 k": "remove the braces",
		"compare -nodes SENTINEL":                   "compare does not support",
		"compare -nodes CLUSTER":                    "compare does not support",
		"drill -nodes SENTINEL":                     "cannot inject faults into other nodes",
	} {
		if text := bench.Check(t, cli.ExitUsage, want, strings.Fields(expand(args))...); strings.Contains(text, groupPassword) || strings.Contains(text, "Config.") {
			t.Errorf("%s: %s", args, text)
		}
	}
}

func TestCommandsDoNotWaitForOwnNodes(t *testing.T) {
	if testing.Short() {
		t.Skip("slow")
	}
	for _, args := range []string{"-nodes embedded:3", "-nodes spawn:3", "-nodes embedded:3 -strict"} {
		t.Run(args, func(t *testing.T) {
			if strings.Contains(args, "spawn") {
				redisproc.Require(t)
			}
			bench.Check(t, cli.ExitOK, "3 of 3 nodes may vote", strings.Fields("doctor "+args)...)
			want := fmt.Sprintf(`"strict": %t`, strings.Contains(args, "-strict"))
			if text := bench.Check(t, cli.ExitOK, want, strings.Fields(shortRun+" -json - "+args)...); strings.Contains(text, "waiting") {
				t.Error(text)
			}
		})
	}
}
