package jobs_test

import (
	"context"
	"fmt"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/quorumlock/quorumlock/internal/harness/redisproc"
	"github.com/quorumlock/quorumlock/redlock"
	"github.com/quorumlock/quorumlock/redlock/jobs"
)

// Each host is next to one node, so simultaneous claims split the vote.
func TestOnceRunsEachTickOnceAcrossZones(t *testing.T) {
	if testing.Short() {
		t.Skip("depends on timing")
	}
	redisproc.Require(t)
	for _, down := range []int{0, 1} {
		t.Run(fmt.Sprint(down, " nodes down"), func(t *testing.T) {
			t.Parallel()
			var splits atomic.Int32
			servers, hosts := startZones(t, redlock.Config{
				Trace: &redlock.Trace{Acquired: func(e redlock.AcquireEvent) {
					if e.Attempts > 1 {
						splits.Add(1)
					}
				}},
			})
			for _, s := range servers[:down] {
				s.Kill()
			}
			// On a busy machine the calls overlap less often, so continue until a vote has split.
			for tick := 0; tick < 200 || splits.Load() == 0 && tick < 2000; tick++ {
				key := fmt.Sprint("job", tick) // so that the test need not wait out the hold
				var runs atomic.Int32
				var all sync.WaitGroup
				for _, l := range hosts {
					all.Go(func() {
						err := jobs.Once(t.Context(), l, key, hold, func(context.Context, *redlock.Lease) error {
							runs.Add(1)
							return nil
						})
						if err != nil && outcome(err) != "skipped" {
							t.Errorf("tick %d: %v", tick, err)
						}
					})
				}
				all.Wait()
				if runs.Load() != 1 {
					t.Errorf("tick %d ran %d times", tick, runs.Load())
				}
			}
			t.Logf("%d calls retried a split vote", splits.Load())
			if splits.Load() == 0 {
				t.Error("no vote was split")
			}
		})
	}
}

// A zone holds the proxies through which one host reaches the servers.
type zone []*redisproc.Proxy

// nodes returns the list of the proxies' URLs.
func (z zone) nodes() string {
	var urls []string
	for _, p := range z {
		urls = append(urls, "redis://"+p.Addr()+"?dial_timeout=1m")
	}
	return strings.Join(urls, ",")
}

// startZoneServers starts three servers, each in its own zone. Zones are 2 ms apart.
func startZoneServers(t *testing.T) (servers []*redisproc.Server, zones []zone) {
	for range 3 {
		s := redisproc.StartForTest(t, redisproc.Options{}).Server
		servers = append(servers, s)
	}
	for _, near := range servers {
		var z zone
		for _, s := range servers {
			p := redisproc.ProxyForTest(t, s.Addr())
			if s != near {
				p.Away(2 * time.Millisecond)
			}
			z = append(z, p)
		}
		zones = append(zones, z)
	}
	return servers, zones
}

// startZones starts three servers and returns a Locker in the zone of each.
func startZones(t *testing.T, cfg redlock.Config) (servers []*redisproc.Server, hosts []*redlock.Locker) {
	cfg.TTL, cfg.NodeTimeout = hold, hold/4 // a busy test machine is not an outage
	servers, zones := startZoneServers(t)
	nodes, err := redlock.ParseNodes(zones[0].nodes())
	if err != nil {
		t.Fatal(err)
	}
	if err := redlock.InitUnused(t.Context(), nodes, cfg); err != nil {
		t.Fatal(err)
	}
	for _, z := range zones {
		l, err := redlock.Dial([]string{z.nodes()}, cfg)
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() { l.Close(t.Context()) }) // canceled by then, so it does not wait for a dead node
		hosts = append(hosts, l)
	}
	return servers, hosts
}

func TestOnceDoesNotSkipBecauseOfApplicationData(t *testing.T) {
	redisproc.Require(t)
	servers, hosts := startZones(t, redlock.Config{})
	for _, s := range servers {
		c := redis.NewClient(&redis.Options{Addr: s.Addr()})
		defer c.Close()
		if err := c.Set(t.Context(), "job:hold", "data", 0).Err(); err != nil {
			t.Fatal(err)
		}
	}
	if err := jobs.Once(t.Context(), hosts[0], "job", hold, succeed); outcome(err) != "outage" || !strings.Contains(err.Error(), "not a lock token") {
		t.Errorf("Once = %v, want an error about the key's value", err)
	}
}
