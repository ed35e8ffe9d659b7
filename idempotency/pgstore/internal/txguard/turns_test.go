package txguard_test

import (
	"context"
	"io"
	"net/http"
	"net/http/httptest"
	"strconv"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/quorumlock/quorumlock/httpguard"
	"github.com/quorumlock/quorumlock/idempotency"
	"github.com/quorumlock/quorumlock/internal/harness/bubble"
)

// A turnFixture is a Guard on a pool. Its StoreTimeout is 10 s, and its ExecTimeout an hour.
type turnFixture struct {
	db       *fakeDB
	guard    *idempotency.Guard
	calls    sync.WaitGroup
	failures atomic.Int32
}

func testTurns(t *testing.T, conns int32, test func(*testing.T, *turnFixture)) {
	bubble.Test(t, func(t *testing.T) {
		f := &turnFixture{db: new(fakeDB)}
		f.db.maxConns.Store(conns)
		f.guard = f.db.guard(t, idempotency.Config{StoreTimeout: 10 * time.Second, ExecTimeout: time.Hour})
		defer f.calls.Wait()
		test(t, f)
	})
}

// start starts n operations that take d, and returns when they run or wait.
func (f *turnFixture) start(n int, d time.Duration) {
	for range n {
		f.calls.Go(func() {
			if operate(context.Background(), f.guard, sleepFor(d)) != nil {
				f.failures.Add(1)
			}
		})
	}
	synctest.Wait()
}

func (f *turnFixture) wantFailures(t *testing.T, want int32) {
	t.Helper()
	f.calls.Wait()
	if got := f.failures.Load(); got != want {
		t.Errorf("%d operations failed, want %d", got, want)
	}
}

// post sends a request through middleware whose duplicates wait, to a handler that takes 100 ms.
func (f *turnFixture) post(t *testing.T, ctx context.Context, key string) (status int) {
	protect, err := httpguard.Idempotent(f.guard, httpguard.IdempotentConfig{Principal: func(*http.Request) string { return "u1" }, Wait: time.Minute})
	wantError(t, err, nil)
	w, r := httptest.NewRecorder(), httptest.NewRequestWithContext(ctx, "POST", "/", nil)
	r.Header.Set("Idempotency-Key", key)
	protect(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		time.Sleep(100 * time.Millisecond)
		w.WriteHeader(http.StatusCreated)
	})).ServeHTTP(w, r)
	return w.Code
}

func TestTurnsLeaveLastConnectionFree(t *testing.T) {
	for conns, want := range map[int32]int32{0: 20, 1: 1, 2: 2, 3: 2, 10: 9} {
		testTurns(t, conns, func(t *testing.T, f *turnFixture) {
			f.start(20, 100*time.Millisecond)
			f.db.wantOpen(t, want)
			begun := time.Now()
			_, _, err := f.guard.Lookup(t.Context(), order) // takes no turn
			wantError(t, err, idempotency.ErrNotFound)
			wantElapsed(t, begun, 0)
			f.wantFailures(t, 0)
		})
	}
}

func TestTurnsFollowChangedLimit(t *testing.T) {
	testTurns(t, 0, func(t *testing.T, f *turnFixture) {
		f.start(3, time.Second)
		f.db.maxConns.Store(3)
		f.start(5, time.Second)
		f.db.wantOpen(t, 3)
		f.db.maxConns.Store(7)
		f.start(1, time.Second)
		f.db.wantOpen(t, 6)
		f.wantFailures(t, 0)
	})
}

func TestWaitForTurnIsLimitedAndTraced(t *testing.T) {
	testTurns(t, 2, func(t *testing.T, f *turnFixture) {
		var traced idempotency.CallEvent
		f.guard = f.db.guard(t, idempotency.Config{StoreTimeout: time.Second, Trace: &idempotency.Trace{Called: func(e idempotency.CallEvent) {
			if e.Err != nil {
				traced = e
			}
		}}})
		f.start(2, 2*time.Second)
		err := operate(t.Context(), f.guard, succeed)
		wantError(t, err, idempotency.ErrStoreUnavailable)
		wantError(t, err, context.DeadlineExceeded)
		if traced.Step != "claim" || traced.Elapsed != time.Second {
			t.Errorf("got event %v, want a claim that took 1s", traced)
		}
	})
}

func TestClaimGetsItsOwnTimeAfterTurn(t *testing.T) {
	testTurns(t, 1, func(t *testing.T, f *turnFixture) {
		f.db.claim = func(ctx context.Context) (idempotency.Outcome, error) {
			time.Sleep(8 * time.Second)
			return idempotency.Created, ctx.Err()
		}
		f.start(2, time.Second)
		f.wantFailures(t, 0)
	})
}

func TestOneWorkerPerConnectionGetsNoErrors(t *testing.T) {
	for _, timeout := range []time.Duration{time.Second, 10 * time.Second, time.Hour} {
		testTurns(t, 4, func(t *testing.T, f *turnFixture) {
			for worker := range 4 {
				f.calls.Go(func() {
					for job := range 50 {
						ctx, cancel := context.WithTimeout(t.Context(), timeout)
						duration := time.Duration(1+(worker+3)*(job+7)*13%90) * time.Second
						wantError(t, operate(ctx, f.guard, sleepFor(duration)), nil)
						cancel()
					}
				})
			}
		})
	}
}

func TestSpareGoesToOneLoneWaiter(t *testing.T) {
	testTurns(t, 3, func(t *testing.T, f *turnFixture) {
		f.start(3, time.Minute)
		time.Sleep(9 * time.Second)
		f.start(1, time.Minute)
		time.Sleep(9 * time.Second)
		f.db.wantOpen(t, 2) // the first waiter was not alone
		time.Sleep(2 * time.Second)
		f.db.wantOpen(t, 3)
		wantError(t, operate(t.Context(), f.guard, succeed), idempotency.ErrStoreUnavailable)
		f.wantFailures(t, 1)
	})
}

func TestLastWaiterOfBurstLeavesSpareFree(t *testing.T) {
	testTurns(t, 3, func(t *testing.T, f *turnFixture) {
		f.start(5, 6*time.Second)
		f.wantFailures(t, 1)
	})
}

func TestTurnEndsAtExecTimeoutIfConnectionIsFree(t *testing.T) {
	for uninterruptible, want := range map[bool]error{false: nil, true: idempotency.ErrStoreUnavailable} {
		testTurns(t, 1, func(t *testing.T, f *turnFixture) {
			f.db.uninterruptible = uninterruptible
			f.start(1, 2*time.Hour)
			time.Sleep(time.Hour - time.Second)
			wantError(t, operate(t.Context(), f.guard, succeed), want)
			f.wantFailures(t, 1)
			f.start(2, time.Second)
			f.db.wantOpen(t, 1) // the turn ended only once
		})
	}
}

func TestFailedClaimEndsTurn(t *testing.T) {
	testTurns(t, 1, func(t *testing.T, f *turnFixture) {
		f.db.claim = func(context.Context) (idempotency.Outcome, error) { return 0, io.EOF }
		wantError(t, operate(t.Context(), f.guard, succeed), io.EOF)
		f.db.claim = func(context.Context) (idempotency.Outcome, error) { panic("broken") }
		if _, panicked, err := attempt(t, f.guard, nil); panicked == nil {
			t.Errorf("got %v, want the store's panic", err)
		}
		f.db.claim = nil
		wantError(t, operate(t.Context(), f.guard, succeed), nil)
	})
}

func TestDuplicateHasNoTurnBetweenPolls(t *testing.T) {
	testTurns(t, 1, func(t *testing.T, f *turnFixture) {
		f.db.claim = func(context.Context) (idempotency.Outcome, error) { return idempotency.InProgress, nil }
		f.calls.Go(func() { f.post(t, t.Context(), "k") })
		time.Sleep(time.Second)
		wantError(t, operate(t.Context(), f.guard, succeed), idempotency.ErrInProgress)
	})
}

// inProgressOnce returns a claim function for which only the first key is taken.
func inProgressOnce() func(context.Context) (idempotency.Outcome, error) {
	var claims atomic.Int32
	return func(context.Context) (idempotency.Outcome, error) {
		if claims.Add(1) == 1 {
			return idempotency.InProgress, nil
		}
		return idempotency.Created, nil
	}
}

func TestLoneDuplicatePollsOnSpareBeforeWaitEnds(t *testing.T) {
	testTurns(t, 3, func(t *testing.T, f *turnFixture) {
		f.guard = f.db.guard(t, idempotency.Config{ExecTimeout: time.Hour})
		f.db.claim = inProgressOnce()
		f.calls.Go(func() {
			if status := f.post(t, t.Context(), "k"); status != http.StatusCreated {
				t.Errorf("got status %d, want 201", status)
			}
		})
		synctest.Wait()
		f.start(2, 2*time.Minute)
	})
}

// The second duplicate makes no claim of its own before it takes over the polling.
func TestJoinedDuplicatePollsOnSpareBeforeWaitEnds(t *testing.T) {
	testTurns(t, 3, func(t *testing.T, f *turnFixture) {
		f.guard = f.db.guard(t, idempotency.Config{ExecTimeout: time.Hour})
		f.db.claim = inProgressOnce()
		leaving, cancel := context.WithTimeout(t.Context(), time.Second)
		defer cancel()
		f.calls.Go(func() { f.post(t, leaving, "k") })
		synctest.Wait()
		f.start(2, 2*time.Minute)
		if status := f.post(t, t.Context(), "k"); status != http.StatusCreated {
			t.Errorf("got status %d, want 201", status)
		}
	})
}

func TestRequestAtItsDeadlineGetsNeitherTurnNorSpare(t *testing.T) {
	testTurns(t, 3, func(t *testing.T, f *turnFixture) {
		f.start(2, time.Second)
		ctx, cancel := context.WithTimeout(t.Context(), 999*time.Millisecond)
		defer cancel()
		if status := f.post(t, ctx, "k"); status != http.StatusServiceUnavailable {
			t.Errorf("got status %d, want 503", status)
		}
	})
}

// Three turns can serve 300 of these 4,000 requests. First come, first served confirms 30 in time.
func TestOverloadConfirmsRequestsBeforeClientsLeave(t *testing.T) {
	testTurns(t, 4, func(t *testing.T, f *turnFixture) {
		var confirmed atomic.Int32
		for i := range 4000 {
			time.Sleep(2500 * time.Microsecond)
			f.calls.Go(func() {
				ctx, cancel := context.WithTimeout(t.Context(), time.Second)
				defer cancel()
				if f.post(t, ctx, strconv.Itoa(i)) == http.StatusCreated && ctx.Err() == nil {
					confirmed.Add(1)
				}
			})
		}
		f.calls.Wait()
		if got := confirmed.Load(); got < 200 {
			t.Errorf("%d requests were confirmed in time, want at least 200", got)
		}
		f.start(4, time.Second)
		f.db.wantOpen(t, 3) // no turn was lost or gained
	})
}
