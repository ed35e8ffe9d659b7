package postgres

import (
	"context"
	"database/sql"
	"errors"
	"fmt"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	_ "github.com/lib/pq" // registers the "postgres" driver

	"github.com/quorumlock/quorumlock/idempotency"
	"github.com/quorumlock/quorumlock/idempotency/pgstore"
	"github.com/quorumlock/quorumlock/internal/harness/pgproc"
)

// pooler starts PgBouncer in front of the shared server for the duration of the
// test.
func pooler(t testing.TB, mode string) *pgproc.Bouncer {
	t.Helper()
	pgproc.RequireBouncer(t)
	ctx, cancel := context.WithTimeout(t.Context(), waitTimeout)
	defer cancel()
	b, err := server.Pool(ctx, mode)
	must(t, err)
	t.Cleanup(func() { b.Close() })
	return b
}

// openStore opens a pool with the given driver and DSN and returns it with a
// Store. It does not create the table.
func openStore(t *testing.T, table, driver, dsn string) (*sql.DB, *pgstore.Store) {
	t.Helper()
	db, err := sql.Open(driver, dsn)
	must(t, err)
	t.Cleanup(func() { db.Close() })
	db.SetMaxOpenConns(20)
	db.SetMaxIdleConns(20)
	s, err := pgstore.New(db, pgstore.Config{Table: table})
	must(t, err)
	return db, s
}

// setMaxPreparedStatements sets how many prepared statements b tracks. PgBouncer tracks none
// before 1.21, so a positive limit skips the test there.
func setMaxPreparedStatements(t *testing.T, b *pgproc.Bouncer, limit int) {
	t.Helper()
	console, _ := openStore(t, "", "postgres", b.DSN("pgbouncer"))
	var version string
	must(t, console.QueryRowContext(t.Context(), "SHOW VERSION").Scan(&version))
	var major, minor int
	_, err := fmt.Sscanf(version, "PgBouncer %d.%d", &major, &minor)
	must(t, err)
	if major > 1 || minor >= 21 {
		must(t, execute(t, console, fmt.Sprint("SET max_prepared_statements = ", limit)))
	} else if limit > 0 {
		t.Skipf("%s cannot track prepared statements", version)
	}
}

// Behind a connection pooler, either the store works reliably or Check names a
// setting that makes it work.
func TestPoolerWorksOrCheckSuggestsFix(t *testing.T) {
	if testing.Short() {
		t.Skip("depends on races in other programs")
	}
	for _, c := range []struct{ mode, driver, setting, want string }{
		{"session", "pgx", "", ""},
		{"transaction", "pgx", "", "default_query_exec_mode=exec"},
		{"transaction", "pgx", "default_query_exec_mode=exec", ""},
		{"transaction", "pgx", "default_query_exec_mode=simple_protocol", ""},
		{"transaction", "postgres", "", ""},
		{"transaction", "pgx", "default_query_exec_mode=describe_exec", ""},
		{"transaction", "postgres", "binary_parameters=yes", ""},
		{"statement", "pgx", "default_query_exec_mode=exec", "pool_mode=transaction"},
	} {
		t.Run(strings.Join([]string{c.mode, c.driver, c.setting}, " "), func(t *testing.T) {
			direct, _ := newStore(t, "")
			b := pooler(t, c.mode)
			setMaxPreparedStatements(t, b, 0) // the default before PgBouncer 1.24
			db, s := openStore(t, currentSchema(t, direct)+".idempotency_record", c.driver, b.DSN("postgres")+" "+c.setting)
			err := s.Check(t.Context())
			if c.want != "" {
				if err == nil || !strings.Contains(err.Error(), c.want) {
					t.Errorf("Check returned %v, want %q", err, c.want)
				}
				return
			}
			wantErr(t, "Check", err, nil)
			if left := queryInt(t, direct, "SELECT count(*) FROM idempotency_record"); left != 0 {
				t.Errorf("Check left %d records, want 0", left)
			}
			wantErr(t, "100 orders", placeOrders(t, db, s), nil)
		})
	}
}

func TestPoolerThatTracksStatementsNeedsNoSetting(t *testing.T) {
	if testing.Short() {
		t.Skip("slow")
	}
	direct, _ := newStore(t, "")
	table := currentSchema(t, direct) + ".idempotency_record"
	b := pooler(t, "transaction")
	setMaxPreparedStatements(t, b, 200) // the default since PgBouncer 1.24

	for _, driver := range []string{"postgres", "pgx"} {
		must(t, execute(t, direct, "TRUNCATE idempotency_record"))
		db, s := openStore(t, table, driver, b.DSN("postgres"))
		wantErr(t, "Check with "+driver, s.Check(t.Context()), nil)
		wantErr(t, "100 orders with "+driver, placeOrders(t, db, s), nil)
	}
}

func TestCheckEndsIfPoolerHasFewSessions(t *testing.T) {
	if testing.Short() {
		t.Skip("slow")
	}
	direct, _ := newStore(t, "")
	b := pooler(t, "session")
	console, _ := openStore(t, "", "postgres", b.DSN("pgbouncer"))
	must(t, execute(t, console, "SET default_pool_size = 3"))
	_, s := openStore(t, currentSchema(t, direct)+".idempotency_record", "postgres", b.DSN("postgres"))
	ctx, cancel := context.WithTimeout(t.Context(), 5*time.Second) // a usual limit at startup
	defer cancel()
	wantErr(t, "Check", s.Check(ctx), nil)
}

// The manual says so.
func TestPoolerSettingsNeedStringForJSONB(t *testing.T) {
	pgproc.Require(t)
	for driver, setting := range map[string]string{"postgres": "binary_parameters=yes", "pgx": "default_query_exec_mode=exec"} {
		db, _ := openStore(t, "", driver, server.DSN("postgres")+" "+setting)
		if _, err := db.Exec("SELECT $1::jsonb", []byte("{}")); err == nil {
			t.Errorf("%s accepts []byte", setting)
		}
		_, err := db.Exec("SELECT $1::jsonb", "{}")
		wantErr(t, setting, err, nil)
	}
}

func TestCheckEndsIfApplicationHoldsOtherConnections(t *testing.T) {
	if testing.Short() {
		t.Skip("slow")
	}
	direct, _ := newStore(t, "")
	db, s := openStore(t, currentSchema(t, direct)+".idempotency_record", "postgres", server.DSN("postgres"))
	db.SetMaxOpenConns(2)
	begin(t, db, levels[0])
	wantErr(t, "Check", s.Check(t.Context()), nil)
}

// This is the damage that the manual warns of. The other client has the right setting.
func TestPoolerGivesArgumentsOfLibPQToAnotherStatement(t *testing.T) {
	if testing.Short() {
		t.Skip("depends on races in other programs")
	}
	direct := database(t, "CREATE TABLE victim (text text)")
	insert := "INSERT INTO " + currentSchema(t, direct) + ".victim VALUES ($1)"
	dsn := pooler(t, "transaction").DSN("postgres")
	reader, _ := openStore(t, "", "postgres", dsn)
	writer, _ := openStore(t, "", "postgres", dsn+" binary_parameters=yes")
	ctx, cancel := context.WithTimeout(t.Context(), waitTimeout)
	defer cancel()
	for queryInt(t, direct, "SELECT count(*) FROM victim WHERE text = 'only read'") == 0 {
		must(t, ctx.Err())
		var all sync.WaitGroup
		for range 4 {
			all.Go(func() { reader.ExecContext(ctx, "SELECT $1::text", "only read") })
			all.Go(func() { writer.ExecContext(ctx, insert, "written") })
		}
		all.Wait()
	}
}

// The store's own arguments are well-formed, so these errors name the pooler's fix.
func TestMalformedArgumentSuggestsPoolerFix(t *testing.T) {
	for _, kind := range []string{"bigint", "timestamptz"} {
		_, s := newStore(t, `CREATE FUNCTION misread() RETURNS trigger LANGUAGE plpgsql AS 'BEGIN PERFORM TG_OP::`+kind+`; END';
			CREATE TRIGGER misread BEFORE UPDATE ON idempotency_record EXECUTE FUNCTION misread()`)
		err := s.Renew(t.Context(), idempotency.RenewRequest{Key: order, Owner: "owner", Lease: time.Minute, Retention: time.Minute})
		if err == nil || !strings.Contains(err.Error(), "default_query_exec_mode=exec") {
			t.Errorf("%s: got %v, want the fix", kind, err)
		}
	}
}

// placeOrders places 100 orders concurrently, submits each one twice, and returns
// the joined errors.
func placeOrders(t *testing.T, db *sql.DB, s *pgstore.Store) error {
	g := guard(t, s, idempotency.Config{Lease: 2 * time.Minute, StoreTimeout: 30 * time.Second}) // long enough for a loaded machine
	errs := make([]error, 100)
	var all sync.WaitGroup
	for i := range errs {
		all.Go(func() {
			r := orderRequest
			r.Key.Value = fmt.Sprint(i)
			var runs atomic.Int32
			for range 2 {
				result, info, err := g.Do(t.Context(), r, func(ctx context.Context, ex *idempotency.Execution) (idempotency.Result, error) {
					runs.Add(1)
					placed := idempotency.Result{Response: []byte(r.Key.Value)}
					return placed, within(ctx, db, func(tx *sql.Tx) error { return s.CompleteTx(ctx, tx, ex, placed) })
				})
				if err != nil || !info.Stored || string(result.Response) != r.Key.Value || runs.Load() != 1 {
					errs[i] = fmt.Errorf("order %d: %q, %+v, %d executions, %w", i, result.Response, info, runs.Load(), errors.Join(err, info.StoreErr))
				}
			}
		})
	}
	all.Wait()
	return errors.Join(errs...)
}
