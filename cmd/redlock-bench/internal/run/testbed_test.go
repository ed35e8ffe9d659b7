package run

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/quorumlock/quorumlock/cmd/redlock-bench/internal/peer"
	"github.com/quorumlock/quorumlock/internal/harness/poll"
	"github.com/quorumlock/quorumlock/internal/harness/redisproc"
	"github.com/quorumlock/quorumlock/internal/stored"
	"github.com/quorumlock/quorumlock/redlock"
)

// wantMarkers checks the number of marker keys on each server.
func wantMarkers(t *testing.T, want int, clients ...*redis.Client) {
	t.Helper()
	for _, c := range clients {
		if keys, err := c.Keys(t.Context(), "*"+stored.Marker).Result(); len(keys) != want || err != nil {
			t.Errorf("%s: got markers %q, %v; want %d", c.Options().Addr, keys, err, want)
		}
	}
}

func TestRunMarksNodesAndDeletesMarkers(t *testing.T) {
	t.Parallel()
	clients, urls := redisproc.StartRedis(t)
	injected := errors.New("injected failure")
	for _, ending := range []error{nil, injected, context.Canceled} {
		s, text := testSession(t, strings.Join(urls, ","))
		ctx, cancel := context.WithCancel(t.Context())
		defer cancel()
		s.open = func(urls []string, cfg redlock.Config) (peer.Locker, error) {
			wantMarkers(t, 1, clients...)
			switch ending {
			case injected:
				return nil, injected
			case context.Canceled:
				cancel()
			}
			return patientLocker(urls, cfg)
		}
		r, err := s.run(ctx)
		interrupted := ending == context.Canceled && r.Interrupted
		if !errors.Is(err, ending) && !interrupted {
			t.Errorf("got error %v, want %v", err, ending)
		}
		if len(r.Quarantines) > 0 || strings.Contains(text.String(), "waiting") {
			t.Errorf("want no quarantine:\n%s", text)
		}
		wantMarkers(t, 0, clients...)
	}
}

func TestRunMarksTheReachableNodes(t *testing.T) {
	t.Parallel()
	for name, fault := range map[string]func(*redisproc.Server) error{"killed": (*redisproc.Server).Kill, "hung": (*redisproc.Server).Stop} {
		t.Run(name, func(t *testing.T) {
			if name == "hung" && testing.Short() {
				t.Skip("slow")
			}
			clients, urls := redisproc.StartRedis(t)
			down := redisproc.StartForTest(t, redisproc.Options{})
			if err := fault(down.Server); err != nil {
				t.Fatal(err)
			}
			s, text := testSession(t, "redis://"+down.Addr()+","+urls[0]+","+urls[1])
			r, err := s.run(t.Context())
			if err != nil || !r.Check.Clean || len(r.Check.MarkersLeft) > 0 || len(r.Quarantines) > 0 || strings.Contains(text.String(), "waiting") {
				t.Errorf("got error %v, want a clean run without a quarantine:\n%s", err, text)
			}
			wantMarkers(t, 0, clients...)
		})
	}
}

// A locker marks a node that returns during the run.
func TestRunDeletesMarkerOfLateNode(t *testing.T) {
	t.Parallel()
	_, urls := redisproc.StartRedis(t)
	late := redisproc.StartForTest(t, redisproc.Options{})
	if err := late.Kill(); err != nil {
		t.Fatal(err)
	}
	s, text := testSession(t, "redis://"+late.Addr()+","+urls[0]+","+urls[1])
	var marker string
	s.load = func(ctx context.Context, on testbed, _ *recording, _ *report) error {
		err := late.Restart(ctx, redisproc.Wipe)
		marker = on.prefix + stored.Marker
		for err == nil && !late.Has(marker) {
			var lease peer.Lease
			if lease, err = on.lockers[0].Acquire(ctx, "k"); err == nil {
				time.Sleep(10 * time.Millisecond)
				err = lease.Release(ctx)
			}
		}
		return err
	}
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	if _, err := s.run(ctx); err != nil || late.Has(marker) {
		t.Errorf("got error %v, want key %q deleted:\n%s", err, marker, text)
	}
}

func TestRunReportsMarkerThatItCannotDelete(t *testing.T) {
	t.Parallel()
	clients, urls := redisproc.StartRedis(t)
	s, text := testSession(t, urls[0])
	s.load = func(ctx context.Context, _ testbed, _ *recording, _ *report) error {
		return clients[0].Do(ctx, "acl", "setuser", "default", "-del").Err()
	}
	r, err := s.run(t.Context())
	if err != nil || len(r.Check.MarkersLeft) != 1 || !strings.Contains(text.String(), stored.Marker) {
		t.Errorf("got error %v, want the key named:\n%s", err, text)
	}
}

// Only a list with shards has a prefix without a hash tag, for which a plain client claims keys.
func TestRunDeletesMarkersOfShardsAndClaims(t *testing.T) {
	t.Parallel()
	redisproc.RequireStrict(t)
	var clients []*redis.Client
	for range 2 {
		g, err := redisproc.StartCluster(t.Context(), redisproc.ClusterOptions{Shards: 1, Replicas: -1, NodeTimeout: time.Minute})
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() { g.Close() })
		c := redis.NewClient(&redis.Options{Addr: g.Addrs()[0]})
		t.Cleanup(func() { c.Close() })
		clients = append(clients, c)
	}
	s, text := testSession(t, "redis+cluster://"+clients[0].Options().Addr+"?shards=3,redis://"+clients[1].Options().Addr)
	s.load = func(ctx context.Context, _ testbed, _ *recording, _ *report) error {
		wantMarkers(t, 3, clients[0])
		poll.NoError(ctx, t, func() error {
			if n := clients[1].DBSize(ctx).Val(); n != 4 {
				return fmt.Errorf("got %d keys, want a marker and three claims", n)
			}
			return nil
		})
		return nil
	}
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	if r, err := s.run(ctx); err != nil || !r.Check.Clean || strings.Contains(text.String(), "waiting") {
		t.Errorf("got error %v:\n%s", err, text)
	}
	wantMarkers(t, 0, clients...)
}

func TestRunFailsAtOnceOnEvictingMajority(t *testing.T) {
	t.Parallel()
	clients, urls := redisproc.StartRedis(t)
	for _, c := range clients[:2] {
		c.ConfigSet(t.Context(), "maxmemory", "1gb")
		c.ConfigSet(t.Context(), "maxmemory-policy", "allkeys-lru")
	}
	s, text := testSession(t, strings.Join(urls, ","))
	_, err := s.run(t.Context())
	if err == nil || text.Len() > 0 {
		t.Fatalf("got error %v:\n%s", err, text)
	}
	for word, want := range map[string]bool{"noeviction": true, "pass -best-effort": true, "strict": false} {
		if strings.Contains(strings.ToLower(err.Error()), word) != want {
			t.Errorf("want %q in the error: %t; got %v", word, want, err)
		}
	}
	wantMarkers(t, 0, clients...)
}
