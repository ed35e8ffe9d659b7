package redlock

import (
	"context"
	"errors"
	"fmt"
	"reflect"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/quorumlock/quorumlock/internal/harness/bubble"
	"github.com/quorumlock/quorumlock/internal/harness/nodetest"
	"github.com/quorumlock/quorumlock/internal/harness/redisproc"
)

func TestLockerCreatedDuringOutageRecovers(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		mem, nodes := memNodes(3)
		for _, n := range mem {
			makeUnreachable(n)
		}
		l := newLocker(t, nodes, Config{})
		if _, err := l.TryAcquire(t.Context(), "k"); !errors.Is(err, ErrNoQuorum) {
			t.Fatalf("got %v, want ErrNoQuorum", err)
		}
		for _, n := range mem {
			n.Set(func(b *nodetest.Behaviour) { b.Refuse = nil })
		}
		time.Sleep(time.Second)
		if _, err := l.TryAcquire(t.Context(), "k"); err != nil {
			t.Error(err)
		}
	})
}

func TestWithTTLSharesLockerState(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		mem, nodes := memNodes(3)
		l := newLocker(t, nodes, Config{})
		short, err := l.WithTTL(time.Second)
		if err != nil {
			t.Fatal(err)
		}
		lease := acquire(t, short, "k")
		if got := lease.Remaining(); got != 988*time.Millisecond {
			t.Errorf("remaining %v, want 988ms", got)
		}
		if _, err := l.TryAcquire(t.Context(), "k"); !errors.Is(err, ErrHeld) {
			t.Errorf("got %v, want ErrHeld", err)
		}
		lease.Release(t.Context())
		synctest.Wait()
		if mem[0].Conns() != 1 {
			t.Errorf("%d connections, want one", mem[0].Conns())
		}
		for _, ttl := range []time.Duration{0, -1, time.Microsecond, time.Millisecond, 31 * time.Second} {
			if _, err := l.WithTTL(ttl); !errors.Is(err, ErrInvalid) {
				t.Errorf("WithTTL(%v): %v, want ErrInvalid", ttl, err)
			}
		}
		slow := newLocker(t, nodes[:1], Config{NodeTimeout: time.Second})
		if _, err := slow.WithTTL(3 * time.Second); !errors.Is(err, ErrInvalid) {
			t.Errorf("a NodeTimeout of 1s with a TTL of 3s: %v, want ErrInvalid", err)
		}
	})
}

// A Locker frees all state for a key when the last lease on it ends.
func TestNoStateIsKeptPerKey(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		mem, nodes := memNodes(1)
		l := newLocker(t, nodes, Config{TTL: time.Second})
		name := 0
		run := func(names int) {
			for range names {
				name++
				lease := acquire(t, l, fmt.Sprint(name))
				if name%10 > 0 { // let every tenth lease expire
					lease.Release(t.Context())
				}
			}
			time.Sleep(2 * time.Second)
			deleteAllKeys(mem)
			clearNodeLogs(mem)
		}
		run(1000)
		before := liveHeapBytes()
		run(10_000)
		if grown := liveHeapBytes() - before; grown > 1<<20 {
			t.Errorf("heap grew by %d bytes, want at most 1 MiB", grown)
		}
		l.watchdog.mu.Lock()
		defer l.watchdog.mu.Unlock()
		queued, due, _ := laneBacklog(laneOf(l, 0))
		if queuedKeyCount(l) != 0 || len(l.watchdog.due) != 0 || queued != 0 || due != 0 {
			t.Errorf("%d in the queue, %d watched, %d calls queued, %d releases due", queuedKeyCount(l), len(l.watchdog.due), queued, due)
		}
	})
}

// A Locker from WithTTL derives its NodeTimeout from its own TTL, even when
// several callers share a lane.
func TestWithTTLUsesOwnNodeTimeoutOnSharedLane(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		mem, nodes := memNodes(3)
		l := newLocker(t, nodes, Config{TTL: 25 * time.Millisecond})
		long, err := l.WithTTL(10 * time.Second) // NodeTimeout is 500 ms
		if err != nil {
			t.Fatal(err)
		}
		synctest.Wait()
		for _, n := range mem {
			n.Set(func(b *nodetest.Behaviour) { b.Lag = 20 * time.Millisecond })
		}
		var wg sync.WaitGroup
		wg.Go(func() { cycle(t, long, "a") })
		time.Sleep(15 * time.Millisecond)
		cycle(t, long, "b")
		wg.Wait()
	})
}

// A Locker's settings must not be changeable after New.
func TestLockerHasNoExportedFields(t *testing.T) {
	for _, f := range reflect.VisibleFields(reflect.TypeFor[Locker]()) {
		if f.IsExported() {
			t.Errorf("Locker.%s is exported", f.Name)
		}
	}
}

func TestLockToleratesTwoOfFiveServersFailing(t *testing.T) {
	for name, fault := range map[string]struct {
		begin func(s *realServer) error
		end   func(s *realServer, ctx context.Context) error
	}{
		"killed": {
			func(s *realServer) error { return s.Kill() },
			func(s *realServer, ctx context.Context) error { return s.Restart(ctx, redisproc.Wipe) },
		},
		"stopped": {
			func(s *realServer) error { return s.Stop() },
			func(s *realServer, ctx context.Context) error { return s.Cont() },
		},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			servers, nodes := startServers(t, 5)
			l := newServerLocker(t, nodes, realServerConfig())
			run := func(cycles int) {
				var wg sync.WaitGroup
				for w := range 32 {
					wg.Go(func() {
						for range cycles {
							cycle(t, l, fmt.Sprint("k", w))
						}
					})
				}
				wg.Wait()
			}
			run(10)
			for _, s := range servers[:2] {
				if err := fault.begin(s); err != nil {
					t.Fatal(err)
				}
			}
			run(40)
			ctx, cancel := context.WithTimeout(context.Background(), hangTimeout)
			defer cancel()
			for _, s := range servers[:2] {
				if err := fault.end(s, ctx); err != nil {
					t.Fatal(err)
				}
			}
			mustCloseLocker(t, l)
			for i, s := range servers {
				if left := s.keys(t); len(left) > 0 {
					t.Errorf("keys left on node %d: %q", i+1, left)
				}
			}
		})
	}
}
