package markers

import (
	"context"
	"fmt"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/quorumlock/quorumlock/internal/harness/redisproc"
	"github.com/quorumlock/quorumlock/redlock"
	"github.com/quorumlock/quorumlock/redlock/node"
)

// newRacingProxy returns a proxy that holds marker writes until n have arrived, so that
// all are based on the same reading.
func newRacingProxy(t *testing.T, s *server, n int32) *redisproc.Proxy {
	p := newProxy(t, s)
	all, release := context.WithTimeout(t.Context(), patience)
	t.Cleanup(release)
	var arrived atomic.Int32
	p.Intercept(func(r redisproc.Request) redisproc.Verdict {
		if isMarkerWrite(r) {
			if arrived.Add(1) == n {
				release()
			}
			<-all.Done()
		}
		return redisproc.Forward
	})
	return p
}

func TestConcurrentHandshakesWriteOneMarker(t *testing.T) {
	parallel(t)
	for name, step := range map[string]time.Duration{"same MaxTTL": 0, "different MaxTTLs": time.Hour} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			s := startServer(t, redisproc.Options{})
			clients := make([]*client, 6)
			p := newRacingProxy(t, s, int32(len(clients)))
			for i := range clients {
				clients[i] = newClient(t, []redlock.Node{nodeAt(p.Addr())}, withTTL(time.Hour+time.Duration(i)*step))
			}
			for i, c := range clients {
				got := c.wantQuarantined(fmt.Sprint(i), node.CauseRestart).For
				if want := max(time.Hour+time.Duration(i)*step, s.marker().wait) - 10*time.Minute; got < want {
					t.Errorf("client %d: got a quarantine of %v, want at least %v", i, got, want)
				}
				if n := c.connections(p.Addr()); n != 1 {
					t.Errorf("client %d connected %d times, want once", i, n)
				}
			}
			locks := strings.Count(format(p.Recorded()), "\nset ")
			if writes := s.Calls("set") - locks; writes != 1 {
				t.Errorf("the marker was written %d times, want once", writes)
			}
		})
	}
}

// After a flush, the marker must end up with the longest quarantine of the running
// clients, whichever of them notices first.
func TestLongestQuarantineWinsAfterFlush(t *testing.T) {
	parallel(t)
	for _, order := range []string{"shortest first", "longest first", "concurrent"} {
		t.Run(order, func(t *testing.T) {
			t.Parallel()
			s := startServer(t, redisproc.Options{})
			provision(t, long, s)
			clients := make([]*client, 4)
			p := newProxy(t, s)
			if order == "concurrent" {
				p = newRacingProxy(t, s, int32(len(clients)))
			}
			for i := range clients {
				hours := i + 1
				if order == "longest first" {
					hours = len(clients) - i
				}
				clients[i] = newClient(t, []redlock.Node{nodeAt(p.Addr())}, withTTL(time.Duration(hours)*time.Hour))
				clients[i].cycle(lockKey)
			}
			s.Do("flushall")
			if order == "concurrent" {
				var calls sync.WaitGroup
				for i, c := range clients {
					calls.Go(func() { c.TryAcquire(t.Context(), fmt.Sprint("first ", i)) })
				}
				calls.Wait()
			}
			for i, c := range clients {
				c.wantQuarantined(fmt.Sprint("second ", i), node.CauseDataLoss)
			}

			settled, longest := s.marker(), time.Duration(len(clients))*time.Hour
			if settled.wait <= longest {
				t.Errorf("the marker waits for %v, want more than %v", settled.wait, longest)
			}
			for i, c := range clients {
				if got := c.wantQuarantined(fmt.Sprint("third ", i), node.CauseDataLoss).For; got < longest-10*time.Minute {
					t.Errorf("client %d: got a quarantine of %v, want about %v", i, got, longest)
				}
			}
			if got := s.marker(); got != settled {
				t.Errorf("the marker changed from %v to %v", settled, got)
			}
		})
	}
}

func TestForeignMarkerIsRefusedAndKept(t *testing.T) {
	parallel(t)
	for name, write := range map[string][]any{
		"newer version": {"set", markerKey, "2 4398046511104 run - 3000 3", "px", int64(1) << 42},
		"extra field":   {"set", markerKey, "1 4398046511104 run - 3000 3 more", "px", int64(1) << 42},
		"text":          {"set", markerKey, "hello"},
		"empty string":  {"set", markerKey, ""},
		"question mark": {"set", markerKey, "?"},
		"list":          {"rpush", markerKey, "a"},
		"hash":          {"hset", markerKey, "a", "b"},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			servers := startServers(t, 2)
			s := servers[0]
			s.Do(write...)
			before := s.Do("dump", markerKey)

			const message = "its key quorumlock:marker has an unknown format"
			wantError(t, redlock.Init(t.Context(), nodesOf(servers...), long), message)
			wantEmpty(t, servers[1])
			report, err := redlock.Audit(t.Context(), nodesOf(servers...), long)
			check(t, err)
			if got := report.Nodes[0]; got.Votes || !strings.Contains(got.WhyNot, "unknown format") {
				t.Errorf("Audit: got %+v, want a refusal", got)
			}
			newClient(t, nodesOf(servers...), long).wantRefused(s, message)
			if s.Do("dump", markerKey) != before {
				t.Error("the key was overwritten")
			}
		})
	}
}

func TestMarkerWithoutTTLIsReplaced(t *testing.T) {
	parallel(t)
	s := startServer(t, redisproc.Options{})
	provision(t, long, s)
	before, c := s.marker(), newClient(t, nodesOf(s), long)
	c.cycle(lockKey)
	s.Do("persist", markerKey)
	c.wantQuarantined(lockKey, node.CauseDataLoss)
	if s.marker().id == before.id {
		t.Error("the marker was kept")
	}
}

func TestAuditWritesNothing(t *testing.T) {
	parallel(t)
	servers := startServers(t, 4) // a Locker would store an even count
	provision(t, long, servers[:3]...)
	servers[1].restart(redisproc.Keep)
	servers[2].Do("persist", markerKey)
	state := func(s *server) string {
		return s.Do("keys", "*") + s.Do("get", markerKey) + s.Info("persistence", "rdb_changes_since_last_save")
	}
	var before []string
	for _, s := range servers {
		before = append(before, state(s))
	}
	for _, fenced := range []bool{false, true} {
		cfg := long
		cfg.Fenced = fenced
		report, err := redlock.Audit(t.Context(), nodesOf(servers...), cfg)
		check(t, err)
		for i, s := range servers {
			if got := state(s); got != before[i] {
				t.Errorf("server %d changed from %q to %q", i, before[i], got)
			}
			if got := report.Nodes[i]; got.Votes != (i == 0) {
				t.Errorf("server %d: got Votes %v (%s), want %v", i, got.Votes, got.WhyNot, i == 0)
			}
		}
	}
}

func TestOldServerIsRefusedOnlyWithStrictOrReplicas(t *testing.T) {
	if !redisproc.IsBefore(t, 6, 2, 7) {
		t.Skip("needs a server older than Redis 6.2.7")
	}
	s, strict := startServer(t, redisproc.Options{}), long
	strict.Strict = true
	wantRefused := func(cfg redlock.Config, message string) {
		t.Helper()
		wantError(t, redlock.Init(t.Context(), nodesOf(s), cfg), message)
		c := newClient(t, nodesOf(s), cfg)
		defer c.abort()
		c.wantRefused(s, message)
		_, err := c.TryAcquire(t.Context(), lockKey)
		wantError(t, err, message)
		report, err := redlock.Audit(t.Context(), nodesOf(s), cfg)
		check(t, err)
		if report.Voters != 0 || !strings.Contains(fmt.Sprint(report.Findings), message) {
			t.Errorf("Audit: got %d voters and the findings %v, want none and the required version", report.Voters, report.Findings)
		}
		wantEmpty(t, s)
	}
	wantRefused(strict, "Config.Strict needs 6.2.7 or later: upgrade the server")
	s.Do("config", "set", "min-replicas-to-write", 1)
	wantRefused(long, "with min-replicas-to-write needs 6.2.7 or later: upgrade the server")
	s.Do("config", "set", "min-replicas-to-write", 0)
	provision(t, long, s)
	newClient(t, nodesOf(s), long).cycle(lockKey)
}

func TestOtherMaxTTLIsReported(t *testing.T) {
	parallel(t)
	s := startServer(t, redisproc.Options{})
	newClient(t, nodesOf(s), long).waitConnected(s)
	for maxTTL, want := range map[time.Duration]string{time.Minute: "longer", time.Hour: "", 2 * time.Hour: "shorter"} {
		cfg := withTTL(maxTTL)
		report, err := redlock.Audit(t.Context(), nodesOf(s), cfg)
		check(t, err)
		findings := fmt.Sprint(report.Findings)
		for _, text := range []string{findings, newClient(t, nodesOf(s), cfg).wantQuarantined(lockKey, node.CauseRestart).Error()} {
			if strings.Contains(text, want+" MaxTTL of about 1h0m0s") != (want != "") {
				t.Errorf("MaxTTL %v: got %q, want the marker's MaxTTL described as %q", maxTTL, text, want)
			}
		}
		if strings.Contains(findings, "has a marker from a client with a longer MaxTTL") != (want == "longer") {
			t.Errorf("MaxTTL %v: got %s, want a note only if the marker's MaxTTL is longer", maxTTL, findings)
		}
	}
}
