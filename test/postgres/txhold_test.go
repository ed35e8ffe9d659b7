package postgres

import (
	"context"
	"crypto/rand"
	"database/sql"
	"errors"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/quorumlock/quorumlock/fence"
	"github.com/quorumlock/quorumlock/httpguard"
	"github.com/quorumlock/quorumlock/idempotency"
	"github.com/quorumlock/quorumlock/idempotency/pgstore"
	"github.com/quorumlock/quorumlock/redlock"
	"github.com/quorumlock/quorumlock/redlocktest"
)

// patientLocker returns a Locker whose leases survive a busy machine.
func patientLocker(t *testing.T) *redlock.Locker {
	return redlocktest.NewNodes(3).Locker(t, fencedWriteConfig)
}

// holdAndSell returns a guarded handler that waits for the lock without a limit.
func (s *shop) holdAndSell(t *testing.T, locker *redlock.Locker) http.Handler {
	return protect(t, s.guard(t, 1, pgstore.TxConfig{}), httpguard.IdempotentConfig{}, func(w http.ResponseWriter, r *http.Request) {
		_, err := pgstore.Hold(r.Context(), locker, "stock:42")
		if err == nil {
			err = s.sell(r.Context(), r.Header.Get("Idempotency-Key"))
		}
		respondWithOrder(w, "", err)
	})
}

func TestHoldOutlastsSlowCommit(t *testing.T) {
	if testing.Short() {
		t.Skip("depends on timing: needs the commit to end within five seconds")
	}
	for name, cut := range map[string]bool{"closed": false, "cut": true} {
		t.Run(name, func(t *testing.T) {
			forEachShop(t, directDrivers, func(t *testing.T, s *shop) {
				s.addStock(t)
				s.atCommit(t, "IF NEW.key = 'slow' THEN RAISE NOTICE 'committing'; PERFORM pg_sleep(1); END IF; RETURN NULL")
				m := startMasters(t, 20*time.Second)
				rival := s.holdAndSell(t, m.locker(t))
				p := newProxy(t, s.dsn)
				s.dsn = p.dsn
				locker := m.locker(t)
				victim := s.holdAndSell(t, locker)

				committing, signal := context.WithCancel(patience(t))
				defer signal()
				p.intercept(func(m message) bool {
					if !m.fromClient && m.kind == 'N' {
						signal()
					}
					return !cut || committing.Err() == nil // also drops a request to cancel the commit
				})
				var first *httptest.ResponseRecorder
				var calls sync.WaitGroup
				calls.Go(func() { first = post(victim, "slow") })
				<-committing.Done()
				if !cut {
					calls.Go(func() { wantErr(t, "Close", locker.Close(t.Context()), nil) })
				}
				wantResponse(t, post(rival, "next"), 201, "")
				calls.Wait()
				wantResponse(t, first, map[bool]int{false: 201, true: 503}[cut], "")
				s.wantSold(t, 2)
			})
		})
	}
}

func TestHoldEndsOnceTriggerRefusesCommit(t *testing.T) {
	forEachShop(t, directDrivers, func(t *testing.T, s *shop) {
		s.atCommit(t, "RAISE EXCEPTION 'unbalanced' USING ERRCODE = NEW.key")
		g, locker := s.guard(t, 1, pgstore.TxConfig{}), patientLocker(t)
		_, _, err := g.Do(t.Context(), requestFor("raise_exception"), func(ctx context.Context, ex *idempotency.Execution) (idempotency.Result, error) {
			_, err := pgstore.Hold(ctx, locker, "stock:42")
			must(t, err)
			return s.place(ctx, ex)
		})
		if err == nil || errors.Is(err, idempotency.ErrUnknown) {
			t.Errorf("got error %v, want a rollback", err)
		}
		lease, err := locker.TryAcquire(t.Context(), "stock:42")
		must(t, err)
		must(t, lease.Release(t.Context()))

		info, err := s.do(t, g, "out_of_memory") // a server can report this after it has committed
		wantUnknownCommit(t, info, err)
	})
}

func TestHoldAnswersEndedLeaseWith503(t *testing.T) {
	forEachShop(t, directDrivers, func(t *testing.T, s *shop) {
		g, locker := s.guard(t, 1, pgstore.TxConfig{}), patientLocker(t)
		for _, key := range []string{"k", ""} {
			for _, status := range []int{201, 409, 500, 0} {
				w := post(protect(t, g, httpguard.IdempotentConfig{}, func(w http.ResponseWriter, r *http.Request) {
					leases, err := pgstore.Hold(r.Context(), locker, "stock:42")
					must(t, err)
					_, err = s.insert(r.Context(), key)
					must(t, err)
					leases.Release(r.Context())
					if status != 0 {
						w.WriteHeader(status)
					}
				}), key)
				wantResponse(t, w, 503, "was not processed")
			}
			wantResponse(t, post(protect(t, g, httpguard.IdempotentConfig{}, s.createOrder), key), 201, "")
			s.wantOrders(t, key, 1)
		}
	})
}

func TestHoldRollsBackIfLeaseEndsWhileResponseIsStored(t *testing.T) {
	forEachShop(t, directDrivers, func(t *testing.T, s *shop) {
		p, locker := newProxy(t, s.dsn), patientLocker(t)
		s.dsn = p.dsn
		w := post(protect(t, s.guard(t, 1, pgstore.TxConfig{}), httpguard.IdempotentConfig{}, func(w http.ResponseWriter, r *http.Request) {
			leases, err := pgstore.Hold(r.Context(), locker, "stock:42")
			must(t, err)
			s.createOrder(w, r)
			p.intercept(func(m message) bool {
				if isReplyTo(m, "INSERT") {
					leases.Release(t.Context())
				}
				return true
			})
		}), "k")
		wantResponse(t, w, 503, "A lock was lost")
		s.wantOrders(t, "k", 0)
	})
}

func TestHoldMistakesRollBack(t *testing.T) {
	forEachShop(t, directDrivers, func(t *testing.T, s *shop) {
		locker := patientLocker(t)
		s.dsn += " default_transaction_isolation='repeatable read'"
		for level, fix := range map[sql.IsolationLevel]string{
			sql.LevelDefault:       "set TxConfig.Isolation",
			sql.LevelSerializable:  "set TxConfig.Isolation",
			sql.LevelReadCommitted: "pass all keys",
		} {
			g := s.guard(t, 1, pgstore.TxConfig{Isolation: level})
			for key, status := range map[string]int{"a": 201, "b": 409, "c": 503, "": 201} {
				w := post(protect(t, g, httpguard.IdempotentConfig{}, func(w http.ResponseWriter, r *http.Request) {
					pgstore.Hold(r.Context(), locker, "first")
					_, err := pgstore.Hold(r.Context(), locker, "second")
					wantErr(t, "Hold", err, idempotency.ErrInvalid)
					_, err = s.insert(r.Context(), key)
					must(t, err)
					w.WriteHeader(status)
				}), key)
				wantResponse(t, w, 500, "#handler-failed")
				wantResponse(t, w, 500, fix)
				s.wantOrders(t, key, 0)
			}
		}
	})
}

func TestHoldKeepsConnectionWhenItsContextExpires(t *testing.T) {
	forEachShop(t, directDrivers, func(t *testing.T, s *shop) {
		locker := patientLocker(t)
		_, err := locker.Acquire(t.Context(), "stock:42")
		must(t, err)
		wantResponse(t, post(protect(t, s.guard(t, 1, pgstore.TxConfig{}), httpguard.IdempotentConfig{}, func(w http.ResponseWriter, r *http.Request) {
			for d := time.Microsecond; d < 10*time.Millisecond; d *= 2 {
				ctx, cancel := context.WithTimeout(r.Context(), d)
				_, err := pgstore.Hold(ctx, locker, "stock:42")
				cancel()
				wantErr(t, "Hold", err, context.DeadlineExceeded)
			}
			s.createOrder(w, r)
		}), "k"), 201, "")
		s.wantOrders(t, "k", 1)
	})
}

// The claim's row lock lasts until the commit, so it does not matter that the lease ends earlier.
func TestFenceClaimOnTxKeepsStockExact(t *testing.T) {
	s, locker := newShop(t, directDrivers[0]), patientLocker(t)
	s.addStock(t)
	run(t, "SET LOCAL search_path = "+s.schema+";"+fence.Schema)
	s.dsn += " search_path=" + s.schema
	h := protect(t, s.guard(t, 5, pgstore.TxConfig{}), httpguard.IdempotentConfig{}, func(w http.ResponseWriter, r *http.Request) {
		ctx := r.Context()
		sell := func(ctx context.Context, lease *redlock.Lease) error {
			return errors.Join(fence.Table("").Claim(ctx, pgstore.Tx(ctx), lease.Key(), lease.Fence()), s.sell(ctx, ""))
		}
		switch form, _, _ := strings.Cut(r.Header.Get("Idempotency-Key"), "-"); form {
		case "Do":
			respondWithOrder(w, "", locker.Do(ctx, "stock:42", sell))
		case "Hold":
			leases, err := pgstore.Hold(ctx, locker, "stock:42")
			wantErr(t, form, err, nil)
			respondWithOrder(w, "", sell(ctx, leases["stock:42"]))
		default:
			lease, err := locker.Acquire(context.WithoutCancel(ctx), "stock:42")
			wantErr(t, form, err, nil)
			defer lease.Release(ctx)
			respondWithOrder(w, "", sell(ctx, lease))
		}
	})
	concurrently(10, func() {
		wantResponse(t, post(h, "Do-"+rand.Text()), 500, "pgstore.Hold")
		wantResponse(t, post(h, "Hold-"+rand.Text()), 201, "")
		wantResponse(t, post(h, "Acquire-"+rand.Text()), 201, "")
	})
	s.wantSold(t, 20)
}
