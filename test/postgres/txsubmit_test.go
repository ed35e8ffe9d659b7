package postgres

import (
	"context"
	"net/http"
	"testing"
	"time"

	"github.com/quorumlock/quorumlock/httpguard"
	"github.com/quorumlock/quorumlock/idempotency/pgstore"
	"github.com/quorumlock/quorumlock/redlock"
	"github.com/quorumlock/quorumlock/redlocktest"
)

func TestSubmitOnceWorksInsideAndOutsideTxGuard(t *testing.T) {
	if testing.Short() {
		t.Skip("slow")
	}
	for _, place := range []string{"inside", "outside"} {
		t.Run(place, func(t *testing.T) {
			s := newShop(t, directDrivers[0])
			g := s.guard(t, 2, pgstore.TxConfig{})
			locker := redlocktest.NewNodes(3).Locker(t, redlock.Config{})
			once, err := httpguard.SubmitOnce(httpguard.Quorum(locker), httpguard.SubmitConfig{Principal: oneUser, Keyed: true})
			must(t, err)
			var h http.Handler
			order := func(w http.ResponseWriter, r *http.Request) {
				if r.Header.Get("Idempotency-Key") == "first" {
					wantResponse(t, post(h, "second"), http.StatusTooManyRequests, "")
					pgstore.AfterCommit(r.Context(), func(context.Context) {
						time.Sleep(1500 * time.Millisecond) // beyond the lock's least duration
						wantResponse(t, post(h, "second"), http.StatusTooManyRequests, "")
					})
				}
				s.createOrder(w, r)
			}
			if place == "inside" {
				h = protect(t, g, httpguard.IdempotentConfig{}, once(http.HandlerFunc(order)).ServeHTTP)
			} else {
				h = once(protect(t, g, httpguard.IdempotentConfig{}, order))
			}
			wantResponse(t, post(h, "first"), http.StatusCreated, "")
			s.wantOrders(t, "first", 1)
			s.wantOrders(t, "second", 0)
		})
	}
}

func TestLockIsRefusedBehindSubmitOnceInTxGuard(t *testing.T) {
	s, locker := newShop(t, directDrivers[0]), redlocktest.NewNodes(3).Locker(t, redlock.Config{})
	once, err := httpguard.SubmitOnce(httpguard.Quorum(locker), httpguard.SubmitConfig{Principal: oneUser})
	must(t, err)
	h := protect(t, s.guard(t, 1, pgstore.TxConfig{}), httpguard.IdempotentConfig{}, once(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		_, err := locker.Acquire(r.Context(), "stock:42")
		wantErr(t, "Acquire", err, redlock.ErrInvalid)
		s.createOrder(w, r)
	})).ServeHTTP)
	wantResponse(t, post(h, ""), http.StatusInternalServerError, "pgstore.Hold")
	s.wantOrders(t, "", 0)
}
