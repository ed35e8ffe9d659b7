package failover

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/quorumlock/quorumlock/internal/harness/poll"
	"github.com/quorumlock/quorumlock/internal/harness/redisproc"
	"github.com/quorumlock/quorumlock/internal/stored"
	"github.com/quorumlock/quorumlock/redlock"
	"github.com/quorumlock/quorumlock/test/cluster/client"
)

var shardNodeTimeout = flag.Duration("node-timeout", 5*time.Second, "cluster-node-timeout in TestShardsLockThroughFaults")

// A fault makes another server take over from a master.
type fault string

const (
	killed     fault = "killed"
	paused     fault = "paused"
	cutOff     fault = "cut-off" // from its peers; clients still reach it
	failedOver fault = "failed-over"
	slotMoved  fault = "slot-moved"
)

var clusterFaults = []fault{killed, paused, cutOff, failedOver, slotMoved}

// inject applies f to an initial master, and returns a function that brings it back.
func (c shardedCluster) inject(ctx context.Context, t testing.TB, f fault, old *redisproc.Server) (heal func()) {
	t.Helper()
	switch f {
	case killed:
		must(t, old.Kill())
		return func() { must(t, old.Restart(ctx, redisproc.Keep)) }
	case paused:
		must(t, old.Stop())
		return func() { must(t, old.Cont()) }
	case cutOff:
		must(t, c.Isolate(ctx, old))
		return c.Heal
	}
	must(t, c.admin[c.replicaOf(old)].ClusterFailover(ctx).Err())
	return func() {}
}

// nextMaster returns the initial master that follows s.
func (c shardedCluster) nextMaster(s *redisproc.Server) *redisproc.Server {
	members := c.Members()
	return members[(slices.Index(members, s)+1)%(len(members)/2)]
}

// This test is not parallel, and runs only two clusters at once. More would saturate two cores
// under the race detector.
func TestShardsLockThroughFaults(t *testing.T) {
	skipIfShort(t)
	redisproc.RequireStrict(t)
	slots := make(chan struct{}, 2)
	var running sync.WaitGroup
	for _, size := range []int{5, 3} {
		for _, f := range clusterFaults {
			slots <- struct{}{}
			running.Go(func() {
				defer func() { <-slots }()
				t.Run(fmt.Sprint(size, " shards ", f), func(t *testing.T) { testShardFault(t, size, f) })
			})
		}
	}
	running.Wait()
}

// testShardFault applies f to each master or slot in turn.
func testShardFault(t *testing.T, size int, f fault) {
	ctx, cancel := context.WithTimeout(t.Context(), 4*testTimeout)
	defer cancel()
	c := startShards(ctx, t, redisproc.ClusterOptions{Shards: size, NodeTimeout: *shardNodeTimeout, Partitionable: f == cutOff, TLS: f != cutOff})
	cfg := fencedConfig()
	// A lease must outlast an election that follows a stall of this process.
	cfg.KeyPrefix, cfg.Fair, cfg.TTL, cfg.MaxTTL = shardPrefix, size == 3, 10*time.Second, 10*time.Second
	provision(ctx, t, cfg, c.fromClient(t)...)
	l := newLoad(ctx, t, cfg)
	l.add("client in another zone", c.fromDistantClient(t, 3*time.Millisecond)...)
	l.add("URL with one address", parseNodes(t, c.urlVia(c.Addrs()[0]))...)
	l.addProcess("process", c.url())
	for range 2 {
		l.addRenewals(newLocker(t, cfg, parseNodes(t, c.url())...))
	}
	l.waitForLocks(0)
	l.waitForQuarantinesToEnd()

	used := c.masters(ctx, t)
	if f == slotMoved {
		for i, shard := range stored.Shards {
			began := client.Now()
			must(t, c.MoveSlot(ctx, shard.Tag, c.nextMaster(used[i])))
			l.lockThroughQuarantine(began)
		}
		for _, admin := range c.admin { // unlike the store, the lock does not follow a key that has moved
			if denied := fmt.Sprint(admin.Do(ctx, "acl", "log", 100).Val()); strings.Contains(denied, "asking") {
				t.Errorf("the documented ACL denied %s", denied)
			}
		}
	} else {
		for _, old := range c.Members()[:size] {
			began := client.Now()
			heal := c.inject(ctx, t, f, old)
			c.waitForRole(ctx, t, c.replicaOf(old), "master")
			if slices.Contains(used, old) {
				l.lockThroughQuarantine(began)
			}
			heal()
			c.waitForRole(ctx, t, old, "slave")
			l.waitForLocks(client.Now())
		}
	}
	for i, master := range c.masters(ctx, t) {
		if master == used[i] {
			t.Errorf("slot %d kept its master", stored.Shards[i].Slot)
		}
	}
	l.checkRenewedLeaseLasted()
}

// lockThroughQuarantine checks that every worker quarantines a node after the given time,
// and locks during that quarantine. It returns when all nodes vote again.
func (l *load) lockThroughQuarantine(after time.Duration) {
	l.t.Helper()
	for _, w := range l.workers {
		q := l.waitForQuarantine(w, after)
		if l.waitForLock(w, q.At) > q.At+q.Quarantine.For {
			l.t.Errorf("%s had no lock during %+v", w.name, *q.Quarantine)
		}
	}
	l.waitForQuarantinesToEnd()
}

// waitForQuarantinesToEnd also leaves time for Lockers that are not workers. They may have
// reconnected to a node that they did not need over a second later.
func (l *load) waitForQuarantinesToEnd() {
	l.t.Helper()
	for _, w := range l.workers {
		_, quarantines := w.since(0)
		for _, q := range quarantines {
			l.waitForLock(w, q.At+q.Quarantine.For+2500*time.Millisecond)
		}
	}
}

// addRenewals makes locker contend for leases that last past their first renewal, so that
// faults also meet new leases with a bare majority. The test fails if one is lost.
func (l *load) addRenewals(locker *redlock.Locker) {
	for i := range 4 {
		l.running.Go(func() {
			for pause(l.ctx, time.Millisecond) {
				locker.Do(l.ctx, fmt.Sprint("young:", i), func(ctx context.Context, _ *redlock.Lease) error {
					pause(ctx, l.cfg.TTL/2+time.Duration(i)*l.cfg.TTL/4)
					if err := context.Cause(ctx); errors.Is(err, redlock.ErrLost) {
						l.t.Error(err)
					}
					return nil
				})
			}
		})
	}
}

// checkRenewedLeaseLasted stops the workers, and checks that one of them has held
// renewedKey all along.
func (l *load) checkRenewedLeaseLasted() {
	l.t.Helper()
	end, leases := client.Now(), 0
	for _, h := range l.holds() {
		if h.Key == renewedKey && h.Acquired < end {
			leases++
			if h.Released < end {
				l.t.Errorf("a renewed lease was lost: %v", h)
			}
		}
	}
	if leases != 1 {
		l.t.Errorf("%s had %d leases, want 1", renewedKey, leases)
	}
}

// bareMajority acquires key on all shards but the last.
func (c shardedCluster) bareMajority(ctx context.Context, t *testing.T, l *redlock.Locker, key string) *redlock.Lease {
	t.Helper()
	last, name := c.admin[c.Members()[2]], shardPrefix+stored.Shards[2].Tag+key
	must(t, last.Set(ctx, name, "competitor", time.Hour).Err())
	lease, err := l.Acquire(ctx, key)
	must(t, err)
	_, err = l.Inspect(ctx, key) // waits for the last shard
	must(t, err)
	must(t, last.Del(ctx, name).Err())
	return lease
}

// takeOver promotes the replica of old at once, and returns it.
func (c shardedCluster) takeOver(ctx context.Context, t *testing.T, old *redisproc.Server) *redisproc.Server {
	t.Helper()
	next := c.replicaOf(old)
	must(t, c.admin[next].Do(ctx, "cluster", "failover", "takeover").Err())
	_, err := c.WaitNewMaster(ctx, stored.Shards[slices.Index(c.Members(), old)].Tag, old)
	must(t, err)
	return next
}

// Only one shard is left with the key, and the other two deny the first renewal.
func TestBareMajoritySurvivesShardFailover(t *testing.T) {
	ctx := scenario(t)
	c := startShards(ctx, t, redisproc.ClusterOptions{Partitionable: true, NodeTimeout: never})
	cfg := shardConfig()
	cfg.TTL = cfg.MaxTTL
	provision(ctx, t, cfg, c.fromClient(t)...)
	holder, other := newLocker(t, cfg, parseNodes(t, c.url())...), newLocker(t, cfg, parseNodes(t, c.url())...)
	old := c.Members()[0]
	must(t, c.Isolate(ctx, old))
	leases := map[string]*redlock.Lease{}
	for _, key := range []string{"missing", "taken"} {
		leases[key] = c.bareMajority(ctx, t, holder, key)
	}
	must(t, old.Kill())
	next, tagged := c.admin[c.takeOver(ctx, t, old)], shardPrefix+stored.Shards[0].Tag
	if n := next.Exists(ctx, tagged+"missing", tagged+"taken").Val(); n != 0 {
		t.Fatalf("the replica has %d of the locks", n)
	}
	must(t, next.Set(ctx, tagged+"taken", "competitor", time.Minute).Err())
	for _, l := range []*redlock.Locker{holder, other} {
		poll.NoError(ctx, t, func() error {
			seen, err := l.Inspect(ctx, "unused")
			return errors.Join(err, seen.Votes[0].Err)
		})
	}

	for key, lease := range leases {
		if _, err := other.TryAcquire(ctx, key); err == nil {
			t.Fatalf("%s has two holders", key)
		}
		poll.NoError(ctx, t, func() error {
			err := lease.Extend(ctx, cfg.TTL)
			if errors.Is(err, redlock.ErrLost) {
				t.Fatal(err)
			}
			return err
		})
	}
}

// An old master that keeps accepting writes gives its shard two votes. That takes a lock
// from its holder only if one of the other shards lacks the key too.
func TestShardWithTwoMastersGivesTwoHolders(t *testing.T) {
	ctx := scenario(t)
	c := startShards(ctx, t, redisproc.ClusterOptions{Partitionable: true, NodeTimeout: never})
	cfg := shardConfig()
	cfg.MaxTTL = cfg.TTL
	provision(ctx, t, cfg, c.fromClient(t)...)
	old := c.Members()[0]
	stale := newLocker(t, cfg, parseNodes(t, c.url())...)
	waitForVoters(ctx, t, stale, 3)
	must(t, c.Isolate(ctx, old))
	current := newLocker(t, cfg, parseNodes(t, c.urlVia(c.takeOver(ctx, t, old).Addr()))...)

	first := c.bareMajority(ctx, t, current, "bare") // after the quarantine
	second, err := stale.Acquire(ctx, "bare")
	must(t, err)
	wantTwoHolders(t, first, second)

	_, err = current.Acquire(ctx, "everywhere")
	must(t, err)
	_, err = current.Inspect(ctx, "everywhere")
	must(t, err)
	if _, err := stale.TryAcquire(ctx, "everywhere"); !errors.Is(err, redlock.ErrHeld) {
		t.Errorf("a lock on all three shards: %v, want ErrHeld", err)
	}
}
