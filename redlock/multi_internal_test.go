package redlock

import (
	"context"
	"errors"
	"fmt"
	"runtime"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/quorumlock/quorumlock/internal/harness/bubble"
	"github.com/quorumlock/quorumlock/internal/harness/poll"
)

func numberedKeys(n int) []string {
	keys := make([]string, n)
	for i := range keys {
		keys[i] = fmt.Sprintf("key:%06d", i)
	}
	return keys
}

func TestDoAllBoundsConcurrency(t *testing.T) {
	if testing.Short() {
		t.Skip("slow")
	}
	servers, nodes := startServers(t, 3)
	n := MaxKeys
	if raceEnabled() {
		n = 10_000
	}
	before := runtime.NumGoroutine()
	var unbounded atomic.Bool
	cfg := realServerConfig()
	cfg.TTL, cfg.MaxTTL = time.Hour, time.Hour // renewals have their own goroutines
	cfg.NodeTimeout = time.Minute
	cfg.Trace = &Trace{Released: func(ReleaseEvent) {
		if runtime.NumGoroutine() > before+2000 {
			unbounded.Store(true)
		}
	}}
	l := newServerLocker(t, nodes, cfg)
	err := l.DoAll(t.Context(), numberedKeys(n), func(ctx context.Context, leases Leases) error {
		if len(leases) != n {
			t.Errorf("got %d leases, want %d", len(leases), n)
		}
		return ctx.Err()
	})
	if err != nil || unbounded.Load() {
		t.Errorf("got %.200v; unbounded number of goroutines: %t", err, unbounded.Load())
	}
	poll.Equal(t, "keys left", 0, func() int { return len(servers[0].keys(t)) })
	if _, err := l.TryAcquireAll(t.Context(), numberedKeys(MaxKeys+1)); !errors.Is(err, ErrInvalid) {
		t.Errorf("above the limit: got %.200v, want ErrInvalid", err)
	}
}

// The nodes need longer than NodeTimeout for all keys together.
func TestManyKeysDoNotTimeOutOnOwnBacklog(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		mem, nodes := memNodes(3)
		l := newLocker(t, nodes, Config{NodeTimeout: 50 * time.Millisecond})
		synctest.Wait()
		delayReplies(mem, 10*time.Millisecond)
		leases, err := l.TryAcquireAll(t.Context(), numberedKeys(5000))
		if err == nil {
			err = leases.Release(t.Context())
		}
		if err != nil {
			t.Errorf("wrong cause: healthy nodes gave %.200v", err)
		}
	})
}

func TestDoAllCostIsLinear(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		mem, nodes := memNodes(3)
		keys := numberedKeys(1000)
		for i := range 20 {
			for _, m := range mem {
				m.Put(keys[10*i], "busy", time.Duration(i+1)*time.Second)
			}
		}
		acquired, clk := 0, &countingClock{Clock: NewClock(1)}
		l := newLocker(t, nodes, Config{Clock: clk, Trace: &Trace{Acquired: func(AcquireEvent) { acquired++ }}})
		err := l.DoAll(t.Context(), keys, func(ctx context.Context, _ Leases) error {
			synctest.Wait()
			clk.reads.Store(0)
			for range keys {
				ctx.Err()
			}
			if n := clk.reads.Load(); n > 3000 {
				t.Errorf("cost is not linear: one ctx.Err per key read the clock %d times", n)
			}
			return nil
		})
		t.Log(acquired, "acquisitions")
		if err != nil || acquired > 2*len(keys) {
			t.Errorf("cost is not linear: %d acquisitions for %d keys, error %v", acquired, len(keys), err)
		}
	})
}

func TestAcquireAllNamesKeyItWaitedForLast(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		mem, nodes := memNodes(1)
		mem[0].Put("a", "busy", 10*time.Millisecond)
		l := newLocker(t, nodes, Config{Trace: &Trace{Acquired: func(e AcquireEvent) {
			if e.Key == "a" {
				delayReplies(mem, time.Second)
			}
		}}})
		ctx, cancel := context.WithTimeout(t.Context(), 400*time.Millisecond)
		defer cancel()
		_, err := l.AcquireAll(ctx, []string{"a", "b"})
		if failure, ok := errors.AsType[*AttemptError](err); !ok || failure.Key != "b" || errors.Is(err, ErrHeld) {
			t.Errorf("got %v, want a timeout on b", err)
		}
	})
}

func TestLeasesEndBeforeTheirReleasesAreSent(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		mem, nodes := memNodes(3)
		l := newLocker(t, nodes, Config{})
		keys := numberedKeys(4 * chunkSize)
		idle, err := l.AcquireAll(t.Context(), keys[:2*chunkSize])
		if err != nil {
			t.Fatal(err)
		}
		err = l.DoAll(t.Context(), keys[2*chunkSize:], func(context.Context, Leases) error {
			delayReplies(mem, 100*time.Millisecond)
			time.AfterFunc(time.Millisecond, func() { l.Close(t.Context()) })
			time.AfterFunc(2*time.Millisecond, func() {
				if idle[keys[len(idle)-1]].Remaining() > 0 {
					t.Error("Close has not ended the last lease")
				}
			})
			return nil
		})
		if err != nil {
			t.Errorf("the function returned before Close, but DoAll returned %.100v", err)
		}
	})
}
