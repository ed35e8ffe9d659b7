package failover

import (
	"context"
	"errors"
	"fmt"
	"net"
	"strings"
	"testing"

	"github.com/redis/go-redis/v9"

	"github.com/quorumlock/quorumlock/internal/harness/poll"
	"github.com/quorumlock/quorumlock/internal/harness/redisproc"
	"github.com/quorumlock/quorumlock/redlock"
)

// startTwoClusters returns two provisioned clusters that never fail over.
func startTwoClusters(ctx context.Context, t *testing.T, o redisproc.ClusterOptions) (ours, theirs cluster) {
	o.NodeTimeout = never
	ours = startCluster(ctx, t, o)
	theirs = startCluster(ctx, t, redisproc.ClusterOptions{Replicas: -1, NodeTimeout: never})
	provision(ctx, t, patientConfig(), fromURL(t, ours.url()))
	provision(ctx, t, patientConfig(), fromURL(t, theirs.url()))
	return ours, theirs
}

// nodesVia returns nodes for the cluster behind seeds that have each connected once. Only
// the "used client" has a slot map of its own.
func nodesVia(ctx context.Context, t *testing.T, name string, seeds ...string) map[string]redlock.Node {
	used := redis.NewClusterClient(&redis.ClusterOptions{Addrs: seeds})
	must(t, used.Set(ctx, "k", 1, 0).Err())
	nodes := map[string]redlock.Node{
		name + " in a URL":            fromURL(t, "redis+cluster://"+seeds[0]+"?dial_timeout=5s"+strings.Join(append([]string{""}, seeds[1:]...), "&addr=")),
		name + " of an unused client": fromClient(t, redis.NewClusterClient(&redis.ClusterOptions{Addrs: seeds})),
		name + " of a used client":    fromClient(t, used),
	}
	for _, n := range nodes {
		l := newLocker(t, patientConfig(), n)
		lockOnce(ctx, t, l)
		closeLocker(l)
	}
	return nodes
}

// holdKey returns a lease on c that lasts until the end of the test.
func holdKey(ctx context.Context, t *testing.T, c cluster) *redlock.Lease {
	cfg := patientConfig()
	cfg.TTL = cfg.MaxTTL
	held, err := newLocker(t, cfg, fromURL(t, c.url())).Acquire(ctx, "k")
	must(t, err)
	held.KeepAlive()
	return held
}

// joinAsReplica resets the replica s, which is "soft" if it keeps its node ID, and makes it
// a replica in c.
func (c cluster) joinAsReplica(ctx context.Context, t *testing.T, s *redisproc.Server, reset string) {
	admin, master := connect(t, s), connect(t, c.Members()[0])
	must(t, admin.Do(ctx, "cluster", "reset", reset).Err())
	host, port, _ := net.SplitHostPort(c.Addrs()[0])
	must(t, admin.ClusterMeet(ctx, host, port).Err())
	poll.NoError(ctx, t, func() error { return admin.ClusterReplicate(ctx, master.ClusterMyID(ctx).Val()).Err() })
	poll.NoError(ctx, t, func() error {
		master.Publish(ctx, "channel", "") // CLUSTER SLOTS omits a replica that has copied nothing
		if info := admin.ClusterInfo(ctx).Val(); !strings.Contains(info, "cluster_state:ok") {
			return errors.New(info)
		}
		return checkListed(ctx, admin, s)
	})
}

// checkListed returns nil if the slot map of member contains s.
func checkListed(ctx context.Context, member *redis.Client, s *redisproc.Server) error {
	if slots := fmt.Sprint(member.Do(ctx, "cluster", "slots").Val()); !strings.Contains(slots, strings.Replace(s.Addr(), ":", " ", 1)) {
		return fmt.Errorf("%s is not in %s", s.Addr(), slots)
	}
	return nil
}

// waitUntilListed waits until every member's slot map contains s, so that a lookup learns its node ID.
func (c cluster) waitUntilListed(ctx context.Context, t *testing.T, s *redisproc.Server) {
	for _, member := range c.Members() {
		admin := connect(t, member)
		poll.NoError(ctx, t, func() error { return checkListed(ctx, admin, s) })
	}
}

func TestFormerMemberDoesNotLeadToAnotherCluster(t *testing.T) {
	for _, reset := range []string{"hard", "soft"} {
		t.Run(reset+" reset", func(t *testing.T) {
			ctx := scenario(t)
			ours, theirs := startTwoClusters(ctx, t, redisproc.ClusterOptions{})
			former, others := ours.Members()[5], ours.Members()[:5]
			ours.waitUntilListed(ctx, t, former)
			var nodes []map[string]redlock.Node
			for range 8 { // a node forgets the former member once another one has answered
				nodes = append(nodes, nodesVia(ctx, t, "member", ours.Addrs()[0]))
			}
			nodes = append(nodes, nodesVia(ctx, t, "only seed", former.Addr()))
			held := holdKey(ctx, t, ours)

			id := connect(t, former).ClusterMyID(ctx).Val()
			for _, s := range others {
				must(t, connect(t, s).ClusterForget(ctx, id).Err())
			}
			theirs.joinAsReplica(ctx, t, former, reset)
			for _, group := range nodes {
				for name, n := range group {
					t.Run(name, func(t *testing.T) {
						for range 8 {
							checkExcluded(ctx, t, patientConfig(), n, held)
						}
						lockOnce(ctx, t, newLocker(t, patientConfig(), n))
					})
				}
			}
		})
	}
}

// A seed of a cluster that is unreachable does not replace it.
func TestFormerSeedDoesNotLeadToAnotherClusterDuringOutage(t *testing.T) {
	ctx := scenario(t)
	ours, theirs := startTwoClusters(ctx, t, redisproc.ClusterOptions{})
	ours.waitUntilListed(ctx, t, ours.Members()[5])
	nodes := nodesVia(ctx, t, "seed", ours.Addrs()...)
	held := holdKey(ctx, t, ours)
	for _, s := range ours.Members()[:5] {
		must(t, s.Kill())
	}
	theirs.joinAsReplica(ctx, t, ours.Members()[5], "soft")
	for name, n := range nodes {
		t.Run(name, func(t *testing.T) {
			checkExcluded(ctx, t, bestEffortConfig(prefix), n, held)
			checkRefused(ctx, t, patientConfig(), n, "another cluster")
		})
	}
}

// Until the members replace a failed master, they name its address.
func TestMastersAddressDoesNotLeadToAnotherCluster(t *testing.T) {
	ctx := scenario(t)
	ours, theirs := startTwoClusters(ctx, t, redisproc.ClusterOptions{Replicas: -1})
	held := holdKey(ctx, t, ours)
	master, stranger := ours.master(ctx, t, nil), theirs.master(ctx, t, nil)
	n := fromClient(t, redis.NewClusterClient(&redis.ClusterOptions{
		Addrs: []string{ours.otherMaster(master).Addr()},
		Dialer: func(ctx context.Context, network, addr string) (net.Conn, error) {
			if addr == master.Addr() {
				addr = stranger.Addr()
			}
			return new(net.Dialer).DialContext(ctx, network, addr)
		},
	}))
	checkExcluded(ctx, t, patientConfig(), n, held)
	checkRefused(ctx, t, patientConfig(), n, "another cluster")
}

func TestRecreatedClusterIsFoundThroughSeeds(t *testing.T) {
	ctx := scenario(t)
	c := startCluster(ctx, t, redisproc.ClusterOptions{Shards: 1, Replicas: -1, NodeTimeout: never})
	provision(ctx, t, patientConfig(), fromURL(t, "redis+cluster://"+c.Addrs()[0]))
	nodes := nodesVia(ctx, t, "seed", c.Addrs()...)
	admin := connect(t, c.Members()[0])
	must(t, admin.FlushAll(ctx).Err())
	must(t, admin.ClusterResetHard(ctx).Err())
	must(t, admin.ClusterAddSlotsRange(ctx, 0, 16383).Err())
	poll.NoError(ctx, t, func() error { return admin.Set(ctx, "k", 1, 0).Err() })
	cfg := bestEffortConfig(prefix)
	for name, n := range nodes {
		if err := newLocker(t, cfg, n).TryDo(ctx, name, doNothing); err != nil {
			t.Errorf("%s: %v", name, err)
		}
	}
}

// One seed in three cannot tell a recreated cluster from another one.
func TestClusterRecreatedOnFewerAddressesNeedsRestart(t *testing.T) {
	ctx := scenario(t)
	c := startCluster(ctx, t, redisproc.ClusterOptions{Replicas: -1, NodeTimeout: never})
	cfg, n := bestEffortConfig(prefix), fromURL(t, c.url())
	l := newLocker(t, cfg, n)
	lockOnce(ctx, t, l)
	closeLocker(l)
	for _, s := range c.Members()[1:] {
		must(t, s.Kill())
	}
	admin := connect(t, c.Members()[0])
	must(t, admin.FlushAll(ctx).Err())
	must(t, admin.ClusterResetHard(ctx).Err())
	must(t, admin.ClusterAddSlotsRange(ctx, 0, 16383).Err())
	checkRefused(ctx, t, cfg, n, "another cluster", "stop its old servers and restart this process")
	lockOnce(ctx, t, newLocker(t, cfg, fromURL(t, c.url())))
}
