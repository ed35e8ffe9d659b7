package postgres

import (
	"context"
	"crypto/rand"
	"net/http"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgxpool"

	"github.com/quorumlock/quorumlock/httpguard"
	"github.com/quorumlock/quorumlock/idempotency/pgstore"
	"github.com/quorumlock/quorumlock/internal/harness/poll"
)

func TestHandlerReadsThroughPoolDuringBurst(t *testing.T) {
	conns, steady := 10, 560
	if testing.Short() {
		conns, steady = 3, 5
	}
	forEachShop(t, directDrivers, func(t *testing.T, s *shop) {
		var instances []http.Handler
		for range 2 {
			pool := s.pool(t, conns)
			var entered atomic.Int32
			instances = append(instances, protect(t, s.guardOn(t, pool, pgstore.TxConfig{}), httpguard.IdempotentConfig{}, func(w http.ResponseWriter, r *http.Request) {
				entered.Add(1)
				poll.BecomesTrue(func() bool { return int(entered.Load()) >= conns-1 }) // every turn is in use
				wantErr(t, "read", pool.exec(r.Context(), "SELECT 1"), nil)
				s.createOrder(w, r)
			}))
		}
		var sent atomic.Int32
		order := func() { wantResponse(t, post(instances[sent.Add(1)%2], rand.Text()), 201, "") }
		concurrently(40, order)
		for range steady {
			order()
		}
	})
}

func TestLastWorkerTakesSpareConnection(t *testing.T) {
	if testing.Short() {
		t.Skip("slow")
	}
	forEachShop(t, directDrivers, func(t *testing.T, s *shop) {
		g := s.guard(t, 3, pgstore.TxConfig{StoreTimeout: 2 * time.Second})
		for _, finish := range []func() error{s.hold(t, g, "a"), s.hold(t, g, "b"), s.hold(t, g, "c")} {
			must(t, finish())
		}
	})
}

type plainPool interface {
	Begin(context.Context) (pgx.Tx, error)
	Close()
}

// mockPool has a Stat whose methods panic.
type mockPool struct{ plainPool }

func (mockPool) Stat() *pgxpool.Stat { return new(pgxpool.Stat) }

func TestPoolThatHidesItsSizeHasNoSpare(t *testing.T) {
	s := newShop(t, txDriver{name: "pgxpool"})
	native := s.pool(t, 3).native
	for _, pool := range []plainPool{struct{ plainPool }{native}, mockPool{native}} {
		g, err := pgstore.NewTxGuardPgx(t.Context(), pool, pgstore.TxConfig{Table: s.schema + ".idempotency_record", StoreTimeout: waitTimeout})
		must(t, err)
		// With a spare, the first two would exceed ExecTimeout before the third began.
		for _, finish := range []func() error{s.hold(t, g, rand.Text()), s.hold(t, g, rand.Text()), s.hold(t, g, rand.Text())} {
			must(t, finish())
		}
		must(t, g.Wait(patience(t)))
	}
}

// This is the advice of docs/http.md for a row that stays locked.
func TestLockTimeoutFreesConnectionsOfBlockedHandlers(t *testing.T) {
	if testing.Short() {
		t.Skip("slow")
	}
	forEachShop(t, directDrivers, func(t *testing.T, s *shop) {
		s.addStock(t)
		blocker, err := s.db.BeginTx(t.Context(), nil)
		must(t, err)
		defer blocker.Rollback()
		_, err = blocker.ExecContext(t.Context(), "SELECT FROM stock FOR UPDATE")
		must(t, err)
		s.dsn += " lock_timeout=1s"
		g := s.guard(t, 3, pgstore.TxConfig{})
		var entered, blocked sync.WaitGroup
		h := protect(t, g, httpguard.IdempotentConfig{}, func(w http.ResponseWriter, r *http.Request) {
			entered.Done()
			respondWithOrder(w, "", s.sell(r.Context(), ""))
		})
		for range 2 {
			entered.Add(1)
			blocked.Go(func() { wantResponse(t, post(h, ""), 500, "lock timeout") })
		}
		entered.Wait()
		s.mustDo(t, g, "other")
		blocked.Wait()
	})
}
