package httpguard_test

import (
	"context"
	"fmt"
	"net/http"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/quorumlock/quorumlock/clock"
	"github.com/quorumlock/quorumlock/httpguard"
	"github.com/quorumlock/quorumlock/idempotency"
	"github.com/quorumlock/quorumlock/internal/bubble"
)

// startRequest serves r in the background, and returns once it has finished or blocked.
func startRequest(h http.Handler, r *http.Request) <-chan answer {
	answered := make(chan answer, 1)
	go func() {
		a, _ := recorded(h, r)
		answered <- a
	}()
	synctest.Wait()
	return answered
}

func (s *service) startPost() <-chan answer {
	return startRequest(s.handler, keyed("k1", `{"skuId":1}`))
}

// firstRunEnds makes the first execution call end after d. Later ones succeed at once.
func (s *service) firstRunEnds(d time.Duration, end http.HandlerFunc) {
	s.create = func(w http.ResponseWriter, r *http.Request) {
		if s.runs.Load() > 1 {
			created(w, r)
			return
		}
		time.Sleep(d)
		end(w, r)
	}
}

func (s *service) wantRuns(want int64) {
	s.t.Helper()
	if got := s.runs.Load(); got != want {
		s.t.Errorf("the handler ran %d times, want %d", got, want)
	}
}

func (s *faultyStore) totalCalls() (n int) {
	for _, call := range []string{"claim", "renew", "complete", "unknown", "abandon"} {
		n += s.called(call)
	}
	return n
}

func panics(http.ResponseWriter, *http.Request) { panic("bug") }

func TestWaitingDuplicatesRunOnlyAfterNoEffect(t *testing.T) {
	for name, c := range map[string]struct {
		first      http.HandlerFunc
		reconciler idempotency.Reconciler
		status     int
		runs       int64
	}{
		"success":           {created, nil, 201, 1},
		"stored rejection":  {answers(402), nil, 402, 1},
		"no effect":         {answers(429), nil, 201, 2},
		"failure":           {answers(500), nil, 409, 1},
		"panic":             {panics, nil, 409, 1},
		"failure, happened": {answers(500), happened, 201, 1},
		"failure, did not":  {answers(500), didNotHappen, 201, 2},
	} {
		t.Run(name, func(t *testing.T) {
			bubble.Test(t, func(t *testing.T) {
				cfg, of := httpguard.IdempotentConfig{Wait: 10 * time.Second}, idempotency.Config{Reconciler: c.reconciler}
				s := newService(t, cfg, of)
				_, other := s.instance(cfg, of, clock.NewSkewed(1))
				s.firstRunEnds(time.Second, c.first)
				begun := time.Now()
				s.startPost()
				var duplicates []<-chan answer
				for range 6 {
					duplicates = append(duplicates, s.startPost(), startRequest(other, keyed("k1", `{"skuId":1}`)))
				}
				wantProblem(t, record(other, keyed("k1", `{"skuId":2}`)), 422, "mismatch")
				for _, duplicate := range duplicates {
					if a := <-duplicate; a.status != c.status {
						t.Errorf("got %d %s, want %d", a.status, a.body, c.status)
					}
				}
				if took := time.Since(begun); took > 1200*time.Millisecond {
					t.Errorf("the duplicates took %v", took)
				}
				s.wantRuns(c.runs)
			})
		})
	}
}

func TestWaitEndsAtLimitOrDisconnect(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		s := newService(t, httpguard.IdempotentConfig{Wait: 3 * time.Second}, idempotency.Config{})
		s.firstRunEnds(4*time.Second, created)
		begun := time.Now()
		s.startPost()
		wantEnd := func(duplicate <-chan answer, want time.Duration) {
			wantProblem(t, <-duplicate, 409, "in-progress")
			if got := time.Since(begun); got != want {
				t.Errorf("waited %v, want %v", got, want)
			}
		}
		leaveAfter := func(d time.Duration) <-chan answer {
			ctx, leave := context.WithCancel(t.Context())
			time.AfterFunc(d, leave)
			return startRequest(s.handler, keyed("k1", `{"skuId":1}`).WithContext(ctx))
		}
		polling, following, patient := leaveAfter(2*time.Second), leaveAfter(time.Second), s.startPost()
		wantEnd(following, time.Second)
		wantEnd(polling, 2*time.Second)
		late := s.startPost()
		wantEnd(patient, 3*time.Second)
		isOrder(t, <-late, true)
	})
}

func TestThousandDuplicatesShareOnePoll(t *testing.T) {
	for name, prepare := range map[string]func(*service){
		"healthy store": func(*service) {},
		"failing store": func(s *service) { s.store.set(dead, "claim") },
	} {
		t.Run(name, func(t *testing.T) {
			bubble.Test(t, func(t *testing.T) {
				var traced atomic.Int64
				s := newService(t, httpguard.IdempotentConfig{Wait: time.Minute, RunDegraded: true}, idempotency.Config{
					StoreTimeout: 100 * time.Millisecond,
					Trace:        &idempotency.Trace{Claimed: func(idempotency.ClaimEvent) { traced.Add(1) }},
				})
				s.firstRunEnds(10*time.Second, created)
				first := s.startPost()
				var duplicates []<-chan answer
				for range 999 {
					duplicates = append(duplicates, s.startPost())
				}
				prepare(s)
				time.Sleep(5 * time.Second)
				duplicates = append(duplicates, s.startPost())
				isOrder(t, <-first, false)
				s.store.set(noFault, "claim")
				for _, duplicate := range duplicates {
					isOrder(t, <-duplicate, true)
				}
				calls := s.store.totalCalls()
				t.Logf("%d store calls in 10 s", calls)
				if calls > 500 || traced.Load() != 1001 {
					t.Errorf("got %d store calls and %d Claimed events, want at most 500 and 1001", calls, traced.Load())
				}
				s.wantRuns(1)
			})
		})
	}
}

func TestWaitingDuplicateReconcilesAfterCrash(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		s := newService(t, httpguard.IdempotentConfig{Wait: time.Minute}, idempotency.Config{Reconciler: happened})
		s.claimAsCrashedOwner(15 * time.Second)
		isOrder(t, s.post(), true)
		s.wantRuns(0)
	})
}

func TestWaitingDuplicateDistrustsRecordMissingAfterOutage(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		s := newService(t, httpguard.IdempotentConfig{Wait: time.Minute}, idempotency.Config{})
		s.firstRunEnds(time.Second, func(w http.ResponseWriter, r *http.Request) {
			s.store.set(dead, "claim")
			time.Sleep(time.Second)
			own := httpguard.RunOf(r.Context()).Completion(idempotency.Result{})
			// The store restarts without its records.
			if err := s.store.Abandon(r.Context(), idempotency.AbandonRequest{Key: own.Key, Owner: own.Owner}); err != nil {
				t.Error(err)
			}
			s.store.set(noFault, "claim")
			time.Sleep(time.Second)
			created(w, r)
		})
		first := s.startPost()
		wantProblem(t, s.post(), 409, "outcome-unknown")
		isOrder(t, <-first, false)
		isOrder(t, s.post(), true)
		s.wantRuns(1)
	})
}

// A distantStore applies a claim after a delay, even if the caller has stopped waiting.
type distantStore struct{ idempotency.Store }

func (s distantStore) Claim(ctx context.Context, r idempotency.ClaimRequest) (idempotency.Claim, error) {
	var claim idempotency.Claim
	applied := make(chan error, 1)
	time.AfterFunc(30*time.Millisecond, func() {
		var err error
		claim, err = s.Store.Claim(context.WithoutCancel(ctx), r)
		applied <- err
	})
	select {
	case err := <-applied:
		return claim, err
	case <-ctx.Done():
		return idempotency.Claim{}, fmt.Errorf("claim: %w", ctx.Err())
	}
}

func TestClickCanceledDuringClaimDoesNotBlockNext(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		store := newService(t, forClicks, idempotency.Config{}).store
		guard := newGuard(t, distantStore{store}, idempotency.Config{Clock: clock.NewSkewed(1)})
		h := idempotentOn(t, guard, forClicks, http.HandlerFunc(created))
		ctx, leave := context.WithCancel(t.Context())
		startRequest(h, click().WithContext(ctx))
		time.Sleep(20 * time.Millisecond)
		leave()
		isOrder(t, record(h, click()), true)
	})
}

func TestBurstOfDuplicatesSharesItsFirstClaims(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		store := newService(t, forClicks, idempotency.Config{}).store
		guard := newGuard(t, distantStore{store}, idempotency.Config{Clock: clock.NewSkewed(1)})
		h := idempotentOn(t, guard, forClicks, slow(time.Second))
		var burst []<-chan answer
		for range 1000 {
			burst = append(burst, startRequest(h, click()))
		}
		for _, answered := range burst {
			if a := <-answered; a.status != http.StatusOK {
				t.Errorf("got %d %s", a.status, a.body)
			}
		}
		if calls := store.totalCalls(); calls > 50 {
			t.Errorf("got %d store calls in a second, want at most 50", calls)
		}
	})
}
