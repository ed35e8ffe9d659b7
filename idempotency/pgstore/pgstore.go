// Package pgstore stores idempotency records in a table in PostgreSQL 12 or
// later. It works with any PostgreSQL driver for [database/sql]. Package
// [idempotency] defines record, claim, execution and related terms.
//
// If all of an operation's effects go to the same database, use [NewTxGuard] or
// [NewTxGuardPgx]. They keep the record in the operation's own transaction, which
// [Tx] or [TxPgx] returns. Pass the Guard to
// [github.com/quorumlock/quorumlock/httpguard.Idempotent], or call
// [idempotency.Guard.Do]. Each operation uses one connection, so limit the pool,
// as with [sql.DB.SetMaxOpenConns] and [sql.DB.SetMaxIdleConns]. A call then waits
// for a turn, the right to use one connection.
//
// If the database can fail over, add target_session_attrs=read-write to the
// connection string of pgx, or of lib/pq 1.11 or later. Otherwise a pool that
// reconnects to the demoted primary stays there, and every operation fails.
//
// # Locks and events
//
// The Guard commits after the operation returns, so take locks with [Hold], and
// announce the writes with [AfterCommit]. This handler does both:
//
//	func sellHandler(locker *redlock.Locker, sell func(context.Context) error, wakeWorker func(context.Context)) http.HandlerFunc {
//		return func(w http.ResponseWriter, r *http.Request) {
//			ctx := r.Context()
//			_, err := pgstore.Hold(ctx, locker.WithMaxWait(time.Second), "stock:42")
//			if errors.Is(err, redlock.ErrHeld) {
//				http.Error(w, "try again", http.StatusTooManyRequests)
//				return
//			}
//			if err != nil {
//				http.Error(w, "try again", http.StatusServiceUnavailable)
//				return
//			}
//			if err := sell(ctx); err != nil { // reads and writes through pgstore.Tx(ctx)
//				http.Error(w, "try again", http.StatusInternalServerError)
//				return
//			}
//			pgstore.AfterCommit(ctx, wakeWorker)
//			w.WriteHeader(http.StatusCreated)
//		}
//	}
//
// Use 409 only for a final answer, like "sold out". This handler responds with 503
// until the first quarantine of a new key prefix has ended.
//
// A crash loses the function of AfterCommit. For an event that must be published,
// insert a row into an outbox table through Tx, and let a worker send it; see
// https://github.com/quorumlock/quorumlock/blob/main/docs/http.md#calls-to-other-systems.
//
// # Effects elsewhere
//
// For other operations, pass a [Store] to [idempotency.New]. Its records have
// leases, which are measured on the server's clock. An execution can still commit
// its result and its database writes atomically; see [Store.CompleteTx].
//
// Renewals wait for a pooled connection like any other query, so the lease must
// exceed the longest such wait, or executions will lose their leases. If the
// application's pool is sometimes exhausted, give the Store a separate pool.
//
// A failover to an asynchronous standby can lose recent records; see [Store.Check].
//
// # Poolers
//
// Behind a transaction pooler such as PgBouncer, set default_query_exec_mode=exec for pgx v5, or
// binary_parameters=yes for lib/pq. Both reject a []byte argument for jsonb, so pass a string.
// Do not use pgx v4 there: its simple protocol has an unfixed SQL injection, GO-2026-5004.
//
// Without its setting, lib/pq sends a statement and its arguments separately. Outside a
// transaction, the arguments of the application's queries can then silently reach another
// statement. A Store protects only its own: with such a driver, it runs each in a transaction,
// which doubles the round trips, even without a pooler. The server limits that transaction to the
// time until the context's deadline, or to a minute if there is none.
//
// # A Store with pgx
//
// A pgxpool.Pool can have as few as four connections by default, and as many long
// transactions would block their own renewals. Give the Store a second pool with the
// same settings, through package github.com/jackc/pgx/v5/stdlib:
//
//	own, err := pgxpool.NewWithConfig(ctx, pool.Config())
//	if err != nil {
//		return err
//	}
//	store, err := pgstore.New(stdlib.OpenDBFromPool(own), pgstore.Config{})
//
// Begin transactions on the first pool, and complete their records with [CompletePgx].
package pgstore

import (
	"context"
	"database/sql"
	"errors"
	"fmt"
	"math"
	"slices"
	"strings"
	"sync/atomic"
	"time"

	"github.com/quorumlock/quorumlock/fingerprint"
	"github.com/quorumlock/quorumlock/idempotency"
)

// A Config configures a [Store]. The zero value is valid.
type Config struct {
	// Table is the table name, in the form "table" or "schema.table". It is quoted and therefore
	// case-sensitive. If empty, "idempotency_record" is used.
	Table string
}

// A Store is a PostgreSQL implementation of [idempotency.Store], [idempotency.Lister] and
// [idempotency.Resolver]. It is safe for concurrent use.
type Store struct {
	db    *sql.DB              // the database passed to New
	stmts statements           // the SQL for the table of records
	late  atomic.Pointer[bool] // whether the driver binds late; nil until needsTransaction has found out
}

// New returns a Store that uses db. The caller is responsible for closing db
// and for creating the table with [Store.Schema]. New returns an error wrapping
// [idempotency.ErrInvalid] if c.Table is not a valid name.
func New(db *sql.DB, c Config) (*Store, error) {
	stmts, err := buildStatements(c.Table)
	if err != nil {
		return nil, fmt.Errorf("%w: pgstore.Config.Table %w", idempotency.ErrInvalid, err)
	}
	return &Store{db: db, stmts: stmts}, nil
}

// Schema returns an SQL statement that creates the table and its indexes if the
// table does not exist. Any number of processes may execute it concurrently at
// every start, inside or outside a transaction.
//
// If the table exists, the statement does not lock or change it, and needs no
// privilege except USAGE on its schema. If an index is missing, the server logs
// a warning with the command that creates it.
//
// The statement is a DO block. A migration tool that splits scripts at every
// semicolon must be configured to send it whole.
func (s *Store) Schema() string { return s.stmts.schema }

// recordRow holds the columns of one record.
type recordRow struct {
	fingerprint, state, owner        string    // the first request's fingerprint, the State's name and the owner's Token
	holder, reason                   string    // the name of the owner's process, and why the record became UNKNOWN
	leaseUntil, startedAt, expiresAt time.Time // as in idempotency.Record, by the server's clock
	attempt                          int64     // starts at 1, and increases with each takeover
	response                         []byte    // the encoded result to replay

	// takenOver is the state before the last takeover. In a SUCCESS record, it is instead the text
	// synchronousMark if replays must wait for a standby.
	takenOver sql.NullString
}

// scanTargets returns the arguments for Scan, in column order.
func (r *recordRow) scanTargets() []any {
	return []any{
		&r.fingerprint, &r.state, &r.owner, &r.leaseUntil, &r.attempt, &r.startedAt, &r.takenOver,
		&r.holder, &r.reason, &r.response, &r.expiresAt,
	}
}

func (r *recordRow) toRecord(k idempotency.Key) idempotency.Record {
	rec := idempotency.Record{
		Key: k, Fingerprint: fingerprint.Print(r.fingerprint), State: parseState(r.state), Attempt: r.attempt,
		Holder: r.holder, Reason: r.reason, StartedAt: r.startedAt, LeaseUntil: r.leaseUntil, ExpiresAt: r.expiresAt,
		Response: r.response,
	}
	if rec.State == idempotency.StateSuccess {
		rec.LeaseUntil = time.Time{}
	}
	return rec
}

func parseState(name string) idempotency.State {
	for _, s := range []idempotency.State{idempotency.StateInProgress, idempotency.StateSuccess, idempotency.StateUnknown} {
		if s.String() == name {
			return s
		}
	}
	return 0
}

// maxAttempts limits how many times a statement is run when the record changes concurrently.
const maxAttempts = 3

// Claim implements [idempotency.Store]. It normally executes a single statement, which only reads
// if the record is complete. If an open transaction has called [Store.CompleteTx] for the key,
// Claim blocks until that transaction ends.
func (s *Store) Claim(ctx context.Context, r idempotency.ClaimRequest) (idempotency.Claim, error) {
	if err := r.Validate(); err != nil {
		return idempotency.Claim{}, err
	}
	prints := append([]fingerprint.Print{r.Fingerprint}, r.Alternates...)
	var last idempotency.Claim
	for range maxAttempts {
		var claimed bool
		var got recordRow
		var now time.Time
		dest := slices.Concat([]any{&claimed}, got.scanTargets(), []any{&now})
		err := s.queryRow(ctx, dest, s.stmts.claim, r.Key.String(), string(r.Fingerprint), string(r.Owner), r.Holder,
			micros(r.Lease), micros(r.Retention), formatArray(prints))
		switch {
		case errors.Is(err, sql.ErrNoRows): // the record was created concurrently
			continue
		case err != nil:
			return idempotency.Claim{}, err
		}
		c, final := claimFromRow(r.Key, got, now, claimed, slices.Contains(prints, fingerprint.Print(got.fingerprint)))
		if final {
			return c, nil
		}
		last = c
	}
	// Every try lost a race, so treat the record as owned by another caller.
	last.Outcome = idempotency.InProgress
	return last, nil
}

// claimFromRow converts r to a Claim. claimed says whether the statement claimed r, and same whether its
// fingerprint matches. The second result is false if r is unclaimed although its lease has expired. For
// Store.Claim, that means that r is out of date: another owner has just taken it over.
func claimFromRow(k idempotency.Key, r recordRow, now time.Time, claimed, same bool) (idempotency.Claim, bool) {
	c := idempotency.Claim{
		Record: r.toRecord(k), Age: max(0, now.Sub(r.startedAt)), Left: max(0, r.leaseUntil.Sub(now)),
	}
	switch {
	case claimed && r.takenOver.Valid:
		c.Outcome, c.Record.State = idempotency.Takeover, parseState(r.takenOver.String)
	case claimed:
		c.Outcome = idempotency.Created
	case !same:
		c.Outcome = idempotency.Mismatch
	case c.Record.State == idempotency.StateSuccess:
		c.Outcome, c.Left = idempotency.Replay, 0
	case c.Record.State == idempotency.StateUnknown:
		c.Outcome = idempotency.Undecided
	default:
		c.Outcome = idempotency.InProgress
	}
	open := c.Outcome == idempotency.Undecided || c.Outcome == idempotency.InProgress
	return c, !open || c.Left > 0
}

// updateOwned executes an update of the caller's record, and returns ErrLeaseLost if no row matched.
func (s *Store) updateOwned(ctx context.Context, statement string, args ...any) error {
	return checkUpdated(s.exec(ctx, statement, args...))
}

// checkUpdated returns the error of an update by a record's owner, or ErrLeaseLost if no row matched.
func checkUpdated(result sql.Result, err error) error {
	if err != nil {
		return err
	}
	switch n, err := result.RowsAffected(); {
	case err != nil:
		return err
	case n == 0:
		return idempotency.ErrLeaseLost
	}
	return nil
}

// Renew implements [idempotency.Store]: it extends the owner's lease on an IN_PROGRESS record.
func (s *Store) Renew(ctx context.Context, r idempotency.RenewRequest) error {
	return s.updateOwned(ctx, s.stmts.renew, r.Key.String(), string(r.Owner), micros(r.Lease), micros(r.Retention))
}

// MarkUnknown implements [idempotency.Store]: the owner marks its record UNKNOWN, for a takeover after r.Pause.
func (s *Store) MarkUnknown(ctx context.Context, r idempotency.UnknownRequest) error {
	return s.updateOwned(ctx, s.stmts.unknown, r.Key.String(), string(r.Owner), r.Reason, micros(r.Pause), micros(r.Retention))
}

// Get implements [idempotency.Store].
func (s *Store) Get(ctx context.Context, k idempotency.Key) (idempotency.Record, error) {
	var r recordRow
	err := s.queryRow(ctx, r.scanTargets(), s.stmts.get, k.String())
	if errors.Is(err, sql.ErrNoRows) {
		return idempotency.Record{}, idempotency.ErrNotFound
	}
	return r.toRecord(k), err
}

// micros returns d in microseconds, rounded up. It clamps the largest values to avoid overflow.
func micros(d time.Duration) int64 {
	d = min(d, math.MaxInt64-time.Microsecond)
	return int64((d + time.Microsecond - 1) / time.Microsecond)
}

// formatArray returns prints as a PostgreSQL array literal, the only form that all drivers accept.
func formatArray(prints []fingerprint.Print) string {
	quote := strings.NewReplacer(`\`, `\\`, `"`, `\"`)
	texts := make([]string, len(prints))
	for i, p := range prints {
		texts[i] = `"` + quote.Replace(string(p)) + `"`
	}
	return "{" + strings.Join(texts, ",") + "}"
}
