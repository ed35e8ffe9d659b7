package admin

import (
	"context"
	"encoding/json"
	"errors"
	"strings"
	"testing"
	"time"

	"github.com/quorumlock/quorumlock/cmd/internal/cli"
	"github.com/quorumlock/quorumlock/cmd/internal/cli/clitest"
	"github.com/quorumlock/quorumlock/internal/harness/redisproc"
	"github.com/quorumlock/quorumlock/internal/stored"
	"github.com/quorumlock/quorumlock/redlock"
	"github.com/quorumlock/quorumlock/redlock/jobs"
)

var evicting = []string{"--maxmemory", "100mb", "--maxmemory-policy", "volatile-lru"}

// checkLocksAndFree lists and frees the lock and the job of a Locker with Config.BestEffort.
func (d deployment) checkLocksAndFree() {
	ctx, l := d.Context(), d.dial(redlock.Config{BestEffort: true, Name: "worker"})
	check := func(want string, args ...string) {
		d.Helper()
		prog.Check(d.T, cli.ExitOK, want, append(args, "-best-effort", "-nodes", d.nodes, "-prefix", d.prefix)...)
	}
	check("nothing was written", "init")
	check("no locks", "locks")
	for _, flag := range []string{"-strict", "-best-effort=false"} {
		prog.Check(d.T, cli.ExitOK, "no locks", "locks", flag, "-nodes", d.nodes, "-prefix", d.prefix)
	}
	lease, err := l.Acquire(ctx, "k")
	d.must(lease, err)
	d.must(l.Inspect(ctx, "k")) // waits for every node
	check(quoteKey(d.prefix+"k")+" worker", "locks")
	check("freed on", "free", "-yes", "k")
	if err := lease.Extend(ctx, time.Hour); !errors.Is(err, redlock.ErrLost) {
		d.Errorf("%s: Extend after free: got %v, want ErrLost", d.nodes, err)
	}
	d.must(nil, jobs.Once(ctx, l, "job", time.Hour, func(context.Context, *redlock.Lease) error { return nil }))
	d.must(l.Inspect(ctx, "job"))
	check(quoteKey(d.prefix+"job:hold")+" worker", "locks")
	check("cleared on all nodes", "free", "-yes", "job")
	check("no locks", "locks")
}

func TestLocksAndFreeServeBestEffortOnUnidentifiedCache(t *testing.T) {
	t.Parallel()
	s := redisproc.StartForTest(t, redisproc.Options{Args: evicting})
	s.Do("acl", "setuser", "default", "-info", "-config")
	deployment{t, patientNodes("redis://" + s.Addr()), "app:"}.checkLocksAndFree()
}

func TestLocksAndFreeServeBestEffortOnGroups(t *testing.T) {
	if testing.Short() {
		t.Skip("slow")
	}
	t.Parallel()
	redisproc.Require(t)
	for _, d := range startGroups(t, redisproc.SentinelOptions{Replicas: -1, DownAfter: time.Hour, Args: evicting}, evicting...) {
		d.checkLocksAndFree()
	}
}

func TestInitWritesOnlyWithoutBestEffort(t *testing.T) {
	t.Parallel()
	clients, urls := redisproc.StartRedis(t)
	with := func(line string) []string { return append(strings.Fields(line), "-nodes", patientNodes(urls...)) }
	prog.Check(t, cli.ExitOK, "nothing was written", with("init -best-effort")...)
	prog.Check(t, cli.ExitOK, "nothing was written", with("init -best-effort -unused")...)
	prog.Check(t, cli.ExitUsage, "-best-effort and -strict cannot be combined", with("init -best-effort -strict")...)
	prog.Check(t, cli.ExitUsage, "-best-effort and -fenced cannot be combined", with("init -best-effort -fenced")...)
	prog.Check(t, cli.ExitUsage, "-best-effort and -durable cannot be combined", with("init -best-effort -durable")...)

	out, text, status := prog.Run(with("init -best-effort -json -")...)
	var r initResult
	if err := json.Unmarshal([]byte(out), &r); err != nil || status != cli.ExitOK || !r.Settings.BestEffort || r.Settings.Strict ||
		strings.Contains(out, "quorum_may_vote") || !strings.Contains(text, "nothing was written") {
		t.Errorf("status %d, %v:\n%s%s", status, err, text, out)
	}
	for i, c := range clients {
		if keys, err := c.Keys(t.Context(), "*").Result(); len(keys) > 0 || err != nil {
			t.Errorf("node %d has the keys %q, %v; want none", i+1, keys, err)
		}
		if info := c.Info(t.Context(), "persistence").Val(); !strings.Contains(info, "rdb_changes_since_last_save:0\r") {
			t.Errorf("node %d was written to:\n%s", i+1, info)
		}
	}

	prog.Check(t, cli.ExitOK, "written", with("init")...)
	clitest.CheckCopies(t, clients, stored.Marker, 3)
}
