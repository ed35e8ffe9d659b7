package postgres

import (
	"testing"
	"time"

	"github.com/quorumlock/quorumlock/idempotency/pgstore"
)

// Whoever deletes from a shared table must leave a transactional guard's keyless record for a minute.
func TestSharedTableKeepsWindowedRecordForExpiryGrace(t *testing.T) {
	for name, deleteExpired := range map[string]func(*testing.T, *shop, *pgstore.Store){
		"DeleteExpired": func(t *testing.T, _ *shop, store *pgstore.Store) {
			_, err := store.DeleteExpired(t.Context(), 1000)
			must(t, err)
		},
		"transactional guard with a short Retention": func(t *testing.T, s *shop, _ *pgstore.Store) {
			g := s.guard(t, 1, pgstore.TxConfig{Retention: time.Millisecond})
			s.mustDo(t, g, "k")
			must(t, g.Wait(t.Context()))
		},
	} {
		t.Run(name, func(t *testing.T) {
			s := newShop(t, directDrivers[0])
			g := s.guard(t, 1, pgstore.TxConfig{})
			wantResponse(t, post(protect(t, g, forClicks, s.createOrder), ""), 201, "")
			must(t, g.Wait(t.Context()))
			store, err := pgstore.New(s.db, pgstore.Config{})
			must(t, err)
			for _, c := range []struct {
				expired string
				want    int64
			}{{"10 seconds", 1}, {"61 seconds", 0}} {
				must(t, execute(t, s.db, "UPDATE idempotency_record SET expires_at = now() - interval '"+c.expired+"'"))
				deleteExpired(t, s, store)
				if got := queryInt(t, s.db, "SELECT count(*) FROM idempotency_record WHERE key LIKE '%keyless%'"); got != c.want {
					t.Errorf("%s after the expiry, %d records are left, want %d", c.expired, got, c.want)
				}
			}
		})
	}
}
