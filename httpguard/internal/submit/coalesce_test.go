package submit_test

import (
	"context"
	"fmt"
	"net/http"
	"net/http/httptest"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/quorumlock/quorumlock/httpguard"
	"github.com/quorumlock/quorumlock/httpguard/internal/guardtest"
	"github.com/quorumlock/quorumlock/internal/harness/bubble"
	"github.com/quorumlock/quorumlock/internal/harness/nodetest"
	"github.com/quorumlock/quorumlock/redlock"
	"github.com/quorumlock/quorumlock/redlocktest"
)

// Exactly one of many duplicates sent to three instances runs, regardless of
// node latency and of whether it started before the others arrived.
func TestBurstAcrossInstancesRunsOnce(t *testing.T) {
	const tries = 5
	for _, roundTrip := range []time.Duration{0, time.Millisecond, 5 * time.Millisecond} {
		for _, begun := range []bool{true, false} {
			t.Run(fmt.Sprint(roundTrip, begun), func(t *testing.T) {
				var wrong int
				for range tries {
					bubble.Test(t, func(t *testing.T) {
						if runs, decided := burst(t, roundTrip, begun); runs != 1 {
							wrong++
							t.Logf("%d runs, %v", runs, decided)
						}
					})
				}
				if wrong > 0 {
					t.Errorf("%d of %d bursts did not run the handler exactly once", wrong, tries)
				}
			})
		}
	}
}

func burst(t *testing.T, roundTrip time.Duration, begun bool) (runs int64, decided map[string]int64) {
	nodes := guardtest.NewMemoryNodes()
	var count atomic.Int64
	var told guardtest.Decisions
	var instances []http.Handler
	for range 3 {
		locker := guardtest.LockerOn(t, nodes, nil)
		instances = append(instances, guardtest.SubmitOnceOn(t, httpguard.Quorum(locker), httpguard.SubmitConfig{Renew: true, Decided: told.Count},
			http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
				count.Add(1)
				time.Sleep(4 * time.Second)
			})))
	}
	time.Sleep(time.Second) // wait for the lockers to connect
	for _, n := range nodes {
		n.Set(func(b *nodetest.Behaviour) { b.Lag = roundTrip })
	}
	var all sync.WaitGroup
	if begun {
		all.Go(func() { guardtest.Status(instances[0]) })
		time.Sleep(time.Second)
	}
	for n := range 200 {
		all.Go(func() { guardtest.Status(instances[n%3]) })
	}
	all.Wait()
	decided = map[string]int64{}
	for d := range told {
		decided[httpguard.Decision(d).String()] = told[d].Load()
	}
	return count.Load(), decided
}

// During an outage of a BestEffort Locker, each instance still rejects local duplicates.
func TestLocalDuplicatesAreRejectedDuringOutage(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		nodes := redlocktest.NewNodes(1)
		nodes[0].Down()
		lock := httpguard.Quorum(nodes.Locker(t, redlock.Config{BestEffort: true}))
		var told guardtest.Decisions
		h := guardtest.SubmitOnceOn(t, lock, httpguard.SubmitConfig{Decided: told.Count}, guardtest.Slow(3*time.Second))
		var all sync.WaitGroup
		for range 100 {
			all.Go(func() { guardtest.Status(h) })
		}
		time.Sleep(time.Second)
		late := guardtest.Record(h, guardtest.Request("POST", "/orders", "{}"))
		guardtest.WantProblem(t, late, http.StatusTooManyRequests, "submitted-twice")
		if after := late.Header.Get("Retry-After"); after != "1" {
			t.Errorf("Retry-After %s", after)
		}
		all.Wait()
		if told[httpguard.Bypassed].Load() != 1 || told[httpguard.Refused].Load() != 100 {
			t.Errorf("got %d bypassed and %d refused, want 1 and 100", told[httpguard.Bypassed].Load(), told[httpguard.Refused].Load())
		}
		if got := guardtest.Status(h); got != http.StatusOK {
			t.Errorf("after the handler returned: got %d, want 200", got)
		}
		go guardtest.Record(h, guardtest.Request("POST", "/slow", "{}"))
		time.Sleep(time.Second)
		nodes[0].Up()
		time.Sleep(time.Second)
		if got := guardtest.Record(h, guardtest.Request("POST", "/slow", "{}")); got.Status != http.StatusTooManyRequests {
			t.Errorf("after the lock recovered: got %d, want 429", got.Status)
		}
		time.Sleep(10 * time.Second)
	})
}

// With Renew, an instance rejects local duplicates even after the distributed
// lease is lost.
func TestRenewRejectsLocalDuplicatesAfterLeaseLoss(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		lock := guardtest.NewMemoryLock()
		h := guardtest.SubmitOnceOn(t, lock, httpguard.SubmitConfig{Renew: true}, guardtest.Slow(time.Minute))
		go guardtest.Status(h)
		time.Sleep(time.Second)
		lock.Mu.Lock()
		clear(lock.Held)
		lock.Mu.Unlock()
		time.Sleep(20 * time.Second)
		if got := guardtest.Status(h); got != http.StatusTooManyRequests {
			t.Errorf("duplicate: got %d, want 429", got)
		}
		time.Sleep(time.Minute)
		if got := guardtest.Status(h); got != http.StatusOK {
			t.Errorf("after the handler returned: got %d, want 200", got)
		}
	})
}

// If the browser cancels the first click during lock acquisition, the second
// click must run.
func TestDuplicateRunsAfterFirstClientDisconnects(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		nodes := guardtest.NewMemoryNodes()
		locker := guardtest.LockerOn(t, nodes, nil)
		time.Sleep(time.Second)
		for _, n := range nodes {
			n.Set(func(b *nodetest.Behaviour) { b.Lag = 10 * time.Millisecond })
		}
		var told guardtest.Decisions
		h := guardtest.SubmitOnceOn(t, httpguard.Quorum(locker), httpguard.SubmitConfig{RequireLock: true, Decided: told.Count}, guardtest.Slow(time.Second))
		ctx, giveUp := context.WithTimeout(t.Context(), 5*time.Millisecond)
		defer giveUp()
		go h.ServeHTTP(httptest.NewRecorder(), guardtest.Request("POST", "/orders", "{}").WithContext(ctx))
		time.Sleep(time.Millisecond)
		if got := guardtest.Status(h); got != http.StatusOK {
			t.Errorf("%d", got)
		}
		if told[httpguard.Abandoned].Load() != 1 || told[httpguard.Admitted].Load() != 1 {
			t.Errorf("%d abandoned, %d admitted", told[httpguard.Abandoned].Load(), told[httpguard.Admitted].Load())
		}
	})
}
