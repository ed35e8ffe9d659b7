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

	"github.com/quorumlock/quorumlock/internal/admin"
	"github.com/quorumlock/quorumlock/internal/cli"
	"github.com/quorumlock/quorumlock/internal/cli/clitest"
	"github.com/quorumlock/quorumlock/internal/harness/redisproc"
	"github.com/quorumlock/quorumlock/internal/keyname"
	"github.com/quorumlock/quorumlock/redlock"
	"github.com/quorumlock/quorumlock/redlock/jobs"
)

var commands = clitest.Program{Name: "redlock", Main: func(args []string, c cli.Console) int {
	doctor := admin.Doctor{Version: func() (string, any) { return "test", nil }}
	status, err := map[string]func([]string, cli.Console) (int, error){
		"doctor": doctor.Run, "init": admin.Init, "locks": admin.Locks, "free": admin.Free,
	}[args[0]](args[1:], c)
	if err != nil {
		fmt.Fprintln(c.Stderr, err)
		return cli.ExitUsage
	}
	return status
}}

// check runs a command on the shards. It checks the exit status, and that the output has
// all of want and no hash tag.
func (c shardedCluster) check(t *testing.T, command string, status int, want ...string) string {
	t.Helper()
	text := commands.Check(t, status, "", append(strings.Fields(command), "-nodes", c.url()+"&dial_timeout=1m")...)
	wantText(t, errors.New(text), want...)
	if strings.Contains(text, "{ql") {
		t.Errorf("%s shows a hash tag: %s", command, text)
	}
	return text
}

const shardDoctor = "doctor -strict -fenced -fair -node-timeout 2s -prefix lock:"

func testShardCommands(ctx context.Context, t *testing.T, c shardedCluster) {
	want := []string{"fine, 3 of 3", "cluster-require-full-coverage no", "application's keys"}
	for i, shard := range keyname.Shards {
		want = append(want, fmt.Sprintf("slot %d master %s", shard.Slot, c.Addrs()[i]))
	}
	c.check(t, shardDoctor, cli.ExitOK, want...)
	c.check(t, shardDoctor+" -json -", cli.ExitOK, `"slot": 3272`, `"master": "`, `"cluster_shards": 3`, `"full_coverage": "yes"`)
	c.check(t, "init -prefix lock:", cli.ExitOK, "slot-16381 kept now")

	l := c.newLocker(ctx, t, "web-1")
	leases, err := l.AcquireAll(ctx, []string{"cmd:a", "cmd:{b}"})
	must(t, err)
	shared, err := l.AcquireShared(ctx, "cmd:c")
	must(t, err)
	must(t, jobs.Once(ctx, l, "cmd:job", time.Hour, doNothing))
	waitInQueue(t, newLocker(t, shardConfig(), c.fromClient(t)...), "cmd:a")
	c.waitForKeys(ctx, t, "*cmd:a:queue*", "lock:TAGcmd:a:queue:{}")
	for _, flags := range []string{"", "-prefix lock:", "-match lock:cmd*", "-prefix lo -match ck?[b-d]md:*"} {
		if text := c.check(t, "locks "+flags, cli.ExitOK, "lock:cmd:a web-1", "'lock:cmd:{b}' web-1", "1 reader", "lock:cmd:job"); strings.Contains(text, "not shown") {
			t.Errorf("locks %s does not recognize some keys: %s", flags, text)
		}
	}
	if text := c.check(t, "locks -match lock:cmd:a -json -", cli.ExitOK, `"waiters": [ { "shared": false, "votes": 3 } ]`); strings.Contains(text, "cmd:c") {
		t.Errorf("locks lists a key that does not match: %s", text)
	}

	c.check(t, "free -yes -prefix lock: md:c", cli.ExitFailure, "lock:cmd:c", "key not found")
	c.check(t, "free -yes lock:absent", cli.ExitFailure, "not held")
	c.check(t, "free -yes other:k", cli.ExitFailure, "NOPERM")
	for _, args := range []string{"-prefix lock: cmd:a", "lock:cmd:{b}", "-prefix lock: lock:cmd:c"} {
		c.check(t, "free -yes "+args, cli.ExitOK, "freed on 3 of 3")
	}
	leases[shared.Key()] = shared
	for _, lease := range leases {
		if err := lease.Extend(ctx, time.Second); !errors.Is(err, redlock.ErrLost) {
			t.Errorf("%s after free: %v, want ErrLost", lease.Key(), err)
		}
	}
	c.check(t, "free -yes lock:cmd:job", cli.ExitOK, "cleared on all nodes")
	must(t, jobs.Once(ctx, c.newLocker(ctx, t, ""), "cmd:job", time.Hour, doNothing))
}

// manageCluster runs redis-cli --cluster.
func manageCluster(ctx context.Context, t *testing.T, args ...string) {
	t.Helper()
	out, err := exec.CommandContext(ctx, "redis-cli", append([]string{"--cluster"}, args...)...).CombinedOutput()
	if errors.Is(err, exec.ErrNotFound) {
		t.Skip("needs redis-cli")
	}
	if err != nil {
		t.Fatalf("redis-cli: %v\n%s", err, out)
	}
}

// The slot is moved back as docs/servers.md describes.
func TestDoctorNamesSlotToMove(t *testing.T) {
	ctx := scenario(t)
	c := startShards(ctx, t, redisproc.ClusterOptions{Replicas: -1, NodeTimeout: 15 * time.Second, Args: partialCoverage})
	c.check(t, "init -prefix lock:", cli.ExitOK, "3 of 3 nodes vote now")
	if text := c.check(t, shardDoctor, cli.ExitOK); strings.Contains(text, "coverage") {
		t.Errorf("doctor recommends the current setting: %s", text)
	}
	first, second := c.Members()[0], c.Members()[1]
	must(t, c.MoveSlot(ctx, keyname.Shards[0].Tag, second))
	c.check(t, shardDoctor, cli.ExitProblems, "share the master "+second.Addr(), "move slot 3272", "2 of 3")
	l := newLocker(t, shardConfig(), c.fromClient(t)...)
	lease, err := l.Acquire(ctx, "k")
	must(t, err)
	lease.KeepAlive()

	must(t, c.admin[first].Do(ctx, "cluster", "setslot", 3272, "importing", c.admin[second].ClusterMyID(ctx).Val()).Err())
	must(t, c.admin[second].Do(ctx, "cluster", "setslot", 3272, "migrating", c.admin[first].ClusterMyID(ctx).Val()).Err())
	lockOnce(ctx, t, l)
	manageCluster(ctx, t, "fix", second.Addr())
	c.masters(ctx, t) // waits until the members agree
	if text := c.check(t, shardDoctor, cli.ExitProblems, "slot 3272 master "+first.Addr()); strings.Contains(text, "share the") {
		t.Error(text)
	}
	must(t, lease.Release(ctx))
}

func TestShardsOnOneMasterLockAndNameFromClient(t *testing.T) {
	ctx := scenario(t)
	c := startShards(ctx, t, redisproc.ClusterOptions{Shards: 1, NodeTimeout: 15 * time.Second})
	c.check(t, "init -prefix lock:", cli.ExitOK, "3 of 3 nodes vote now")
	c.check(t, shardDoctor, cli.ExitWarnings, "only 1 of the 3 shards", "FromClient")
	_, err := c.newLocker(ctx, t, "").TryAcquire(ctx, "k")
	must(t, err)
	other := c.newLocker(ctx, t, "")
	c.check(t, "locks -json -", cli.ExitOK, `"votes": 3`)

	must(t, c.admin[c.Members()[0]].FlushAll(ctx).Err())
	if _, err := other.TryAcquire(ctx, "k"); !errors.Is(err, redlock.ErrNoQuorum) {
		t.Errorf("after a flush: %v, want ErrNoQuorum", err)
	}
	waitForVoters(ctx, t, other, 0)
}

// This test is not parallel, because moving thousands of slots keeps the machine busy.
func TestRebalanceKeepsShardsApart(t *testing.T) {
	skipIfShort(t)
	requireStrict(t)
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
