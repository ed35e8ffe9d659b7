package failover

import (
	"context"
	"errors"
	"fmt"
	"net"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/quorumlock/quorumlock/internal/harness/poll"
	"github.com/quorumlock/quorumlock/internal/harness/redisproc"
	"github.com/quorumlock/quorumlock/redlock"
)

// stepPause is the time between an operator's steps that docs/servers.md asks for.
const stepPause = 15 * time.Second

// An operation changes the members of a cluster while Lockers use it.
type operation struct {
	ctx      context.Context
	t        *testing.T
	members  []*redisproc.Server // those that serve or replicate slots
	args     []string            // extra arguments for new members
	firewall firewall            // silences the addresses of removed members
	lockers  map[string]*redlock.Locker
}

func startOperation(t *testing.T, o redisproc.ClusterOptions) (*operation, cluster) {
	scenario(t)
	ctx, cancel := context.WithTimeout(t.Context(), 3*testTimeout)
	t.Cleanup(cancel)
	if o.Shards-o.Empty == 1 && o.Replicas >= 0 {
		o.Args = anyLag
	}
	c := startCluster(ctx, t, o)
	op := &operation{ctx: ctx, t: t, args: o.Args, members: c.Members(), lockers: map[string]*redlock.Locker{}}
	if o.Empty > 0 { // no slot map has the members of an empty shard
		replicas, err := c.Replicas(ctx, op.members[0])
		must(t, err)
		op.members = append(op.members[:1], replicas...)
	}
	if len(op.members) > 1 { // a lone member does not know its own address
		op.waitUntilListed()
	}
	return op, c
}

// addLockers connects a Locker in each mode. Their prefixes start with keyPrefix.
func (op *operation) addLockers(name, keyPrefix string, open func(redlock.Config) (*redlock.Locker, error)) {
	for mode, cfg := range map[string]redlock.Config{"default": fencedConfig(), "BestEffort": bestEffortConfig("")} {
		cfg.KeyPrefix = keyPrefix + mode + ":"
		l, err := open(cfg)
		must(op.t, err)
		op.t.Cleanup(func() { closeLocker(l) })
		op.lockers[mode+" "+name] = l
		lockOnce(op.ctx, op.t, l)
	}
}

func (op *operation) dial(url string) {
	op.addLockers("from a URL", prefix, func(cfg redlock.Config) (*redlock.Locker, error) {
		return redlock.New(parseNodes(op.t, url), cfg)
	})
}

func (op *operation) open(keyPrefix string, opts redis.ClusterOptions) {
	client := redis.NewClusterClient(&opts)
	op.t.Cleanup(func() { client.Close() })
	must(op.t, client.Set(op.ctx, "k", 1, 0).Err()) // loads a slot map, which will become outdated
	op.addLockers("from a client with the prefix "+keyPrefix, keyPrefix, func(cfg redlock.Config) (*redlock.Locker, error) {
		return redlock.Open(client, cfg)
	})
}

// addReplica gives master a replica with a new address and node ID.
func (op *operation) addReplica(master *redisproc.Server) *redisproc.Server {
	ctx, t := op.ctx, op.t
	s := redisproc.StartForTest(t, redisproc.Options{Cluster: true, Args: append([]string{"--repl-ping-replica-period", "1"}, op.args...)}).Server
	admin, id := connect(t, s), connect(t, master).ClusterMyID(ctx).Val()
	for _, member := range op.members {
		host, port, _ := net.SplitHostPort(member.Addr())
		must(t, admin.ClusterMeet(ctx, host, port).Err())
	}
	poll.NoError(ctx, t, func() error { return admin.ClusterReplicate(ctx, id).Err() })
	op.members = append(op.members, s)
	op.waitUntilListed()
	return s
}

// waitUntilListed waits until the slot map of each member contains all of them.
func (op *operation) waitUntilListed() {
	for _, member := range op.members {
		admin := connect(op.t, member)
		for _, s := range op.members {
			poll.NoError(op.ctx, op.t, func() error { return checkListed(op.ctx, admin, s) })
		}
	}
}

// remove kills the replica s, and makes the other members forget it.
func (op *operation) remove(s *redisproc.Server) {
	id := connect(op.t, s).ClusterMyID(op.ctx).Val()
	must(op.t, s.Kill())
	op.firewall.blocked.Store(s.Addr(), true)
	op.members = slices.DeleteFunc(op.members, func(member *redisproc.Server) bool { return member == s })
	for _, member := range op.members {
		admin := connect(op.t, member)
		poll.NoError(op.ctx, op.t, func() error { return admin.ClusterForget(op.ctx, id).Err() })
	}
}

// replaceReplica performs one step, and returns the successor of old.
func (op *operation) replaceReplica(master, old *redisproc.Server) *redisproc.Server {
	next := op.addReplica(master)
	op.remove(old)
	pause(op.ctx, stepPause)
	return next
}

// promote runs CLUSTER FAILOVER on s, and waits until it is a master.
func (op *operation) promote(s *redisproc.Server, options ...any) {
	admin := connect(op.t, s)
	must(op.t, admin.Do(op.ctx, append([]any{"cluster", "failover"}, options...)...).Err())
	poll.NoError(op.ctx, op.t, func() error {
		if replicationInfo(op.ctx, admin, "role") != "master" {
			return errors.New("the replica has not been promoted")
		}
		return nil
	})
}

// checkRecovery checks that every Locker locks again, and logs how long that took.
func (op *operation) checkRecovery() {
	ctx, cancel := context.WithTimeout(op.ctx, testTimeout/4)
	defer cancel()
	begun := time.Now()
	subtests(op.t, op.lockers, func(t *testing.T, name string, l *redlock.Locker) {
		lockOnce(ctx, t, l)
		t.Logf("%s: next lock after %.2fs", name, time.Since(begun).Seconds())
	})
}

// holdLeases returns a function that checks that the Lockers with BestEffort have kept a lease
// since the call. A planned failover loses no writes.
func (op *operation) holdLeases() (check func()) {
	var leases []*redlock.Lease
	for name, l := range op.lockers {
		if strings.HasPrefix(name, "BestEffort") {
			lease, err := l.Acquire(op.ctx, name)
			must(op.t, err)
			lease.KeepAlive()
			leases = append(leases, lease)
		}
	}
	return func() {
		for _, lease := range leases {
			must(op.t, lease.Release(op.ctx))
		}
	}
}

// connectEveryWay adds Lockers for one slot and for three, with all members as seeds.
func (op *operation) connectEveryWay() {
	var seeds []string
	for _, s := range op.members {
		seeds = append(seeds, s.Addr())
	}
	op.dial(clusterURL(seeds))
	op.open(prefix, redis.ClusterOptions{Addrs: seeds})
	op.open("lock:", redis.ClusterOptions{Addrs: seeds})
}

func TestMembersAreReplacedInThreeShards(t *testing.T) {
	op, c := startOperation(t, redisproc.ClusterOptions{NodeTimeout: 15 * time.Second})
	op.dial(c.url())
	op.open(prefix, redis.ClusterOptions{Addrs: c.Addrs()})
	checkLeases := op.holdLeases()
	masters, replicas := c.Members()[:3], c.Members()[3:]
	last := slices.Index(masters, c.master(op.ctx, t, nil))
	for i := range masters {
		replicas[i] = op.replaceReplica(masters[i], replicas[i])
	}
	for i := range masters {
		if i != last {
			op.promote(replicas[i])
			op.replaceReplica(replicas[i], masters[i])
		}
	}
	op.promote(replicas[last])
	op.checkRecovery()
	checkLeases()
}

func TestMembersAreReplacedInOneShard(t *testing.T) {
	op, c := startOperation(t, redisproc.ClusterOptions{Shards: 1, Replicas: 2, NodeTimeout: never})
	op.connectEveryWay()
	checkLeases := op.holdLeases()
	master := c.Members()[0]
	op.replaceReplica(master, c.Members()[1])
	op.promote(op.replaceReplica(master, c.Members()[2]))
	op.checkRecovery()
	checkLeases()
}

func TestMembersAreReplacedBehindOneEndpoint(t *testing.T) {
	op, c := startOperation(t, redisproc.ClusterOptions{Shards: 1, Replicas: 2, NodeTimeout: never})
	master := c.Members()[0]
	// A lookup that waits for a former member outlasts the test.
	opts := redis.ClusterOptions{Addrs: []string{master.Addr()}, Dialer: op.firewall.dial, DialTimeout: never}
	op.open(prefix, opts)
	op.open("lock:", opts)
	checkLeases := op.holdLeases()
	op.replaceReplica(master, c.Members()[1])
	op.promote(op.replaceReplica(master, c.Members()[2]))
	op.checkRecovery()
	checkLeases()
}

func TestMembersAreAddedToLoneMaster(t *testing.T) {
	op, c := startOperation(t, redisproc.ClusterOptions{Shards: 1, Replicas: -1, NodeTimeout: never})
	op.dial("redis+cluster://" + c.Addrs()[0])
	op.open("lock:", redis.ClusterOptions{Addrs: c.Addrs()})
	master := c.Members()[0]
	replica := op.addReplica(master)
	op.addReplica(master)
	setOnAll(op.ctx, t, op.members, "min-replicas-to-write", "1")
	pause(op.ctx, stepPause)
	must(t, master.Kill())
	op.promote(replica, "takeover")
	op.checkRecovery()
}

// pauseReplicas stops replicas until master has omitted them from its slot map for one step.
// Older servers declare a failure only if a second master confirms it, which may be empty.
func (op *operation) pauseReplicas(master *redisproc.Server, replicas ...*redisproc.Server) {
	admin := connect(op.t, master)
	for _, s := range replicas {
		must(op.t, s.Stop())
		poll.NoError(op.ctx, op.t, func() error {
			if checkListed(op.ctx, admin, s) == nil {
				return fmt.Errorf("%s is still listed", s.Addr())
			}
			return nil
		})
	}
	pause(op.ctx, stepPause)
}

func TestMembersAreRecognizedAfterAbsence(t *testing.T) {
	op, _ := startOperation(t, redisproc.ClusterOptions{Shards: 2, Empty: 1, Replicas: 2})
	op.connectEveryWay()
	master, replicas := op.members[0], op.members[1:]
	op.pauseReplicas(master, replicas...)
	must(t, master.Kill())
	for _, s := range replicas {
		must(t, s.Cont())
	}
	op.promote(replicas[0], "takeover")
	op.checkRecovery()
}

func TestMembersAreNotNeededToRecognizeTheirMaster(t *testing.T) {
	op, c := startOperation(t, redisproc.ClusterOptions{Shards: 2, Empty: 1, Replicas: 2})
	op.connectEveryWay()
	master := c.Members()[0]
	op.pauseReplicas(master, op.members[1:]...)
	must(t, connect(t, master).ClientKillByFilter(op.ctx, "type", "normal").Err())
	op.checkRecovery()
}

func TestLoneSurvivorIsRejectedUntilRestart(t *testing.T) {
	op, c := startOperation(t, redisproc.ClusterOptions{Shards: 1, Replicas: 2, NodeTimeout: never})
	n := fromURL(t, c.url())
	lockOnce(op.ctx, t, newLocker(t, fencedConfig(), n))
	dead := []string{connect(t, op.members[0]).ClusterMyID(op.ctx).Val(), connect(t, op.members[1]).ClusterMyID(op.ctx).Val()}
	must(t, op.members[0].Kill())
	must(t, op.members[1].Kill())
	op.promote(op.members[2], "takeover")
	checkRefused(op.ctx, t, fencedConfig(), n, "another cluster", "the only one left", "have stopped, restart this process")

	// A master that no member can replace needs no replicas.
	for _, id := range dead {
		must(t, connect(t, op.members[2]).ClusterForget(op.ctx, id).Err())
	}
	setOnAll(op.ctx, t, op.members[2:], "min-replicas-to-write", "0")
	lockOnce(op.ctx, t, newLocker(t, fencedConfig(), fromURL(t, c.url())))
}
