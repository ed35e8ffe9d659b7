package markers

import (
	"errors"
	"fmt"
	"os"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/alicebob/miniredis/v2"
	"github.com/redis/go-redis/v9"

	"github.com/quorumlock/quorumlock/internal/harness/poll"
	"github.com/quorumlock/quorumlock/internal/harness/redisproc"
	"github.com/quorumlock/quorumlock/redlock"
	"github.com/quorumlock/quorumlock/redlock/node"
)

func TestDocumentedACLSuffices(t *testing.T) {
	parallel(t)
	page, err := os.ReadFile("../../../docs/operations.md")
	check(t, err)
	documented := regexp.MustCompile(`(?m)^ACL SETUSER locker .* \+time\b.*$`).FindString(string(page))
	if documented == "" {
		t.Fatal("the page has no ACL with +time")
	}
	for name, acl := range map[string]string{"fenced": documented, "without time": strings.Replace(documented, " +time", "", 1)} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			servers, ctx, cfg := startServers(t, 2), t.Context(), long
			cfg.KeyPrefix, cfg.Fenced = "lock:", acl == documented
			var words []any
			for word := range strings.FieldsSeq(acl) {
				words = append(words, word)
			}
			var nodes []redlock.Node
			for _, s := range servers {
				s.Do(words...)
				nodes = append(nodes, redlock.Redis(&redis.Options{Addr: s.Addr(), Username: "locker", Password: "password", DialTimeout: patience}))
			}
			for _, n := range nodes { // so that the client has to store its count
				check(t, redlock.InitUnused(ctx, []redlock.Node{n}, cfg))
			}
			c := newClient(t, nodes, cfg)
			lease, err := c.TryAcquire(ctx, lockKey)
			check(t, err)
			check(t, errors.Join(lease.Extend(ctx, time.Hour), lease.Release(ctx)))
			c.waitVoters(2)
			servers[0].Do("flushall")
			c.wantQuarantined(lockKey, node.CauseDataLoss)
		})
	}
}

func TestInitBeforeDeploymentAvoidsWait(t *testing.T) {
	slow(t)
	parallel(t)
	servers := startServers(t, 3)
	servers[2].waitUptime(shortQuarantine)
	initServers(t, short, servers...)
	for _, s := range servers {
		if wait := s.marker().wait; wait != shortQuarantine {
			t.Fatalf("the marker waits for %v, want %v", wait, shortQuarantine)
		}
		s.waitMarkerAge(shortQuarantine)
	}
	c := newClient(t, nodesOf(servers...), short)
	c.waitConnected(servers...)
	c.cycle(lockKey)
	c.wantUndisturbed()
}

func TestQuarantineStartsAtFirstContact(t *testing.T) {
	slow(t)
	parallel(t)
	s := startServer(t, redisproc.Options{})
	s.waitUptime(shortQuarantine)
	start := time.Now()
	job := newClient(t, nodesOf(s), short)
	job.waitConnected(s)
	job.abort()
	first := s.marker()

	// The quarantine continues although the client that started it has exited.
	c := newClient(t, nodesOf(s), short)
	c.cycle(lockKey)
	if took := time.Since(start); took < shortQuarantine-10*time.Millisecond {
		t.Errorf("got the lock %v after the first contact, want at least %v", took, shortQuarantine)
	}
	job.waitQuarantine(s, node.CauseNewMarker)
	if got := s.marker(); got != first {
		t.Errorf("the second client replaced the marker %v with %v", first, got)
	}
}

func TestDefaultAndBestEffortExcludeEachOther(t *testing.T) {
	parallel(t)
	servers := startServers(t, 3)
	provision(t, long, servers...)
	safe, lax := newClient(t, nodesOf(servers...), long), newClient(t, nodesOf(servers...), withBestEffort(long))
	safe.waitConnected(servers...)
	lax.waitConnected(servers...)
	safe.acquire("a")
	lax.acquire("b")
	for _, s := range servers { // otherwise the other client's attempt could reach a node first
		poll.UntilWithBackoff(t, "the last grants", func() bool { return s.Has("a") && s.Has("b") })
	}
	lax.wantHeld("a")
	safe.wantHeld("b")

	for _, s := range servers {
		s.Do("flushall")
	}
	safe.wantQuarantined("b", node.CauseDataLoss)
	lax.acquire("a") // it stays unprotected
}

func TestPrefixesAreIndependent(t *testing.T) {
	parallel(t)
	servers := startServers(t, 3)
	one, three := long, withTTL(2*time.Hour)
	one.KeyPrefix, three.KeyPrefix = "one:", "three:"
	provision(t, one, servers[0])
	provision(t, three, servers...)
	a, b := newClient(t, nodesOf(servers[0]), one), newClient(t, nodesOf(servers...), three)
	b.waitConnected(servers...)
	a.acquire(lockKey)
	b.acquire(lockKey)
	if servers[0].Do("del", one.KeyPrefix+markerKey) != "1" {
		t.Fatal("the marker's name lacks the prefix")
	}
	a.wantQuarantined("other", node.CauseDataLoss)
	b.cycle("other")
	b.wantUndisturbed()
}

// Each step starts a client with the next list while one with the previous list is
// running.
func TestResizingCausesNoOutage(t *testing.T) {
	slow(t)
	parallel(t)
	servers := startServers(t, 5)
	provision(t, short, servers[:3]...)
	id := servers[0].marker().id
	previous := newClient(t, nodesOf(servers[:3]...), short)
	for _, n := range []int{4, 5, 4, 3} {
		initAndWait(t, short, servers[:n]...)
		next := newClient(t, nodesOf(servers[:n]...), short)
		next.waitConnected(servers[:n]...)
		for _, pair := range [][2]*client{{previous, next}, {next, previous}} {
			first := pair[0].acquire(lockKey)
			if second, _ := pair[1].TryAcquire(t.Context(), lockKey); second != nil && first.Remaining() > 0 {
				t.Fatalf("two holders on the way to %d nodes", n)
			} else if second != nil {
				second.Release(t.Context())
			}
			first.Release(t.Context())
		}
		previous.wantUndisturbed()
		previous = next
	}
	previous.wantUndisturbed()
	if got := servers[0].marker(); got.id != id || got.nodes != 4 {
		t.Errorf("got marker %+v, want ID %d and 4 nodes", got, id)
	}
}

func TestEvenNodeCountIsStored(t *testing.T) {
	parallel(t)
	servers := startServers(t, 5)
	provision(t, long, servers[:3]...)
	newClient(t, nodesOf(servers...), long).wantRefused(servers[0], "set of 3 nodes, and this client lists 5")
	three := newClient(t, nodesOf(servers[:3]...), long)
	three.waitConnected(servers[:3]...)
	newClient(t, nodesOf(servers[:4]...), long).waitConnected(servers[:3]...)
	_, err := newClient(t, nodesOf(servers...), long).TryAcquire(t.Context(), "five")
	check(t, err)
	three.cycle("three")
	three.wantUndisturbed()
}

func TestReplacingDeadNodeCausesNoOutage(t *testing.T) {
	slow(t)
	parallel(t)
	servers := startServers(t, 4)
	provision(t, short, servers[:3]...)
	dying := newEndpoint(servers[2])
	old := newClient(t, append(nodesOf(servers[:2]...), dying.node()), short)
	old.waitConnected(servers[:3]...)
	dying.target.Store(nil)
	check(t, servers[2].Kill())
	old.cycle(lockKey)

	replaced := []*server{servers[0], servers[1], servers[3]}
	initAndWait(t, short, replaced...)
	c := newClient(t, nodesOf(replaced...), short)
	c.waitConnected(replaced...)
	old.cycle(lockKey)
	old.wantUndisturbed()
	check(t, servers[0].Stop()) // makes the new node's vote necessary
	c.cycle(lockKey)
	check(t, servers[0].Cont())
	c.wantUndisturbed()
}

// A marker that imposes a quarantine must be as old as the new, longer one.
func TestRaisingMaxTTLCausesNoOutage(t *testing.T) {
	slow(t)
	parallel(t)
	s := startServer(t, redisproc.Options{})
	old := newClient(t, nodesOf(s), withTTL(shortestTTL))
	old.cycle(lockKey)
	s.waitMarkerAge(shortQuarantine)
	before := s.marker()
	_, known := old.events()

	raised := newClient(t, nodesOf(s), short)
	raised.cycle(lockKey)
	s.Do("client", "kill", "type", "normal")
	raised.cycle(lockKey)
	old.cycle(lockKey)
	raised.wantUndisturbed()
	if _, all := old.events(); s.marker() != before || len(all) != len(known) {
		t.Errorf("got marker %v and quarantines %v, want %v and %v", s.marker(), all, before, known)
	}
}

func TestAttachingReplicaCausesNoOutage(t *testing.T) {
	parallel(t)
	servers := startServers(t, 2)
	master := servers[0]
	provision(t, long, master)
	running := newClient(t, nodesOf(master), long)
	running.cycle(lockKey)
	before := master.Info("replication", "master_replid")
	servers[1].Follow(master.TestServer)
	if master.Info("replication", "master_replid") == before {
		t.Log("this server keeps its replication ID when the first replica attaches")
	}
	running.cycle(lockKey)
	master.Do("client", "kill", "type", "normal")
	for _, c := range []*client{running, newClient(t, nodesOf(master), long)} {
		c.cycle(lockKey)
		c.wantUndisturbed()
	}
}

func TestDurableNodes(t *testing.T) {
	parallel(t)
	cfg := long
	cfg.DurableNodes = true
	// restart crashes a durable server on which a client holds a lock.
	restart := func(t *testing.T, data redisproc.Data) (*server, *client) {
		s := startServer(t, redisproc.Options{Args: []string{"--appendonly", "yes", "--appendfsync", "always"}})
		provision(t, cfg, s)
		running := newClient(t, nodesOf(s), cfg)
		running.acquire(lockKey)
		check(t, s.Kill())
		s.restart(data)
		return s, running
	}
	t.Run("restart", func(t *testing.T) {
		t.Parallel()
		s, running := restart(t, redisproc.Keep)
		fresh := newClient(t, nodesOf(s), cfg)
		fresh.wantHeld(lockKey)
		for _, c := range []*client{fresh, running} {
			c.cycle("other")
			c.wantUndisturbed()
		}
	})
	t.Run("lost disk", func(t *testing.T) {
		t.Parallel()
		s, running := restart(t, redisproc.Wipe)
		newClient(t, nodesOf(s), cfg).wantQuarantined(lockKey, node.CauseRestart)
		running.wantQuarantined("other", node.CauseRestart)
	})
}

func TestDeletingMarkersAllowsAnyNodeCount(t *testing.T) {
	slow(t)
	parallel(t)
	for name, count := range map[string]struct{ before, after int }{"3 to 5": {3, 5}, "misconfigured first client": {1, 3}} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			servers := startServers(t, count.after)
			first := newClient(t, nodesOf(servers[:count.before]...), short)
			first.waitConnected(servers[:count.before]...)
			early := newClient(t, nodesOf(servers...), short)
			early.wantRefused(servers[0], fmt.Sprintf("set of %d nodes", count.before))
			early.wantRefused(servers[0], "stop all clients and delete the key "+markerKey)

			first.abort()
			early.abort()
			for _, s := range servers {
				s.Do("del", markerKey)
			}
			c := newClient(t, nodesOf(servers...), short)
			c.waitVoters(count.after)
			c.cycle(lockKey)
			if got := servers[0].marker().nodes; got != count.after {
				t.Errorf("the marker has %d nodes, want %d", got, count.after)
			}
		})
	}
}

func TestBestEffortWritesNoMarker(t *testing.T) {
	parallel(t)
	s := startServer(t, redisproc.Options{})
	newClient(t, nodesOf(s), withBestEffort(long)).cycle(lockKey)
	wantEmpty(t, s)
}

func TestAllowUnidentifiedOmitsMarkerOnlyWithoutRunID(t *testing.T) {
	parallel(t)
	s, mini, cfg := startServer(t, redisproc.Options{}), miniredis.RunT(t), long
	cfg.AllowUnidentified = true
	newClient(t, nodesOf(s), cfg).wantQuarantined(lockKey, node.CauseRestart)
	s.marker()

	c := newClient(t, []redlock.Node{nodeAt(mini.Addr())}, cfg)
	lease := c.acquire(lockKey)
	check(t, errors.Join(lease.Extend(t.Context(), time.Hour), lease.Release(t.Context())))
	c.wantUndisturbed()
	if keys := mini.Keys(); len(keys) > 0 {
		t.Errorf("miniredis has the keys %q, want none", keys)
	}
}

func TestMarkerNameIsReserved(t *testing.T) {
	parallel(t)
	s := startServer(t, redisproc.Options{})
	if _, err := newClient(t, nodesOf(s), long).TryAcquire(t.Context(), markerKey); !errors.Is(err, redlock.ErrInvalid) {
		t.Errorf("TryAcquire of the marker key: got %v, want ErrInvalid", err)
	}
}
