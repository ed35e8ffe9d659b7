package postgres

import (
	"sync/atomic"
	"testing"
	"time"

	"github.com/quorumlock/quorumlock/idempotency"
	"github.com/quorumlock/quorumlock/idempotency/pgstore"
)

const addExpiredRecords = `INSERT INTO idempotency_record
	SELECT i, '', 'SUCCESS', '', now(), 1, now(), NULL, '', '', NULL, now() FROM generate_series(1, 2500) AS i`

// doAndWait makes a request with key, and waits for the background work that it starts.
func doAndWait(t *testing.T, g *idempotency.Guard, key string) {
	t.Helper()
	_, _, err := g.Do(t.Context(), requestFor(key), respondWith(new(atomic.Int32), "o1001"))
	must(t, err)
	must(t, g.Wait(patience(t)))
}

// traceExpiry returns a Config that appends the events of the step "expire" to events. Read them after Guard.Wait.
func traceExpiry(events *[]idempotency.CallEvent) idempotency.Config {
	return idempotency.Config{Trace: &idempotency.Trace{Called: func(e idempotency.CallEvent) {
		if e.Step == "expire" {
			*events = append(*events, e)
		}
	}}}
}

func TestStoreGuardDeletesExpiredRecords(t *testing.T) {
	type wrapper struct{ *pgstore.Store }
	for _, driver := range []string{"pgx", "postgres"} {
		t.Run(driver, func(t *testing.T) {
			direct, table := newTable(t)
			must(t, execute(t, direct, addExpiredRecords))
			db, s := openStore(t, table, driver, server.DSN("postgres"))
			db.SetMaxOpenConns(1)
			var batches []idempotency.CallEvent
			g := guard(t, wrapper{s}, traceExpiry(&batches))
			doAndWait(t, g, "a")
			doAndWait(t, g, "b")
			if left := queryInt(t, direct, "SELECT count(*) FROM idempotency_record"); left != 2 || len(batches) != 3 {
				t.Errorf("%d records are left after %d batches, want 2 after 3", left, len(batches))
			}
		})
	}
}

func TestStoreGuardServesRequestsIfItMayNotDelete(t *testing.T) {
	direct, table := newTable(t)
	must(t, execute(t, direct, "CREATE ROLE keeper"))
	t.Cleanup(func() { run(t, "DROP OWNED BY keeper; DROP ROLE keeper") })
	run(t, "GRANT USAGE ON SCHEMA "+currentSchema(t, direct)+" TO keeper; GRANT SELECT, INSERT, UPDATE ON "+table+" TO keeper")
	_, s := openStore(t, table, "pgx", server.DSN("postgres")+" role=keeper")
	var batches []idempotency.CallEvent
	g := guard(t, s, traceExpiry(&batches))
	doAndWait(t, g, "a")
	doAndWait(t, g, "b")
	if len(batches) != 1 {
		t.Fatalf("the guard tried to delete %d times, want once", len(batches))
	}
	wantErrText(t, batches[0].Err, "GRANT SELECT, INSERT, UPDATE, DELETE")
}

func TestStoreGuardEndsExpiryIfDatabaseIsClosed(t *testing.T) {
	db, s := newStore(t, addExpiredRecords)
	g := guard(t, s, idempotency.Config{})
	_, _, err := g.Do(t.Context(), orderRequest, respondWith(new(atomic.Int32), "o1001"))
	must(t, err)
	must(t, db.Close())
	must(t, g.Wait(patience(t)))
}

// Whoever deletes from a shared table must leave a transactional guard's keyless record for a minute.
func TestSharedTableKeepsWindowedRecordForExpiryGrace(t *testing.T) {
	for name, deleteExpired := range map[string]func(*testing.T, *shop, *pgstore.Store){
		"DeleteExpired": func(t *testing.T, _ *shop, store *pgstore.Store) {
			_, err := store.DeleteExpired(t.Context(), 1000)
			must(t, err)
		},
		"guard with a store": func(t *testing.T, _ *shop, store *pgstore.Store) {
			doAndWait(t, guard(t, store, idempotency.Config{}), "k")
		},
		"transactional guard with a short Retention": func(t *testing.T, s *shop, _ *pgstore.Store) {
			doAndWait(t, s.guard(t, 1, pgstore.TxConfig{Retention: time.Millisecond}), "k")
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
