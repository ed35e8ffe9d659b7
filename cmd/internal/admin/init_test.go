package admin

import (
	"encoding/json"
	"errors"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/quorumlock/quorumlock/cmd/internal/cli"
	"github.com/quorumlock/quorumlock/cmd/internal/cli/clitest"
	"github.com/quorumlock/quorumlock/internal/harness/redisproc"
	"github.com/quorumlock/quorumlock/internal/stored"
	"github.com/quorumlock/quorumlock/redlock"
	"github.com/quorumlock/quorumlock/redlock/node"
)

func TestInitSkipsQuarantineOnlyIfUnused(t *testing.T) {
	t.Parallel()
	clients, urls := redisproc.StartRedis(t)
	const key = "app:" + stored.Marker
	with := func(args ...string) []string {
		return append(args, "-nodes", patientNodes(urls...), "-prefix", "app:", "-max-ttl", "1h")
	}
	doctor := with("doctor", "-ttl", "20s", "-node-timeout", "5s")
	text := prog.Check(t, cli.ExitProblems, "no (no marker)", doctor...)
	if strings.Contains(text, "there are enough") {
		t.Errorf("the doctor expects a quarantine to end that has not started: %s", text)
	}
	clitest.CheckCopies(t, clients, key, 0)

	prog.Check(t, cli.ExitOK, "0 of 3 nodes vote now, quorum is 2: locks can be acquired in 1h", with("init")...)
	prog.Check(t, cli.ExitOK, "kept in 1h", with("init")...)
	prog.Check(t, cli.ExitProblems, "there are enough", doctor...)
	prog.Check(t, cli.ExitOK, "kept now 3 of 3 nodes vote now", with("init", "-unused")...)
	marker := clients[0].Get(t.Context(), key).Val()
	prog.Check(t, cli.ExitOK, "kept now 3 of 3 nodes vote now", with("init")...)
	if got := clients[0].Get(t.Context(), key).Val(); got != marker || got == "" {
		t.Errorf("marker changed from %q to %q", marker, got)
	}
	prog.Check(t, cli.ExitOK, "3 of 3 nodes may vote", doctor...)

	clients[1].FlushAll(t.Context())
	clients[2].FlushAll(t.Context())
	out, text, status := prog.Run(with("init", "-json", "-")...)
	var r initResult
	if err := json.Unmarshal([]byte(out), &r); err != nil || status != cli.ExitOK {
		t.Fatalf("status %d, %v: %s", status, err, text)
	}
	if n := r.Nodes[2]; n.Marker != markerWritten || n.Votes || n.QuarantinedS < 3000 || n.QuarantineCause == "" ||
		r.Voters != 1 || r.QuorumInS < 3000 || !strings.Contains(text, "locks can be acquired in ") ||
		!strings.Contains(text, "ends by itself") || strings.Contains(text, "-unused") {
		t.Errorf("want two quarantined nodes:\n%s%s", text, out)
	}
	prog.Check(t, cli.ExitProblems, "("+strings.ReplaceAll(string(r.Nodes[2].QuarantineCause), "_", " ")+")", doctor...)

	// A marker that names another server process was restored or replicated.
	redisproc.SetKey(t, clients[1], key, marker, time.Hour)
	prog.Check(t, cli.ExitWarnings, "outdated no", with("init")...)

	prog.Check(t, cli.ExitOK, "kept now 3 of 3 nodes vote now", with("init", "-unused")...)
	prog.Check(t, cli.ExitOK, "3 of 3 nodes may vote", doctor...)
}

// A server that has just lost its locks looks like a new one.
func TestInitKeepsQuarantineAfterRestart(t *testing.T) {
	d, servers := newDeployment(t, 1, "", redisproc.Options{})
	d.initUnusedSilently()
	d.must(d.dial(redlock.Config{}).TryAcquire(t.Context(), "k"))
	d.must(nil, servers[0].Restart(t.Context(), redisproc.Wipe))
	prog.Check(t, cli.ExitOK, "0 of 1 nodes vote now", d.flags("init")...)
	if _, err := d.dial(redlock.Config{}).TryAcquire(t.Context(), "k"); !errors.Is(err, redlock.ErrNoQuorum) {
		t.Errorf("a second client got %v, want ErrNoQuorum", err)
	}
}

func TestInitWritesNoMarkerWithoutRunID(t *testing.T) {
	d, servers := newDeployment(t, 1, "{app}:", redisproc.Options{})
	servers[0].Do("acl", "setuser", "default", "-info")
	prog.Check(t, cli.ExitProblems, "-allow-unidentified", d.flags("init")...)
	prog.Check(t, cli.ExitOK, "none now 1 of 1 nodes vote now", d.flags("init", "-allow-unidentified")...)
	prog.Check(t, cli.ExitOK, "none now 1 of 1 nodes vote now", d.flags("init", "-allow-unidentified", "-unused")...)
	if n := servers[0].Do("dbsize"); n != "0" {
		t.Errorf("the node has %s keys, want none", n)
	}
	prog.Check(t, cli.ExitOK, "written in 1h", d.flags("init", "-allow-unidentified", "-strict")...)
}

// They must also serve nodes on which the default mode does not lock.
func TestLocksAndFreeWriteNoMarker(t *testing.T) {
	d, servers := newDeployment(t, 1, "", redisproc.Options{Args: evicting})
	prog.Check(t, cli.ExitOK, "no locks", "locks", "-nodes", d.nodes)
	prog.Check(t, cli.ExitFailure, "not held", "free", "-yes", "k", "-nodes", d.nodes)
	checkUnwritten(t, servers...)
	servers[0].Do("set", "k", mine, "ex", 3600)
	prog.Check(t, cli.ExitOK, "freed on 1 of 1", "free", "-yes", "k", "-nodes", d.nodes)
	if n := servers[0].Do("dbsize"); n != "0" {
		t.Errorf("the node has %s keys, want none", n)
	}
}

func TestInitWritesNothingUnlessAllNodesReply(t *testing.T) {
	t.Parallel()
	clients, urls := redisproc.StartRedis(t)
	missing := filepath.Join(t.TempDir(), "missing")
	prog.Check(t, cli.ExitProblems, missing, "init", "-nodes", patientNodes(append(urls, "unix://"+missing)...))
	clitest.CheckCopies(t, clients, stored.Marker, 0)
	prog.Check(t, cli.ExitUsage, "flag -nodes", "init")
	prog.Check(t, cli.ExitUsage, "flag -nodes", "init", "-nodes", "spawn:3")
}

func TestLocksAndFreeSkipMarker(t *testing.T) {
	t.Parallel()
	clients, urls := redisproc.StartRedis(t)
	const key = "app:" + stored.Marker
	redisproc.SetKey(t, clients[0], key, mine, time.Hour) // only its name tells it from a lock
	for _, flags := range [][]string{{}, {"-all"}, {"-match", key}, {"-match", "marker"}} {
		if text := prog.Check(t, cli.ExitOK, "", append([]string{"locks", "-nodes", urls[0]}, flags...)...); text != "no locks" {
			t.Errorf("locks %q: %s", flags, text)
		}
	}
	prog.Check(t, cli.ExitFailure, "is a marker", "free", "-yes", "-nodes", urls[0], key)
	prog.Check(t, cli.ExitFailure, "is a marker", "free", "-yes", "-nodes", urls[0], "-prefix", "app:quorumlock:", "marker")
	clitest.CheckCopies(t, clients, key, 1)
}

func TestDoctorTTLLeavesMargin(t *testing.T) {
	for args, want := range map[string]time.Duration{
		"": 10 * time.Second, "-max-ttl 2s": 2 * time.Second, "-ttl 20s": 20 * time.Second,
		"-ttl 31s": 0, "-node-timeout 3s": 12 * time.Second, "-node-timeout 8s": 0,
	} {
		s, err := Doctor{}.parseFlags(append(strings.Fields(args), "-nodes", "redis://h"))
		if (err != nil) != (want == 0) || err == nil && s.config().TTL != want {
			t.Errorf("%q: TTL %v, %v, want %v", args, s.config().TTL, err, want)
		}
	}
}

func TestDoctorDescribesReplication(t *testing.T) {
	for want, facts := range map[string]node.Facts{
		"Sentinel master with 2 replicas; keeps accepting writes in a partition":     {Discovery: "sentinel", Replicas: 2},
		"Cluster master with 1 replica; keeps accepting writes in a partition":       {Discovery: "cluster", Cluster: true, Replicas: 1, ClusterShards: 1, ClusterNodes: 2},
		"Cluster master with 1 replica; accepts writes for up to 15s in a partition": {Discovery: "cluster", Cluster: true, Replicas: 1, IsolationS: 15},
		"1 replica; rejects writes without its replicas":                             {Replicas: 1, NeedsReplicas: true},
	} {
		d := healthy("")
		d.Nodes[0].Facts = &facts
		if text := d.text("prog"); !strings.Contains(text, ":6379: "+want+"\n") {
			t.Errorf("want %q in:\n%s", want, text)
		}
	}
}

func TestInitPassesAndReportsAllowUnidentified(t *testing.T) {
	s, err := parseInit([]string{"-nodes", "unix:///unused", "-allow-unidentified"})
	if err != nil {
		t.Fatal(err)
	}
	r := initResult{Settings: s.forReport(s.nodes.Kind)}
	if !s.config().AllowUnidentified || !strings.Contains(r.text(), "unidentified nodes allowed") {
		t.Errorf("got configuration %+v and report\n%s", s.config(), r.text())
	}
}
