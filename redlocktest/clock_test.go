package redlocktest_test

import (
	"errors"
	"testing"
	"testing/synctest"
	"time"

	"github.com/quorumlock/quorumlock/clock"
	"github.com/quorumlock/quorumlock/internal/harness/bubble"
	"github.com/quorumlock/quorumlock/redlock"
	"github.com/quorumlock/quorumlock/redlock/node"
	"github.com/quorumlock/quorumlock/redlocktest"
)

// forEachClock runs test in a bubble with each kind of clock that a user's test may pass.
func forEachClock(t *testing.T, test func(*testing.T, *clock.Skewed)) {
	stepped := func(by time.Duration) *clock.Skewed {
		c := clock.NewSkewed(1)
		c.Step(by)
		return c
	}
	for name, newClock := range map[string]func() *clock.Skewed{
		"accurate":       func() *clock.Skewed { return stepped(0) },
		"past":           func() *clock.Skewed { return stepped(-1000 * time.Hour) },
		"future":         func() *clock.Skewed { return stepped(1000 * time.Hour) },
		"slow":           func() *clock.Skewed { return clock.NewSkewed(0.5) },
		"fast":           func() *clock.Skewed { return clock.NewSkewed(3) },
		"standing still": func() *clock.Skewed { return clock.NewSkewedOn(func() time.Time { return time.Time{} }, 1) },
	} {
		t.Run(name, func(t *testing.T) { bubble.Test(t, func(t *testing.T) { test(t, newClock()) }) })
	}
}

// wantQuarantine requires that locker cannot acquire a lock, because its only node is quarantined.
func wantQuarantine(t *testing.T, locker *redlock.Locker, cause redlock.QuarantineCause) {
	t.Helper()
	if _, err := locker.TryAcquire(t.Context(), "k"); !errors.Is(err, redlock.ErrNoQuorum) {
		t.Errorf("TryAcquire: got %v, want ErrNoQuorum", err)
	}
	time.Sleep(time.Second) // lets closed connections reopen
	if report, err := locker.Audit(t.Context()); err != nil || report.Nodes[0].QuarantineCause != cause {
		t.Errorf("Audit = %+v, %v; want the cause %s", report, err, cause)
	}
}

func TestNodesVoteWithAnyClock(t *testing.T) {
	forEachClock(t, func(t *testing.T, c *clock.Skewed) {
		all := redlocktest.NewNodes(4)
		nodes := all[:3]
		cfg := redlock.Config{Clock: c, Fenced: true, Trace: &redlock.Trace{
			Quarantined: func(e redlock.QuarantineEvent) { t.Errorf("got a quarantine: %+v", e) },
		}}
		locker := nodes.Locker(t, cfg)
		wantVoters(t, locker, 3)
		for _, change := range []func(){
			func() { time.Sleep(time.Minute) },
			func() { c.Step(time.Hour) },
			func() { c.Step(-2 * time.Hour) },
			func() { c.Suspend(time.Hour) },
			func() { wantVoters(t, all.Locker(t, cfg), 4) }, // rewrites the markers
		} {
			change()
			wantVoters(t, locker, 3)
			wantVoters(t, nodes.Locker(t, cfg), 3)
		}
	})
}

func TestNodeVotesIfClockIsSetBackWhileConnecting(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		nodes, c := redlocktest.NewNodes(1), clock.NewSkewed(1)
		nodes[0].Slow(10 * time.Millisecond)
		locker := nodes.Locker(t, redlock.Config{Clock: c})
		synctest.Wait()
		c.Step(-time.Hour)
		wantVoters(t, locker, 1)
	})
}

func TestEveryLockerSeesStepClock(t *testing.T) {
	forEachClock(t, func(t *testing.T, c *clock.Skewed) {
		nodes := redlocktest.NewNodes(1)
		own, plain := nodes.Locker(t, redlock.Config{Clock: c}), nodes.Locker(t, redlock.Config{})
		time.Sleep(time.Minute)
		wantVoters(t, own, 1)
		wantVoters(t, plain, 1)
		nodes[0].StepClock(2 * time.Second)
		for _, locker := range []*redlock.Locker{own, plain, nodes.Locker(t, redlock.Config{Clock: c}), nodes.Locker(t, redlock.Config{})} {
			wantQuarantine(t, locker, node.CauseClockJump)
		}
	})
}

// The difference that the clocks have built up must not count as the new marker's age.
func TestFlushStartsFullQuarantineWithAnyClock(t *testing.T) {
	forEachClock(t, func(t *testing.T, c *clock.Skewed) {
		nodes := redlocktest.NewNodes(1)
		locker := nodes.Locker(t, redlock.Config{Clock: c})
		time.Sleep(time.Minute)
		nodes[0].Flush()
		flushed := c.Now()
		wantQuarantine(t, locker, node.CauseDataLoss)
		if c.Now() == flushed {
			return // the quarantine never ends
		}
		if err := locker.Ready(t.Context()); err != nil {
			t.Fatal(err)
		}
		if waited := c.Now().Lower(flushed); waited < 32*time.Second || waited > 34*time.Second {
			t.Errorf("the quarantine lasted %v, want 32s", waited)
		}
		wantVoters(t, locker, 1)
	})
}

func TestStrictQuarantinesNodeAheadOfClock(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		nodes, behind := redlocktest.NewNodes(1), clock.NewSkewed(1)
		behind.Step(-2 * time.Second)
		wantVoters(t, nodes.Locker(t, redlock.Config{Clock: behind}), 1)
		wantQuarantine(t, nodes.Locker(t, redlock.Config{Clock: behind, Strict: true}), node.CauseClockJump)
	})
}
