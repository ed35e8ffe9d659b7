package markers

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/quorumlock/quorumlock/clock"
	"github.com/quorumlock/quorumlock/internal/harness/redisproc"
	"github.com/quorumlock/quorumlock/redlock"
	"github.com/quorumlock/quorumlock/redlock/node"
)

const unusedFlag = "-unused"

func initUnused(t *testing.T, cfg redlock.Config, servers ...*server) {
	t.Helper()
	check(t, redlock.InitUnused(t.Context(), nodesOf(servers...), cfg))
}

func TestInitUnusedLetsNodeVoteAtOnce(t *testing.T) {
	parallel(t)
	for name, tc := range map[string]struct {
		cfg redlock.Config
		use func(*testing.T, *server)
	}{
		"long uptime": {withTTL(shortestTTL), func(_ *testing.T, s *server) { s.waitUptime(2 * time.Second) }},
		// Init waits 5 s for a reply, unless DialTimeout is longer.
		"stalled": {long, func(_ *testing.T, s *server) { s.Do("client", "pause", 5500) }},
		"restart with data": {long, func(t *testing.T, s *server) {
			initUnused(t, long, s)
			s.restart(redisproc.Keep)
		}},
		"promoted replica": {long, func(t *testing.T, s *server) {
			master := startServer(t, redisproc.Options{})
			initUnused(t, long, master)
			s.Follow(master.TestServer)
			s.promote()
		}},
		"client came first": {long, func(t *testing.T, s *server) {
			c := newClient(t, nodesOf(s), long)
			c.waitQuarantine(s, node.CauseRestart)
			_, err := c.TryAcquire(t.Context(), "early")
			wantError(t, err, "ends by itself")
			if strings.Contains(err.Error(), unusedFlag) {
				t.Errorf("got %q, want no advice to skip the quarantine", err)
			}
		}},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			s := startServer(t, redisproc.Options{})
			tc.use(t, s)
			initUnused(t, tc.cfg, s)
			c := newClient(t, nodesOf(s), long)
			_, err := c.TryAcquire(t.Context(), lockKey)
			check(t, err)
			c.wantUndisturbed()
		})
	}
}

func TestInitUnusedKeepsValidMarkers(t *testing.T) {
	parallel(t)
	cfg := withTTL(shortestTTL)
	for name, writer := range map[string]redlock.Config{"quarantine is over": cfg, "quarantine is running": long} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			s := startServer(t, redisproc.Options{})
			newClient(t, nodesOf(s), writer).waitConnected(s)
			s.waitMarkerAge(2 * time.Second)
			want := s.marker()
			if writer.MaxTTL == long.MaxTTL {
				want.wait = 0
			}
			initUnused(t, cfg, s)
			var ttl int64
			fmt.Sscan(s.Do("pttl", markerKey), &ttl)
			if got := s.marker(); got != want || ttl <= 0 || got.id-ttl < 2000 {
				t.Errorf("got marker %v with TTL %d, want %v with an age of at least 2 s", got, ttl, want)
			}
		})
	}
}

func TestInitUnusedDoesNotHideLaterFlush(t *testing.T) {
	parallel(t)
	s := startServer(t, redisproc.Options{})
	initUnused(t, long, s)
	witness := newClient(t, nodesOf(s), long)
	witness.acquire(lockKey)
	s.Do("flushall")
	newClient(t, nodesOf(s), long).wantQuarantined(lockKey, node.CauseRestart)

	// A client that has seen the loss neither suggests nor accepts the assertion.
	initUnused(t, long, s)
	if q := witness.wantQuarantined("other", node.CauseDataLoss); strings.Contains(q.Error(), unusedFlag) {
		t.Errorf("got %q, want no advice to skip the quarantine", q)
	}
}

func TestInitUnusedRejectsIncompatibleNodeCount(t *testing.T) {
	parallel(t)
	servers := startServers(t, 3)
	initUnused(t, long, servers[2])
	wantError(t, redlock.InitUnused(t.Context(), nodesOf(servers...), long), "set of 1 nodes, and this client lists 3")
	wantEmpty(t, servers[:2]...)
}

func TestInitUnusedReportsMarkerWrittenMeanwhile(t *testing.T) {
	parallel(t)
	s := startServer(t, redisproc.Options{})
	c := newClient(t, nodesOf(s), long)
	c.waitConnected(s)
	c.abort()
	s.Do("rename", markerKey, "hidden")
	p := newProxy(t, s)
	p.Intercept(func(r redisproc.Request) redisproc.Verdict {
		if isMarkerWrite(r) {
			s.Do("rename", "hidden", markerKey)
		}
		return redisproc.Forward
	})
	wantError(t, redlock.InitUnused(t.Context(), []redlock.Node{nodeAt(p.Addr())}, long), "stop the clients")
	if s.marker().wait == 0 {
		t.Error("the client's marker has lost its quarantine")
	}
}

func TestInitUnusedKeepsFencingTokensIncreasing(t *testing.T) {
	parallel(t)
	s := startServer(t, redisproc.Options{})
	initUnused(t, long, s)
	cfg := long
	cfg.Fenced = true
	ahead, skewed := cfg, clock.NewSkewed(1)
	skewed.Step(time.Since(skewed.Now().Wall()) + time.Hour) // the node caps this client's fencing tokens at a second ahead
	ahead.Clock = skewed
	c := newClient(t, nodesOf(s), ahead)
	old := c.acquire(lockKey)
	check(t, old.Release(t.Context()))
	c.abort()

	s.Do("flushall")
	initUnused(t, cfg, s)
	if got := newClient(t, nodesOf(s), cfg).acquire(lockKey).Fence(); got <= old.Fence() {
		t.Errorf("got fencing token %d after %d", got, old.Fence())
	}
}
