package failover

import (
	"context"
	"errors"
	"fmt"
	"os/exec"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/quorumlock/quorumlock/internal/harness/poll"
	"github.com/quorumlock/quorumlock/internal/harness/proc"
	"github.com/quorumlock/quorumlock/internal/harness/redisproc"
	"github.com/quorumlock/quorumlock/internal/stored"
	"github.com/quorumlock/quorumlock/redlock"
	"github.com/quorumlock/quorumlock/redlock/jobs"
	"github.com/quorumlock/quorumlock/test/tools/command"
)

// check runs a command on the shards. It checks the exit status, and that the output has
// all of want and no hash tag.
func (c shardedCluster) check(t *testing.T, args string, status int, want ...string) string {
	t.Helper()
	text := command.Check(t, status, "", append(strings.Fields(args), "-nodes", c.url()+"&dial_timeout=1m")...)
	wantText(t, errors.New(text), want...)
	if strings.Contains(text, "{ql") {
		t.Errorf("%s shows a hash tag: %s", args, text)
	}
	return text
}

const shardDoctor = "doctor -fenced -fair -node-timeout 2s -prefix lock:"

func testShardCommands(ctx context.Context, t *testing.T, c shardedCluster) {
	skipIfShort(t)
	want := []string{"fine, 3 of 3", "cluster-require-full-coverage no", "application's keys"}
	for i, shard := range stored.Shards {
		want = append(want, fmt.Sprintf("slot %d master %s", shard.Slot, c.Addrs()[i]))
	}
	c.check(t, shardDoctor, command.ExitOK, want...)
	c.check(t, shardDoctor+" -json -", command.ExitOK, `"slot": 3272`, `"master": "`, `"cluster_shards": 3`, `"full_coverage": "yes"`)
	c.check(t, "init -prefix lock:", command.ExitOK, "slot-16381 kept now")

	l := c.newLocker(ctx, t, "web-1")
	leases, err := l.AcquireAll(ctx, []string{"cmd:a", "cmd:{b}"})
	must(t, err)
	shared, err := l.AcquireShared(ctx, "cmd:c")
	must(t, err)
	must(t, jobs.Once(ctx, l, "cmd:job", time.Hour, doNothing))
	waitInQueue(t, newLocker(t, shardConfig(), c.fromClient(t)...), "cmd:a")
	c.waitForKeys(ctx, t, "*cmd:a:queue*", "lock:TAGcmd:a:queue:{}")
	for _, flags := range []string{"", "-prefix lock:", "-match lock:cmd*", "-prefix lo -match ck?[b-d]md:*"} {
		if text := c.check(t, "locks "+flags, command.ExitOK, "lock:cmd:a web-1", "'lock:cmd:{b}' web-1", "1 reader", "lock:cmd:job"); strings.Contains(text, "not shown") {
			t.Errorf("locks %s does not recognize some keys: %s", flags, text)
		}
	}
	if text := c.check(t, "locks -match lock:cmd:a -json -", command.ExitOK, `"waiters": [ { "shared": false, "votes": 3 } ]`); strings.Contains(text, "cmd:c") {
		t.Errorf("locks lists a key that does not match: %s", text)
	}

	c.check(t, "free -yes -prefix lock: md:c", command.ExitFailure, "lock:cmd:c", "key not found")
	for args, status := range map[string]int{"locks": command.ExitOK, "free -yes -prefix lock: cmd:a": command.ExitFailure, "free -yes lock:{ql1-bhvm}cmd:a": command.ExitFailure} {
		command.Check(t, status, "add shards=3", append(strings.Fields(args), "-nodes", strings.Replace(c.url(), "&shards=3", "", 1))...)
	}
	c.check(t, "free -yes lock:absent", command.ExitFailure, "not held")
	c.check(t, "free -yes other:k", command.ExitFailure, "NOPERM")
	for _, args := range []string{"-prefix lock: cmd:a", "lock:cmd:{b}", "-prefix lock: lock:{ql2-gmrs}cmd:c"} {
		c.check(t, "free -yes "+args, command.ExitOK, "freed on 3 of 3")
	}
	leases[shared.Key()] = shared
	for _, lease := range leases {
		if err := lease.Extend(ctx, time.Second); !errors.Is(err, redlock.ErrLost) {
			t.Errorf("%s after free: %v, want ErrLost", lease.Key(), err)
		}
	}
	c.check(t, "free -yes lock:cmd:job", command.ExitOK, "cleared on all nodes")
	must(t, jobs.Once(ctx, c.newLocker(ctx, t, ""), "cmd:job", time.Hour, doNothing))

	for prefix, key := range map[string]string{"lock:a:": "b:c", "lock:a:b:": "c"} {
		cfg := shardConfig()
		cfg.KeyPrefix = prefix
		provision(ctx, t, cfg, c.fromClient(t)...)
		_, err := newLocker(t, cfg, c.fromClient(t)...).Acquire(ctx, key)
		must(t, err)
	}
	c.check(t, "locks", command.ExitOK, "lock:a:b:c has two holders", `"lock:a:"`, `"lock:a:b:"`)
}

// manageCluster runs redis-cli --cluster.
func manageCluster(ctx context.Context, t *testing.T, args ...string) {
	t.Helper()
	out, err := exec.CommandContext(ctx, proc.RequireProgram(t, "redis-cli"), append([]string{"--cluster"}, args...)...).CombinedOutput()
	if err != nil {
		t.Fatalf("redis-cli: %v\n%s", err, out)
	}
}

// beginMove starts to move the first shard's slot, as docs/servers.md describes.
func (c shardedCluster) beginMove(ctx context.Context, t *testing.T, from, to *redisproc.Server) {
	t.Helper()
	shard := stored.Shards[0]
	must(t, c.admin[to].Do(ctx, "cluster", "setslot", shard.Slot, "importing", c.admin[from].ClusterMyID(ctx).Val()).Err())
	must(t, c.admin[from].Do(ctx, "cluster", "setslot", shard.Slot, "migrating", c.admin[to].ClusterMyID(ctx).Val()).Err())
	must(t, c.admin[from].Del(ctx, shardPrefix+shard.Tag+stored.Marker).Err())
}

// A canceled move loses the keys that have already left. No client can write a marker
// during the move, so deleting it at the start ensures a quarantine afterward.
func TestCanceledMoveQuarantinesShard(t *testing.T) {
	ctx := scenario(t)
	c := startShards(ctx, t, redisproc.ClusterOptions{Replicas: -1, NodeTimeout: never})
	provision(ctx, t, shardConfig(), c.fromClient(t)...)
	from, to, l := c.Members()[0], c.Members()[1], c.newLocker(ctx, t, "")
	_, err := l.Acquire(ctx, "stuck")
	must(t, err)
	c.bareMajority(ctx, t, l, "k")
	c.beginMove(ctx, t, from, to)
	c.check(t, "free -yes lock:stuck", command.ExitOK, "freed on 3 of 3")
	host, port, _ := strings.Cut(to.Addr(), ":")
	must(t, c.admin[from].Migrate(ctx, host, port, shardPrefix+stored.Shards[0].Tag+"k", 0, time.Minute).Err())
	must(t, c.admin[from].Do(ctx, "cluster", "setslot", stored.Shards[0].Slot, "stable").Err())

	other := newLocker(t, shardConfig(), c.fromClient(t)...)
	poll.NoError(ctx, t, func() error {
		_, err := other.TryAcquire(ctx, "k")
		if err == nil {
			t.Fatal("the lock has two holders")
		}
		if quarantineCause(err) == "" {
			return err
		}
		return nil
	})
}

func TestDoctorNamesSlotToMove(t *testing.T) {
	ctx := scenario(t)
	c := startShards(ctx, t, redisproc.ClusterOptions{Replicas: -1, NodeTimeout: 15 * time.Second, Args: partialCoverage})
	c.check(t, "init -unused -prefix lock:", command.ExitOK, "3 of 3 nodes vote now")
	if text := c.check(t, shardDoctor, command.ExitOK); strings.Contains(text, "coverage") {
		t.Errorf("doctor recommends the current setting: %s", text)
	}
	first, second := c.Members()[0], c.Members()[1]
	must(t, c.MoveSlot(ctx, stored.Shards[0].Tag, second))
	c.check(t, shardDoctor, command.ExitWarnings, "share the master "+second.Addr(), "move slot 3272", "2 of 3")
	l := newLocker(t, shardConfig(), c.fromClient(t)...)
	lease, err := l.Acquire(ctx, "k")
	must(t, err)
	lease.KeepAlive()

	c.beginMove(ctx, t, second, first)
	c.check(t, shardDoctor, command.ExitProblems, "wait until the slot has moved")
	lockOnce(ctx, t, l)
	manageCluster(ctx, t, "fix", second.Addr())
	c.masters(ctx, t) // waits until the members agree
	// The Locker starts the moved slot's quarantine.
	poll.NoError(ctx, t, func() error { return c.admin[first].Get(ctx, shardPrefix+stored.Shards[0].Tag+stored.Marker).Err() })
	if text := c.check(t, shardDoctor, command.ExitProblems, "slot 3272 master "+first.Addr()); strings.Contains(text, "share the") {
		t.Error(text)
	}
	must(t, lease.Release(ctx))
}

func TestShardsOnOneMasterLockAndNameFromClient(t *testing.T) {
	ctx := scenario(t)
	c := startShards(ctx, t, redisproc.ClusterOptions{Shards: 1, NodeTimeout: 15 * time.Second, Args: minReplicas(10)})
	c.check(t, "init -unused -prefix lock:", command.ExitOK, "3 of 3 nodes vote now")
	c.check(t, shardDoctor, command.ExitWarnings, "only 1 of the 3 shards", "FromClient")
	_, err := c.newLocker(ctx, t, "").TryAcquire(ctx, "k")
	must(t, err)
	other := c.newLocker(ctx, t, "")
	c.check(t, "locks -json -", command.ExitOK, `"votes": 3`)

	must(t, c.admin[c.Members()[0]].FlushAll(ctx).Err())
	if _, err := other.TryAcquire(ctx, "k"); !errors.Is(err, redlock.ErrNoQuorum) {
		t.Errorf("after a flush: %v, want ErrNoQuorum", err)
	}
	waitForVoters(ctx, t, other, 0)
}

// This test is not parallel, because moving thousands of slots keeps the machine busy.
func TestRebalanceKeepsShardsApart(t *testing.T) {
	skipIfShort(t)
	redisproc.RequireStrict(t)
	ctx, cancel := context.WithTimeout(t.Context(), 3*testTimeout)
	defer cancel()
	c := startShards(ctx, t, redisproc.ClusterOptions{Shards: 4, Empty: 1, Replicas: -1, NodeTimeout: never})
	before := c.masters(ctx, t)
	manageCluster(ctx, t, "rebalance", c.Addrs()[0], "--cluster-use-empty-masters")
	if info := c.admin[before[0]].ClusterInfo(ctx).Val(); !strings.Contains(info, "cluster_size:4") {
		t.Errorf("want four shards:\n%s", info)
	}
	if !slices.Equal(c.masters(ctx, t), before) {
		t.Error("a slot has moved")
	}
}
