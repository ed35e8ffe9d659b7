package compare

import (
	"context"
	"io"
	"strings"
	"testing"
	"time"

	"github.com/quorumlock/quorumlock/cmd/internal/cli"
	"github.com/quorumlock/quorumlock/internal/harness/redisproc"
)

func TestPeersNeedNoIndependentOrIdentifiedServers(t *testing.T) {
	clients, urls := redisproc.StartRedis(t)
	if err := clients[1].Do(t.Context(), "acl", "setuser", "default", "-info").Err(); err != nil {
		t.Fatal(err)
	}
	databases := urls[0] + "/0," + urls[0] + "/1," + urls[0] + "/2"
	repeated := urls[0] + "," + strings.Replace(urls[0], "127.0.0.1", "localhost", 1) + "/0"
	for _, nodes := range []string{databases, urls[1], repeated} {
		for with, usable := range map[string]bool{"redsync,redislock": nodes != repeated, "redsync,quorumlock": false} {
			s, err := parseCompare([]string{"-modes", "uncontended", "-with", with, "-nodes", nodes})
			if err != nil {
				t.Fatal(err)
			}
			if _, err := (contest{compareSettings: s}).checkNodes(t.Context()); (err == nil) != usable {
				t.Errorf("-with %s -nodes %s: got error %v", with, nodes, err)
			}
		}
	}
}

// evict lets the servers evict keys.
func evict(servers ...*redisproc.TestServer) {
	for _, s := range servers {
		s.Do("config", "set", "maxmemory", "1gb")
		s.Do("config", "set", "maxmemory-policy", "allkeys-lru")
	}
}

func TestComparisonNeedsBestEffortOnEvictingServers(t *testing.T) {
	servers, s := startRemote(t, "-modes uncontended -with quorumlock,quorumlock-single -c 1 -reps 1")
	evict(servers[1:]...)
	c := contest{compareSettings: s, progress: io.Discard, measure: lockOnce}
	r, err := c.report(t.Context())
	if err == nil || r.status(err, false) != cli.ExitFailure || len(r.Measurements) > 0 {
		t.Fatalf("got %+v, %v; want a failure before any measurement", r.Measurements, err)
	}
	for word, want := range map[string]bool{"noeviction": true, "pass -best-effort": true, "strict": false} {
		if strings.Contains(strings.ToLower(err.Error()), word) != want {
			t.Errorf("want %q in the error: %t; got %v", word, want, err)
		}
	}
	wantNoMarkers(t, servers...)

	c.bestEffort = true
	r, err = c.report(t.Context())
	wantMeasured(t, r, err)
	wantNoMarkers(t, servers...)
	if lock := r.Libraries[0]; !r.Settings.BestEffort || !strings.Contains(r.method(), "BestEffort") || strings.Contains(strings.Join(lock.Does, " "), "quarantine") {
		t.Errorf("the report does not show the mode: %s, %+v", r.method(), lock)
	}
}

// A majority is usable, but not the node of quorumlock-single.
func TestMeasurementWithoutCyclesNamesTheCause(t *testing.T) {
	servers, s := startRemote(t, "-modes uncontended -with quorumlock-single -c 1 -reps 1")
	evict(servers[0])
	hang := func(context.Context, task) (figures, error) { return figures{}, nil }
	r, err := contest{compareSettings: s, progress: io.Discard, measure: hang}.report(t.Context())
	if len(r.Measurements) != 1 || !strings.Contains(r.Measurements[0].Error, "noeviction") || r.status(err, false) != cli.ExitFailure {
		t.Errorf("got %+v, %v; want a failure with its fix", r.Measurements, err)
	}
	wantNoMarkers(t, servers...)
}

func TestComparisonFailsIfClockIsAhead(t *testing.T) {
	redisproc.RequireClock(t)
	server := redisproc.StartForTest(t, redisproc.Options{SkewedClock: true})
	if err := server.StepClock(time.Minute); err != nil {
		t.Fatal(err)
	}
	s := parseSettings(t, "-modes uncontended -with quorumlock -nodes "+server.Addr())
	if _, err := (contest{compareSettings: s}).checkNodes(t.Context()); err == nil || !strings.Contains(err.Error(), "ahead") {
		t.Errorf("got error %v, want one that names the clock", err)
	}
	wantNoMarkers(t, server)
}
