package postgres

import (
	"context"
	"database/sql"
	"errors"
	"fmt"
	"go/ast"
	"go/parser"
	"go/token"
	"net/http"
	"os"
	"path/filepath"
	"regexp"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgconn"

	"github.com/quorumlock/quorumlock/fence"
	"github.com/quorumlock/quorumlock/httpguard"
	"github.com/quorumlock/quorumlock/idempotency"
	"github.com/quorumlock/quorumlock/idempotency/pgstore"
)

// tableRows is the number of rows in each table. It is large enough that a full scan
// is by far the most expensive plan.
const tableRows = 100_000

const manyRows = schema + `;
	INSERT INTO fence SELECT 'r' || i, 1 FROM generate_series(1, %[1]d) AS i;
	INSERT INTO product_stock SELECT i, 10 FROM generate_series(1, %[1]d) AS i;
	INSERT INTO idempotency_record
		(key, fingerprint, state, owner, lease_until, attempt, started_at, holder, reason, response, expires_at)
	SELECT 'orders:u' || i %% 997 || ':' || i, 'v1:x',
		CASE i %% 1000 WHEN 0 THEN 'IN_PROGRESS' WHEN 1 THEN 'UNKNOWN' ELSE 'SUCCESS' END,
		'a', now(), 1, now(), '', '', repeat('x', 100)::bytea, now() + (i - 30) * interval '1 minute'
	FROM generate_series(1, %[1]d) AS i;
	ANALYZE`

// plans collects the statements that auto_explain reports for a pool, with the
// number of pages that each one read.
type plans struct {
	mu   sync.Mutex // guards runs
	runs []planned
}

type planned struct {
	text  string // the statement and its plan
	pages int
}

var pagesRead = regexp.MustCompile(`Buffers: shared(?: hit=(\d+))?(?: read=(\d+))?`)

func (p *plans) note(_ *pgconn.PgConn, n *pgconn.Notice) {
	_, text, ok := strings.Cut(n.Message, "Query Text: ")
	if !ok {
		return
	}
	run := planned{text: text}
	if found := pagesRead.FindStringSubmatch(text); found != nil { // the first match is the total for the plan
		hit, _ := strconv.Atoi(found[1]) // zero if absent
		read, _ := strconv.Atoi(found[2])
		run.pages = hit + read
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	p.runs = append(p.runs, run)
}

// take returns the statements collected since the previous call.
func (p *plans) take() []planned {
	p.mu.Lock()
	defer p.mu.Unlock()
	runs := p.runs
	p.runs = nil
	return runs
}

// explained returns a connection option that sends auto_explain output to p and
// sets plan_cache_mode to mode.
func (p *plans) explained(mode string) func(*pgx.ConnConfig) {
	return func(c *pgx.ConnConfig) {
		for name, value := range map[string]string{
			"session_preload_libraries": "auto_explain", "auto_explain.log_min_duration": "0",
			"auto_explain.log_analyze": "on", "auto_explain.log_buffers": "on", "auto_explain.log_timing": "off",
			"auto_explain.log_level": "notice", "plan_cache_mode": mode,
		} {
			c.RuntimeParams[name] = value
		}
		c.OnNotice = p.note
	}
}

// No statement may read more than 10% of a large table's pages, with either a
// custom or a generic plan.
func TestStatementsAvoidFullTableScans(t *testing.T) {
	if testing.Short() {
		t.Skip("slow")
	}
	for _, mode := range []string{"force_custom_plan", "force_generic_plan"} {
		t.Run(mode, func(t *testing.T) {
			var p plans
			db, s := newStore(t, fmt.Sprintf(manyRows, tableRows), durable, p.explained(mode))
			seen := map[string]bool{}
			for _, c := range append(storeCalls(t, db, s), fenceCalls(t, db)...) {
				pages := int(queryInt(t, db, "SELECT pg_relation_size('"+c.table+"') / current_setting('block_size')::int"))
				p.take()
				if err := c.run(t.Context()); err != nil {
					t.Fatalf("%s: %v", c.name, err)
				}
				for _, run := range p.take() {
					if run.pages > pages/10 {
						t.Errorf("%s read %d of %d pages, want at most 10%%:\n%s", c.name, run.pages, pages, run.text)
					}
					first, _, _ := strings.Cut(run.text, "\n")
					seen[first], seen[c.name] = true, true
				}
			}
			for _, name := range statements(t) {
				if !seen[name] {
					t.Errorf("statement %q is not covered by this test", name)
				}
			}
		})
	}
}

// A sweep reads every page of these listings, so the cost must not depend on
// the number of completed records, even if few or no records match.
func TestListOfOpenRecordsSkipsCompletedRecords(t *testing.T) {
	var p plans
	db, s := newStore(t, fmt.Sprintf(manyRows, tableRows/5), p.explained("auto"))
	db.SetMaxOpenConns(1) // keep the session settings
	pages := int(queryInt(t, db, "SELECT pg_relation_size('idempotency_record') / current_setting('block_size')::int"))
	for _, mode := range []string{"force_custom_plan", "force_generic_plan"} {
		must(t, execute(t, db, "SET plan_cache_mode = "+mode))
		for f, want := range map[idempotency.Filter]int{
			{Due: true}: 39, {State: idempotency.StateUnknown}: 19, {State: idempotency.StateInProgress}: 20,
			{State: idempotency.StateSuccess, Due: true}: 0,
		} {
			p.take()
			got, read := 0, 0
			for _, err := range s.List(t.Context(), f) {
				must(t, err)
				got++
			}
			runs := p.take()
			for _, run := range runs {
				read += run.pages
			}
			if got != want || len(runs) == 0 || read > pages/10 {
				t.Errorf("%s, %+v: got %d records from %d of %d pages, want %d from at most 10%%:\n%v", mode, f, got, read, pages, want, runs)
			}
		}
	}
}

// statements lists the SQL statements that the test must cover. It identifies
// pgstore's by the first line of their file, and fence's by the function that
// sends them.
func statements(t *testing.T) []string {
	t.Helper()
	var names []string
	files, err := filepath.Glob("../../idempotency/pgstore/*.sql")
	must(t, err)
	for _, file := range files {
		text, err := os.ReadFile(file)
		must(t, err)
		if first, _, _ := strings.Cut(string(text), "\n"); filepath.Base(file) != "schema.sql" {
			names = append(names, first)
		}
	}
	sources, err := filepath.Glob("../../fence/*.go")
	must(t, err)
	for _, source := range sources {
		file, err := parser.ParseFile(token.NewFileSet(), source, nil, 0)
		must(t, err)
		for _, d := range file.Decls {
			f, ok := d.(*ast.FuncDecl)
			if !ok || strings.HasSuffix(source, "_test.go") || sends[f.Name.Name] { // a session only forwards statements
				continue
			}
			ast.Inspect(f, func(n ast.Node) bool {
				if call, ok := n.(*ast.SelectorExpr); ok && sends[call.Sel.Name] {
					names = append(names, "fence."+f.Name.Name)
				}
				return true
			})
		}
	}
	if len(names) < 13 {
		t.Errorf("found %d statements, want at least 13: %q", len(names), names)
	}
	return names
}

// sends is the set of methods of database/sql and of fence's sessions that send a statement.
var sends = map[string]bool{
	"Exec": true, "ExecContext": true, "Query": true, "QueryContext": true, "QueryRow": true, "QueryRowContext": true,
	"Prepare": true, "PrepareContext": true, "exec": true, "queryInt": true,
}

// A call is an API call under test and the table that it accesses.
type call struct {
	name, table string
	run         func(context.Context) error
}

func storeCalls(t *testing.T, db *sql.DB, s *pgstore.Store) []call {
	g := guard(t, s, idempotency.Config{})
	none := idempotency.Key{Operation: "orders", Principal: "u1001", Value: "none"}
	calls := []call{
		{"Claim", "", func(ctx context.Context) error {
			_, err := s.Claim(ctx, idempotency.ClaimRequest{Key: order, Fingerprint: printOfX, Owner: "b", Lease: time.Minute, Retention: time.Hour})
			return err
		}},
		{"Renew", "", func(ctx context.Context) error {
			return s.Renew(ctx, idempotency.RenewRequest{Key: order, Owner: "b", Lease: time.Minute, Retention: time.Hour})
		}},
		{"MarkUnknown", "", func(ctx context.Context) error {
			return s.MarkUnknown(ctx, idempotency.UnknownRequest{Key: order, Owner: "b", Retention: time.Hour})
		}},
		{"Resolve", "", func(ctx context.Context) error {
			return s.Resolve(ctx, idempotency.Resolution{Key: order, Attempt: 1, Happened: true, Retention: time.Hour})
		}},
		{"Get", "", func(ctx context.Context) error { _, err := s.Get(ctx, order); return err }},
		{"Abandon", "", func(ctx context.Context) error {
			return s.Abandon(ctx, idempotency.AbandonRequest{Key: none, Owner: "b"})
		}},
		{"DeleteExpired", "", func(ctx context.Context) error { _, err := s.DeleteExpired(ctx, 10); return err }},
		{"DeleteExpired (all remaining)", "", func(ctx context.Context) error { _, err := s.DeleteExpired(ctx, 1000); return err }},
		{"Complete and CompleteTx", "", func(ctx context.Context) error {
			_, _, err := g.Do(ctx, idempotency.Request{Key: none, Fingerprint: printOfX}, func(ctx context.Context, ex *idempotency.Execution) (idempotency.Result, error) {
				return idempotency.Result{}, within(ctx, db, func(tx *sql.Tx) error { return s.CompleteTx(ctx, tx, ex, idempotency.Result{}) })
			})
			return errors.Join(err, g.Wait(ctx))
		}},
		{"DeleteExpired (none remaining)", "", func(ctx context.Context) error { _, err := s.DeleteExpired(ctx, 1000); return err }},
		{"Check", "", s.Check},
		{"transactional guard", "", func(ctx context.Context) error {
			g, err := pgstore.NewTxGuard(ctx, db, pgstore.TxConfig{})
			must(t, err)
			for range 2 {
				_, _, err = g.Do(ctx, requestFor("in transaction"), respondWith(new(atomic.Int32), "o1001"))
				must(t, err)
			}
			reject := func(w http.ResponseWriter, _ *http.Request) { w.WriteHeader(http.StatusConflict) }
			wantResponse(t, post(protect(t, g, httpguard.IdempotentConfig{}, reject), "rejected"), http.StatusConflict, "")
			wantErr(t, "Resolve", g.Resolve(ctx, order, 1, idempotency.DidNotHappen()), idempotency.ErrNotUnknown)
			return g.Wait(ctx)
		}},
	}
	for _, f := range []idempotency.Filter{{}, {Due: true}, {State: idempotency.StateUnknown}, {State: idempotency.StateSuccess}} {
		calls = append(calls, call{fmt.Sprintf("List %+v", f), "", func(ctx context.Context) error {
			for _, err := range s.List(ctx, f) {
				return err // the first page is enough
			}
			return errors.New("no records listed")
		}})
	}
	for i := range calls {
		calls[i].table = "idempotency_record"
	}
	return calls
}

func fenceCalls(t *testing.T, db *sql.DB) []call {
	row := fence.Row{Table: "product_stock", Where: "product_id = $1", Args: []any{77}}
	return []call{
		{"fence.claim", "fence", func(ctx context.Context) error {
			return within(ctx, db, func(tx *sql.Tx) error { return fences.Claim(ctx, tx, "r77", 42) })
		}},
		{"fence.update", "product_stock", func(ctx context.Context) error {
			return within(ctx, db, func(tx *sql.Tx) error {
				return row.Update(ctx, tx, 42, "available = available - $2", "available >= $2", 1)
			})
		}},
		{"fence.refusal", "product_stock", func(ctx context.Context) error {
			return within(ctx, db, func(tx *sql.Tx) error {
				wantErr(t, "refusal", row.Refusal(ctx, tx, 42), fence.ErrStale)
				return nil
			})
		}},
	}
}

// within runs f in a transaction and commits it.
func within(ctx context.Context, db *sql.DB, f func(*sql.Tx) error) error {
	tx, err := db.BeginTx(ctx, nil)
	if err != nil {
		return err
	}
	defer tx.Rollback()
	if err := f(tx); err != nil {
		return err
	}
	return tx.Commit()
}
