package run

import (
	"context"
	"fmt"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/quorumlock/quorumlock/cmd/internal/cli"
	"github.com/quorumlock/quorumlock/cmd/redlock-bench/internal/load"
	"github.com/quorumlock/quorumlock/cmd/redlock-bench/internal/peer"
	"github.com/quorumlock/quorumlock/cmd/redlock-bench/internal/peer/peertest"
	"github.com/quorumlock/quorumlock/fence"
	"github.com/quorumlock/quorumlock/internal/harness/bubble"
	"github.com/quorumlock/quorumlock/internal/harness/nodes"
	"github.com/quorumlock/quorumlock/internal/harness/redisproc"
	"github.com/quorumlock/quorumlock/redlock"
)

// runCompetition runs s until each of its three competitors has had 30 leases, however long that takes.
func runCompetition(t *testing.T, s session) report {
	t.Helper()
	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	var satisfied atomic.Int32
	open := s.open
	s.competeFor = time.Minute
	s.open = func(urls []string, cfg redlock.Config) (peer.Locker, error) {
		l, err := open(urls, cfg)
		var leases atomic.Int32
		return competitorSpy{l, func() {
			if leases.Add(1) == 30 && satisfied.Add(1) == competitionLockers {
				cancel()
			}
		}}, err
	}
	r, err := s.run(ctx)
	if err != nil {
		t.Fatal(err)
	}
	return r
}

type competitorSpy struct {
	peer.Locker
	onLease func()
}

func (s competitorSpy) TryAcquire(ctx context.Context, key string) (peer.Lease, error) {
	lease, err := s.Locker.(peer.Trier).TryAcquire(ctx, key)
	if err == nil && strings.HasPrefix(key, "clients:") {
		s.onLease()
	}
	return lease, err
}

func TestCompetitionKeepsCountsAndLeavesNoKey(t *testing.T) {
	clients, urls := redisproc.StartRedis(t)
	s, text := testSession(t, strings.Join(urls, ","), "-fair", "-fenced", "-durable")
	r := runCompetition(t, s)
	want := fmt.Sprintf("no lock left on 3 of 3 nodes\n  3 clients then competed for %d leases, and excluded each other\n", r.Competition.Holds)
	if !r.Check.Clean || r.Competition.Holds < 90 || !strings.Contains(text.String(), want) {
		t.Errorf("want a clean competition:\n%s", text)
	}
	if r.Check.Holds != 160 || r.Check.Fenced != 160 || len(r.Phases) != 2 {
		t.Errorf("the competition changed the phases' counts:\n%s", text)
	}
	for _, c := range clients {
		if keys := c.Keys(t.Context(), "*").Val(); len(keys) > 0 {
			t.Errorf("keys left: %q", keys)
		}
	}
}

// Each locker is sound by itself, but takes a different node for a quorum.
func TestTwoClientsAtOnceFailTheRun(t *testing.T) {
	s, text := testSession(t, "embedded:3", "-best-effort")
	opened := 0
	s.open = func(urls []string, cfg redlock.Config) (peer.Locker, error) {
		opened++
		return patientLocker([]string{urls[opened%3]}, cfg)
	}
	r := runCompetition(t, s)
	if r.status(nil, false) != cli.ExitFailure || r.Competition.Overlaps == 0 || r.Check.Overlaps != 0 {
		t.Errorf("check %+v, competition %+v", r.Check, r.Competition)
	}
	wantText(t, text.String(), "FAULT: two holders at once", "no key had two holders")
	wantText(t, text.String(), "does not explain the two holders", "excluded each other")
}

func TestFencingTokensOutOfOrderBetweenClientsFailTheRun(t *testing.T) {
	s, text := testSession(t, "embedded:1", "-fenced")
	all := &peertest.FakeLocker{NextFence: func(n int64) fence.Token { return fence.Token(min(n, 170)) }}
	s.open = func([]string, redlock.Config) (peer.Locker, error) { return all, nil }
	if r := runCompetition(t, s); r.Check.Clean || r.Competition.FenceFaults == 0 || r.Check.FenceFaults != 0 {
		t.Errorf("check %+v, competition %+v", r.Check, r.Competition)
	}
	wantText(t, text.String(), "FAULT: duplicate fencing token", "fencing tokens increased")
}

// Without NX, SET with GET still reports the holder, but leaves the loser's token behind.
func TestCompetitorsLeakFailsTheRunOnlyOnMajority(t *testing.T) {
	clients, urls := redisproc.StartRedis(t)
	for _, copies := range []int{1, 2} {
		s, text := testSession(t, strings.Join(urls, ","), "-durable")
		all := &peertest.FakeLocker{}
		s.open = func(_ []string, cfg redlock.Config) (peer.Locker, error) {
			all.OnRelease = func(ctx context.Context, key string) {
				for _, c := range clients[:copies] {
					if key == "clients:0" {
						c.Set(ctx, cfg.KeyPrefix+key, "token", time.Hour)
					}
				}
			}
			return all, nil
		}
		r, wantClean := runCompetition(t, s), copies == 1
		if r.Check.Clean != wantClean || strings.Contains(text.String(), "no lock left") != wantClean {
			t.Errorf("%d copies:\n%s", copies, text)
		}
		if keys := clients[0].Keys(t.Context(), "*").Val(); len(keys) > 0 {
			t.Errorf("keys left: %q", keys)
		}
	}
}

func TestCompetitionNamesNodeThatItCannotClean(t *testing.T) {
	clients, urls := redisproc.StartRedis(t)
	s, text := testSession(t, strings.Join(urls, ","), "-fenced", "-durable")
	opened := 0
	s.open = func(urls []string, cfg redlock.Config) (peer.Locker, error) {
		opened++
		if opened == 2 {
			if n := clients[1].DBSize(t.Context()).Val(); n > 1 {
				t.Errorf("%d keys remain besides the marker, whose deletion a node could now block", n-1)
			}
			clients[0].ConfigSet(t.Context(), "maxclients", "1")
		}
		return patientLocker(urls, cfg)
	}
	runCompetition(t, s)
	wantText(t, text.String(), "cleanup failed: keys may be left on "+urls[0], "FAILED")
}

func TestCompetitionNeedsNoCleanupOnNodeThatRejectsWrites(t *testing.T) {
	clients, urls := redisproc.StartRedis(t)
	if err := clients[0].ConfigSet(t.Context(), "min-replicas-to-write", "1").Err(); err != nil {
		t.Fatal(err)
	}
	s, text := testSession(t, strings.Join(urls, ","), "-fenced", "-durable")
	runCompetition(t, s)
	wantText(t, text.String(), "clean", "cleanup failed")
}

func wantText(t *testing.T, text, present, absent string) {
	t.Helper()
	if !strings.Contains(text, present) || strings.Contains(text, absent) {
		t.Errorf("want %q but not %q in:\n%s", present, absent, text)
	}
}

func TestLoneCompetitorLeavesExclusionUntested(t *testing.T) {
	s, text := testSession(t, "embedded:1")
	s.competeFor = 100 * time.Millisecond
	opened := 0
	s.open = func(urls []string, cfg redlock.Config) (peer.Locker, error) {
		opened++
		if opened > 2 {
			return &peertest.FakeLocker{AcquireErr: func(int64) error { return redlock.ErrNoQuorum }}, nil
		}
		return patientLocker(urls, cfg)
	}
	r, err := s.run(t.Context())
	wantClean(t, r, err, text.String(), 80)
	wantText(t, text.String(), "exclusion between clients was not tested", "competed")
}

func TestLeakThatExpiresDuringCompetitionFailsTheRun(t *testing.T) {
	s, text := testSession(t, "embedded:1")
	opened := 0
	s.open = func(urls []string, cfg redlock.Config) (peer.Locker, error) {
		client := nodes.Client(strings.TrimPrefix(urls[0], "redis://"))
		defer client.Close()
		opened++
		if opened == 1 {
			client.Set(t.Context(), cfg.KeyPrefix+"leak", "token", cfg.TTL/2)
		} else {
			client.Del(t.Context(), cfg.KeyPrefix+"leak")
		}
		return patientLocker(urls, cfg)
	}
	if r := runCompetition(t, s); r.Check.Left != 1 || opened == 1 {
		t.Errorf("want one leak after opening %d lockers:\n%s", opened, text)
	}
}

func TestCompetitorsMeetWithinWorkersAndRate(t *testing.T) {
	for _, test := range []struct{ workers, rate, wantWorkers int }{{1, 1, 2}, {2, 100, 2}, {5, 10, 5}, {64, 1, 12}, {64, 1000, 12}} {
		bubble.Test(t, func(t *testing.T) {
			l := settings{workers: test.workers, rate: test.rate, ttl: 10 * time.Second}.competition(0)
			all := &peertest.FakeLocker{}
			l.Lockers = []peer.Locker{all, all}
			pool := l.Start(t.Context(), time.Now().Add(-time.Second))
			pool.Sleep(competitionTime - 1)
			pool.Stop(time.Second)
			attempts := pool.Count(load.OK) + pool.Count(load.Held) + pool.Count(load.Interrupted)
			if rivals := countCompetingLockers(pool); rivals != 2 || l.Workers != test.wantWorkers || int(attempts) > max(2, test.rate) {
				t.Errorf("%+v: %d clients met, with %d workers and %d attempts", test, rivals, l.Workers, attempts)
			}
		})
	}
}
