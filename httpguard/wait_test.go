package httpguard_test

import (
	"context"
	"fmt"
	"net/http"
	"sync/atomic"
	"testing"
	"time"

	"github.com/quorumlock/quorumlock/clock"
	"github.com/quorumlock/quorumlock/httpguard"
	"github.com/quorumlock/quorumlock/httpguard/internal/guardtest"
	"github.com/quorumlock/quorumlock/idempotency"
	"github.com/quorumlock/quorumlock/internal/harness/bubble"
)

func TestWaitingDuplicatesRunOnlyAfterNoEffect(t *testing.T) {
	for name, c := range map[string]struct {
		first      http.HandlerFunc
		reconciler idempotency.Reconciler
		status     int
		runs       int64
	}{
		"success":           {guardtest.Created, nil, 201, 1},
		"stored rejection":  {guardtest.Answers(402), nil, 402, 1},
		"no effect":         {guardtest.Answers(429), nil, 201, 2},
		"failure":           {guardtest.Answers(500), nil, 409, 1},
		"panic":             {guardtest.Panics, nil, 409, 1},
		"failure, happened": {guardtest.Answers(500), guardtest.Happened, 201, 1},
		"failure, did not":  {guardtest.Answers(500), guardtest.DidNotHappen, 201, 2},
	} {
		t.Run(name, func(t *testing.T) {
			bubble.Test(t, func(t *testing.T) {
				cfg, of := httpguard.IdempotentConfig{Wait: 10 * time.Second}, idempotency.Config{Reconciler: c.reconciler}
				s := guardtest.NewService(t, cfg, of)
				_, other := s.Instance(cfg, of, clock.NewSkewed(1))
				s.FirstRunEnds(time.Second, c.first)
				begun := time.Now()
				s.StartPost()
				var duplicates []<-chan guardtest.Answer
				for range 6 {
					duplicates = append(duplicates, s.StartPost(), guardtest.StartRequest(other, guardtest.Keyed("k1", `{"skuId":1}`)))
				}
				guardtest.WantProblem(t, guardtest.Record(other, guardtest.Keyed("k1", `{"skuId":2}`)), 422, "mismatch")
				for _, duplicate := range duplicates {
					if a := <-duplicate; a.Status != c.status {
						t.Errorf("got %d %s, want %d", a.Status, a.Body, c.status)
					}
				}
				if took := time.Since(begun); took > 1200*time.Millisecond {
					t.Errorf("the duplicates took %v", took)
				}
				s.WantRuns(c.runs)
			})
		})
	}
}

func TestWaitEndsAtLimitOrDisconnect(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		s := guardtest.NewService(t, httpguard.IdempotentConfig{Wait: 3 * time.Second}, idempotency.Config{})
		s.FirstRunEnds(4*time.Second, guardtest.Created)
		begun := time.Now()
		s.StartPost()
		wantEnd := func(duplicate <-chan guardtest.Answer, want time.Duration) {
			guardtest.WantProblem(t, <-duplicate, 409, "in-progress")
			if got := time.Since(begun); got != want {
				t.Errorf("waited %v, want %v", got, want)
			}
		}
		leaveAfter := func(d time.Duration) <-chan guardtest.Answer {
			ctx, leave := context.WithCancel(t.Context())
			time.AfterFunc(d, leave)
			return guardtest.StartRequest(s.Handler, guardtest.Keyed("k1", `{"skuId":1}`).WithContext(ctx))
		}
		polling, following, patient := leaveAfter(2*time.Second), leaveAfter(time.Second), s.StartPost()
		wantEnd(following, time.Second)
		wantEnd(polling, 2*time.Second)
		late := s.StartPost()
		wantEnd(patient, 3*time.Second)
		guardtest.IsOrder(t, <-late, true)
	})
}

func TestThousandDuplicatesShareOnePoll(t *testing.T) {
	for name, prepare := range map[string]func(*guardtest.Service){
		"healthy store": func(*guardtest.Service) {},
		"failing store": func(s *guardtest.Service) { s.Store.Set(guardtest.Dead, "claim") },
	} {
		t.Run(name, func(t *testing.T) {
			bubble.Test(t, func(t *testing.T) {
				var traced atomic.Int64
				s := guardtest.NewService(t, httpguard.IdempotentConfig{Wait: time.Minute, RunDegraded: true}, idempotency.Config{
					StoreTimeout: 100 * time.Millisecond,
					Trace:        &idempotency.Trace{Claimed: func(idempotency.ClaimEvent) { traced.Add(1) }},
				})
				s.FirstRunEnds(10*time.Second, guardtest.Created)
				first := s.StartPost()
				var duplicates []<-chan guardtest.Answer
				for range 999 {
					duplicates = append(duplicates, s.StartPost())
				}
				prepare(s)
				time.Sleep(5 * time.Second)
				duplicates = append(duplicates, s.StartPost())
				guardtest.IsOrder(t, <-first, false)
				s.Store.Set(guardtest.NoFault, "claim")
				for _, duplicate := range duplicates {
					guardtest.IsOrder(t, <-duplicate, true)
				}
				calls := s.Store.TotalCalls()
				t.Logf("%d store calls in 10 s", calls)
				if calls > 500 || traced.Load() != 1001 {
					t.Errorf("got %d store calls and %d Claimed events, want at most 500 and 1001", calls, traced.Load())
				}
				s.WantRuns(1)
			})
		})
	}
}

func TestWaitingDuplicateReconcilesAfterCrash(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		s := guardtest.NewService(t, httpguard.IdempotentConfig{Wait: time.Minute}, idempotency.Config{Reconciler: guardtest.Happened})
		s.ClaimAsCrashedOwner(15 * time.Second)
		guardtest.IsOrder(t, s.Post(), true)
		s.WantRuns(0)
	})
}

func TestWaitingDuplicateDistrustsRecordMissingAfterOutage(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		s := guardtest.NewService(t, httpguard.IdempotentConfig{Wait: time.Minute}, idempotency.Config{})
		s.FirstRunEnds(time.Second, func(w http.ResponseWriter, r *http.Request) {
			s.Store.Set(guardtest.Dead, "claim")
			time.Sleep(time.Second)
			own := httpguard.RunOf(r.Context()).Completion(idempotency.Result{})
			// The store restarts without its records.
			if err := s.Store.Abandon(r.Context(), idempotency.AbandonRequest{Key: own.Key, Owner: own.Owner}); err != nil {
				t.Error(err)
			}
			s.Store.Set(guardtest.NoFault, "claim")
			time.Sleep(time.Second)
			guardtest.Created(w, r)
		})
		first := s.StartPost()
		guardtest.WantProblem(t, s.Post(), 409, "outcome-unknown")
		guardtest.IsOrder(t, <-first, false)
		guardtest.IsOrder(t, s.Post(), true)
		s.WantRuns(1)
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
		store := guardtest.NewService(t, forClicks, idempotency.Config{}).Store
		guard := guardtest.NewGuard(t, distantStore{store}, idempotency.Config{Clock: clock.NewSkewed(1)})
		h := guardtest.IdempotentOn(t, guard, forClicks, http.HandlerFunc(guardtest.Created))
		ctx, leave := context.WithCancel(t.Context())
		guardtest.StartRequest(h, guardtest.Click().WithContext(ctx))
		time.Sleep(20 * time.Millisecond)
		leave()
		guardtest.IsOrder(t, guardtest.Record(h, guardtest.Click()), true)
	})
}

func TestBurstOfDuplicatesSharesItsFirstClaims(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		store := guardtest.NewService(t, forClicks, idempotency.Config{}).Store
		guard := guardtest.NewGuard(t, distantStore{store}, idempotency.Config{Clock: clock.NewSkewed(1)})
		h := guardtest.IdempotentOn(t, guard, forClicks, guardtest.Slow(time.Second))
		var burst []<-chan guardtest.Answer
		for range 1000 {
			burst = append(burst, guardtest.StartRequest(h, guardtest.Click()))
		}
		for _, answered := range burst {
			if a := <-answered; a.Status != http.StatusOK {
				t.Errorf("got %d %s", a.Status, a.Body)
			}
		}
		if calls := store.TotalCalls(); calls > 50 {
			t.Errorf("got %d store calls in a second, want at most 50", calls)
		}
	})
}
