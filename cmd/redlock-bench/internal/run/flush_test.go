package run

import (
	"context"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/quorumlock/quorumlock/cmd/internal/cli"
	"github.com/quorumlock/quorumlock/cmd/redlock-bench/internal/cluster"
	"github.com/quorumlock/quorumlock/cmd/redlock-bench/internal/peer"
	"github.com/quorumlock/quorumlock/fence"
	"github.com/quorumlock/quorumlock/internal/harness/redisproc"
	"github.com/quorumlock/quorumlock/redlock"
)

// flushDrill returns the arguments of a drill in which all lockers compete for one key.
func flushDrill(args ...string) []string {
	return append([]string{"-nodes", "spawn:3", "-keys", "1", "-d", "1h"}, args...)
}

func TestDrillSurvivesFlushedMajority(t *testing.T) {
	if testing.Short() {
		t.Skip("slow")
	}
	t.Parallel()
	redisproc.Require(t)
	d, text := testDrill(t, flushDrill("-ttl", "1900ms", "-hold", "900ms", "-fault", "flush:n1+n2@300ms")...)
	r, err := d.run(stopAfter(t, &d, text, "the canary key is gone"))
	wantCleanDrill(t, r, err, text.String())
	for _, node := range []string{"n1", "n2"} {
		if !strings.Contains(text.String(), node+" quarantined until ") {
			t.Errorf("no quarantine of %s in the timeline:\n%s", node, text)
		}
	}
	for _, q := range r.Quarantines {
		if q.Cause != "data_loss" || q.Node == "n3" {
			t.Errorf("unexpected quarantine %+v", q)
		}
	}
	if len(r.Outcome.Recoveries) != 1 || r.Outcome.Recoveries[0].FirstGrantS == nil || r.Check.Advice != "" {
		t.Errorf("want a recovery and no advice:\n%s", text)
	}
}

// An overlapSpy calls onOverlap when a second worker starts to hold the shared key. The
// test's -hold keeps the first from releasing it.
type overlapSpy struct {
	peer.Locker
	holders   *atomic.Int32
	onOverlap func()
}

func (s overlapSpy) Acquire(ctx context.Context, key string) (peer.Lease, error) {
	lease, err := s.Locker.Acquire(ctx, key)
	if err == nil && key == "shared:0" {
		lease = spiedLease{lease.(peer.RenewableLease), s}
	}
	return lease, err
}

type spiedLease struct {
	peer.RenewableLease
	spy overlapSpy
}

// Fence is called once per lease, after the worker has recorded the grant.
func (l spiedLease) Fence() fence.Token {
	if l.spy.holders.Add(1) == 2 {
		l.spy.onOverlap()
	}
	return l.RenewableLease.Fence()
}

// runUntilOverlap runs d until a key has two holders, for at most a minute.
func runUntilOverlap(t *testing.T, d session) report {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	var holders atomic.Int32
	d.open = func(urls []string, cfg redlock.Config) (peer.Locker, error) {
		l, err := peer.Dial(urls, cfg)
		return overlapSpy{l, &holders, cancel}, err
	}
	r, err := d.run(ctx)
	if err != nil {
		t.Fatal(err)
	}
	return r
}

func TestDrillLeavesTimeForQuarantineAfterFlush(t *testing.T) {
	for flags, want := range map[string]time.Duration{"": 8 * time.Second, "-durable": 8 * time.Second, "-best-effort": 6 * time.Second} {
		s, err := parseDrill(strings.Fields("-fault flush:all@1s " + flags))
		if err != nil || s.length != want {
			t.Errorf("%q: got length %v, %v; want %v", flags, s.length, err, want)
		}
	}
}

func TestFlushRefusesNodesWithOtherKeys(t *testing.T) {
	redisproc.Require(t)
	d, _ := testDrill(t, "-nodes", "spawn:1", "-durable", "-d", "50ms", "-fault", "flush:1@0s")
	d.start = func(ctx context.Context, set cli.NodeSet, onDisk bool) (*cluster.Cluster, error) {
		c, err := cluster.Start(ctx, set, onDisk)
		if err == nil {
			redisproc.SetKey(t, c.Nodes[0].Admin.Client, "data", "v", 0)
		}
		return c, err
	}
	if _, err := d.run(t.Context()); err == nil || !strings.Contains(err.Error(), "n1 has keys that flush would delete") {
		t.Errorf("got error %v", err)
	}
}
