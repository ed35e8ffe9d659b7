package load

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/quorumlock/quorumlock/cmd/redlock-bench/internal/journal"
	"github.com/quorumlock/quorumlock/cmd/redlock-bench/internal/peer"
	"github.com/quorumlock/quorumlock/cmd/redlock-bench/internal/peer/peertest"
	"github.com/quorumlock/quorumlock/fence"
	"github.com/quorumlock/quorumlock/internal/harness/bubble"
	"github.com/quorumlock/quorumlock/internal/harness/history"
	"github.com/quorumlock/quorumlock/redlock"
)

// short returns a four-worker workload with the given total number of cycles.
func short(cycles int) Config {
	return Config{Workers: 4, Cycles: cycles, Try: true, Backoff: time.Millisecond, Keys: func(w int) []string { return NumberedKeys(fmt.Sprint(w), 2) }}
}

func TestPoolRunsConfiguredNumberOfCycles(t *testing.T) {
	for _, n := range []int{1, 3, 4, 101} {
		c := runLoad(t, t.Context(), short(n), &peertest.FakeLocker{})
		all, holds := Summarize(c.Between(0, Forever)), c.History().Holds
		if all.OK != int64(n) || len(holds) != n || all.Cycle.TotalCount() != int64(n) {
			t.Errorf("%d cycles, %d holds and %d latency samples, want %d", all.OK, len(holds), all.Cycle.TotalCount(), n)
		}
		for _, h := range holds {
			if h.Called < time.Second || h.Acquired < h.Called || h.Released < h.Acquired || h.Until < h.Released {
				t.Errorf("hold %+v", h)
			}
		}
	}
}

// Failed cycles are counted by kind and excluded from throughput and latency.
func TestFailuresAreClassified(t *testing.T) {
	node := fmt.Errorf("node timed out: %w", context.DeadlineExceeded)
	for want, err := range map[Result]error{
		Held: redlock.ErrHeld, NoQuorum: errors.Join(redlock.ErrNoQuorum, node), TooSlow: redlock.ErrTooSlow, Lost: redlock.ErrLost,
		Closed: redlock.ErrClosed, TimedOut: context.DeadlineExceeded, Other: errors.New("unexpected error"),
	} {
		c := runLoad(t, t.Context(), short(20), &peertest.FakeLocker{AcquireErr: func(n int64) error {
			if n%4 == 0 {
				return fmt.Errorf("acquire: %w", err)
			}
			return nil
		}})
		all, name := Summarize(c.Between(0, Forever)), FailureNames[want-Held]
		if all.OK != 15 || all.Failed != 5 || all.Failures[name] != 5 || all.Cycle.TotalCount() != 15 {
			t.Errorf("%v: %+v, want 15 ok and 5 %s", err, all, name)
		}
		if got := c.FirstErrors(); len(got) != 1 || got[name] != "acquire: "+err.Error() {
			t.Errorf("%v: first errors %q", err, got)
		}
	}
}

func TestFailedReleaseIsAFailedCycle(t *testing.T) {
	c := runLoad(t, t.Context(), short(10), &peertest.FakeLocker{ReleaseErr: redlock.ErrLost})
	if all := Summarize(c.Between(0, Forever)); all.OK != 0 || all.Failures["lost"] != 10 || len(c.History().Holds) != 10 {
		t.Errorf("%+v", all)
	}
}

// In the history, a renewed lease is valid until its last renewal expires, and
// a lost lease until the holder is notified.
func TestLeaseThatEndsWhileHeldIsLost(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		for _, renew := range []bool{false, true} {
			l := short(4)
			l.Hold, l.Renew = time.Hour, renew
			c := runLoad(t, t.Context(), l, &peertest.FakeLocker{Lifetime: time.Millisecond})
			if all := Summarize(c.Between(0, Forever)); all.OK != 0 || all.Failures["lost"] != 4 {
				t.Errorf("%+v", all)
			}
			for _, h := range c.History().Holds {
				if h.Lost == 0 || h.Until > h.Lost || renew && h.Until != 0 {
					t.Errorf("hold %+v", h)
				}
			}
		}
		l := short(4)
		l.Hold, l.Renew = time.Millisecond, true
		for _, h := range runLoad(t, t.Context(), l, &peertest.FakeLocker{}).History().Holds {
			if h.Lost != 0 || h.Until < h.Released {
				t.Errorf("hold %+v", h)
			}
		}
	})
}

func TestWaitIsBounded(t *testing.T) {
	l := short(4)
	l.Try, l.Wait = false, time.Millisecond
	c := runLoad(t, t.Context(), l, &peertest.FakeLocker{AcquireErr: func(int64) error { return redlock.ErrHeld }})
	if all := Summarize(c.Between(0, Forever)); all.Failures["timeout"] != 4 || all.Failed != 4 {
		t.Errorf("%+v", all)
	}
}

// Cycles that are waiting or holding when the workload stops count as
// interrupted, not failed. Their leases are released.
func TestCancelInterruptsCycles(t *testing.T) {
	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	l := &peertest.FakeLocker{OnBlocked: func(waiting int64) {
		if waiting == 3 { // the fourth worker holds the lock
			cancel()
		}
	}}
	c := runLoad(t, ctx, Config{Workers: 4, Hold: time.Hour, Keys: func(int) []string { return []string{"k"} }}, l)
	if all := Summarize(c.Between(0, Forever)); all.Interrupted != 4 || all.OK != 0 || all.Failed != 0 {
		t.Errorf("%+v", all)
	}
	if l.Held() > 0 || len(c.History().Holds) == 0 {
		t.Errorf("still held: %v; holds %v", l.Held(), c.History().Holds)
	}
}

// A slowLocker delays or blocks each Acquire, ignoring its context.
type slowLocker struct {
	delay   time.Duration
	unblock chan struct{} // if not nil, Acquire blocks until it is closed
}

func (l slowLocker) Acquire(context.Context, string) (peer.Lease, error) {
	if l.unblock != nil {
		<-l.unblock
		return nil, errors.New("too late")
	}
	time.Sleep(l.delay)
	return l, nil
}

func (slowLocker) Release(context.Context) error { return nil }
func (slowLocker) Close(context.Context) error   { return nil }

// Stop lets slow calls finish but does not wait forever for hung calls.
func TestStopAbandonsAndCountsHungCalls(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		unblock := make(chan struct{})
		l := Config{Workers: 4, Keys: DistinctKeys, Lockers: []peer.Locker{slowLocker{delay: 9 * time.Millisecond}, slowLocker{unblock: unblock}}}
		c := l.Start(t.Context(), time.Now())
		c.Sleep(905 * time.Millisecond)
		if calls := c.InFlight(); len(calls) != 4 {
			t.Errorf("got %d calls in flight, want 4", len(calls))
		}
		if hanging := c.Stop(time.Second); hanging != 2 {
			t.Errorf("got %d abandoned calls, want 2", hanging)
		}
		if all := Summarize(c.Between(0, Forever)); all.OK != 2*101 || all.Interrupted+all.Failed != 0 {
			t.Errorf("%+v", all)
		}
		close(unblock)
		synctest.Wait()
	})
}

func TestWorkerWritesWithFencingToken(t *testing.T) {
	store := journal.NewStore()
	l := &peertest.FakeLocker{NextFence: func(n int64) fence.Token { return fence.Token(1000 + n) }}
	one := Config{Workers: 1, Cycles: 3, Store: store, FirstID: 7, Keys: func(int) []string { return []string{"k"} }}
	runLoad(t, t.Context(), one, l)
	if accepted, misplaced := store.Judge(); accepted != 3 || len(misplaced) != 0 {
		t.Errorf("%d of 3 appends stored: %v", accepted, misplaced)
	}
	// Reusing the last fencing token makes the checker name the worker's last write.
	theirs := history.Append{Entry: history.Entry{Key: "k", Fence: 1003, Element: "theirs"}}
	store.Append(theirs, func() time.Duration { return Forever })
	if _, misplaced := store.Judge(); len(misplaced) != 1 || !strings.HasSuffix(misplaced[0].What, "lease 3 of holder 7") {
		t.Errorf("violations %v", misplaced)
	}
}

func TestDrainRemovesEachCycleOnce(t *testing.T) {
	c := Replay(Config{}, WorkerLog{Cycles: []Cycle{{Ended: 1}, {Ended: 2}, {Ended: 3}}})
	for _, step := range []struct {
		before time.Duration
		want   []time.Duration
	}{{2, []time.Duration{1}}, {2, nil}, {Forever, []time.Duration{2, 3}}} {
		var got []time.Duration
		c.Drain(step.before, func(_ int, x Cycle) { got = append(got, x.Ended) })
		if !slices.Equal(got, step.want) {
			t.Errorf("before %v: got %v, want %v", step.before, got, step.want)
		}
	}
}

func TestCountOnlyKeepsNoCycles(t *testing.T) {
	l := short(10)
	l.CountOnly = true
	c := runLoad(t, t.Context(), l, &peertest.FakeLocker{})
	if kept := len(c.History().Holds); kept != 0 || c.Count(OK) != 10 {
		t.Errorf("kept %d cycles and counted %d, want 0 and 10", kept, c.Count(OK))
	}
}

// runLoad runs l until it completes or ctx is canceled, and returns the stopped
// pool.
func runLoad(t *testing.T, ctx context.Context, l Config, locker peer.Locker) *Pool {
	t.Helper()
	l.Lockers = []peer.Locker{locker}
	c := l.Start(ctx, time.Now().Add(-time.Second))
	select {
	case <-c.Done():
	case <-ctx.Done():
	case <-time.After(30 * time.Second):
		t.Error("workload did not finish within 30s")
	}
	c.Stop(0)
	return c
}
