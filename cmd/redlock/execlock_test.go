package main

import (
	"context"
	"errors"
	"io"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/quorumlock/quorumlock/clock"
	"github.com/quorumlock/quorumlock/internal/harness/bubble"
	"github.com/quorumlock/quorumlock/internal/harness/nodetest"
	"github.com/quorumlock/quorumlock/redlock"
	"github.com/quorumlock/quorumlock/redlock/jobs"
	"github.com/quorumlock/quorumlock/redlock/node"
	"github.com/quorumlock/quorumlock/redlocktest"
)

func succeed(context.Context, *redlock.Lease) error { return nil }

// A pausingWriter calls itself for each write.
type pausingWriter func()

func (w pausingWriter) Write(p []byte) (int, error) { w(); return len(p), nil }

// heldKey returns one node's Lockers for two hosts, and the second host's lease on "k".
func heldKey(t *testing.T) (node *redlocktest.Node, mine, other *redlock.Locker, lease *redlock.Lease) {
	t.Helper()
	nodes := redlocktest.NewNodes(1)
	mine, other = nodes.Locker(t, redlock.Config{}), nodes.Locker(t, redlock.Config{})
	lease, err := other.TryAcquire(t.Context(), "k")
	if err != nil {
		t.Fatal(err)
	}
	return nodes[0], mine, other, lease
}

func TestPausedExecSkipsJobThatRanMeanwhile(t *testing.T) {
	for _, s := range []execSettings{{atLeast: time.Second}, {every: time.Second}} {
		bubble.Test(t, func(t *testing.T) {
			s.key, s.wait, s.verbose = "k", time.Hour, true
			_, mine, other, lease := heldKey(t)
			pause := pausingWriter(func() {
				time.Sleep(time.Second)
				lease.Release(t.Context())
				if err := s.runInMode(t.Context(), other, succeed); err != nil {
					t.Error(err)
				}
				time.Sleep(time.Minute)
			})
			if err := s.runLocked(t.Context(), mine, pause, succeed); !s.isTickTaken(err) {
				t.Errorf("-at-least %v, -every %v: got %v, want the job to be skipped", s.atLeast, s.every, err)
			}
		})
	}
}

func TestPausedExecStartsAtMostOneSecondLate(t *testing.T) {
	for _, s := range []execSettings{{}, {atLeast: time.Minute}, {every: time.Minute}, {shared: true}} {
		s.key, s.wait, s.verbose = "k", 3*time.Second, true
		for when, lateStatus := range map[string]int{"in the first try": exitNoQuorum, "between tries": exitHeld, "in a retry": exitNoQuorum} {
			for pause, inTime := range map[time.Duration]bool{3900 * time.Millisecond: true, 4100 * time.Millisecond: false} {
				bubble.Test(t, func(t *testing.T) {
					ran, err := runWithPause(t, s, when, pause)
					if ran != inTime || (err == nil) != inTime || !inTime && exitStatus(err) != lateStatus {
						t.Errorf("%+v, paused %s for %v: ran = %t, and got %v", s, when, pause, ran, err)
					}
				})
			}
		}
	}
}

// runWithPause calls runLocked on a machine that is suspended between two tries, or else just after
// a try has got the lock.
func runWithPause(t *testing.T, s execSettings, when string, pause time.Duration) (ran bool, err error) {
	nodes, machine := redlocktest.NewNodes(1), clock.NewSkewed(1)
	lease, err := nodes.Locker(t, redlock.Config{BestEffort: true}).TryAcquire(t.Context(), s.key)
	if err != nil {
		t.Fatal(err)
	}
	if when == "in the first try" {
		lease.Release(t.Context())
	}
	trace := &redlock.Trace{Acquired: func(e redlock.AcquireEvent) {
		if when != "between tries" && e.Key == s.key && e.Err == nil {
			machine.Suspend(pause)
		}
	}}
	stderr := pausingWriter(func() {
		lease.Release(t.Context())
		if when == "between tries" {
			machine.Suspend(pause)
		}
	})
	mine := nodes.Locker(t, redlock.Config{BestEffort: true, Fair: s.shared, Clock: machine, Trace: trace})
	err = s.runLocked(t.Context(), mine, stderr, func(context.Context, *redlock.Lease) error {
		ran = true
		return nil
	})
	return ran, err
}

// Each read and write of a job's record waits for the slow node.
func TestSlowNodeDoesNotMakeExecTooLate(t *testing.T) {
	for _, s := range []execSettings{{atLeast: time.Minute}, {every: time.Minute}} {
		for wait, held := range map[time.Duration]time.Duration{100 * time.Millisecond: 0, 10 * time.Second: 9 * time.Second} {
			bubble.Test(t, func(t *testing.T) {
				s.key, s.wait = "k", wait
				nodes, begun := redlocktest.NewNodes(3), time.Now()
				mine := nodes.Locker(t, redlock.Config{NodeTimeout: time.Second})
				lease, err := nodes.Locker(t, redlock.Config{TTL: 20 * time.Second}).TryAcquire(t.Context(), "k")
				if err != nil {
					t.Fatal(err)
				}
				nodes[0].Slow(800 * time.Millisecond)
				defer time.AfterFunc(held+time.Millisecond, func() { lease.Release(t.Context()) }).Stop()
				err = s.runLocked(t.Context(), mine, io.Discard, func(context.Context, *redlock.Lease) error {
					if late := time.Since(begun) - wait; s.every > 0 && late <= time.Second {
						t.Errorf("-wait %v: the slow node made it only %v late", wait, late)
					}
					return nil
				})
				if err != nil {
					t.Errorf("-at-least %v, -wait %v: %v", s.atLeast, wait, err)
				}
			})
		}
	}
}

func TestExecWaitsForEarlierTicksRun(t *testing.T) {
	for wait, want := range map[time.Duration]error{time.Second: jobs.ErrSkipped, 3 * time.Second: nil} {
		bubble.Test(t, func(t *testing.T) {
			_, mine, _, lease := heldKey(t)
			defer time.AfterFunc(2*time.Second, func() { lease.Release(t.Context()) }).Stop()
			s := execSettings{key: "k", atLeast: time.Minute, wait: wait}
			if err := s.runLocked(t.Context(), mine, io.Discard, succeed); !errors.Is(err, want) {
				t.Errorf("-wait %v: got %v, want %v", wait, err, want)
			}
		})
	}
}

func TestExecGetsLockThatIsFreedAtEndOfWait(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		_, mine, _, lease := heldKey(t)
		time.AfterFunc(time.Minute-time.Microsecond, func() { lease.Release(t.Context()) })
		if err := (execSettings{key: "k", wait: time.Minute}).runLocked(t.Context(), mine, io.Discard, succeed); err != nil {
			t.Error(err)
		}
	})
}

func TestExecReportsHolderIfWaitEndsDuringRoundTrip(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		node, mine, _, _ := heldKey(t)
		s := execSettings{key: "k", wait: 10 * time.Millisecond, verbose: true}
		slowDown := pausingWriter(func() { node.Slow(20 * time.Millisecond) })
		if err := s.runLocked(t.Context(), mine, slowDown, succeed); exitStatus(err) != exitHeld {
			t.Errorf("got %v, want the status for a held lock", err)
		}
	})
}

// A lateNode takes half a second to connect.
type lateNode struct{ node.Node }

func (n lateNode) Connect(ctx context.Context, limit time.Duration) (node.Conn, error) {
	time.Sleep(time.Second / 2)
	return n.Node.Connect(ctx, limit)
}

// nodesIn returns a node for each word of states.
func nodesIn(states string) (nodes []redlock.Node) {
	for i, state := range strings.Fields(states) {
		n := nodetest.New(string(rune('a' + i)))
		state, late := strings.CutPrefix(state, "late-")
		n.Set(func(b *nodetest.Behaviour) {
			b.Unmarked, b.Silent = state != "voter", state == "hung"
			switch state {
			case "dead":
				b.Refuse = errors.New("connection refused")
			case "ahead":
				b.Step = time.Minute
			}
		})
		if late {
			nodes = append(nodes, lateNode{n})
		} else {
			nodes = append(nodes, n)
		}
	}
	return nodes
}

// execOn runs fn on nodes as "redlock exec" with flags would. It returns the output, the time taken
// and the error.
func execOn(ctx context.Context, t *testing.T, nodes []redlock.Node, flags string, fn lockedFunc) (string, time.Duration, error) {
	s, err := parseExec(strings.Fields(flags + " -nodes unix:///a,unix:///b k -- true"))
	if err != nil {
		return "", 0, err
	}
	now := clock.NewSkewed(1) // in a bubble, the system clock would mix real and virtual time
	now.Step(time.Since(now.Now().Wall()))
	s.config.Clock = now
	locker, err := redlock.New(nodes, s.config)
	if err != nil {
		return "", 0, err
	}
	defer locker.Close(t.Context())
	var stderr strings.Builder
	begun := time.Now()
	err = s.runLocked(ctx, locker, &stderr, fn)
	return stderr.String(), time.Since(begun), err
}

func TestExecWaitsOnlyIfMajorityVotesSoon(t *testing.T) {
	if testing.Short() {
		t.Skip("slow")
	}
	const atOnce = 0
	for _, test := range []struct {
		nodes, flags string
		wait         time.Duration
	}{
		{"new", "", 32 * time.Second},
		{"new new new", "", 32 * time.Second},
		{"new new new", "-strict", 32 * time.Second},
		{"new new new", "-max-ttl 58s", time.Minute},
		{"voter new new", "", 32 * time.Second},
		{"voter new dead", "", 32 * time.Second},
		{"new new hung", "", 32 * time.Second},
		{"new new ahead", "", 32 * time.Second},
		{"new dead late-new", "", 32 * time.Second},
		{"new ahead late-new", "", 32 * time.Second},
		{"new ahead ahead late-new late-voter", "", 32 * time.Second},
		{"new new new", "-wait 1ms", 32 * time.Second},
		{"voter new dead", "-wait 10s", 32 * time.Second},

		{"new new new", "-wait 0", atOnce},
		{"new new new", "-wait 1500ms -max-ttl 59s", atOnce},
		{"new ahead ahead", "-wait 1s", atOnce},
		{"new new new", "-max-ttl 59s", atOnce},
		{"new dead dead", "", atOnce},
		{"new hung hung", "", atOnce},
		{"new ahead hung", "", atOnce},
		{"new ahead late-dead", "", atOnce},
		{"new ahead ahead", "", atOnce},
		{"voter ahead dead", "", atOnce},
		{"ahead", "", atOnce},
	} {
		for _, mode := range []string{"", "-at-least 1m", "-fair", "-fenced", "-shared", "-slots 2"} {
			bubble.Test(t, func(t *testing.T) {
				out, took, err := execOn(t.Context(), t, nodesIn(test.nodes), test.flags+" "+mode, succeed)
				want, lines := redlock.ErrNoQuorum, 0
				if test.wait > 0 {
					want, lines = nil, 1
				}
				const connecting = 2 * time.Second
				if !errors.Is(err, want) || took < test.wait || took > test.wait+connecting || strings.Count(out, "\n") != lines {
					t.Errorf("%s, %s %s: got %v and %q after %v, want %v and %d lines after %v", test.nodes, test.flags, mode, err, out, took, want, lines, test.wait)
				}
			})
		}
	}
}

func TestQuarantineDoesNotCountTowardWait(t *testing.T) {
	const s = time.Second
	for name, test := range map[string]struct {
		down, held, pause time.Duration // two nodes start after down; the quarantine then takes 32s
		status            int
	}{
		"holder leaves in time":   {0, 41 * s, 0, 0},
		"holder stays":            {0, 44 * s, 0, exitHeld},
		"nodes start during wait": {3 * s, 43 * s, 0, 0},
		"pause within wait":       {0, 0, 20 * s, 0},
		"pause beyond wait":       {0, 0, 45 * s, exitNoQuorum},
	} {
		bubble.Test(t, func(t *testing.T) {
			nodes, machine := nodesIn("new new new"), clock.NewSkewed(1)
			machine.Step(time.Since(machine.Now().Wall()))
			for i := 1; i < len(nodes) && test.down > 0; i++ {
				n := nodes[i].(*nodetest.Node)
				n.Set(func(b *nodetest.Behaviour) { b.Refuse = errors.New("connection refused") })
				time.AfterFunc(test.down, func() { n.Set(func(b *nodetest.Behaviour) { b.Refuse = nil }) })
			}
			var holder sync.WaitGroup
			defer holder.Wait()
			holder.Go(func() {
				time.Sleep(20 * s)
				execOn(t.Context(), t, nodes, "-best-effort", func(context.Context, *redlock.Lease) error {
					time.Sleep(test.held - 20*s)
					return nil
				})
			})
			mine, err := redlock.New(nodes, redlock.Config{Clock: machine})
			if err != nil {
				t.Fatal(err)
			}
			defer mine.Close(t.Context())
			pause := pausingWriter(func() { time.Sleep(test.pause) })
			err = execSettings{key: "k", wait: 10 * s}.runLocked(t.Context(), mine, pause, succeed)
			if (err == nil) != (test.status == 0) || err != nil && exitStatus(err) != test.status {
				t.Errorf("%s: got %v, want status %d", name, err, test.status)
			}
		})
	}
}

func TestExecDoesNotWaitForLongestQuarantine(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		nodes, cfg := nodesIn("new new new"), redlock.Config{MaxTTL: 2 * time.Minute}
		if err := redlock.Init(t.Context(), nodes, cfg); err != nil {
			t.Fatal(err)
		}
		time.Sleep(cfg.MaxTTL - 10*time.Second)
		nodes[0].(*nodetest.Node).Restart(false)
		if out, took, err := execOn(t.Context(), t, nodes, "-max-ttl 2m", succeed); err != nil || took < 10*time.Second || took > 15*time.Second {
			t.Errorf("got %v and %q after %v, want a run when two nodes vote", err, out, took)
		}
	})
}

func TestExecTriesOnceIfMajorityFailsDuringQuarantine(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		nodes := nodesIn("new")
		time.AfterFunc(20*time.Second, func() { nodes[0].(*nodetest.Node).Restart(false) })
		if _, took, err := execOn(t.Context(), t, nodes, "", succeed); !errors.Is(err, redlock.ErrNoQuorum) || took > 34*time.Second {
			t.Errorf("got %v after %v, want ErrNoQuorum when the first quarantine would have ended", err, took)
		}
	})
}

func TestHostsThatAwaitQuarantineRunOnce(t *testing.T) {
	// Without -at-least, the command must outlast the spread of the hosts' attempts.
	for flags, runTime := range map[string]time.Duration{"": time.Second, "-at-least 5s": 0, "-at-least 5s -wait 10s": 0} {
		for _, states := range []string{"new", "new new new", "voter new new", "new new dead", "voter new late-new"} {
			bubble.Test(t, func(t *testing.T) {
				nodes := nodesIn(states)
				var runs atomic.Int64
				var hosts sync.WaitGroup
				for i := range 4 {
					hosts.Go(func() {
						time.Sleep(time.Duration(i/2) * 3 * time.Millisecond)
						_, _, err := execOn(t.Context(), t, nodes, flags, func(context.Context, *redlock.Lease) error {
							runs.Add(1)
							time.Sleep(runTime)
							return nil
						})
						if err != nil && exitStatus(err) != exitHeld {
							t.Errorf("%s, %q: got %v, want a run or a held lock", states, flags, err)
						}
					})
				}
				hosts.Wait()
				if runs.Load() != 1 {
					t.Errorf("%s, %q: the command ran %d times", states, flags, runs.Load())
				}
			})
		}
	}
}
