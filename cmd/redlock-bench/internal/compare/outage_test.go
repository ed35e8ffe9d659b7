package compare

import (
	"context"
	"io"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/quorumlock/quorumlock/internal/harness/redisproc"
)

// startRemote starts three servers and returns settings that name them by URL.
func startRemote(t *testing.T, flags string) ([]*redisproc.TestServer, compareSettings) {
	t.Helper()
	var servers []*redisproc.TestServer
	var urls []string
	for range 3 {
		s := redisproc.StartForTest(t, redisproc.Options{})
		servers = append(servers, s)
		urls = append(urls, "redis://"+s.Addr())
	}
	return servers, parseSettings(t, flags+" -nodes "+strings.Join(urls, ","))
}

// setDuration changes *p until the test ends.
func setDuration(t *testing.T, p *time.Duration, d time.Duration) {
	old := *p
	*p = d
	t.Cleanup(func() { *p = old })
}

func TestComparisonStopsWithoutMajority(t *testing.T) {
	setDuration(t, &outageLimit, 0)
	for name, fault := range map[string]func(*redisproc.Server) error{"killed": (*redisproc.Server).Kill, "hung": (*redisproc.Server).Stop} {
		t.Run(name, func(t *testing.T) {
			if name == "hung" && testing.Short() {
				t.Skip("slow")
			}
			servers, s := startRemote(t, "-modes uncontended -with quorumlock")
			calls := 0
			r, err := contest{compareSettings: s, progress: io.Discard, measure: func(context.Context, task) (figures, error) {
				calls++
				if calls == 2 {
					for _, server := range servers[1:] {
						if err := fault(server.Server); err != nil {
							t.Fatal(err)
						}
					}
				}
				return figures{Rate: 5}, nil
			}}.report(t.Context())
			if err != nil || len(r.Measurements) != 2 || r.Measurements[0].Figures == nil || r.Measurements[1].Figures != nil {
				t.Fatalf("got %+v, %v; want one result and one failure", r.Measurements, err)
			}
			if got := strings.Join(r.Warnings(), "\n"); !strings.Contains(got, "incomplete: no quorum (1 of 3 nodes): node 2") {
				t.Errorf("warnings do not state the cause:\n%s", got)
			}
		})
	}
}

func TestComparisonContinuesWithoutFirstServer(t *testing.T) {
	servers, s := startRemote(t, "-modes limit,uncontended -with quorumlock,redislock -c 1 -reps 1")
	if err := servers[0].Kill(); err != nil {
		t.Fatal(err)
	}
	r, err := contest{compareSettings: s, progress: io.Discard, measure: func(_ context.Context, in task) (figures, error) {
		if in.Who != "quorumlock" || !slices.Equal(in.Site.Down, []int{0}) {
			t.Errorf("measured %s with nodes %v down", in.Who, in.Site.Down)
		}
		return figures{Rate: 5}, nil
	}}.report(t.Context())
	if err != nil || r.Stopped != "" || len(r.Measurements) != len(s.plan()) || !strings.Contains(r.Server, ".") {
		t.Fatalf("got %+v, %v; want a full report with a server version", r, err)
	}
	for _, m := range r.Measurements {
		skipped := strings.HasPrefix(m.Error, "node 1 is unavailable")
		if skipped == (m.Who == "quorumlock") || !slices.Equal(m.NodesDown, []int{1}) {
			t.Errorf("got %+v, want only quorumlock measured, with node 1 down", m)
		}
	}
}

func TestOutageDoesNotHideOverlap(t *testing.T) {
	servers, s := startRemote(t, "-modes uncontended -with redislock -c 1 -reps 1")
	r, err := contest{compareSettings: s, progress: io.Discard, measure: func(context.Context, task) (figures, error) {
		return figures{Rate: 5, Overlaps: 1}, servers[0].Kill()
	}}.report(t.Context())
	if err != nil || r.overlaps() != 1 {
		t.Errorf("got %d overlaps, %v; want 1", r.overlaps(), err)
	}
}

func TestAwaitRecoveryNoticesReturningServers(t *testing.T) {
	servers, s := startRemote(t, "")
	servers[0].Do("config", "set", "maxmemory", 1)
	servers[1].Do("config", "set", "maxmemory", 1)
	h := probe(t.Context(), s.nodes)
	if h.checkQuorum() == nil {
		t.Fatal("servers that refuse writes count as available")
	}
	servers[0].Do("config", "set", "maxmemory", 0)
	h = h.awaitRecovery(t.Context(), s.nodes, h)
	if err := h.checkQuorum(); err != nil {
		t.Error(err)
	}
	servers[1].Do("config", "set", "maxmemory", 0)
	if down := h.awaitRecovery(t.Context(), s.nodes, make(health, 3)).down(); len(down) > 0 {
		t.Errorf("got nodes %v down, want a wait for the one that just failed", down)
	}
}
