package postgres

import (
	"context"
	"database/sql"
	"errors"
	"fmt"
	"maps"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/quorumlock/quorumlock/fingerprint"
	"github.com/quorumlock/quorumlock/idempotency"
	"github.com/quorumlock/quorumlock/idempotency/pgstore"
	"github.com/quorumlock/quorumlock/idempotency/storetest"
)

var (
	order        = idempotency.Key{Operation: "orders", Principal: "u1001", Value: "req-001"}
	printOfX     = fingerprint.Print("v1:x")
	orderRequest = idempotency.Request{Key: order, Fingerprint: printOfX}
)

// newStore returns a pool and a Store in a new schema. It runs statements after
// creating the Store's table.
func newStore(t testing.TB, statements string, changes ...func(*pgx.ConnConfig)) (*sql.DB, *pgstore.Store) {
	t.Helper()
	s, err := pgstore.New(nil, pgstore.Config{})
	must(t, err)
	db := database(t, s.Schema()+";"+statements, changes...)
	db.SetMaxOpenConns(20) // all tests share the server's limit of 100 connections
	s, err = pgstore.New(db, pgstore.Config{})
	must(t, err)
	return db, s
}

// elapse returns a function that simulates the passage of time by moving a
// record's timestamps back.
func elapse(db *sql.DB) func(context.Context, idempotency.Key, time.Duration) error {
	return func(ctx context.Context, k idempotency.Key, d time.Duration) error {
		_, err := db.ExecContext(ctx, `UPDATE idempotency_record SET
			lease_until = lease_until - $2::bigint * interval '1 microsecond',
			started_at = started_at - $2::bigint * interval '1 microsecond',
			expires_at = expires_at - $2::bigint * interval '1 microsecond'
			WHERE key = $1`, k.String(), d.Microseconds())
		return err
	}
}

// respondWith returns an operation that increments runs and returns text as its
// response.
func respondWith(runs *atomic.Int32, text string) idempotency.Func {
	return func(context.Context, *idempotency.Execution) (idempotency.Result, error) {
		runs.Add(1)
		return idempotency.Result{Response: []byte(text)}, nil
	}
}

// guard returns a Guard for s. Unless c sets Lease or StoreTimeout, it replaces the
// default StoreTimeout, which leaves a first attempt only half a second.
func guard(t testing.TB, s idempotency.Store, c idempotency.Config) *idempotency.Guard {
	t.Helper()
	if c.Lease == 0 && c.StoreTimeout == 0 {
		c.StoreTimeout = 14 * time.Second // just below the default Lease
	}
	g, err := idempotency.New(s, c)
	if err != nil {
		t.Fatal(err)
	}
	return g
}

// subjectFor returns s for storetest, which manipulates its records through db.
func subjectFor(s *pgstore.Store, db *sql.DB) storetest.Subject {
	return storetest.Subject{
		Store:  s,
		Elapse: elapse(db),
		Forget: func(ctx context.Context, k idempotency.Key) error {
			_, err := db.ExecContext(ctx, "DELETE FROM idempotency_record WHERE key = $1", k.String())
			return err
		},
	}
}

func TestStoreConformance(t *testing.T) {
	db, s := newStore(t, "")
	storetest.Run(t, subjectFor(s, db))
}

// Each subtest drops the reply to one statement. The retried call must
// recognize its own earlier write, and the operation must execute once.
func TestStatementIsRetriedAfterLostReply(t *testing.T) {
	var lose atomic.Bool
	_, s := newStore(t, "", dropReply(&lose))
	for i, when := range []string{"claim", "complete", "unknown", "abandon"} {
		t.Run(when, func(t *testing.T) {
			r := orderRequest
			r.Key.Value = when
			g := guard(t, s, idempotency.Config{})
			var warm, runs atomic.Int32
			_, _, err := g.Do(t.Context(), idempotency.Request{Key: idempotency.Key{Operation: "warm", Principal: "up", Value: when}, Fingerprint: printOfX}, respondWith(&warm, ""))
			must(t, err)
			must(t, g.Wait(t.Context())) // or the deletion of expired records could lose the reply

			lose.Store(when == "claim")
			failure := []error{nil, nil, errors.New("500"), idempotency.NoEffect(errors.New("401"))}[i]
			_, info, err := g.Do(t.Context(), r, func(ctx context.Context, ex *idempotency.Execution) (idempotency.Result, error) {
				runs.Add(1)
				if lose.Load() {
					t.Error("the reply to the claim was not dropped")
				}
				lose.Store(when != "claim")
				return idempotency.Result{Response: []byte("o1001")}, failure
			})
			wantErr(t, when, err, failure)
			if lose.Load() || !info.Stored || info.Outcome != idempotency.Created || runs.Load() != 1 {
				t.Errorf("%s: %+v, %d executions; reply drop still pending: %v", when, info, runs.Load(), lose.Load())
			}
			want := []idempotency.State{idempotency.StateSuccess, idempotency.StateSuccess, idempotency.StateUnknown, 0}[i]
			if got, _ := s.Get(t.Context(), r.Key); got.State != want {
				t.Errorf("%s: got state %v, want %v", when, got.State, want)
			}
		})
	}
}

func TestDeleteExpiredDeletesInBatches(t *testing.T) {
	db, s := newStore(t, "")
	_, err := db.ExecContext(t.Context(), `
		INSERT INTO idempotency_record
			(key, fingerprint, state, owner, lease_until, attempt, started_at, holder, reason, expires_at)
		SELECT 'orders:u:' || i, 'v1:x', 'IN_PROGRESS', 'a', now(), 1, now(), '', '', now() + (i - 450) * interval '1 hour'
		FROM generate_series(1, 500) AS i`) // 450 of them have expired
	must(t, err)
	step := func(limit, want int) {
		t.Helper()
		n, err := s.DeleteExpired(t.Context(), limit)
		if n != want || err != nil {
			t.Errorf("DeleteExpired = %d, %v; want %d", n, err, want)
		}
	}
	step(100, 100)
	// DeleteExpired must skip a locked row instead of waiting for it.
	other := begin(t, db, sql.LevelReadCommitted)
	_, err = other.ExecContext(t.Context(), "SELECT FROM idempotency_record WHERE key = 'orders:u:200' FOR UPDATE")
	must(t, err)
	step(1000, 349)
	must(t, other.Rollback())
	step(1000, 1)
	step(1000, 0)
	if left := queryInt(t, db, "SELECT count(*) FROM idempotency_record"); left != 50 {
		t.Errorf("%d records remain, want 50", left)
	}
}

func TestListPaginates(t *testing.T) {
	_, s := newStore(t, "")
	want := map[string]bool{}
	for i := range 437 {
		r := idempotency.ClaimRequest{Key: order, Fingerprint: printOfX, Owner: "a", Lease: time.Minute, Retention: time.Hour}
		r.Key.Value = fmt.Sprint(i)
		_, err := s.Claim(t.Context(), r)
		must(t, err)
		want[r.Key.Value] = true
	}
	for _, f := range []idempotency.Filter{{}, {State: idempotency.StateInProgress}} {
		got := map[string]bool{}
		for r, err := range s.List(t.Context(), f) {
			must(t, err)
			if got[r.Key.Value] {
				t.Errorf("%s was listed twice", r.Key.Value)
			}
			got[r.Key.Value] = true
		}
		if !maps.Equal(got, want) {
			t.Errorf("%+v: %d records, want %d", f, len(got), len(want))
		}
	}
}

func TestStoreSupportsCustomTableName(t *testing.T) {
	if testing.Short() {
		t.Skip("slow")
	}
	for name, ok := range map[string]bool{
		"idempotency_record": true, "Records": true, "side.Intents": true,
		"a-b": false, `a"b`: false, "": true, "1a": false, "a.b.c": false, ".a": false, "a.": false, "é": false,
		strings.Repeat("x", 50): true, strings.Repeat("x", 51): false,
	} {
		s, err := pgstore.New(nil, pgstore.Config{Table: name})
		if (err == nil) != ok || err != nil && !errors.Is(err, idempotency.ErrInvalid) {
			t.Errorf("%q: %v", name, err)
		}
		if err != nil {
			continue
		}
		db := database(t, "DROP SCHEMA IF EXISTS side CASCADE; CREATE SCHEMA side;"+s.Schema()+";"+s.Schema(), durable) // applying the schema twice must be safe
		s, err = pgstore.New(db, pgstore.Config{Table: name})
		must(t, err)
		must(t, s.Check(t.Context()))
		var runs atomic.Int32
		for range 2 {
			_, _, err := guard(t, s, idempotency.Config{}).Do(t.Context(), orderRequest, respondWith(&runs, "o1001"))
			must(t, err)
		}
		if runs.Load() != 1 {
			t.Errorf("%q: got %d executions, want 1", name, runs.Load())
		}
	}
}
