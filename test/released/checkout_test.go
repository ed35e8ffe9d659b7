package released

import (
	"context"
	"database/sql"
	"encoding/json"
	"errors"
	"net/http"
	"strings"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/quorumlock/quorumlock/idempotency"
	"github.com/quorumlock/quorumlock/idempotency/pgstore"
	"github.com/quorumlock/quorumlock/idempotency/redisstore"
	"github.com/quorumlock/quorumlock/internal/harness/pgproc"
	"github.com/quorumlock/quorumlock/internal/harness/redisproc"
	"github.com/quorumlock/quorumlock/test/released/past"
	"github.com/quorumlock/quorumlock/test/released/scene"
)

func TestStoredTxRecordsKeepTheirEffect(t *testing.T) {
	pgproc.Require(t)
	t.Parallel()
	forEachSince(t, firstFormat["tx"], func(t *testing.T, format past.Format) {
		t.Run("plain", func(t *testing.T) { testTxRecords(t, storedFile(format, "tx.sql"), false) })
		t.Run("sealed", func(t *testing.T) { testTxRecords(t, storedFile(format, "tx-sealed.sql"), true) })
	})
}

func testTxRecords(t *testing.T, file string, sealed bool) {
	db := restoreRecentRows(t, file)
	guard := newTxGuard(t, db, sealed)
	checkout := newCheckout(t, guard)
	checkReplay(t, checkout, scene.Committed, 201)
	checkReplay(t, checkout, scene.Rejected, 402)
	checkConflict(t, checkout, scene.SelfCommitted, "replay-unavailable")
	for _, r := range []scene.Request{scene.Committed, scene.Rejected, scene.SelfCommitted} {
		if got := r.Send(checkout, r.Other); got.Code != 422 {
			t.Errorf("%s: different body with the same key got %d %s, want 422", r.Name, got.Code, got.Body)
		}
	}
	checkNewOrders(t, db, 0)

	// Over HTTP, a tombstone looks the same as a response that cannot be decoded.
	key := idempotency.Key{Operation: "POST " + scene.SelfCommitted.Target, Principal: "u1", Value: scene.SelfCommitted.Name}
	if _, result, err := guard.Lookup(t.Context(), key); !result.Tombstone {
		t.Errorf("Lookup(%v) = %+v, %v, want a tombstone", key, result, err)
	}

	t.Run("keyless", func(t *testing.T) {
		keyless := scene.WithoutKey(checkout)
		checkConflict(t, keyless, scene.SelfCommitted, "replay-unavailable")
		checkKeyless(t, keyless)
		checkNewOrders(t, db, len(scene.Keyless)) // one for each different body
		ageRows(t, db, 2*scene.Window)
		checkRuns(t, keyless, scene.Keyless[0], scene.Keyless[0].Body, 201)
	})
}

// A guard with a store may share the table of a transactional guard.
func TestStoredTxRecordsAreHonoredByStore(t *testing.T) {
	pgproc.Require(t)
	t.Parallel()
	forEachSince(t, firstFormat["tx"], func(t *testing.T, format past.Format) {
		db := restoreRecentRows(t, storedFile(format, "tx.sql"))
		checkout := newStoreCheckout(t, newPostgresStore(t, db))
		checkReplay(t, checkout, scene.Committed, 201)
		checkReplay(t, checkout, scene.Rejected, 402)
		checkConflict(t, checkout, scene.SelfCommitted, "replay-unavailable")
		checkKeyless(t, scene.WithoutKey(checkout))
	})
}

func TestStoredKeylessPostgresRecordsKeepTheirEffect(t *testing.T) {
	pgproc.Require(t)
	t.Parallel()
	forEachSince(t, firstFormat["keyless"], func(t *testing.T, format past.Format) {
		db := restoreRecentRows(t, storedFile(format, "keyless.sql"))
		keyless := scene.WithoutKey(newStoreCheckout(t, newPostgresStore(t, db)))
		checkKeyless(t, keyless)
		checkConflict(t, keyless, scene.Failed, "outcome-unknown")
		ageRows(t, db, 2*scene.Window)
		checkRuns(t, keyless, scene.Keyless[0], scene.Keyless[0].Body, 201)
		checkRuns(t, keyless, scene.Failed, scene.Failed.Body, 500)
	})
}

func TestStoredKeylessRedisRecordsKeepTheirEffect(t *testing.T) {
	redisproc.Require(t)
	t.Parallel()
	forEachSince(t, firstFormat["keyless"], func(t *testing.T, format past.Format) {
		server := restoreRecentHashes(t, storedFile(format, "keyless.redis"))
		keyless := scene.WithoutKey(newStoreCheckout(t, redisstore.New(server, redisstore.Config{})))
		checkKeyless(t, keyless)
		checkConflict(t, keyless, scene.Failed, "outcome-unknown")
	})
}

// Since format 8, a response is for the path that its client sent. Older ones match any prefix.
func TestStoredResponsesKeepTheirPath(t *testing.T) {
	pgproc.Require(t)
	t.Parallel()
	forEachSince(t, firstFormat["tx"], func(t *testing.T, format past.Format) {
		db := restoreRecentRows(t, storedFile(format, "tx-sealed.sql"))
		stripped := http.StripPrefix("/v2", newCheckout(t, newTxGuard(t, db, true)))
		for status, r := range map[int]scene.Request{201: scene.Committed, 402: scene.Rejected} {
			r.Target = "/v2" + r.Target
			if format.Version < firstFormat["path"] {
				checkReplay(t, stripped, r, status)
			} else if got := r.Send(stripped, r.Body); got.Code != 422 {
				t.Errorf("%s: another path got %d %s, want 422", r.Name, got.Code, got.Body)
			}
		}
	})
}

func TestStoredKeylessRecordOfStrippedPathKeepsItsName(t *testing.T) {
	redisproc.Require(t)
	t.Parallel()
	forEachSince(t, firstFormat["path"], func(t *testing.T, format past.Format) {
		server := restoreRecentHashes(t, storedFile(format, "keyless.redis"))
		keyless := scene.WithoutKey(newStoreCheckout(t, redisstore.New(server, redisstore.Config{})))
		checkReplay(t, http.StripPrefix("/orders", keyless), scene.Committed, 201)
		other := scene.Committed
		other.Target = "/shipments/committed"
		checkRuns(t, http.StripPrefix("/shipments", keyless), other, other.Body, 201)
	})
}

// If two versions took different locks, a duplicate would hold a connection while it waits
// for the other version's uncommitted row.
func TestStoredAdvisoryLockKeepsItsKey(t *testing.T) {
	pgproc.Require(t)
	t.Parallel()
	forEachSince(t, firstFormat["advisory"], func(t *testing.T, format past.Format) {
		var recorded scene.AdvisoryLock
		if err := json.Unmarshal([]byte(readFile(t, storedFile(format, "advisory.json"))), &recorded); err != nil {
			t.Fatal(err)
		}
		db := restoreRecentRows(t, storedFile(format, "tx.sql"))
		guard := newTxGuard(t, db, false)

		// A restored table need not keep its OID, so the test computes the release's key. The
		// fixture proves that the formula is the release's.
		const formula = "SELECT hashtextextended($1::text, $2::bigint)"
		if got := queryInt(t, db, formula, recorded.Record, recorded.Table); got != recorded.Key {
			t.Fatalf("the formula gives %d, but the release took %+v", got, recorded)
		}
		want := recorded
		want.Table = queryInt(t, db, "SELECT 'idempotency_record'::regclass::oid::bigint")
		want.Key = queryInt(t, db, formula, want.Record, want.Table)

		holder, err := db.BeginTx(t.Context(), nil)
		if err != nil {
			t.Fatal(err)
		}
		defer holder.Rollback()
		if _, err := holder.ExecContext(t.Context(), "SELECT pg_advisory_xact_lock($1)", want.Key); err != nil {
			t.Fatal(err)
		}
		if got, err := scene.ObserveLock(t.Context(), guard); !errors.Is(err, idempotency.ErrInProgress) {
			t.Fatalf("while lock %d is held, ObserveLock = %+v, %v, want %v", want.Key, got, err, idempotency.ErrInProgress)
		}
		if err := holder.Rollback(); err != nil {
			t.Fatal(err)
		}
		if got, err := scene.ObserveLock(t.Context(), guard); err != nil || got != want {
			t.Errorf("ObserveLock = %+v, %v, want %+v", got, err, want)
		}
	})
}

// checkKeyless checks that each of scene.Keyless is a duplicate, unless its content differs.
func checkKeyless(t *testing.T, keyless http.Handler) {
	t.Helper()
	for _, r := range scene.Keyless {
		checkReplay(t, keyless, r, 201)
		checkRuns(t, keyless, r, r.Other, 201)
	}
	for _, r := range scene.Reencoded {
		checkReplay(t, keyless, r, 201)
	}
}

// checkReplay checks that r gets the response that the release stored.
func checkReplay(t *testing.T, handler http.Handler, r scene.Request, status int) {
	t.Helper()
	got := r.Send(handler, r.Body)
	hasHeaders := got.Header().Get("Idempotent-Replayed") == "true" && got.Header().Get("Content-Type") == "text/plain"
	if got.Code != status || got.Body.String() != "then" || !hasHeaders {
		t.Errorf("%s: retry got %d %v %q, want a replay of the stored %d", r.Name, got.Code, got.Header(), got.Body, status)
	}
}

// checkRuns checks that r gets a new response if it is sent with body.
func checkRuns(t *testing.T, handler http.Handler, r scene.Request, body string, status int) {
	t.Helper()
	if got := r.Send(handler, body); got.Code != status || got.Body.String() != "now" {
		t.Errorf("%s: body %q got %d %q, want a new %d", r.Name, body, got.Code, got.Body, status)
	}
}

// checkConflict checks that r gets status 409 and the named problem.
func checkConflict(t *testing.T, handler http.Handler, r scene.Request, name string) {
	t.Helper()
	got := r.Send(handler, r.Body)
	var problem struct{ Type string }
	err := json.Unmarshal(got.Body.Bytes(), &problem)
	if err != nil || got.Code != 409 || !strings.HasSuffix(problem.Type, name) {
		t.Errorf("%s: retry got %d %s, want 409 %s", r.Name, got.Code, got.Body, name)
	}
}

func checkNewOrders(t *testing.T, db *sql.DB, want int) {
	t.Helper()
	if got := queryInt(t, db, "SELECT count(*) FROM orders WHERE note = 'now'"); got != int64(want) {
		t.Errorf("found %d new orders, want %d", got, want)
	}
}

// restoreRecentRows starts a database that holds the dump in file. It shifts the times of
// each record as if it had just been claimed.
func restoreRecentRows(t *testing.T, file string) *sql.DB {
	t.Helper()
	server, err := pgproc.Start(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { server.Close() })
	db := restoreDatabase(t, server.DSN("postgres"), file)
	ageRows(t, db, 0)
	return db
}

// ageRows shifts the times of each record as if it had been claimed age ago.
func ageRows(t *testing.T, db *sql.DB, age time.Duration) {
	t.Helper()
	const shift = `UPDATE idempotency_record
		SET started_at = claimed, lease_until = claimed + (lease_until - started_at), expires_at = claimed + (expires_at - started_at)
		FROM (SELECT now() - make_interval(secs => $1) AS claimed) AS shifted`
	if _, err := db.ExecContext(t.Context(), shift, age.Seconds()); err != nil {
		t.Fatal(err)
	}
}

// restoreRecentHashes is like restoreRecentRows for a Redis server.
func restoreRecentHashes(t *testing.T, file string) *redis.Client {
	t.Helper()
	ctx := t.Context()
	server := newClient(t, startNodes(t, 1)[0]).WithTimeout(time.Minute)
	if err := scene.Restore(ctx, server, file, 0); err != nil {
		t.Fatal(err)
	}
	keys, err := server.Keys(ctx, "*").Result()
	if err != nil {
		t.Fatal(err)
	}
	for _, key := range keys {
		var times struct {
			Started    int64 `redis:"sa"`
			LeaseUntil int64 `redis:"lu"` // absent after a success
		}
		if err := server.HGetAll(ctx, key).Scan(&times); err != nil {
			t.Fatal(err)
		}
		now := time.Now().UnixMilli()
		shifted := []any{"sa", now}
		if times.LeaseUntil != 0 {
			shifted = append(shifted, "lu", now+times.LeaseUntil-times.Started)
		}
		if err := server.HSet(ctx, key, shifted...).Err(); err != nil {
			t.Fatal(err)
		}
	}
	return server
}

func newTxGuard(t *testing.T, db *sql.DB, sealed bool) *idempotency.Guard {
	t.Helper()
	guard, err := scene.TxGuard(t.Context(), db, sealed)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { guard.Wait(context.WithoutCancel(t.Context())) })
	return guard
}

func newPostgresStore(t *testing.T, db *sql.DB) idempotency.Store {
	t.Helper()
	store, err := pgstore.New(db, pgstore.Config{})
	if err != nil {
		t.Fatal(err)
	}
	return store
}

// newCheckout returns a scene.Checkout whose note is "now". That of the releases is "then".
func newCheckout(t *testing.T, guard *idempotency.Guard) http.Handler {
	t.Helper()
	checkout, err := scene.Checkout(guard, "now")
	if err != nil {
		t.Fatal(err)
	}
	return checkout
}

func newStoreCheckout(t *testing.T, store idempotency.Store) http.Handler {
	t.Helper()
	guard, err := scene.StoreGuard(store)
	if err != nil {
		t.Fatal(err)
	}
	return newCheckout(t, guard)
}

func queryInt(t *testing.T, db *sql.DB, query string, args ...any) (n int64) {
	t.Helper()
	if err := db.QueryRowContext(t.Context(), query, args...).Scan(&n); err != nil {
		t.Fatal(err)
	}
	return n
}
