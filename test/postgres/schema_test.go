package postgres

import (
	"context"
	"database/sql"
	"errors"
	"fmt"
	"regexp"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgconn"

	"github.com/quorumlock/quorumlock/idempotency"
	"github.com/quorumlock/quorumlock/idempotency/pgstore"
)

// plainSchema is the DDL that earlier releases ran at every start.
const plainSchema = `
	CREATE TABLE IF NOT EXISTS idempotency_record (
		key text COLLATE "C" PRIMARY KEY, fingerprint text NOT NULL,
		state text NOT NULL CHECK (state IN ('IN_PROGRESS', 'SUCCESS', 'UNKNOWN')), owner text NOT NULL,
		lease_until timestamptz NOT NULL, attempt bigint NOT NULL, started_at timestamptz NOT NULL, taken_over text,
		holder text NOT NULL, reason text NOT NULL, response bytea, expires_at timestamptz NOT NULL);
	CREATE INDEX IF NOT EXISTS idempotency_record_expires_at ON idempotency_record (expires_at);
	CREATE INDEX IF NOT EXISTS idempotency_record_open ON idempotency_record (key) WHERE state <> 'SUCCESS';`

const countIndexes = "SELECT count(*) FROM pg_indexes WHERE schemaname = current_schema()"

// defaultSchema returns the result of Schema for the default table.
func defaultSchema(t *testing.T) string {
	t.Helper()
	s, err := pgstore.New(nil, pgstore.Config{})
	must(t, err)
	return s.Schema()
}

func currentSchema(t testing.TB, db *sql.DB) (name string) {
	t.Helper()
	must(t, db.QueryRowContext(t.Context(), "SELECT current_schema()").Scan(&name))
	return name
}

// executor holds the method common to sql.DB and sql.Tx.
type executor interface {
	ExecContext(context.Context, string, ...any) (sql.Result, error)
}

func execute(t *testing.T, db executor, statements string) error {
	_, err := db.ExecContext(t.Context(), statements)
	return err
}

func TestSchemaSupportsSimultaneousFirstStarts(t *testing.T) {
	if testing.Short() {
		t.Skip("slow")
	}
	const rounds, starts = 3, 3
	for _, c := range []struct {
		pooled          bool
		driver, setting string
	}{
		{false, "pgx", "default_query_exec_mode=cache_statement"},
		{false, "pgx", "default_query_exec_mode=cache_describe"},
		{false, "pgx", "default_query_exec_mode=describe_exec"},
		{false, "pgx", "default_query_exec_mode=exec"},
		{false, "pgx", "default_query_exec_mode=simple_protocol"},
		{false, "pgx", "default_transaction_isolation=serializable"},
		{false, "postgres", ""},
		{true, "pgx", "default_query_exec_mode=exec"},
		{true, "pgx", "default_query_exec_mode=simple_protocol"},
		{true, "postgres", "binary_parameters=yes"},
	} {
		t.Run(fmt.Sprint("pooled=", c.pooled, " ", c.driver, " ", c.setting), func(t *testing.T) {
			direct := database(t, "")
			schema, dsn := currentSchema(t, direct), server.DSN("postgres")
			if c.pooled {
				dsn = pooler(t, "transaction").DSN("postgres")
			}
			db, _ := openStore(t, "", c.driver, dsn+" "+c.setting)
			db.SetMaxIdleConns(starts)
			for round := range rounds {
				s, err := pgstore.New(db, pgstore.Config{Table: fmt.Sprint(schema, ".Records", round)})
				must(t, err)
				errs := make([]error, starts)
				var all sync.WaitGroup
				for i := range errs {
					all.Go(func() {
						errs[i] = execute(t, db, s.Schema())
						if errs[i] == nil {
							_, err := s.Get(t.Context(), order)
							wantErr(t, "Get after Schema", err, idempotency.ErrNotFound)
						}
					})
				}
				all.Wait()
				wantErr(t, "Schema", errors.Join(errs...), nil)
			}
			if n := queryInt(t, direct, countIndexes); n != 3*rounds {
				t.Errorf("%d tables have %d indexes, want 3 each", rounds, n)
			}
		})
	}
}

// The second transaction takes its snapshot before the first one ends, and must
// be able to use the table afterward.
func TestSchemaWaitsForUncommittedCreation(t *testing.T) {
	if testing.Short() {
		t.Skip("slow")
	}
	for name, c := range map[string]struct {
		first string
		end   func(*sql.Tx) error
	}{
		"commit":          {defaultSchema(t), (*sql.Tx).Commit},
		"rollback":        {defaultSchema(t), (*sql.Tx).Rollback},
		"earlier release": {plainSchema, (*sql.Tx).Commit},
	} {
		for _, level := range levels {
			t.Run(name+"/"+level.String(), func(t *testing.T) {
				var w warnings
				db := database(t, "", w.collect)
				one, two := begin(t, db, level), begin(t, db, level)
				must(t, execute(t, one, c.first))
				schema := defaultSchema(t)
				must(t, two.whileWaiting(t, func() error { return execute(t, two, schema) }, func() { must(t, c.end(one.Tx)) }))
				must(t, execute(t, two, "SELECT FROM idempotency_record"))
				must(t, two.Commit())
				if n, got := queryInt(t, db, countIndexes), w.take(); n != 3 || len(got) != 0 {
					t.Errorf("%d indexes and warnings %q, want 3 and none", n, got)
				}
			})
		}
	}
}

// A start that waited for a table lock behind CompleteTx would in turn block
// every other request.
func TestSchemaDoesNotLockExistingTable(t *testing.T) {
	db, s := newStore(t, "", func(c *pgx.ConnConfig) { c.RuntimeParams["lock_timeout"] = "5s" })
	g := guard(t, s, idempotency.Config{Lease: 3 * waitTimeout, StoreTimeout: waitTimeout})
	_, _, err := g.Do(t.Context(), orderRequest, func(ctx context.Context, ex *idempotency.Execution) (idempotency.Result, error) {
		request, start := begin(t, db, sql.LevelReadCommitted), begin(t, db, sql.LevelReadCommitted)
		must(t, s.CompleteTx(ctx, request.Tx, ex, o1001))
		must(t, execute(t, start, s.Schema()))
		locks := fmt.Sprintf(`SELECT count(*) FROM pg_locks WHERE pid = %d
			AND (relation = 'idempotency_record'::regclass OR locktype IN ('advisory', 'transactionid'))`, start.pid)
		if n := queryInt(t, db, locks); n != 0 {
			t.Errorf("Schema holds %d locks, want 0", n)
		}
		other := orderRequest
		other.Key.Value = "unrelated"
		_, _, err := g.Do(t.Context(), other, respondWith(new(atomic.Int32), "o1002"))
		wantErr(t, "unrelated request", err, nil)
		return o1001, request.Commit()
	})
	must(t, err)
}

func TestSchemaNeedsOnlyRecommendedGrants(t *testing.T) {
	direct := database(t, "CREATE ROLE teller")
	t.Cleanup(func() { run(t, "DROP OWNED BY teller; DROP ROLE teller") })
	schema, empty := currentSchema(t, direct), currentSchema(t, database(t, ""))
	must(t, execute(t, direct, "GRANT USAGE ON SCHEMA "+schema+", "+empty+" TO teller"))
	start := func(table, path string) error {
		db, s := openStore(t, table, "pgx", server.DSN("postgres")+" role=teller search_path="+path)
		if err := execute(t, db, s.Schema()); err != nil {
			return err
		}
		_, _, err := guard(t, s, idempotency.Config{}).Do(t.Context(), orderRequest, respondWith(new(atomic.Int32), "o1001"))
		return err
	}
	if err := start("", schema); sqlState(err) != "42501" {
		t.Errorf("missing table: got %v, want SQLSTATE 42501", err)
	}
	must(t, execute(t, direct, plainSchema+"GRANT SELECT, INSERT, UPDATE, DELETE ON idempotency_record TO teller"))
	wantErr(t, "unqualified name", start("", schema), nil)
	wantErr(t, "qualified name", start(schema+".idempotency_record", empty), nil)
	wantErr(t, "later in search_path", start("", empty+","+schema), nil)
	must(t, execute(t, direct, "DROP INDEX idempotency_record_open"))
	wantErr(t, "missing index", start("", schema), nil)
}

// Tenants with a schema each must not share a table that is later in their
// search_path.
func TestSchemaCreatesTableInCurrentSchema(t *testing.T) {
	shared := currentSchema(t, database(t, plainSchema))
	tenant := database(t, "", func(c *pgx.ConnConfig) { c.RuntimeParams["search_path"] += "," + shared })
	must(t, execute(t, tenant, defaultSchema(t)))
	if n := queryInt(t, tenant, countIndexes); n != 3 {
		t.Errorf("the tenant's schema has %d indexes, want 3", n)
	}
}

// warnings collects the hints of the warnings that a pool receives.
type warnings struct {
	mu    sync.Mutex // guards hints
	hints []string
}

func (w *warnings) collect(c *pgx.ConnConfig) {
	c.OnNotice = func(_ *pgconn.PgConn, n *pgconn.Notice) {
		w.mu.Lock()
		defer w.mu.Unlock()
		if n.Severity == "WARNING" {
			w.hints = append(w.hints, n.Hint)
		}
	}
}

// take returns the hints collected since the previous call.
func (w *warnings) take() []string {
	w.mu.Lock()
	defer w.mu.Unlock()
	hints := w.hints
	w.hints = nil
	return hints
}

// Building an index would block writers, so Schema only suggests a statement.
func TestSchemaWarnsAboutMissingIndex(t *testing.T) {
	for _, index := range []string{"idempotency_record_expires_at", "idempotency_record_open"} {
		t.Run(index, func(t *testing.T) {
			var w warnings
			db := database(t, plainSchema+"DROP INDEX "+index, w.collect)
			must(t, execute(t, db, defaultSchema(t)))
			hints := w.take()
			if n := queryInt(t, db, countIndexes); n != 2 || len(hints) != 1 {
				t.Fatalf("%d indexes and hints %q, want 2 indexes and one hint", n, hints)
			}
			must(t, execute(t, db, hints[0]))
			must(t, execute(t, db, "ALTER INDEX "+index+" RENAME TO named_by_tool"))
			must(t, execute(t, db, defaultSchema(t)))
			if hints := w.take(); len(hints) != 0 {
				t.Errorf("hints after creating the index: %q, want none", hints)
			}
		})
	}
}

func TestSchemaReportsConflictingType(t *testing.T) {
	db := database(t, "CREATE TYPE idempotency_record AS ENUM ()")
	if err := execute(t, db, defaultSchema(t)); sqlState(err) != "42710" {
		t.Errorf("got %v, want SQLSTATE 42710", err)
	}
}

func TestSchemaRunsInMigrations(t *testing.T) {
	schema := defaultSchema(t)
	for name, statements := range map[string][]string{
		// goose and sql-migrate split scripts this way.
		"split at line ends": regexp.MustCompile(`(?m);\s*(--.*)?$`).Split(schema, -1),
		"nested in a block":  {"DO $$ BEGIN " + schema + " END $$"},
	} {
		t.Run(name, func(t *testing.T) {
			db := database(t, "")
			for _, text := range slices.DeleteFunc(statements, func(s string) bool { return strings.TrimSpace(s) == "" }) {
				prepared, err := db.PrepareContext(t.Context(), text)
				must(t, err)
				defer prepared.Close()
				_, err = prepared.ExecContext(t.Context())
				must(t, err)
			}
			if n := queryInt(t, db, countIndexes); n != 3 {
				t.Errorf("%d indexes, want 3", n)
			}
		})
	}
}
