package failover

import (
	"cmp"
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/quorumlock/quorumlock/internal/harness/poll"
	"github.com/quorumlock/quorumlock/internal/harness/redisproc"
	"github.com/quorumlock/quorumlock/redlock"
	"github.com/quorumlock/quorumlock/redlock/node"
	"github.com/quorumlock/quorumlock/test/cluster/client"
)

func TestSentinelMasterKilled(t *testing.T) {
	redisproc.RequireStrict(t)
	t.Parallel()
	ctx := testContext(t)
	g := startSentinels(ctx, t, redisproc.SentinelOptions{DownAfter: never, Args: anyLag})
	l := startLoad(ctx, t, g, fencedConfig())
	l.add("failover cluster client", fromClient(t, redis.NewFailoverClusterClient(g.options())))
	l.addProcess("process 1", g.url())
	l.addProcess("process 2", g.url())
	l.waitForLocks(0)
	old := g.master(ctx, t, nil)
	l.survive("kill", func() {
		must(t, old.Kill())
		// At any other time, a master that stalls for a second must not be replaced.
		g.setDownAfter(ctx, t, time.Second)
		g.master(ctx, t, old)
		g.setDownAfter(ctx, t, never)
		l.addBothWays("new", g)
	})
}

// A paused master keeps its connections open, like a host that has lost power.
func TestSentinelMasterHangs(t *testing.T) {
	ctx := scenario(t)
	g := startSentinels(ctx, t, redisproc.SentinelOptions{Args: anyLag})
	l := startLoad(ctx, t, g, fencedConfig())
	l.survive("pause", func() { must(t, g.master(ctx, t, nil).Stop()) })
}

// The holder's lock reaches no replica, and is extended just before the master dies.
// Each contender has its own prefix, so that no other client writes its new marker.
func TestSentinelReplicaMissesLock(t *testing.T) {
	ctx := scenario(t)
	g := startSentinels(ctx, t, redisproc.SentinelOptions{Partitionable: true, Args: anyLag})
	old := g.master(ctx, t, nil)
	type contest struct {
		cfg       redlock.Config
		node      redlock.Node
		holder    *redlock.Locker
		contender *redlock.Locker // nil until it starts
		held      *redlock.Lease
	}
	contests := map[string]*contest{}
	for _, when := range []string{"running", "new"} {
		for way, n := range bothWays(t, g) {
			contests[when+" "+way] = &contest{node: n}
		}
	}
	const control = "new with BestEffort"
	contests[control] = &contest{node: fromURL(t, g.url())}
	for name, c := range contests {
		c.cfg = redlock.Config{BestEffort: name == control, Fenced: name != control, KeyPrefix: name + ":", TTL: 4 * time.Second, MaxTTL: 4 * time.Second, NodeTimeout: time.Second}
		provision(ctx, t, c.cfg, c.node)
		c.holder = newLocker(t, c.cfg, fromURL(t, old.Addr()))
		if strings.HasPrefix(name, "running") {
			c.contender = newLocker(t, c.cfg, c.node)
			lockOnce(ctx, t, c.contender)
		}
	}
	// The replicas get the markers, which must not vouch for them after a promotion.
	for _, replica := range g.Members()[1:] {
		c := connect(t, replica)
		for _, contest := range contests {
			if !contest.cfg.BestEffort {
				poll.NoError(ctx, t, func() error { return c.Get(ctx, contest.cfg.KeyPrefix+"quorumlock:marker").Err() })
			}
		}
	}

	must(t, g.Isolate(ctx, old))
	for _, c := range contests {
		var err error
		c.held, err = c.holder.Acquire(ctx, "k")
		must(t, err)
		c.held.KeepAlive()
	}
	master := connect(t, g.master(ctx, t, old))
	for name, c := range contests {
		if err := master.Get(ctx, c.cfg.KeyPrefix+"k").Err(); !errors.Is(err, redis.Nil) {
			t.Fatalf("%s: reading the lock on the new master: %v, want no key", name, err)
		}
		must(t, c.held.Extend(ctx, c.cfg.TTL))
	}
	must(t, old.Kill())

	subtests(t, contests, func(t *testing.T, name string, c *contest) {
		if c.contender == nil {
			c.contender = newLocker(t, c.cfg, c.node)
		}
		var cause redlock.QuarantineCause
		var lease *redlock.Lease
		poll.NoError(ctx, t, func() (err error) {
			lease, err = c.contender.TryAcquire(ctx, "k")
			cause = cmp.Or(quarantineCause(err), cause)
			return err
		})
		switch twoHolders := c.held.Remaining() > 0; {
		case name == control:
			if !twoHolders {
				t.Error("the first lease had ended, want two holders")
			}
		case twoHolders:
			t.Error("two holders")
		case cause != node.CauseFailover:
			t.Errorf("the quarantine's cause is %q, want a failover", cause)
		case lease.Fence() <= c.held.Fence():
			t.Errorf("fencing token %v follows %v", lease.Fence(), c.held.Fence())
		}
	})
}

func TestSentinelPartitionWithMinReplicas(t *testing.T) {
	ctx := scenario(t)
	g := startSentinels(ctx, t, redisproc.SentinelOptions{Partitionable: true, Args: minReplicas(3)})
	cfg := fencedConfig()
	cfg.MaxTTL = 6 * time.Second // the lag, two seconds to notice it, and the TTL
	l := startLoad(ctx, t, g, cfg)
	old := g.master(ctx, t, nil)
	overlap := watchWrites(ctx, t, g, old)
	l.survive("partition", func() {
		must(t, g.Isolate(ctx, old))
		master := g.master(ctx, t, old)
		l.addBothWays("new", g)
		t.Logf("S = %v", overlap(master))
	})
	if err := connect(t, old).Set(ctx, "k", 1, 0).Err(); !redis.HasErrorPrefix(err, "NOREPLICAS") {
		t.Errorf("writing to the isolated master: %v, want NOREPLICAS", err)
	}
}

func TestSentinelPlannedFailover(t *testing.T) {
	ctx := scenario(t)
	g := startSentinels(ctx, t, redisproc.SentinelOptions{DownAfter: never, Args: minReplicas(3)})
	cfg := fencedConfig()
	cfg.MaxTTL = 6 * time.Second
	l := startLoad(ctx, t, g, cfg)
	old := g.master(ctx, t, nil)
	overlap := watchWrites(ctx, t, g, old)
	l.survive("SENTINEL FAILOVER", func() {
		sentinel := connect(t, g.Sentinels()[0])
		poll.NoError(ctx, t, func() error { return sentinel.Do(ctx, "sentinel", "failover", g.MasterName()).Err() })
		master := g.master(ctx, t, old)
		l.addBothWays("new", g)
		t.Logf("S = %v", overlap(master))
	})
}

func TestFailedSentinelDoesNotBlockReconnecting(t *testing.T) {
	ctx := scenario(t)
	faults := map[string]func(*redisproc.Server) error{"hung": (*redisproc.Server).Stop, "dead": (*redisproc.Server).Kill}
	subtests(t, faults, func(t *testing.T, _ string, fault func(*redisproc.Server) error) {
		g := startSentinels(ctx, t, redisproc.SentinelOptions{Replicas: 1, DownAfter: never, Args: anyLag})
		provision(ctx, t, fencedConfig(), fromURL(t, g.url()))
		// The client keeps asking the sentinel that it was given, and learns of the
		// others from it. Each attempt to connect ends before the client gives up.
		o := g.options()
		o.SentinelAddrs, o.MaxRetries = o.SentinelAddrs[:1], -1
		o.DialTimeout, o.ReadTimeout = 500*time.Millisecond, time.Second
		lockers := []*redlock.Locker{
			newLocker(t, fencedConfig(), fromClient(t, redis.NewFailoverClient(o))),
			newLocker(t, fencedConfig(), fromURL(t, g.url())),
		}
		for _, l := range lockers {
			lockOnce(ctx, t, l)
		}
		must(t, fault(g.Sentinels()[0]))
		must(t, fault(g.Sentinels()[1]))
		master := connect(t, g.Members()[0])
		for range 5 { // a URL node asks the sentinels in random order
			if n, err := master.ClientKillByFilter(ctx, "TYPE", "normal").Result(); err != nil || n < int64(len(lockers)) {
				t.Fatalf("closed %d connections: %v", n, err)
			}
			for _, l := range lockers {
				lockOnce(ctx, t, l)
			}
		}
	})
}

func TestFailoverOfOneNodeAmongThreeCausesNoOutage(t *testing.T) {
	ctx := scenario(t)
	plain := []*redisproc.Server{startServer(t), startServer(t)}
	failing := startSentinels(ctx, t, redisproc.SentinelOptions{Args: anyLag})
	stable := startSentinels(ctx, t, redisproc.SentinelOptions{Replicas: 1, DownAfter: never, Args: anyLag})
	others := map[string]func(way string) []redlock.Node{
		"two groups": func(way string) []redlock.Node {
			return []redlock.Node{bothWays(t, stable)[way], fromURL(t, plain[0].Addr())}
		},
		"one group": func(string) []redlock.Node {
			return []redlock.Node{fromURL(t, plain[0].Addr()), fromURL(t, plain[1].Addr())}
		},
	}
	var loads []*load
	for name, rest := range others {
		cfg := fencedConfig()
		cfg.KeyPrefix, cfg.TTL = name+":", cfg.MaxTTL
		l := newLoad(ctx, t, cfg)
		for way, n := range bothWays(t, failing) {
			nodes := append([]redlock.Node{n}, rest(way)...)
			provision(ctx, t, cfg, nodes...)
			poll.NoError(ctx, t, func() error {
				report, err := redlock.Audit(ctx, nodes, cfg)
				if err == nil && report.Voters != 3 {
					err = fmt.Errorf("%d voters: %v", report.Voters, report.Findings)
				}
				if err == nil && report.Nodes[0].Node == report.Nodes[1].Node {
					t.Fatalf("two nodes are named %s", report.Nodes[0].Node)
				}
				return err
			})
			l.add(name+" "+way, nodes...)
		}
		l.waitForLocks(0)
		loads = append(loads, l)
	}

	must(t, failing.master(ctx, t, nil).Kill())
	killed := client.Now()
	var votes time.Duration // when the group votes again for all workers
	for _, l := range loads {
		for _, w := range l.workers {
			q := l.waitForQuarantine(w, killed)
			if q.Quarantine.Cause != node.CauseFailover {
				t.Errorf("%s reports %+v, want a failover", w.name, *q.Quarantine)
			}
			if l.waitForLock(w, killed) > q.At+q.Quarantine.For/2 {
				t.Errorf("%s had no lock while the group did not vote", w.name)
			}
			votes = max(votes, q.At+q.Quarantine.For)
		}
	}
	for _, l := range loads {
		l.waitForLocks(votes)
	}

	// A quorum now needs the new master.
	must(t, plain[0].Kill())
	needed := client.Now()
	for _, l := range loads {
		l.waitForLocks(needed + l.cfg.NodeTimeout)
	}
	for _, l := range loads {
		for _, h := range l.holds() {
			if h.Key == renewedKey && h.Acquired < needed && h.Until < needed {
				t.Errorf("a renewed lease was lost: %v", h)
			}
		}
	}
}

func TestGroupListedTwiceHasOneVote(t *testing.T) {
	ctx := scenario(t)
	g := startSentinels(ctx, t, redisproc.SentinelOptions{Replicas: 1, DownAfter: never, Args: anyLag})
	if _, err := redlock.Dial([]string{g.url(), g.url()}, fencedConfig()); !errors.Is(err, redlock.ErrInvalid) {
		t.Errorf("the same URL twice: %v, want ErrInvalid", err)
	}
	reversed := g.SentinelAddrs()
	slices.Reverse(reversed)
	shared := fromClient(t, g.newClient())
	subtests(t, map[string][]redlock.Node{
		"one client":     {shared, shared},
		"two URLs":       {fromURL(t, g.url()), fromURL(t, sentinelURL(g.MasterName(), reversed...))},
		"client and URL": {shared, fromURL(t, g.url())},
	}, func(t *testing.T, name string, nodes []redlock.Node) {
		cfg := fencedConfig()
		cfg.KeyPrefix, cfg.Fenced, cfg.MaxTTL = name+":", false, time.Second
		l := newLocker(t, cfg, nodes...)
		poll.NoError(ctx, t, func() error {
			report, err := l.Audit(ctx)
			if err == nil && (report.Voters != 1 || !strings.Contains(fmt.Sprint(report.Findings), "same server")) {
				err = fmt.Errorf("%d voters: %v", report.Voters, report.Findings)
			}
			return err
		})
		_, err := l.TryAcquire(ctx, "k")
		if !errors.Is(err, redlock.ErrNoQuorum) {
			t.Errorf("got %v, want ErrNoQuorum", err)
		}
	})
}
