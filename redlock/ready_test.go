package redlock

import (
	"context"
	"errors"
	"strings"
	"testing"
	"time"

	"github.com/quorumlock/quorumlock/internal/harness/bubble"
	"github.com/quorumlock/quorumlock/internal/harness/nodetest"
	"github.com/quorumlock/quorumlock/quorum"
)

// mustBeReady waits until l has a quorum.
func mustBeReady(t *testing.T, l *Locker) {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), hangTimeout)
	defer cancel()
	if err := l.Ready(ctx); err != nil {
		t.Fatal(err)
	}
}

func TestReadyIgnoresHungMinorityAndSendsNothing(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		mem, nodes := memNodes(3)
		mem[0].Set(func(b *nodetest.Behaviour) { b.Silent = true })
		l, start := newLocker(t, nodes, Config{}), time.Now()
		if err := l.Ready(t.Context()); err != nil || time.Since(start) > readyInterval {
			t.Errorf("got %v after %v, want nil at once", err, time.Since(start))
		}
		done, cancel := context.WithCancel(t.Context())
		cancel()
		if err := l.Ready(done); err != nil {
			t.Errorf("with a canceled context: %v", err)
		}
		for _, n := range mem {
			if ops := n.Log(); len(ops) > 0 {
				t.Errorf("%s got %v", n, ops)
			}
		}
	})
}

func TestReadyGivesEachNodesReason(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		mem, nodes := memNodes(5)
		mem[0].Set(func(b *nodetest.Behaviour) { b.Silent = true })
		mem[1].Set(func(b *nodetest.Behaviour) { b.Refuse = errors.New("refused") })
		mem[2].Restart(false)
		ctx, cancel := context.WithTimeout(t.Context(), 100*time.Millisecond)
		defer cancel()
		err := newLocker(t, nodes, Config{}).Ready(ctx)
		if !errors.Is(err, ErrNoQuorum) || !errors.Is(err, context.DeadlineExceeded) {
			t.Fatalf("got %v, want ErrNoQuorum and the deadline", err)
		}
		for _, want := range []string{"redlock: ready: ", "(2 of 5 nodes)", "n1: still connecting", "n2: not connected: refused", "n3: quarantined"} {
			if !strings.Contains(err.Error(), want) {
				t.Errorf("got %v, want it to contain %q", err, want)
			}
		}
		failure, _ := errors.AsType[*AttemptError](err)
		for i, v := range failure.Votes {
			usable := i >= 3
			if v.Vote != quorum.Unsent || (v.Err == nil) != usable || strings.Contains(err.Error(), v.Node) == usable {
				t.Errorf("got the vote %q in %q, want it unsent, and explained only if the node is unusable", v, err)
			}
		}
	})
}

func TestReadyReturnsWhenQuarantineEnds(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		_, nodes := unusedNodes(1)
		l := newLocker(t, nodes, Config{}).WithMaxWait(time.Second) // which Ready ignores
		_, err := l.TryAcquire(t.Context(), "k")
		failure, ok := errors.AsType[*AttemptError](err)
		if !ok || failure.Votes[0].Quarantined == 0 {
			t.Fatalf("first use: got %v, want a quarantine", err)
		}
		end := time.Now().Add(failure.Votes[0].Quarantined)
		if err := l.Ready(t.Context()); err != nil || time.Since(end) > readyInterval {
			t.Errorf("got %v, %v after the quarantine; want nil at its end", err, time.Since(end))
		}
		if _, err := l.TryAcquire(t.Context(), "k"); err != nil {
			t.Errorf("after Ready: %v", err)
		}
	})
}

func TestReadyNoticesHangThatOtherCallsWaitFor(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		mem, nodes := memNodes(1)
		l := newLocker(t, nodes, Config{})
		mustBeReady(t, l)
		defer mem[0].Stop()()
		l.WithMaxWait(time.Second).Acquire(t.Context(), "k")
		ctx, cancel := context.WithTimeout(t.Context(), time.Second)
		defer cancel()
		if err := l.Ready(ctx); !errors.Is(err, ErrNoQuorum) || !strings.Contains(err.Error(), "n1: timeout") {
			t.Errorf("got %v, want ErrNoQuorum with a timeout", err)
		}
	})
}

func TestReadyEndsWithClose(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		_, nodes := unusedNodes(1)
		l := newLocker(t, nodes, Config{})
		time.AfterFunc(time.Second, func() { l.Close(t.Context()) })
		if err := l.Ready(t.Context()); !errors.Is(err, ErrClosed) {
			t.Errorf("got %v, want ErrClosed", err)
		}
	})
}
