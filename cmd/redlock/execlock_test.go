package main

import (
	"context"
	"errors"
	"io"
	"testing"
	"time"

	"github.com/quorumlock/quorumlock/internal/bubble"
	"github.com/quorumlock/quorumlock/redlock"
	"github.com/quorumlock/quorumlock/redlock/jobs"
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
