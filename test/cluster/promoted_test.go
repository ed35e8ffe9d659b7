package cluster

import (
	"context"
	"errors"
	"net"
	"slices"
	"sync/atomic"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/quorumlock/quorumlock/internal/harness/history"
	"github.com/quorumlock/quorumlock/internal/harness/poll"
	"github.com/quorumlock/quorumlock/internal/harness/redisproc"
	"github.com/quorumlock/quorumlock/redlock"
	"github.com/quorumlock/quorumlock/test/cluster/client"
)

// promoted replaces a master with a lagging replica at the same address, which
// loses a lock. Both a new client and one that was connected to the old master
// must quarantine the node, although it has long been up. The next holder must
// follow the first, with a higher fencing token.
func promoted(s *scenario) {
	const ttl = 10 * time.Second // outlasts the failover; the quarantine is then 12 s
	cfg := redlock.Config{TTL: ttl, MaxTTL: ttl, NodeTimeout: ttl / 4, Fenced: true}
	s.began = client.Now()

	replica := s.startServer()
	host, port, err := net.SplitHostPort(s.nodes[2].Peer())
	s.must(err)
	s.must(replica.Admin.Do(s.ctx, "REPLICAOF", host, port).Err())
	poll.Until(s.T, "the replica is in sync", func() bool {
		link, err := replica.Info(s.ctx, "replication", "master_link_status")
		return err == nil && link == "up"
	})
	// Resolve the node's address at dial time, like a DNS name that changes on
	// failover.
	var led atomic.Bool
	links := map[string][]*redisproc.Proxy{}
	locker := func(name string) *redlock.Locker {
		var all []redlock.Node
		var own []*redisproc.Proxy
		for i, n := range append(slices.Clone(s.nodes), replica) {
			link := redisproc.ProxyForTest(s, n.Addr())
			own = append(own, link)
			if i < len(s.nodes) {
				all = append(all, redlock.Redis(&redis.Options{Addr: link.Addr()}))
			}
		}
		var d net.Dialer
		all[2] = redlock.Redis(&redis.Options{
			Addr: own[2].Addr(),
			Dialer: func(ctx context.Context, network, _ string) (net.Conn, error) {
				to := own[2]
				if led.Load() {
					to = own[5]
				}
				return d.DialContext(ctx, network, to.Addr())
			},
		})
		links[name] = own
		l, err := redlock.New(all, cfg)
		s.must(err)
		s.Cleanup(func() { l.Close(context.WithoutCancel(s.ctx)) })
		return l
	}
	holder, knows := locker("holder"), locker("knows")
	warm := func(l *redlock.Locker, key string) {
		lease, err := l.Acquire(s.ctx, key)
		s.must(err)
		s.must(lease.Release(s.ctx))
	}
	warm(holder, "stock:1")
	warm(knows, "stock:1")
	// The replica's uptime must not reveal the failover.
	poll.Until(s.T, "the replica's uptime exceeds the quarantine", func() bool {
		up, err := replica.Info(s.ctx, "server", "uptime_in_seconds")
		return err == nil && len(up) >= 2 && up >= "14"
	})

	// Break replication without promoting the replica yet.
	promote := followSelf(s, replica)
	for _, l := range links["holder"][3:5] {
		l.Cut()
	}
	called := client.Now()
	first, err := holder.Acquire(s.ctx, "stock:0")
	s.must(err)
	a := history.Hold{Key: "stock:0", Holder: 1, Fence: first.Fence(), Called: called, Acquired: client.Now(), Until: client.Now() + first.Remaining()}
	promote()
	if n, err := replica.Admin.Exists(s.ctx, "stock:0").Result(); err != nil || n != 0 {
		s.Fatalf("EXISTS on the promoted replica = %d, %v; want 0, nil", n, err)
	}
	led.Store(true)
	for _, all := range links {
		all[2].Cut()
	}
	s.noteFault("lagging replica promoted")

	// The new client goes first, so that it finds the marker that the replica copied.
	late := locker("comes later")
	for _, l := range []*redlock.Locker{late, knows} {
		poll.Until(s.T, "a client quarantines the promoted replica", func() bool {
			lease, err := l.TryAcquire(s.ctx, "stock:0")
			if err == nil {
				s.Fatalf("a client acquired the lock while the first lease was valid for another %v: %v", first.Remaining(), lease)
			}
			var failure *redlock.AttemptError
			return errors.As(err, &failure) && failure.Votes[2].Quarantined > 0
		})
	}
	if first.Remaining() == 0 {
		s.Fatal("inconclusive: the first lease expired before the clients tried the lock")
	}
	called = client.Now()
	second, err := late.Acquire(s.ctx, "stock:0")
	s.must(err)
	b := history.Hold{Key: "stock:0", Holder: 2, Fence: second.Fence(), Called: called, Acquired: client.Now(), Until: client.Now() + second.Remaining()}
	v := history.Run{Holds: []history.Hold{a, b}}.Judge()
	s.report.Clients, s.report.Acquisitions, s.report.Took = 3, 2, client.Now()-s.began
	s.checkVerdict(v)
}
