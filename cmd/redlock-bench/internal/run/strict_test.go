package run

import (
	"context"
	"errors"
	"io"
	"reflect"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/quorumlock/quorumlock/cmd/redlock-bench/internal/cluster"
	"github.com/quorumlock/quorumlock/cmd/redlock-bench/internal/peer"
	"github.com/quorumlock/quorumlock/fence"
	"github.com/quorumlock/quorumlock/internal/cli"
	"github.com/quorumlock/quorumlock/internal/cli/clitest"
	"github.com/quorumlock/quorumlock/internal/harness/history"
	"github.com/quorumlock/quorumlock/internal/harness/redisproc"
	"github.com/quorumlock/quorumlock/redlock"
)

// flushDrill returns the arguments of a drill in which all lockers compete for one key.
func flushDrill(args ...string) []string {
	return append([]string{"-nodes", "spawn:3", "-durable", "-keys", "1", "-d", "1h"}, args...)
}

func TestStrictDrillSurvivesFlushedMajority(t *testing.T) {
	if testing.Short() {
		t.Skip("slow")
	}
	t.Parallel()
	clitest.RequireStrict(t)
	d, text := testDrill(t, flushDrill("-strict", "-ttl", "1900ms", "-hold", "900ms", "-fault", "flush:n1+n2@300ms")...)
	r, err := d.run(stopAfter(t, &d, text, "the canary key is gone"))
	wantCleanDrill(t, r, err, text.String())
	for _, node := range []string{"n1", "n2"} {
		if !strings.Contains(text.String(), node+" quarantined until ") {
			t.Errorf("no quarantine of %s in the timeline:\n%s", node, text)
		}
	}
	for _, q := range r.Quarantines {
		if q.BeganS > 0 && (q.Cause != "data_loss" || q.Node == "n3") {
			t.Errorf("unexpected quarantine %+v", q)
		}
	}
	if len(r.Outcome.Recoveries) != 1 || r.Outcome.Recoveries[0].FirstGrantS == nil || !r.Settings.Strict || r.Check.Advice != "" {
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

func TestFlushWithoutStrictFailsTheDrill(t *testing.T) {
	t.Parallel()
	redisproc.Require(t)
	d, text := testDrill(t, flushDrill("-ttl", "4m", "-hold", "2m", "-fault", "flush:all@200ms,flush:all@3s,flush:all@10s")...)
	r := runUntilOverlap(t, d)
	if r.Check.Overlaps == 0 || r.status(nil, true) != cli.ExitFailure || !strings.Contains(text.String(), "note: a flush deletes locks") ||
		strings.Contains(text.String(), "granted without a quorum") {
		t.Errorf("want two holders, advice, and no other violation:\n%s", text)
	}
}

func TestHarmlessFlushIsCleanButExplained(t *testing.T) {
	r := report{Faults: []reportAct{{Kind: "flush"}}}
	r.judge(history.Verdict{}, make([]cluster.NodeState, 3), nil)
	if !r.Check.Clean || !strings.Contains(r.Check.Advice, "no violation this time") || !strings.Contains(r.Check.Advice, "-strict") {
		t.Errorf("%+v", r.Check)
	}
}

func TestFlushRefusesNodesWithOtherKeys(t *testing.T) {
	redisproc.Require(t)
	d, _ := testDrill(t, "-nodes", "spawn:1", "-durable", "-d", "50ms", "-fault", "flush:1@0s")
	d.start = func(ctx context.Context, set cli.NodeSet, onDisk bool) (*cluster.Cluster, error) {
		c, err := cluster.Start(ctx, set, onDisk)
		if err == nil {
			clitest.SetKey(t, c.Nodes[0].Admin.Client, "data", "v", 0)
		}
		return c, err
	}
	if _, err := d.run(t.Context()); err == nil || !strings.Contains(err.Error(), "n1 has keys that flush would delete") {
		t.Errorf("got error %v", err)
	}
}

// Init would let these new servers vote at once.
func TestStrictRunWaitsForRemoteNodesAndDeletesMarkers(t *testing.T) {
	t.Parallel()
	clitest.RequireStrict(t)
	clients, urls := clitest.StartRedis(t)
	s, text := testSession(t, strings.Join(urls, ","), "-strict")
	ctx, cancel := context.WithTimeout(t.Context(), 30*time.Second)
	defer cancel()
	s.open = func(urls []string, cfg redlock.Config) (peer.Locker, error) {
		var marked atomic.Int32
		cfg.Trace = &redlock.Trace{Quarantined: func(redlock.QuarantineEvent) {
			if marked.Add(1) == 3 {
				cancel()
			}
		}}
		return patientLocker(urls, cfg)
	}
	_, err := s.run(ctx)
	if !errors.Is(err, context.Canceled) || !strings.Contains(text.String(), "waiting for a quorum: nodes cannot vote for 1m2s") {
		t.Errorf("got error %v, want an interrupt during the quarantine:\n%s", err, text)
	}
	for _, c := range clients {
		if keys := c.Keys(t.Context(), "*").Val(); len(keys) > 0 {
			t.Errorf("keys left: %q", keys)
		}
	}
}

func TestStrictRunFailsAtOnceOnIneligibleNodes(t *testing.T) {
	clitest.RequireStrict(t)
	clients, urls := clitest.StartRedis(t)
	clients[0].ConfigSet(t.Context(), "maxmemory", "1gb")
	clients[0].ConfigSet(t.Context(), "maxmemory-policy", "allkeys-lru")
	s, text := testSession(t, urls[0], "-strict")
	if _, err := s.run(t.Context()); err == nil || !strings.Contains(err.Error(), "noeviction") || strings.Contains(text.String(), "waiting") {
		t.Errorf("got error %v:\n%s", err, text)
	}
}

func TestTimelineShowsEachQuarantineOnce(t *testing.T) {
	epoch := time.Now()
	event := func(locker int, node string, cause redlock.QuarantineCause, atS time.Duration) quarantineEvent {
		return quarantineEvent{redlock.QuarantineEvent{Node: node, Cause: cause, For: 4 * time.Second}, locker, epoch.Add(atS * time.Second)}
	}
	tl := timeline{out: io.Discard, epoch: epoch, feed: &quarantineFeed{names: []string{"a", "b"}, events: []quarantineEvent{
		event(0, "a", "restart", -5), event(0, "b", "restart", -1),
		event(0, "a", "data_loss", 1), event(1, "a", "data_loss", 2), event(1, "a", "data_loss", 3), event(0, "a", "restart", 4),
	}}}
	tl.recordQuarantines()
	want := []reportQuarantine{
		{"n2", "restart", 0, 3, []int{0}}, {"n1", "data_loss", 1, 6, []int{0, 1}}, {"n1", "data_loss", 3, 7, []int{1}}, {"n1", "restart", 4, 8, []int{0}},
	}
	if !reflect.DeepEqual(tl.quarantines, want) {
		t.Errorf("got %+v, want %+v", tl.quarantines, want)
	}
}
