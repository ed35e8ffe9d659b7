package httpguard_test

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"net/http"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/quorumlock/quorumlock/clock"
	"github.com/quorumlock/quorumlock/httpguard"
	"github.com/quorumlock/quorumlock/httpguard/internal/guardtest"
	"github.com/quorumlock/quorumlock/internal/harness/bubble"
	"github.com/quorumlock/quorumlock/internal/harness/nodetest"
	"github.com/quorumlock/quorumlock/redlock"
	"github.com/quorumlock/quorumlock/redlocktest"
)

// The tests state these limits themselves, so that they notice a change.
const (
	outageThreshold = 500 * time.Millisecond // how long Quorum retries without a quorum
	minAttempt      = 100 * time.Millisecond // how long its last retry may take
	hungAttempt     = time.Millisecond       // how long it waits for nodes that are known to hang
)

// The lease is released at the end of the window and is not reported as lost.
func TestWindowOnTheQuorumLock(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		var lost, released atomic.Int64
		locker := guardtest.LockerOn(t, guardtest.NewMemoryNodes(), &redlock.Trace{
			Lost: func(redlock.LostEvent) { lost.Add(1) },
			Released: func(e redlock.ReleaseEvent) {
				if e.Err != nil {
					t.Errorf("released with %v", e.Err)
				}
				released.Add(1)
			},
		})
		h := guardtest.SubmitOnceOn(t, httpguard.Quorum(locker), httpguard.SubmitConfig{Window: true, RequireLock: true}, guardtest.Slow(100*time.Millisecond))
		if got := guardtest.Status(h); got != http.StatusOK {
			t.Fatalf("first: %d", got)
		}
		time.Sleep(4800 * time.Millisecond)
		again := guardtest.Record(h, guardtest.Request("POST", "/orders", "{}"))
		guardtest.WantProblem(t, again, http.StatusTooManyRequests, "submitted-twice")
		if after := again.Header.Get("Retry-After"); after != "1" {
			t.Errorf("Retry-After %q, 100ms before the end", after)
		}
		time.Sleep(110 * time.Millisecond)
		if got := guardtest.Status(h); got != http.StatusOK {
			t.Errorf("after the window: %d", got)
		}
		time.Sleep(10 * time.Second)
		if lost.Load() != 0 || released.Load() != 2 {
			t.Errorf("%d leases lost, %d released", lost.Load(), released.Load())
		}
	})
}

// With only a TTL, the lease expires during a slow handler. With Renew, it lasts
// until the handler returns.
func TestLongHandlerOnTheQuorumLock(t *testing.T) {
	for _, renewed := range []bool{false, true} {
		bubble.Test(t, func(t *testing.T) {
			locker := guardtest.LockerOn(t, guardtest.NewMemoryNodes(), nil)
			h := guardtest.SubmitOnceOn(t, httpguard.Quorum(locker), httpguard.SubmitConfig{TTL: guardtest.DefaultTTL, Renew: renewed}, guardtest.Slow(8*time.Second))
			want := map[bool]int{false: http.StatusOK, true: http.StatusTooManyRequests}[renewed]
			go guardtest.Status(h)
			time.Sleep(4900 * time.Millisecond)
			if got := guardtest.Status(h); got != http.StatusTooManyRequests {
				t.Errorf("renewed %t, within the TTL: %d", renewed, got)
			}
			time.Sleep(200 * time.Millisecond)
			if got := guardtest.Status(h); got != want {
				t.Errorf("renewed %t, after the TTL: %d, want %d", renewed, got, want)
			}
			time.Sleep(time.Minute)
			if got := guardtest.Status(h); got != http.StatusOK {
				t.Errorf("renewed %t, after the handler: %d", renewed, got)
			}
		})
	}
}

// Concurrent instances may each win one node. If all were rejected, the
// submission would never be processed.
func TestSplitVoteDoesNotRejectRequest(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		nodes := guardtest.NewMemoryNodes()
		locker := guardtest.LockerOn(t, nodes, nil)
		for i, n := range nodes[:2] {
			n.Put("submit:u1:POST:/orders:44136fa355b3678a", fmt.Sprint("rival ", i), 20*time.Millisecond)
		}
		if got := guardtest.Status(guardtest.SubmitOnceOn(t, httpguard.Quorum(locker), httpguard.SubmitConfig{RequireLock: true}, guardtest.Slow(0))); got != http.StatusOK {
			t.Errorf("got %d, want 200 because no other client holds a quorum", got)
		}
	})
}

// A brief stall of the nodes or of this process is not treated as an outage.
func TestQuorumToleratesBriefStall(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		nodes := guardtest.NewMemoryNodes()
		var instances []http.Handler
		for range 2 {
			locker := guardtest.LockerOn(t, nodes, nil)
			instances = append(instances, guardtest.SubmitOnceOn(t, httpguard.Quorum(locker), httpguard.SubmitConfig{Renew: true}, guardtest.Slow(3*time.Second)))
		}
		first := make(chan int)
		go func() { first <- guardtest.Status(instances[0]) }()
		time.Sleep(time.Second)
		for _, n := range nodes {
			time.AfterFunc(400*time.Millisecond, n.Stop())
		}
		if got := guardtest.Status(instances[1]); got != http.StatusTooManyRequests {
			t.Errorf("concurrent duplicate: got %d, want 429", got)
		}
		if got := <-first; got != http.StatusOK {
			t.Errorf("first: %d", got)
		}
	})
}

// A limit that is shorter than a round trip would let every duplicate pass as in an outage.
func TestQuorumIgnoresMaxWait(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		nodes := guardtest.NewMemoryNodes()
		locker := httpguard.Quorum(guardtest.LockerOn(t, nodes, nil).WithMaxWait(time.Millisecond))
		for _, n := range nodes {
			n.Set(func(b *nodetest.Behaviour) { b.Late = 5 * time.Millisecond })
		}
		if _, err := locker.TryAcquire(t.Context(), "k"); err != nil {
			t.Error(err)
		}
	})
}

// Once an outage is detected, requests fail fast until the quorum returns.
func TestQuorumFailsFastDuringOutage(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		nodes := guardtest.NewMemoryNodes()
		locker := guardtest.LockerOn(t, nodes, nil)
		time.Sleep(time.Second)
		h := guardtest.SubmitOnceOn(t, httpguard.Quorum(locker), httpguard.SubmitConfig{RequireLock: true}, guardtest.Slow(0))
		waits := func(want int, least, most time.Duration) {
			t.Helper()
			begun := time.Now()
			if got := guardtest.Status(h); got != want || time.Since(begun) < least || time.Since(begun) > most {
				t.Errorf("%d after %v, want %d after %v to %v", got, time.Since(begun), want, least, most)
			}
		}
		for range 2 {
			var resume []func()
			for _, n := range nodes {
				resume = append(resume, n.Stop())
			}
			waits(http.StatusServiceUnavailable, outageThreshold, 2*outageThreshold)
			waits(http.StatusServiceUnavailable, 0, 3*outageThreshold/4)
			for _, goOn := range resume {
				goOn()
			}
			time.Sleep(time.Second)
			waits(http.StatusOK, 0, 3*outageThreshold/4)
			time.Sleep(2 * time.Second) // until the lock is released
		}
	})
}

func TestSubmitOnceLeavesNoKeysOnFencedLocker(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		node := nodetest.New("n1")
		locker, err := redlock.New([]redlock.Node{node}, redlock.Config{Fenced: true, Clock: clock.NewSkewed(1)})
		if err != nil {
			t.Fatal(err)
		}
		defer locker.Close(context.Background())
		h := guardtest.SubmitOnceOn(t, httpguard.Quorum(locker), httpguard.SubmitConfig{RequireLock: true, Renew: true}, guardtest.Slow(2*guardtest.DefaultTTL))
		for i := range 10 {
			if got := guardtest.Record(h, guardtest.Request("POST", "/orders", fmt.Sprint(i))); got.Status >= 300 {
				t.Fatalf("got status %d: %s", got.Status, got.Body)
			}
		}
		synctest.Wait()
		if keys := node.Keys(); len(keys) > 0 {
			t.Errorf("%d keys remain, such as %q", len(keys), keys[0])
		}
	})
}

func TestWindowIgnoresNotice(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		locker := redlocktest.NewNodes(3).Locker(t, redlock.Config{
			Notice: 5 * time.Second,
			Trace:  &redlock.Trace{Lost: func(e redlock.LostEvent) { t.Error(e.Err) }},
		})
		if got := guardtest.Status(guardtest.SubmitOnceOn(t, httpguard.Quorum(locker), httpguard.SubmitConfig{Window: true, RequireLock: true}, guardtest.Slow(time.Second))); got != http.StatusOK {
			t.Errorf("status %d", got)
		}
		time.Sleep(10 * time.Second)
	})
}

// bestEffortLockerOn returns a BestEffort Locker for nodes that is closed when the test ends.
func bestEffortLockerOn(t *testing.T, nodes []*nodetest.Node) *redlock.Locker {
	t.Helper()
	var all []redlock.Node
	for _, n := range nodes {
		all = append(all, n)
	}
	locker, err := redlock.New(all, redlock.Config{BestEffort: true, Clock: clock.NewSkewed(1)})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { locker.Close(context.Background()) })
	return locker
}

// postWithin posts a new order to h with a deadline, and returns the status and the time taken.
func postWithin(h http.Handler, deadline time.Duration) (status int, took time.Duration) {
	ctx, cancel := context.WithTimeout(context.Background(), deadline)
	defer cancel()
	begun := time.Now()
	got := guardtest.Record(h, guardtest.Request("POST", "/orders", rand.Text()).WithContext(ctx))
	return got.Status, time.Since(begun)
}

// The default NodeTimeout grows with the TTL, and is longer for one node.
func TestHangDelaysOnlyFirstRequest(t *testing.T) {
	for _, count := range []int{1, 3} {
		for _, ttl := range []time.Duration{2 * time.Second, guardtest.DefaultTTL, 8 * time.Second, 20 * time.Second} {
			t.Run(fmt.Sprintf("nodes=%d,TTL=%v", count, ttl), func(t *testing.T) {
				bubble.Test(t, func(t *testing.T) {
					nodes := guardtest.NewMemoryNodes()[:count]
					var decision httpguard.Decision
					var cause error
					decided := func(_ *http.Request, d httpguard.Decision, err error) { decision, cause = d, err }
					h := guardtest.SubmitOnceOn(t, httpguard.Quorum(bestEffortLockerOn(t, nodes)), httpguard.SubmitConfig{TTL: ttl, Decided: decided}, guardtest.Slow(0))
					time.Sleep(time.Second)
					var resume []func()
					for _, n := range nodes {
						resume = append(resume, n.Stop())
					}
					limit := outageThreshold + 2*minAttempt
					for end := time.Now().Add(15 * time.Second); time.Now().Before(end); time.Sleep(50 * time.Millisecond) {
						got, took := postWithin(h, time.Second)
						if got != http.StatusOK || took > limit || decision != httpguard.Bypassed || !errors.Is(cause, redlock.ErrNoQuorum) {
							t.Fatalf("status %d after %v, %v: %v; want 200 within %v, bypassed with ErrNoQuorum", got, took, decision, cause, limit)
						}
						limit = hungAttempt
					}
					for _, goOn := range resume {
						goOn()
					}
					time.Sleep(200 * time.Millisecond)
					postWithin(h, time.Second)
					if decision != httpguard.Admitted {
						t.Errorf("after the hang: %v: %v", decision, cause)
					}
				})
			})
		}
	}
}

func TestLocalDuplicateIsRejectedDuringHang(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		nodes := guardtest.NewMemoryNodes()[:1]
		h := guardtest.SubmitOnceOn(t, httpguard.Quorum(guardtest.LockerOn(t, nodes, nil)), httpguard.SubmitConfig{Window: true}, guardtest.Slow(0))
		if got := guardtest.Status(h); got != http.StatusOK {
			t.Fatalf("first: %d", got)
		}
		defer nodes[0].Stop()()
		for _, limit := range []time.Duration{outageThreshold, hungAttempt} {
			begun := time.Now()
			if got := guardtest.Status(h); got != http.StatusTooManyRequests || time.Since(begun) > limit {
				t.Errorf("status %d after %v, want 429 within %v", got, time.Since(begun), limit)
			}
			postWithin(h, time.Second)
		}
	})
}

// A slow node keeps the guard working, also after an outage.
func TestQuorumWaitsForSlowNode(t *testing.T) {
	for _, test := range []struct{ nodeTimeout, lag time.Duration }{
		{0, 400 * time.Millisecond},
		{1200 * time.Millisecond, 800 * time.Millisecond},
	} {
		bubble.Test(t, func(t *testing.T) {
			node := nodetest.New("n1")
			locker, err := redlock.New([]redlock.Node{node}, redlock.Config{NodeTimeout: test.nodeTimeout, Clock: clock.NewSkewed(1)})
			if err != nil {
				t.Fatal(err)
			}
			defer locker.Close(context.Background())
			h := guardtest.SubmitOnceOn(t, httpguard.Quorum(locker), httpguard.SubmitConfig{RequireLock: true}, guardtest.Slow(0))
			time.Sleep(time.Second)
			resume := node.Stop()
			if got, _ := postWithin(h, time.Minute); got != http.StatusServiceUnavailable {
				t.Errorf("during the hang: status %d", got)
			}
			resume()
			time.Sleep(time.Second)
			node.Set(func(b *nodetest.Behaviour) { b.Lag = test.lag })
			if got, _ := postWithin(h, time.Minute); got != http.StatusOK {
				t.Errorf("NodeTimeout %v, replies after %v: status %d", test.nodeTimeout, test.lag, got)
			}
		})
	}
}
