package pgstore

import (
	"context"
	"errors"
	"fmt"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/quorumlock/quorumlock/idempotency"
)

// minVersion is the oldest PostgreSQL version that supports the statements.
const minVersion = 120000

// serverInfo holds the result of check.sql.
type serverInfo struct {
	version                                                    int
	standby                                                    bool
	readOnly, isolation, commit, fsync, fullPages, path, names string
	standbys                                                   int
	table                                                      string // its persistence, or "" if there is none
}

// Check asks the database whether it is fit to keep records, and returns nil or
// what is wrong, all of it, and what to do. It is for the start of a service, which
// may decide to live with some of it.
//
// The server may be too old, a standby or read only; commit without waiting for its
// disk; have standbys that a fail-over would promote without the last commits; or
// have no such table as [Store.Schema] makes. Then Check does what requests do, on
// several connections at once, with records of its own that it removes again. So it
// also finds missing privileges, and a pooler such as PgBouncer that gives each
// transaction another session, with a driver that relies on keeping its own. Where
// the pool has only one connection, that may not show.
func (s *Store) Check(ctx context.Context) error {
	var f serverInfo
	err := s.db.QueryRowContext(ctx, s.stmts.check, s.stmts.table).Scan(&f.version, &f.standby, &f.readOnly,
		&f.isolation, &f.commit, &f.fsync, &f.fullPages, &f.path, &f.standbys, &f.names, &f.table)
	if err != nil {
		return addRemedy(err)
	}
	errs := f.validate(s.stmts.table)
	if !f.standby && f.readOnly == "off" && f.table != "" {
		errs = append(errs, s.probePool(ctx))
	}
	return errors.Join(errs...)
}

// validate returns the reasons why the server is unsuitable for storing records in
// table.
func (f serverInfo) validate(table string) (errs []error) {
	wrong := func(is bool, format string, args ...any) {
		if is {
			errs = append(errs, fmt.Errorf(format, args...))
		}
	}
	wrong(f.version < minVersion, "its version is %d: want %d or later", f.version, minVersion)
	wrong(f.standby, "it is a standby: want the primary")
	wrong(!f.standby && f.readOnly != "off", "transactions are read only: set default_transaction_read_only to off for this user and database")
	wrong(f.isolation != "read committed", "default_transaction_isolation is %q: claims at once would fail, want read committed", f.isolation)
	wrong(f.commit == "off", "synchronous_commit is off: a crash forgets records")
	wrong(f.fsync != "on", "fsync is %s: a crash forgets records, or damages the database", f.fsync)
	wrong(f.fullPages != "on", "full_page_writes is %s: a crash may damage the database", f.fullPages)
	wrong(f.standbys > 0 && f.names == "", "%d servers replicate from it and synchronous_standby_names is empty: a fail-over to one of them forgets the last records", f.standbys)
	wrong(f.standbys > 0 && f.names != "" && f.commit == "local", "synchronous_commit is local: a fail-over forgets the last records")
	wrong(f.table == "", "there is no table %s where search_path is %s: make it from Store.Schema, or name its schema in Config.Table", table, f.path)
	wrong(f.table == "u", "the table %s is unlogged: a crash empties it; ALTER TABLE … SET LOGGED", table)
	return errs
}

// The probe uses enough connections and requests to detect a pooler, which shows
// as soon as two connections share a server session.
const (
	probeConns    = 4
	probesPerConn = 8
)

// errMixed is what a statement leaves that was not the one that was sent.
var errMixed = errors.New("sessions are mixed up")

// probePool simulates requests on several connections concurrently and returns the
// first error.
func (s *Store) probePool(ctx context.Context) error {
	g, ctx := errgroup.WithContext(ctx)
	for range probeConns {
		g.Go(func() error { return s.probeConn(ctx) })
	}
	if g.Wait() == nil {
		return nil
	}
	err := context.Cause(ctx) // the first error, or the caller's cause if it canceled first
	for _, odd := range []error{errMixed, idempotency.ErrLeaseLost, idempotency.ErrNotFound, idempotency.ErrNotUnknown} {
		if errors.Is(err, odd) { // nobody else knows these records
			return fmt.Errorf("%w: %s", err, poolerRemedy)
		}
	}
	return err
}

// probeConn simulates requests on a dedicated connection.
func (s *Store) probeConn(ctx context.Context) error {
	conn, err := s.pool.Conn(ctx)
	if err != nil {
		return err
	}
	defer conn.Close()
	alone := &Store{s.pool, conn, s.stmts}
	for range probesPerConn {
		if err := alone.probeLifecycle(ctx); err != nil {
			return err
		}
	}
	return nil
}

// probeLifecycle makes the store calls of one request on a temporary record. The
// last call deletes the record.
func (s *Store) probeLifecycle(ctx context.Context) error {
	const lease = time.Minute
	owner := idempotency.NewToken()
	k := idempotency.Key{Operation: "pgstore.Check", Principal: "pgstore", Value: string(owner)}
	claim, err := s.Claim(ctx, idempotency.ClaimRequest{Key: k, Fingerprint: "v1", Owner: owner, Lease: lease, Retention: lease})
	switch {
	case err != nil:
		return err
	case claim.Outcome != idempotency.Created:
		return fmt.Errorf("a new record is %v: %w", claim.Outcome, errMixed)
	}
	if err := s.Renew(ctx, idempotency.RenewRequest{Key: k, Owner: owner, Lease: lease, Retention: lease}); err != nil {
		return err
	}
	tx, err := s.db.BeginTx(ctx, nil)
	switch {
	case sqlState(err) == "08P01": // PgBouncer's for one that it does not allow
		return fmt.Errorf("begin a transaction: %w: want pool_mode=transaction, or session, of the pooler", err)
	case err != nil:
		return err
	}
	defer tx.Rollback()
	if err := checkUpdated(tx.ExecContext(ctx, s.stmts.completeTx, k.String(), micros(lease), []byte{}, string(owner))); err != nil {
		return err
	}
	if err := tx.Rollback(); err != nil {
		return err
	}
	if err := s.MarkUnknown(ctx, idempotency.UnknownRequest{Key: k, Owner: owner, Retention: lease}); err != nil {
		return err
	}
	switch r, err := s.Get(ctx, k); {
	case err != nil:
		return err
	case r.State != idempotency.StateUnknown:
		return fmt.Errorf("a record that was left UNKNOWN is %v: %w", r.State, errMixed)
	}
	return s.Resolve(ctx, idempotency.Resolution{Key: k, Attempt: 1})
}
