package redlock_test

import (
	"context"
	"fmt"
	"math/rand/v2"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/quorumlock/quorumlock/internal/bubble"
	"github.com/quorumlock/quorumlock/internal/harness/nodetest"
	"github.com/quorumlock/quorumlock/internal/harness/redisproc"
	"github.com/quorumlock/quorumlock/redlock"
)

// zonedHosts returns Lockers that are each closest to another node.
func zonedHosts(t *testing.T, hosts int, mem []*nodetest.Node) (lockers []*redlock.Locker) {
	for host := range hosts {
		var ways []*nodetest.Way
		for i, n := range mem {
			ways = append(ways, n.Way())
			if i != host%len(mem) {
				ways[i].Set(nearby, false)
			}
		}
		lockers = append(lockers, connect(t, redlock.Config{DurableNodes: true, AllowUnidentified: true}, ways...))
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

// wantWinnersDuringStalls runs n bursts while stop stalls a node again and again, for most of
// NodeTimeout.
func wantWinnersDuringStalls(t *testing.T, lockers []*redlock.Locker, n int, stop func() (resume func())) {
	ctx, cancel := context.WithCancel(t.Context())
	var stalls sync.WaitGroup
	stalls.Go(func() {
		for ctx.Err() == nil {
			resume := stop()
			time.Sleep(450 * time.Millisecond)
			resume()
			time.Sleep(1100 * time.Microsecond)
		}
	})
	if got := burstsWithoutWinner(t, lockers, n, 100*time.Millisecond); got > 1 {
		t.Errorf("%d of %d bursts had no winner", got, n)
	}
	cancel()
	stalls.Wait()
}

func TestFreeKeyHasWinnerWhileNodeKeepsStalling(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		mem := nearbyNodes(3)
		wantWinnersDuringStalls(t, zonedHosts(t, 6, mem), 200, mem[2].Stop)
	})
}

func TestFreeKeyHasWinnerWhileServerKeepsStalling(t *testing.T) {
	if testing.Short() {
		t.Skip("depends on timing")
	}
	var server *redisproc.TestServer
	var local, remote []redlock.Node
	for range 3 {
		server = redisproc.StartForTest(t, redisproc.Options{})
		proxy, err := redisproc.NewProxy(server.Addr())
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(proxy.Close)
		proxy.Away(2 * time.Millisecond)
		local = append(local, redlock.Redis(&redis.Options{Addr: server.Addr()}))
		remote = append(remote, redlock.Redis(&redis.Options{Addr: proxy.Addr()}))
	}
	var lockers []*redlock.Locker
	for host := range 6 {
		nodes := slices.Clone(remote)
		nodes[host%3] = local[host%3]
		lockers = append(lockers, connect(t, redlock.Config{DurableNodes: true}, nodes...))
	}
	wantWinnersDuringStalls(t, lockers, 60, func() func() {
		server.Stop()
		return func() { server.Cont() }
	})
}

// showLatency lets l see how slow its nodes are.
func showLatency(t *testing.T, l *redlock.Locker) {
	mustAcquire(t, l, time.Now().String())
	time.Sleep(time.Second)
}

// loseSplit makes a try whose vote stays split after the last node has replied.
func loseSplit(t *testing.T, l *redlock.Locker, mem []*nodetest.Node) {
	showLatency(t, l)
	mem[0].Put("split", "one", time.Minute)
	mem[2].Put("split", "another", time.Minute)
	if _, err := l.TryAcquire(t.Context(), "split"); err == nil {
		t.Fatal("got the lock with one vote")
	}
	time.Sleep(time.Second)
}

// A client has died with its key on one node, so a retry would need the slow node too.
func TestStaleKeyDoesNotOutvoteNodeThatHasSlowed(t *testing.T) {
	const ms = time.Millisecond
	for _, c := range []struct {
		sinceSplit time.Duration // zero if there was none
		keyAge     time.Duration
	}{{0, 0}, {0, time.Second}, {time.Second, time.Second}, {time.Minute, 0}} {
		for _, lag := range []time.Duration{40 * ms, 200 * ms, 450 * ms} {
			for _, wait := range []time.Duration{0, 5 * time.Second} {
				bubble.Test(t, func(t *testing.T) {
					mem := nearbyNodes(3)
					l := connect(t, redlock.Config{}, mem...)
					slowDown(mem[2], lag)
					if c.sinceSplit > 0 {
						loseSplit(t, l, mem)
						time.Sleep(c.sinceSplit)
					} else {
						showLatency(t, l)
					}
					mem[0].Put("k", "stale", 10*time.Second)
					time.Sleep(c.keyAge)
					begun := time.Now()
					_, err := l.WithMaxWait(wait).Acquire(t.Context(), "k")
					if took := time.Since(begun); err != nil || took > lag {
						t.Errorf("%v, lag %v, wait %v: got %v after %v, want the lock in one round trip", c, lag, wait, err, took)
					}
				})
			}
		}
	}
}

// The slow node's vote would resolve each split, so the Lockers must all wait for it, or all
// retry without it.
func TestFreeKeyHasWinnerIfOnlyOneLockerHasLostSplit(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		mem := nearbyNodes(3)
		lockers := zonedHosts(t, 2, mem)
		slowDown(mem[2], 450*time.Millisecond)
		loseSplit(t, lockers[0], mem)
		showLatency(t, lockers[1])
		begun := time.Now()
		if burstsWithoutWinner(t, lockers, 1, 1) > 0 || time.Since(begun) >= 450*time.Millisecond {
			t.Errorf("the burst had no winner before the slow node replied")
		}
	})
}

// The first try does not know that the node is slow. Its retry shows that it had a competitor.
func TestLockerGivesUpFirstAfterRetryHasResolvedSplit(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		const lag = 450 * time.Millisecond
		mem := nearbyNodes(3)
		l := connect(t, redlock.Config{}, mem...)
		slowDown(mem[2], lag)
		for _, key := range []string{"first", "second"} {
			mem[0].Put(key, "competitor", 10*time.Second)
			time.AfterFunc(50*time.Millisecond, func() { mem[0].Put(key, "competitor", time.Millisecond) })
			begun := time.Now()
			mustAcquire(t, l, key)
			if took := time.Since(begun); took >= lag {
				t.Errorf("the %s try took %v, so it waited for the slow node", key, took)
			}
			time.Sleep(2 * time.Second)
		}
	})
}

// The competitor may have died, or may run a release that always waits for the slow node.
func TestLockerStopsGivingUpFirstIfCompetitorDoesNotFollow(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		mem := nearbyNodes(3)
		l := connect(t, redlock.Config{}, mem...)
		slowDown(mem[2], 450*time.Millisecond)
		loseSplit(t, l, mem)
		mem[0].Put("first", "competitor", 10*time.Second)
		l.TryAcquire(t.Context(), "first")
		time.Sleep(2 * time.Second)
		mem[0].Put("second", "competitor", 10*time.Second)
		mustAcquire(t, l, "second")
	})
}

// Two of five nodes are down, so every quorum needs the slow one.
func TestFreeKeyHasWinnerIfNeededNodeHasSlowed(t *testing.T) {
	for _, reportsRoundTrip := range []bool{true, false} {
		bubble.Test(t, func(t *testing.T) {
			mem := nearbyNodes(5)
			mem[2].Set(func(b *nodetest.Behaviour) { b.Shy = !reportsRoundTrip })
			lockers := zonedHosts(t, 2, mem)
			kill(mem[3])
			kill(mem[4])
			slowDown(mem[2], 100*time.Millisecond)
			if n := burstsWithoutWinner(t, lockers, 200, time.Second); n > 1 {
				t.Errorf("reports its round trip: %t: %d of 200 bursts had no winner", reportsRoundTrip, n)
			}
		})
	}
}
