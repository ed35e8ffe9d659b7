package redlocktest_test

import (
	"errors"
	"runtime"
	"strings"
	"testing"
	"time"

	"github.com/quorumlock/quorumlock/internal/harness/bubble"
	"github.com/quorumlock/quorumlock/redlock"
	"github.com/quorumlock/quorumlock/redlocktest"
)

// The examples need a *testing.T, so they run as subtests.
func TestExamplesPass(tt *testing.T) {
	for name, example := range map[string]func(){"New": ExampleNew, "Nodes": ExampleNodes, "Flush": ExampleNode_Flush} {
		tt.Run(name, func(tt *testing.T) {
			t = tt
			example()
		})
	}
}

func TestLockerWorksWithoutSynctest(t *testing.T) {
	locker := redlocktest.NewNodes(3).Locker(t, redlock.Config{TTL: 30 * time.Second, NodeTimeout: 7 * time.Second})
	lease, err := locker.TryAcquire(t.Context(), "stock:42")
	if err != nil {
		t.Fatal(err)
	}
	if left := time.Until(lease.Until()); left < time.Second || left > time.Minute {
		t.Errorf("lease expires in %v by the wall clock, want 1s to 1m", left)
	}
	if err := lease.Release(t.Context()); err != nil {
		t.Error(err)
	}
	if report, err := locker.Audit(t.Context()); err != nil || report.Voters != 3 {
		t.Errorf("Audit = %+v, %v; want 3 voters", report, err)
	}
}

func TestLockersOnTheSameNodesExcludeEachOther(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		nodes := redlocktest.NewNodes(3)
		mine, theirs := nodes.Locker(t, redlock.Config{}), nodes.Locker(t, redlock.Config{})
		lease, err := mine.TryAcquire(t.Context(), "k")
		if err != nil {
			t.Fatal(err)
		}
		if _, err := theirs.TryAcquire(t.Context(), "k"); !errors.Is(err, redlock.ErrHeld) {
			t.Errorf("TryAcquire of a held lock: got %v, want ErrHeld", err)
		}
		nodes.Lose("k")
		if _, err := theirs.TryAcquire(t.Context(), "k"); err != nil {
			t.Errorf("TryAcquire after Lose: got %v, want nil", err)
		}
		if err := lease.Extend(t.Context(), time.Second); !errors.Is(err, redlock.ErrLost) {
			t.Errorf("Extend after Lose: got %v, want ErrLost", err)
		}
	})
}

func TestTryAcquireWithNodeFaults(t *testing.T) {
	type step = func(redlocktest.Nodes)
	on := func(f func(*redlocktest.Node), which ...int) step {
		return func(n redlocktest.Nodes) {
			for _, i := range which {
				f(n[i])
			}
		}
	}
	down, up, wipe := (*redlocktest.Node).Down, (*redlocktest.Node).Up, (*redlocktest.Node).Wipe
	slow := func(n *redlocktest.Node) { n.Slow(time.Second) }
	wait := func(d time.Duration) step { return func(redlocktest.Nodes) { time.Sleep(d) } }
	for _, test := range []struct {
		name  string
		cfg   redlock.Config
		steps []step
		want  error
	}{
		{"one is down", redlock.Config{}, []step{on(down, 1)}, nil},
		{"two are down", redlock.Config{}, []step{on(down, 0, 1)}, redlock.ErrNoQuorum},
		{"two have recovered", redlock.Config{}, []step{on(down, 0, 1), wait(time.Second), on(up, 0, 1), wait(time.Second)}, nil},
		{"one is slow", redlock.Config{}, []step{on(slow, 1)}, nil},
		{"two are slow", redlock.Config{}, []step{on(slow, 0, 1)}, redlock.ErrNoQuorum},
		{"two are wiped", redlock.Config{}, []step{on(wipe, 0, 1), wait(time.Second)}, redlock.ErrNoQuorum},
		{"quarantine has ended", redlock.Config{}, []step{on(wipe, 0, 1), wait(time.Minute)}, nil},
		{"two durable nodes are wiped", redlock.Config{DurableNodes: true}, []step{on(wipe, 0, 1), wait(time.Second)}, redlock.ErrNoQuorum},
		{"BestEffort skips quarantine", redlock.Config{BestEffort: true}, []step{on(wipe, 0, 1), wait(time.Second)}, nil},
	} {
		t.Run(test.name, func(t *testing.T) {
			bubble.Test(t, func(t *testing.T) {
				nodes := redlocktest.NewNodes(3)
				locker := nodes.Locker(t, test.cfg)
				if _, err := locker.TryAcquire(t.Context(), "before"); err != nil {
					t.Fatal(err)
				}
				for _, step := range test.steps {
					step(nodes)
				}
				if _, err := locker.TryAcquire(t.Context(), "k"); !errors.Is(err, test.want) {
					t.Errorf("TryAcquire: got %v, want %v", err, test.want)
				}
			})
		})
	}
}

// fatalRecorder records the error passed to Fatal instead of failing the test.
type fatalRecorder struct {
	testing.TB
	why string
}

func (r *fatalRecorder) Fatal(args ...any) {
	r.why = args[0].(error).Error()
	runtime.Goexit()
}

func TestLockerFailsTestOnInvalidConfig(t *testing.T) {
	for _, test := range []struct {
		nodes int
		cfg   redlock.Config
		want  string
	}{
		{0, redlock.Config{}, "there are no nodes"},
		{-1, redlock.Config{}, "there are no nodes"},
		{16, redlock.Config{}, "too many nodes (16)"},
		{3, redlock.Config{TTL: -1}, "Config.TTL"},
	} {
		r, over := &fatalRecorder{TB: t}, make(chan struct{})
		go func() {
			defer close(over)
			redlocktest.NewNodes(test.nodes).Locker(r, test.cfg)
		}()
		<-over
		if !strings.Contains(r.why, test.want) {
			t.Errorf("%d nodes, %+v: got %q, want %q", test.nodes, test.cfg, r.why, test.want)
		}
	}
}
