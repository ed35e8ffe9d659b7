package admin

import (
	"context"
	"encoding/json"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/quorumlock/quorumlock/cmd/internal/cli"
	"github.com/quorumlock/quorumlock/cmd/internal/cli/clitest"
	"github.com/quorumlock/quorumlock/internal/harness/redisproc"
	"github.com/quorumlock/quorumlock/internal/stored"
	"github.com/quorumlock/quorumlock/redlock"
	"github.com/quorumlock/quorumlock/redlock/jobs"
	"github.com/quorumlock/quorumlock/redlock/node"
)

const (
	refusal   = "nothing was written"
	stillWait = "running clients still wait"
)

// initWithin returns the init command with another limit for its scan.
func initWithin(scanTimeout time.Duration) clitest.Program {
	return clitest.Program{Name: "prog", Main: func(args []string, c cli.Console) int {
		s, err := parseInit(args)
		if err != nil {
			fmt.Fprintln(c.Stderr, err)
			return cli.ExitUsage
		}
		s.scanTimeout = scanTimeout
		return s.run(c)
	}}
}

// A deployment is a list of nodes and a prefix, with a quarantine of an hour.
type deployment struct {
	*testing.T
	nodes, prefix string
}

func newDeployment(t *testing.T, n int, prefix string, o redisproc.Options) (deployment, []*redisproc.TestServer) {
	t.Parallel()
	var servers []*redisproc.TestServer
	var urls []string
	for range n {
		s := redisproc.StartForTest(t, o)
		servers, urls = append(servers, s), append(urls, "redis://"+s.Addr())
	}
	return deployment{t, patientNodes(urls...), prefix}, servers
}

func (d deployment) flags(more ...string) []string {
	return append(more, "-nodes", d.nodes, "-prefix", d.prefix, "-max-ttl", "1h")
}

func (d deployment) initUnused(status int, want string) string {
	d.Helper()
	return initWithin(time.Minute).Check(d.T, status, want, d.flags("-unused")...)
}

func (d deployment) initUnusedSilently() {
	d.Helper()
	if text := d.initUnused(cli.ExitOK, "nodes vote now"); strings.Contains(text, "warning") {
		d.Errorf("want no warning: %s", text)
	}
}

func (d deployment) must(_ any, err error) {
	d.Helper()
	if err != nil {
		d.Fatal(err)
	}
}

// dial returns a Locker whose leases outlast the test.
func (d deployment) dial(cfg redlock.Config) *redlock.Locker {
	d.Helper()
	cfg.KeyPrefix, cfg.TTL, cfg.MaxTTL, cfg.NodeTimeout = d.prefix, time.Hour, time.Hour, time.Minute
	l, err := redlock.Dial([]string{d.nodes}, cfg)
	d.must(l, err)
	d.Cleanup(func() { l.Close(context.Background()) })
	return l
}

func TestInitUnusedRefusesAfterMajorityRestarted(t *testing.T) {
	d, servers := newDeployment(t, 3, "app:", redisproc.Options{})
	d.initUnusedSilently()
	for _, s := range servers {
		s.Do("set", "app:stock", mine, "ex", 3600)
	}
	d.initUnusedSilently() // there is no quarantine to skip

	for _, s := range servers[1:] {
		d.must(nil, s.Restart(t.Context(), redisproc.Wipe))
	}
	text := d.initUnused(cli.ExitProblems, refusal)
	for _, want := range []string{"app:stock", servers[0].Addr(), servers[2].Addr(), "orders-7f9c4", "ends by itself", "after the first client connects"} {
		if !strings.Contains(text, want) {
			t.Errorf("want %q in: %s", want, text)
		}
	}
	if servers[1].Do("dbsize") != "0" || servers[2].Do("dbsize") != "0" {
		t.Error("the command wrote to a node")
	}

	// A quarantine that has started is not ended either.
	prog.Check(t, cli.ExitOK, "1 of 3 nodes vote now", d.flags("init")...)
	marker := servers[1].Do("get", "app:"+stored.Marker)
	d.initUnused(cli.ExitProblems, "ends by itself in ")
	if got := servers[1].Do("get", "app:"+stored.Marker); got != marker {
		t.Errorf("marker changed from %q to %q", marker, got)
	}

	servers[0].Do("del", "app:stock")
	out, text, status := initWithin(time.Minute).Run(d.flags("-unused", "-json", "-")...)
	var r initResult
	if err := json.Unmarshal([]byte(out), &r); err != nil || status != cli.ExitOK || r.Voters != 3 || !strings.Contains(text, "warning: ended") ||
		len(r.Warnings) != 1 || !strings.Contains(r.Warnings[0], stillWait) || strings.Contains(r.Warnings[0], servers[0].Addr()) {
		t.Errorf("status %d, %v; want a warning about two nodes:\n%s%s", status, err, text, out)
	}
	d.initUnusedSilently()
}

func TestInitUnusedWarnsAboutOutdatedMarker(t *testing.T) {
	d, servers := newDeployment(t, 1, "", redisproc.Options{})
	d.initUnusedSilently()
	servers[0].Do("save")
	d.must(nil, servers[0].Restart(t.Context(), redisproc.Keep))
	if text := prog.Check(t, cli.ExitWarnings, "outdated", d.flags("init")...); strings.Contains(text, "-unused") {
		t.Errorf("want no advice to skip the quarantine: %s", text)
	}
	servers[0].Do("set", "k", mine, "ex", 3600)
	d.initUnused(cli.ExitProblems, refusal)
	servers[0].Do("del", "k")
	if text := d.initUnused(cli.ExitOK, "warning: replaced"); !strings.Contains(text, stillWait) {
		t.Error(text)
	}
}

func TestInitUnusedTellsLocksFromOtherKeys(t *testing.T) {
	for name, tc := range map[string]struct {
		prefix string
		use    func(d deployment, s *redisproc.TestServer)
		isLock bool
	}{
		"lease without prefix": {"", func(d deployment, _ *redisproc.TestServer) {
			d.must(d.dial(redlock.Config{BestEffort: true}).Acquire(d.Context(), "k"))
		}, true},
		"reader": {"p:", func(d deployment, _ *redisproc.TestServer) {
			d.must(d.dial(redlock.Config{BestEffort: true, Fair: true}).AcquireShared(d.Context(), "k"))
		}, true},
		"slot": {"p:", func(d deployment, _ *redisproc.TestServer) {
			d.must(d.dial(redlock.Config{BestEffort: true}).AcquireSlot(d.Context(), "k", 2))
		}, true},
		"redsync": {"p:", func(_ deployment, s *redisproc.TestServer) {
			s.Do("set", "p:k", "AAAAAAAAAAAAAAAAAAAAAA==", "ex", 3600)
		}, true},
		"lock named like a hold": {"p:", func(_ deployment, s *redisproc.TestServer) {
			s.Do("set", "p:seat:hold", mine, "ex", 3600)
		}, true},
		"lock under glob prefix": {`[a]*?\`, func(_ deployment, s *redisproc.TestServer) {
			s.Do("set", `[a]*?\k`, mine, "ex", 3600)
		}, true},
		"locks beside glob prefix": {"[a]*", func(_ deployment, s *redisproc.TestServer) {
			s.Do("set", "ak", mine, "ex", 3600)
			s.Do("set", "[a]k", mine, "ex", 3600)
		}, false},
		"finished job": {"p:", func(d deployment, s *redisproc.TestServer) {
			l := d.dial(redlock.Config{BestEffort: true})
			d.must(nil, jobs.Once(d.Context(), l, "k", time.Hour, func(context.Context, *redlock.Lease) error { return nil }))
			if !s.Has("p:k:hold") {
				d.Fatal("the job left no hold")
			}
		}, false},
		"data and companions": {"", func(_ deployment, s *redisproc.TestServer) {
			s.Do("set", "other:"+stored.Marker, mine, "ex", 3600)
			s.Do("set", stored.Counter("k"), 7, "ex", 3600)
			s.Do("set", stored.Flag, 1, "ex", 3600)
			s.Do("set", "cached", "text", "ex", 3600)
			s.Do("set", "id", mine)
			s.Do("hset", "hash", "a", "b")
		}, false},
	} {
		t.Run(name, func(t *testing.T) {
			d, servers := newDeployment(t, 1, tc.prefix, redisproc.Options{})
			tc.use(d, servers[0])
			if tc.isLock {
				d.initUnused(cli.ExitProblems, refusal)
			} else {
				d.initUnusedSilently()
			}
			if got := servers[0].Has(tc.prefix + stored.Marker); got == tc.isLock {
				t.Errorf("has a marker: %t", got)
			}
		})
	}
}

func TestInitUnusedIgnoresWaiters(t *testing.T) {
	t.Parallel()
	clients, urls := redisproc.StartRedis(t)
	setWaiters(t, clients[0], "k", "w")
	redisproc.SetKey(t, clients[0], "k", string(node.Reserved), time.Hour)
	deployment{t, patientNodes(urls...), ""}.initUnusedSilently()
}

func TestInitUnusedContinuesIfScanIsDenied(t *testing.T) {
	d, servers := newDeployment(t, 2, "", redisproc.Options{})
	servers[0].Do("acl", "setuser", "default", "-scan")
	servers[1].Do("set", "k", mine, "ex", 3600)
	d.initUnused(cli.ExitProblems, refusal) // one node's lock is enough
	servers[1].Do("del", "k")
	if text := d.initUnused(cli.ExitOK, "warning: could not check"); !strings.Contains(text, "NOPERM") || !strings.Contains(text, "2 of 2 nodes vote now") {
		t.Error(text)
	}
	d.initUnusedSilently()
}

func TestInitUnusedContinuesIfScanIsSlow(t *testing.T) {
	d, servers := newDeployment(t, 1, "", redisproc.Options{})
	proxy := redisproc.ProxyForTest(t, servers[0].Addr())
	proxy.Intercept(func(r redisproc.Request) redisproc.Verdict {
		if r.Name() == "scan" {
			<-t.Context().Done()
		}
		return redisproc.Forward
	})
	d.nodes = patientNodes("redis://"+proxy.Addr()) + "&read_timeout=1h"
	proxy.Lose(1, "info") // the first audit's
	initWithin(100*time.Millisecond).Check(t, cli.ExitProblems, "needs every node to be reachable", d.flags("-unused")...)
	text := initWithin(100*time.Millisecond).Check(t, cli.ExitOK, "did not finish within 100ms", d.flags("-unused")...)
	if !strings.Contains(text, "1 of 1 nodes vote now") {
		t.Error(text)
	}
}

func TestInitUnusedNamesIneligibleNodeBeforeLocks(t *testing.T) {
	d, servers := newDeployment(t, 2, "", redisproc.Options{})
	servers[0].Do("config", "set", "maxmemory", "100mb")
	servers[0].Do("config", "set", "maxmemory-policy", "volatile-lru")
	servers[1].Do("set", "k", mine, "ex", 3600)
	if text := d.initUnused(cli.ExitProblems, "can evict locks"); !strings.Contains(text, "clients then have no marker") {
		t.Error(text)
	}
}

// A clock that is ahead quarantines the node only for this machine, and no marker ends that.
func TestInitUnusedSeesThroughClockOffset(t *testing.T) {
	d, servers := newDeployment(t, 1, "", redisproc.Options{SkewedClock: true})
	d.must(nil, servers[0].StepClock(2*time.Hour))
	prog.Check(t, cli.ExitOK, "synchronize the clocks", d.flags("init")...) // records a quarantine
	servers[0].Do("set", "k", mine, "ex", 3600)
	d.initUnused(cli.ExitProblems, refusal)
	servers[0].Do("del", "k")
	d.initUnused(cli.ExitOK, stillWait)
	servers[0].Do("set", "k", mine, "ex", 3600)
	d.initUnusedSilently()
}

func TestInitUnusedFindsLocksInGroups(t *testing.T) {
	if testing.Short() {
		t.Skip("slow")
	}
	t.Parallel()
	redisproc.RequireStrict(t)
	for _, d := range startGroups(t, safeSentinel) {
		others := []string{"other:" + d.prefix}
		if strings.Contains(d.nodes, "shards=3") { // these put the tag elsewhere in the same name
			others = append(others, d.prefix[:1], d.prefix+"k")
		}
		for _, prefix := range others {
			key := strings.TrimPrefix(d.prefix+"key", prefix)
			d.must(deployment{t, d.nodes, prefix}.dial(redlock.Config{BestEffort: true}).Acquire(t.Context(), key))
		}
		l := d.dial(redlock.Config{BestEffort: true})
		d.must(nil, jobs.Once(t.Context(), l, "job", time.Hour, func(context.Context, *redlock.Lease) error { return nil }))
		d.must(l.Acquire(t.Context(), "held"))
		d.initUnused(cli.ExitProblems, refusal)
		d.must(nil, l.Close(t.Context()))
		d.initUnusedSilently()
		d.must(d.dial(redlock.Config{}).Acquire(t.Context(), "held"))
		d.initUnusedSilently()
	}
}

// safeSentinel describes the smallest Sentinel group whose master votes by default.
var safeSentinel = redisproc.SentinelOptions{Replicas: 1, DownAfter: time.Hour, Args: []string{"--min-replicas-to-write", "1"}}

// startGroups returns the Sentinel group that o describes, one slot of a Cluster, and three shards of
// it. args are further arguments for the Cluster's servers.
func startGroups(t *testing.T, o redisproc.SentinelOptions, args ...string) []deployment {
	t.Helper()
	sentinel, err := redisproc.StartSentinelGroup(t.Context(), o)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { sentinel.Close() })
	cluster, err := redisproc.StartCluster(t.Context(), redisproc.ClusterOptions{Replicas: -1, NodeTimeout: time.Minute, Args: args})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { cluster.Close() })
	return []deployment{
		{t, patientNodes("redis+sentinel://"+sentinel.SentinelAddrs()[0]) + "&master_name=" + sentinel.MasterName(), "app:"},
		{t, patientNodes("redis+cluster://" + cluster.Addrs()[0]), "{app}:"},
		{t, patientNodes("redis+cluster://"+cluster.Addrs()[0]) + "&shards=3", "app:"},
	}
}
