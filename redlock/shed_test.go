package redlock

import (
	"context"
	"errors"
	"fmt"
	"reflect"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/quorumlock/quorumlock/internal/harness/bubble"
	"github.com/quorumlock/quorumlock/internal/harness/nodetest"
	"github.com/quorumlock/quorumlock/internal/harness/poll"
	"github.com/quorumlock/quorumlock/redlock/internal/lane"
)

// withCustomThird calls f with a connected Locker on three nodes. The last gets one batch at
// a time, so a lag of 400 ms limits it to 1,280 operations a second.
func withCustomThird(t *testing.T, f func(t *testing.T, l *Locker, mem []*nodetest.Node)) {
	bubble.Test(t, func(t *testing.T) {
		mem, nodes := memNodes(3)
		makeCustom(mem[2])
		l := newLocker(t, nodes, Config{})
		synctest.Wait()
		f(t, l, mem)
	})
}

// acquireMany acquires n keys, one after another.
func acquireMany(t *testing.T, l *Locker, n int) (leases []*Lease) {
	for i := range n {
		leases = append(leases, acquire(t, l, fmt.Sprint(i)))
	}
	return leases
}

func TestSlowNodeMissesPairsAfterNodeTimeout(t *testing.T) {
	withCustomThird(t, func(t *testing.T, l *Locker, mem []*nodetest.Node) {
		setLag(mem[2:], 400*time.Millisecond)
		for i := range 3000 {
			cycle(t, l, fmt.Sprint(i))
		}
		time.Sleep(5 * l.nodeTimeout) // sending all of them would take 4.7 s
		if queued, cleanup, sent := laneBacklog(laneOf(l, 2)); queued+cleanup+sent > 0 || len(mem[2].Keys()) > 0 {
			t.Errorf("%d calls and %d keys are left", queued+cleanup+sent, len(mem[2].Keys()))
		}
	})
}

// The queue is never empty, but each call is sent while its caller may still be waiting.
func TestSlowNodeGetsPairsWithinNodeTimeout(t *testing.T) {
	withCustomThird(t, func(t *testing.T, l *Locker, mem []*nodetest.Node) {
		const lag, cycles = 100 * time.Millisecond, 10 * lane.MaxBatchSize
		setLag(mem[2:], lag)
		for i := range cycles {
			cycle(t, l, fmt.Sprint(i))
			if i > lane.MaxBatchSize && i%(lane.MaxBatchSize/2) == 0 {
				time.Sleep(lag)
			}
		}
		time.Sleep(time.Second)
		if got := mem[2].Asked(); got != 2*cycles {
			t.Errorf("the node got %d operations, want %d", got, 2*cycles)
		}
	})
}

// Dropping them at the timeout would cost leases that the node can carry.
func TestSlowNodeMissesAcquiresAfterThirdOfTTL(t *testing.T) {
	withCustomThird(t, func(t *testing.T, l *Locker, mem []*nodetest.Node) {
		const lag, n = 400 * time.Millisecond, 6000
		setLag(mem[2:], lag)
		leases := acquireMany(t, l, n)
		time.Sleep(l.ttl / 2)
		inTime := int(l.ttl/3/lag) * lane.MaxBatchSize
		if got := len(mem[2].Keys()); got < inTime || got > inTime+2*lane.MaxBatchSize {
			t.Fatalf("the node has %d of %d keys, want about %d", got, n, inTime)
		}
		last := leases[n-1]
		last.KeepAlive()
		time.Sleep(3 * lag)
		if mem[2].Holder(last.Key()) != last.Token() {
			t.Error("the renewal did not restore the key")
		}
	})
}

// The node misses a third of the renewals, but must not miss those of one lease repeatedly.
func TestSlowNodeKeepsKeysOfRenewedLeases(t *testing.T) {
	if testing.Short() {
		t.Skip("slow: only computes")
	}
	withCustomThird(t, func(t *testing.T, l *Locker, mem []*nodetest.Node) {
		const n = 6000
		for i := range n {
			acquire(t, l, fmt.Sprint(i)).KeepAlive()
			time.Sleep(l.ttl / 3 / n)
		}
		setLag(mem[2:], 400*time.Millisecond)
		time.Sleep(3 * l.ttl)
		if got := len(mem[2].Keys()); got != n {
			t.Errorf("the node has %d of %d keys", got, n)
		}
	})
}

func TestSlowNodeGetsEveryNeededRelease(t *testing.T) {
	withCustomThird(t, func(t *testing.T, l *Locker, mem []*nodetest.Node) {
		leases := acquireMany(t, l, 6000)
		synctest.Wait()
		setLag(mem[2:], 400*time.Millisecond)
		for _, lease := range leases {
			lease.Release(t.Context())
		}
		time.Sleep(l.ttl * 2 / 5)
		if len(mem[2].Keys()) == 0 {
			t.Fatal("setup: no release has waited for a third of the TTL")
		}
		time.Sleep(l.ttl / 5)
		if left := len(mem[2].Keys()); left > 0 {
			t.Errorf("%d keys are left", left)
		}
	})
}

// A batch lets one waiter leave a key's queue. Sending all of those calls would block the key
// on the slow node, and so would the entries of waiters whose calls were dropped.
func TestSlowNodeFreesKeyThatWaitersHaveLeft(t *testing.T) {
	for _, patience := range []time.Duration{time.Millisecond, 50 * time.Millisecond} {
		bubble.Test(t, func(t *testing.T) {
			const lag = 200 * time.Millisecond
			mem, nodes := memNodes(3)
			l := newLocker(t, nodes, Config{Fair: true})
			synctest.Wait()
			for _, n := range mem {
				n.Put("k", "foreign", time.Minute)
			}
			setLag(mem[2:], lag)
			for range 300 {
				if _, err := l.WithMaxWait(patience).Acquire(t.Context(), "k"); !errors.Is(err, ErrHeld) {
					t.Fatal(err)
				}
			}
			takeDown(mem[:1], errors.New("connection refused"))
			for _, n := range mem {
				n.Delete("k")
			}
			if _, err := l.WithMaxWait(10*lag).Acquire(t.Context(), "k"); err != nil {
				t.Errorf("after waiters that gave up in %v: %v", patience, err)
			}
			time.Sleep(time.Second)
			synctest.Wait()
			for i := range mem {
				if n := reflect.ValueOf(laneOf(l, i)).Elem().FieldByName("waiters").Len(); n > 0 {
					t.Errorf("the lane of %s remembers %d waiters", mem[i], n)
				}
			}
		})
	}
}

// A dropped call would cost Release the node's vote, and so hide a lost lease.
func TestBurstLosesNoCall(t *testing.T) {
	if testing.Short() {
		t.Skip("slow: only computes")
	}
	for _, n := range []int{1, 3} {
		bubble.Test(t, func(t *testing.T) {
			const callers = 8000
			mem, nodes := memNodes(n)
			l := newLocker(t, nodes, Config{})
			synctest.Wait()
			setLag(mem[n-1:], 10*time.Millisecond)
			var calls sync.WaitGroup
			for i := range callers {
				calls.Go(func() { cycle(t, l, fmt.Sprint(i)) })
			}
			calls.Wait()
			time.Sleep(time.Second)
			if got := mem[n-1].Asked(); got != 2*callers {
				t.Errorf("%d nodes: the slowest got %d operations, want %d", n, got, 2*callers)
			}
		})
	}
}

func TestLeasesTakenDuringStallReachNode(t *testing.T) {
	for _, stall := range []time.Duration{300 * time.Millisecond, 4 * time.Second} {
		bubble.Test(t, func(t *testing.T) {
			const n = 5000
			mem, nodes := memNodes(3)
			l := newLocker(t, nodes, Config{})
			synctest.Wait()
			time.AfterFunc(stall, mem[2].Stop())
			acquireMany(t, l, n)
			time.Sleep(stall + time.Second)
			if got := len(mem[2].Keys()); got != n {
				t.Errorf("after %v, the node has %d of %d keys", stall, got, n)
			}
		})
	}
}

func TestSlowServerKeepsQuorumAfterAnotherDies(t *testing.T) {
	if testing.Short() {
		t.Skip("slow")
	}
	const lag, workers, cycles = 200 * time.Millisecond, 64, 40000
	servers, nodes := startServers(t, 3)
	proxy := proxyTo(t, servers[2])
	nodes[2] = Redis(&redis.Options{Addr: proxy.Addr(), DialTimeout: hangTimeout})
	cfg := realServerConfig()
	cfg.TTL, cfg.NodeTimeout = 30*time.Second, 2*time.Second
	l := newServerLocker(t, nodes, cfg)
	kept := acquire(t, l, "kept")
	kept.KeepAlive()
	poll.Equal(t, "the third server has the key", 1, func() int { return len(servers[2].keys(t)) })

	proxy.Lag(lag)
	var begun atomic.Int64
	var load sync.WaitGroup
	for range workers {
		load.Go(func() {
			for i := begun.Add(1); i <= cycles; i = begun.Add(1) {
				cycle(t, l, fmt.Sprint(i))
			}
		})
	}
	load.Wait()
	if err := servers[0].Kill(); err != nil {
		t.Fatal(err)
	}

	// With one batch per round trip and no call dropped, the queue would last for 31 s.
	ctx, cancel := context.WithTimeout(t.Context(), cfg.TTL/2)
	defer cancel()
	poll.NoError(ctx, t, func() error { return kept.Extend(ctx, cfg.TTL) })
	if err := l.Do(t.Context(), "new", func(context.Context, *Lease) error { return nil }); err != nil {
		t.Error(err)
	}
	if proxy.Tally().Lagged == 0 {
		t.Error("setup: no reply was delayed")
	}
	poll.Equal(t, "keys on the slow server", "[kept]", func() string { return fmt.Sprint(servers[2].keys(t)) })
}
