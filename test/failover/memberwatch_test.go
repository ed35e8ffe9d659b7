package failover

import (
	"context"
	"net"
	"net/url"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/redis/go-redis/v9"

	"github.com/quorumlock/quorumlock/internal/harness/poll"
	"github.com/quorumlock/quorumlock/internal/harness/redisproc"
	"github.com/quorumlock/quorumlock/redlock"
)

var loneMaster = redisproc.ClusterOptions{Shards: 1, Replicas: -1, NodeTimeout: never}

// lockerConnections returns the IDs of the connections that are named "locker", oldest first.
func lockerConnections(ctx context.Context, t *testing.T, admin *redis.Client) (ids []string) {
	list, err := admin.ClientList(ctx).Result()
	must(t, err)
	for line := range strings.Lines(list) {
		if strings.Contains(line, " name=locker ") {
			ids = append(ids, strings.TrimPrefix(strings.Fields(line)[0], "id="))
		}
	}
	return ids
}

// waitForSlotMaps waits until the server has run CLUSTER SLOTS n more times.
func waitForSlotMaps(ctx context.Context, t *testing.T, admin *redis.Client, n int) {
	count := func() int { return countSlotMaps(ctx, t, []*redis.Client{admin}) }
	want := count() + n
	poll.UntilWithBackoff(t, "the Locker has asked for the members", func() bool { return count() >= want })
}

func TestMemberListUsesOneMoreConnection(t *testing.T) {
	ctx := scenario(t)
	o := loneMaster
	o.TLS, o.Password = true, "secret"
	c := startCluster(ctx, t, o)
	admin := connectWith(t, c.Members()[0], o.Password, c.TLSConfig())
	connections := func() int { return len(lockerConnections(ctx, t, admin)) }
	var disconnects atomic.Int64
	cfg := bestEffortConfig(prefix)
	cfg.Fair = false
	cfg.Trace = &redlock.Trace{Node: func(e redlock.NodeEvent) {
		if !e.Up {
			disconnects.Add(1)
		}
	}}
	l := newLocker(t, cfg, fromClient(t, redis.NewClusterClient(&redis.ClusterOptions{
		Addrs: c.Addrs(), ClientName: "locker", Password: o.Password, TLSConfig: c.TLSConfig(),
	})))
	lease, err := l.Acquire(ctx, "k")
	must(t, err)
	lease.KeepAlive()
	poll.Equal(t, "connections at first", 1, connections)
	poll.Equal(t, "connections after the first question", 2, connections)

	second := lockerConnections(ctx, t, admin)[1]
	waitForSlotMaps(ctx, t, admin, 2)
	if killed := admin.ClientKillByFilter(ctx, "id", second).Val(); killed != 1 {
		t.Error("the second connection did not stay open")
	}
	poll.Equal(t, "connections after the second has failed", 2, connections)
	must(t, lease.Release(ctx))
	if n := disconnects.Load(); n > 0 {
		t.Errorf("the node was reported as down %d times", n)
	}
	closeLocker(l)
	poll.Equal(t, "connections after Close", 0, connections)
}

func TestMemberListIsNotRequestedInVain(t *testing.T) {
	ctx := scenario(t)
	denials := map[string]string{"list is denied": "-cluster +cluster|info", "run ID is hidden": "-info"}
	subtests(t, denials, func(t *testing.T, _, denial string) {
		c := startCluster(ctx, t, loneMaster)
		admin := connect(t, c.Members()[0])
		addUser(ctx, t, []*redis.Client{admin}, "locker", "~* +@all "+denial)
		login := url.UserPassword("locker", secret).String()
		cfg := bestEffortConfig(prefix)
		cfg.Fair = false
		lockOnce(ctx, t, newLocker(t, cfg, fromURL(t, "redis+cluster://"+login+"@"+c.Addrs()[0])))
		before := countConnections(ctx, t, admin)
		pause(ctx, stepPause)
		if n := countConnections(ctx, t, admin) - before; n > 0 {
			t.Errorf("got %d new connections", n)
		}
	})
}

// The master's address leads to another cluster, while the Locker's connection lasts.
func TestMemberListOfAnotherClusterIsIgnored(t *testing.T) {
	ctx := scenario(t)
	ours, theirs := startTwoClusters(ctx, t, redisproc.ClusterOptions{Replicas: -1})
	held := holdKey(ctx, t, ours)
	master, stranger := ours.master(ctx, t, nil), theirs.master(ctx, t, nil)
	var reused atomic.Bool
	n := fromClient(t, redis.NewClusterClient(&redis.ClusterOptions{
		Addrs: ours.Addrs(),
		Dialer: func(ctx context.Context, network, addr string) (net.Conn, error) {
			if addr == master.Addr() && reused.Load() {
				addr = stranger.Addr()
			}
			return new(net.Dialer).DialContext(ctx, network, addr)
		},
	}))
	lockOnce(ctx, t, newLocker(t, patientConfig(), n))
	reused.Store(true)
	waitForSlotMaps(ctx, t, connect(t, stranger), 2)
	checkExcluded(ctx, t, patientConfig(), n, held)
	checkRefused(ctx, t, patientConfig(), n, "another cluster")
}
