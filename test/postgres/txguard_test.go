package postgres

import (
	"context"
	"database/sql"
	"errors"
	"fmt"
	"math"
	"net/http"
	"runtime"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/jackc/pgx/v5/pgxpool"

	"github.com/quorumlock/quorumlock/httpguard"
	"github.com/quorumlock/quorumlock/idempotency"
	"github.com/quorumlock/quorumlock/idempotency/pgstore"
)

// concurrently calls f in n goroutines and waits for them.
func concurrently(n int, f func()) {
	var all sync.WaitGroup
	for range n {
		all.Go(f)
	}
	all.Wait()
}

func TestTxGuardCommitsOneOfManyDuplicates(t *testing.T) {
	forEachShop(t, allDrivers, func(t *testing.T, s *shop) {
		for _, level := range levels {
			g, key := s.guard(t, 4, pgstore.TxConfig{Isolation: level}), level.String()
			for want := 1; want <= 2; want++ { // a new key, then an expired one
				concurrently(16, func() {
					_, _, err := g.Do(t.Context(), requestFor(key), func(ctx context.Context, ex *idempotency.Execution) (idempotency.Result, error) {
						if got := show(t, ctx, "transaction_isolation"); !strings.EqualFold(got, key) {
							t.Errorf("isolation level is %s, want %v", got, level)
						}
						return s.place(ctx, ex)
					})
					if err != nil {
						wantErr(t, key, err, idempotency.ErrInProgress)
					}
				})
				concurrently(16, func() { // replays compete for the advisory lock
					if info, err := s.do(t, g, key); !info.Replayed {
						t.Errorf("%v: got %+v, %v; want a replay", level, info, err)
					}
				})
				s.wantOrders(t, key, want)
				s.expire(t, g, key)
			}
		}
	})
}

func show(t *testing.T, ctx context.Context, setting string) (value string) {
	wantErr(t, "SHOW", txQueryRow(ctx, "SHOW "+setting).Scan(&value), nil)
	return value
}

func TestTxGuardAnswersDuplicatesWithoutBlocking(t *testing.T) {
	forEachShop(t, directDrivers, func(t *testing.T, s *shop) {
		g := s.guard(t, 2, pgstore.TxConfig{})
		other := requestFor("k")
		other.Fingerprint = "v2:y"
		finish := s.hold(t, g, "k")
		for _, r := range []idempotency.Request{requestFor("k"), other} {
			_, _, err := g.Do(t.Context(), r, s.place)
			wantErr(t, "duplicate", err, idempotency.ErrInProgress)
		}
		neighbor := newShop(t, s.driver)
		neighbor.mustDo(t, neighbor.guard(t, 1, pgstore.TxConfig{}), "k")
		must(t, finish())

		_, _, err := g.Do(t.Context(), other, s.place)
		wantErr(t, "other content", err, idempotency.ErrMismatch)
		other.Alternates = append(other.Alternates, printOfX)
		_, _, err = g.Do(t.Context(), other, s.place)
		wantErr(t, "other scheme", err, nil)
		s.wantOrders(t, "k", 1)
	})
}

// Time-ordered keys share an index page, so a read of the index would conflict with other claims.
func TestTxGuardAbortsNoOtherKeyUnderSerializable(t *testing.T) {
	drivers, keys := allDrivers, int64(1000)
	if testing.Short() {
		drivers, keys = directDrivers[:1], 300
	}
	forEachShop(t, drivers, func(t *testing.T, s *shop) {
		if s.driver.bouncer == "" {
			s.dsn += " default_transaction_isolation=serializable"
		}
		g := s.guard(t, 16, pgstore.TxConfig{Isolation: sql.LevelSerializable})
		var next atomic.Int64
		concurrently(16, func() {
			for n := next.Add(1); n <= keys && !t.Failed(); n = next.Add(1) {
				key := fmt.Sprintf("%08d", n)
				for range 2 {
					_, err := s.do(t, g, key)
					wantErr(t, key, err, nil)
				}
			}
		})
		if got := queryInt(t, s.db, "SELECT count(*) FROM orders"); got != keys {
			t.Errorf("got %d orders, want %d", got, keys)
		}
	})
}

func TestTxGuardRetriesClaimButNotOperation(t *testing.T) {
	forEachShop(t, directDrivers, func(t *testing.T, s *shop) {
		g := s.guard(t, 1, pgstore.TxConfig{Isolation: sql.LevelSerializable})
		// Fail the first claim, and the completion that follows the second.
		must(t, execute(t, s.db, `CREATE SEQUENCE inserts;
			CREATE FUNCTION conflict() RETURNS trigger LANGUAGE plpgsql SET search_path FROM CURRENT AS $$
				BEGIN IF nextval('inserts') IN (1, 3) THEN RAISE serialization_failure; END IF; RETURN NEW; END $$;
			CREATE TRIGGER conflict BEFORE INSERT ON idempotency_record FOR EACH ROW EXECUTE FUNCTION conflict()`))
		var runs atomic.Int32
		_, _, err := g.Do(t.Context(), orderRequest, respondWith(&runs, "o1001"))
		wantErrText(t, err, "rolled back")
		if runs.Load() != 1 || errors.Is(err, idempotency.ErrStoreUnavailable) {
			t.Errorf("got %d executions and %v, want 1 and no ErrStoreUnavailable", runs.Load(), err)
		}
	})
}

func TestTxGuardOnlyShortensTimeouts(t *testing.T) {
	for _, c := range []struct {
		configured string
		exec       time.Duration
		want       string
	}{{"0", 0, "30s"}, {"1h", time.Minute, "1min"}, {"20500ms", 0, "20500ms"}, {"0", math.MaxInt64, "2147483647ms"}} {
		s := newShop(t, directDrivers[0])
		settings := []string{"statement_timeout", "idle_in_transaction_session_timeout"}
		db, err := openPool("pgx", fmt.Sprintf("%s search_path=%s %s=%s %s=%[4]s", s.dsn, s.schema, settings[0], c.configured, settings[1]), 1)
		must(t, err)
		defer db.Close()
		g, err := pgstore.NewTxGuard(t.Context(), db, pgstore.TxConfig{ExecTimeout: c.exec})
		must(t, err)
		h := protect(t, g, httpguard.IdempotentConfig{}, func(w http.ResponseWriter, r *http.Request) {
			must(t, txExec(r.Context(), "ROLLBACK TO quorumlock_claimed")) // as a failed statement does
			for _, name := range settings {
				fmt.Fprint(w, show(t, r.Context(), name), ";")
			}
		})
		for _, key := range []string{"k", ""} {
			wantResponse(t, post(h, key), 200, c.want+";"+c.want+";")
		}
		for _, name := range settings {
			var after string
			must(t, db.QueryRowContext(t.Context(), "SHOW "+name).Scan(&after))
			if after != c.configured {
				t.Errorf("the session's %s changed from %s to %s", name, c.configured, after)
			}
		}
	}
}

func TestTxGuardDoRollsBackEveryFailure(t *testing.T) {
	s := newShop(t, directDrivers[0])
	var event idempotency.RunEvent
	g := s.guard(t, 1, pgstore.TxConfig{MaxResponse: 10, Trace: &idempotency.Trace{Ran: func(e idempotency.RunEvent) { event = e }}})
	for want, fail := range map[string]func() ([]byte, error){
		"declined":            func() ([]byte, error) { return nil, errors.New("declined") },
		"MaxResponse is 10":   func() ([]byte, error) { return make([]byte, 11), nil },
		"ended its goroutine": func() ([]byte, error) { runtime.Goexit(); return nil, nil },
	} {
		concurrently(1, func() {
			_, _, err := g.Do(t.Context(), requestFor(want), func(ctx context.Context, ex *idempotency.Execution) (result idempotency.Result, err error) {
				s.place(ctx, ex)
				result.Response, err = fail()
				return result, err
			})
			wantErrText(t, err, want)
		})
		wantErrText(t, event.Err, want)
		s.wantOrders(t, want, 0)
		s.mustDo(t, g, want)
		s.wantOrders(t, want, 1)
	}
}

func TestTxGuardFreesConnectionIfHookPanics(t *testing.T) {
	s := newShop(t, directDrivers[0])
	var first sync.Once
	g := s.guard(t, 1, pgstore.TxConfig{Trace: &idempotency.Trace{Claimed: func(idempotency.ClaimEvent) {
		first.Do(func() { panic("panicked") })
	}}})
	h := recovering(protect(t, g, httpguard.IdempotentConfig{}, s.createOrder))
	wantResponse(t, post(h, "k"), 500, "panicked")
	wantResponse(t, post(h, "k"), 201, "")
}

func TestTxGuardRejectsNestedDo(t *testing.T) {
	s := newShop(t, directDrivers[0])
	g := s.guard(t, 1, pgstore.TxConfig{})
	var later context.Context
	_, _, err := g.Do(t.Context(), requestFor("outer"), func(ctx context.Context, ex *idempotency.Execution) (idempotency.Result, error) {
		later = context.WithoutCancel(ctx)
		_, _, err := g.Do(ctx, requestFor("inner"), s.place)
		wantErr(t, "nested Do", err, idempotency.ErrInvalid)
		return s.place(ctx, ex)
	})
	must(t, err)
	_, _, err = g.Do(later, requestFor("inner"), s.place)
	wantErr(t, "Do after the outer one", err, nil)
}

func TestTxGuardStopsWaitingForConnection(t *testing.T) {
	forEachShop(t, directDrivers, func(t *testing.T, s *shop) {
		g := s.guard(t, 1, pgstore.TxConfig{})
		finish := s.hold(t, g, "first")
		ctx, cancel := context.WithTimeout(t.Context(), 10*time.Millisecond)
		defer cancel()
		_, _, err := g.Do(ctx, requestFor("second"), s.place)
		wantErr(t, "Do", err, context.DeadlineExceeded)
		must(t, finish())
		s.wantOrders(t, "second", 0)
		s.mustDo(t, g, "second")
	})
}

func TestTxGuardToleratesChangeOfSearchPath(t *testing.T) {
	s := newShop(t, directDrivers[0])
	g, err := pgstore.NewTxGuard(t.Context(), s.db, pgstore.TxConfig{})
	must(t, err)
	defer g.Wait(t.Context())
	h := protect(t, g, httpguard.IdempotentConfig{}, s.scripted(t, "k", "SET LOCAL search_path = tenant, 201"))
	for range 2 {
		wantResponse(t, post(h, "k"), 201, "")
	}
	s.wantOrders(t, "k", 1)
}

func TestTxGuardExplainsChangeOfRole(t *testing.T) {
	s := newShop(t, directDrivers[0])
	_, _, err := s.guard(t, 1, pgstore.TxConfig{}).Do(t.Context(), orderRequest, func(ctx context.Context, _ *idempotency.Execution) (idempotency.Result, error) {
		return o1001, txExec(ctx, "SET LOCAL ROLE pg_monitor")
	})
	wantErrText(t, err, "SET LOCAL ROLE NONE")
}

func TestTxGuardDeletesExpiredRecords(t *testing.T) {
	forEachShop(t, directDrivers, func(t *testing.T, s *shop) {
		var batches atomic.Int32
		g := s.guard(t, 1, pgstore.TxConfig{Trace: &idempotency.Trace{Called: func(e idempotency.CallEvent) {
			if e.Step == "expire" {
				batches.Add(1)
			}
		}}})
		must(t, execute(t, s.db, `INSERT INTO idempotency_record
			SELECT i, '', 'SUCCESS', '', now(), 1, now(), NULL, '', '', NULL, now() FROM generate_series(1, 2500) AS i`))
		for _, key := range []string{"a", "b"} {
			s.mustDo(t, g, key)
			must(t, g.Wait(t.Context()))
		}
		if left := queryInt(t, s.db, "SELECT count(*) FROM idempotency_record"); left != 2 || batches.Load() != 3 {
			t.Errorf("%d records are left after %d transactions, want 2 after 3", left, batches.Load())
		}

		// A later pass deletes what expires after the first one.
		brief := s.guard(t, 1, pgstore.TxConfig{Retention: 20 * time.Millisecond})
		s.mustDo(t, brief, "brief")
		for ctx := patience(t); queryInt(t, s.db, "SELECT count(*) FROM idempotency_record") > 2; must(t, ctx.Err()) {
			s.mustDo(t, brief, "a")
		}
	})
}

func TestTxGuardSealsResponses(t *testing.T) {
	s := newShop(t, directDrivers[0])
	seal, err := idempotency.NewSeal(idempotency.SealKey{ID: "one", Key: make([]byte, 16)})
	must(t, err)
	g := s.guard(t, 1, pgstore.TxConfig{Seal: seal, Holder: "checkout-1"})
	s.mustDo(t, g, "k")
	record, result, err := g.Lookup(t.Context(), requestFor("k").Key)
	if err != nil || record.Holder != "checkout-1" || !slices.Contains(s.orders(t, "k"), string(result.Response)) {
		t.Errorf("Lookup returned %+v, %+v, %v", record, result, err)
	}
	_, err = s.do(t, s.guard(t, 1, pgstore.TxConfig{}), "k")
	wantErr(t, "without the Seal", err, idempotency.ErrNotReplayable)
}

func TestNewTxGuardRejectsInvalidSettings(t *testing.T) {
	db := database(t, "")
	for field, c := range map[string]pgstore.TxConfig{
		"Table": {Table: "a b"}, "Isolation": {Isolation: sql.LevelLinearizable}, "Retention": {Retention: 24},
		"ExecTimeout": {ExecTimeout: -1}, "StoreTimeout": {StoreTimeout: -1}, "MaxResponse": {MaxResponse: -1},
	} {
		_, err := pgstore.NewTxGuard(t.Context(), db, c)
		wantErr(t, field, err, idempotency.ErrInvalid)
		wantErrText(t, err, "TxConfig."+field)
	}
	_, err := pgstore.NewTxGuard(t.Context(), nil, pgstore.TxConfig{})
	wantErr(t, "nil db", err, idempotency.ErrInvalid)
	_, err = pgstore.NewTxGuardPgx(t.Context(), (*pgxpool.Pool)(nil), pgstore.TxConfig{})
	wantErr(t, "nil pool", err, idempotency.ErrInvalid)
}

func TestNewTxGuardFailsOnlyIfGuardCannotWork(t *testing.T) {
	for _, c := range []struct{ change, setting, want string }{
		{"", "synchronous_commit=off default_transaction_isolation=serializable", ""},
		{"DROP TABLE idempotency_record", "", "CREATE on the schema"},
		{"REVOKE DELETE ON idempotency_record FROM PUBLIC", "", "GRANT SELECT, INSERT, UPDATE, DELETE"},
		{"REVOKE INSERT ON idempotency_record FROM PUBLIC", "", "GRANT SELECT, INSERT, UPDATE, DELETE"},
		{"ALTER TABLE idempotency_record SET UNLOGGED", "", "SET LOGGED"},
		{"ALTER TABLE idempotency_record DROP CONSTRAINT idempotency_record_pkey", "", "no unique"},
		{"", "default_transaction_read_only=on", "connect to the primary"},
	} {
		db, _ := newStore(t, "GRANT ALL ON idempotency_record TO PUBLIC;"+c.change)
		schema := currentSchema(t, db)
		run(t, "GRANT USAGE ON SCHEMA "+schema+" TO PUBLIC")
		dsn := server.DSN("postgres") + " role=pg_monitor search_path=" + schema + " " + c.setting
		_, closePool, err := directDrivers[0].connect(t.Context(), dsn, 1, pgstore.TxConfig{})
		closePool()
		if c.want == "" {
			wantErr(t, c.setting, err, nil)
			continue
		}
		wantErrText(t, err, c.want)
	}
	_, closePool, err := directDrivers[0].connect(t.Context(), pooler(t, "statement").DSN("postgres"), 1, pgstore.TxConfig{})
	closePool()
	wantErrText(t, err, "pool_mode=transaction")
}

func TestNewTxGuardCreatesTableConcurrently(t *testing.T) {
	db := database(t, "")
	concurrently(8, func() {
		_, err := pgstore.NewTxGuard(t.Context(), db, pgstore.TxConfig{Isolation: sql.LevelSerializable})
		wantErr(t, "NewTxGuard", err, nil)
	})
}
