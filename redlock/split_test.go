package redlock_test

import (
	"context"
	"fmt"
	"math/rand/v2"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/quorumlock/quorumlock/internal/harness/bubble"
	"github.com/quorumlock/quorumlock/internal/harness/nodetest"
	"github.com/quorumlock/quorumlock/redlock"
)

// zonedHosts returns Lockers that are each closest to another node.
func zonedHosts(t *testing.T, hosts int, nodeTimeout time.Duration, mem []*nodetest.Node) (lockers []*redlock.Locker) {
	config := redlock.Config{NodeTimeout: nodeTimeout, AllowUnidentified: true}
	for host := range hosts {
		var ways []*nodetest.Way
		for i, n := range mem {
			ways = append(ways, n.Way())
			if i != host%len(mem) {
				ways[i].Set(nearby, false)
			}
		}
		lockers = append(lockers, connect(t, config, ways...))
	}
	return lockers
}

// burstsWithoutWinner lets all lockers try a new key at once, n times, and counts the bursts
// that none of them wins.
func burstsWithoutWinner(t *testing.T, lockers []*redlock.Locker, n int, pause time.Duration) (count int) {
	random := rand.New(rand.NewPCG(1, 2))
	for burst := range n {
		time.Sleep(time.Duration(random.Int64N(int64(pause))))
		var won atomic.Bool
		var calls sync.WaitGroup
		for _, l := range lockers {
			calls.Go(func() {
				if _, err := l.TryAcquire(t.Context(), fmt.Sprint(burst)); err == nil {
					won.Store(true)
				}
			})
		}
		calls.Wait()
		if !won.Load() {
			count++
		}
	}
	return count
}

// The manual recommends a NodeTimeout of more than four stalls.
func TestFreeKeyHasWinnerIfNodeTimeoutCoversStalls(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		mem := nearbyNodes(3)
		lockers := zonedHosts(t, 6, 2*time.Second, mem)
		ctx, cancel := context.WithCancel(t.Context())
		var stalls sync.WaitGroup
		stalls.Go(func() {
			for ctx.Err() == nil {
				resume := mem[2].Stop()
				time.Sleep(450 * time.Millisecond)
				resume()
				time.Sleep(1100 * time.Microsecond)
			}
		})
		if n := burstsWithoutWinner(t, lockers, 200, 100*time.Millisecond); n > 1 {
			t.Errorf("%d of 200 bursts had no winner", n)
		}
		cancel()
		stalls.Wait()
	})
}

// A client has died with its key on one node, so a retry would need the slow node too.
func TestStaleKeyDoesNotOutvoteNodeThatHasSlowed(t *testing.T) {
	for _, lag := range []time.Duration{40 * time.Millisecond, 200 * time.Millisecond, 450 * time.Millisecond} {
		for _, wait := range []time.Duration{0, 5 * time.Second} {
			bubble.Test(t, func(t *testing.T) {
				mem := nearbyNodes(3)
				l := connect(t, redlock.Config{}, mem...)
				slowDown(mem[2], lag)
				mustAcquire(t, l, "shows the latency")
				time.Sleep(time.Second)
				mem[0].Put("k", "stale", 10*time.Second)
				begun := time.Now()
				if _, err := l.WithMaxWait(wait).Acquire(t.Context(), "k"); err != nil || time.Since(begun) > lag {
					t.Errorf("lag %v, wait %v: got %v after %v, want the lock in one round trip", lag, wait, err, time.Since(begun))
				}
			})
		}
	}
}

// Two of five nodes are down, so every quorum needs the slow one.
func TestFreeKeyHasWinnerIfNeededNodeHasSlowed(t *testing.T) {
	for _, reportsRoundTrip := range []bool{true, false} {
		bubble.Test(t, func(t *testing.T) {
			mem := nearbyNodes(5)
			mem[2].Set(func(b *nodetest.Behaviour) { b.Shy = !reportsRoundTrip })
			lockers := zonedHosts(t, 2, 500*time.Millisecond, mem)
			kill(mem[3])
			kill(mem[4])
			slowDown(mem[2], 100*time.Millisecond)
			if n := burstsWithoutWinner(t, lockers, 200, time.Second); n > 1 {
				t.Errorf("reports its round trip: %t: %d of 200 bursts had no winner", reportsRoundTrip, n)
			}
		})
	}
}
