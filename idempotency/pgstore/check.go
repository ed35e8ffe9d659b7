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

// serverInfo holds the settings and state of the server that Check validates; see check.sql.
type serverInfo struct {
	version                                       int    // server_version_num
	isStandby                                     bool   // the server is in recovery
	readOnly                                      string // the setting transaction_read_only
	isolation                                     string // the setting default_transaction_isolation
	syncCommit, fsync, fullPageWrites, searchPath string // the server's value of the setting of that name
	standbyCount                                  int    // standbys, without backups and logical subscribers
	standbyNames                                  string // the setting synchronous_standby_names
	persistence                                   string // the table's relpersistence, or "" if it is missing
}

// Check verifies that the database can store records reliably. The returned
// error lists every problem found, with suggested fixes. Call Check at startup;
// an application may choose to tolerate some of the problems.
//
// Check reports a server that is too old, is a standby, is read-only, does not
// commit durably, or has standbys that could lose recent commits in a failover.
// It also reports a missing table; see [Store.Schema].
//
// Check also simulates requests, using temporary records that it removes afterward.
// This detects missing privileges, and usually a pooler that the driver's prepared
// statements do not work with. It does not show whether the application's own queries
// are safe behind a pooler; see the package documentation.
func (s *Store) Check(ctx context.Context) error {
	var f serverInfo
	err := s.queryRow(ctx, []any{&f.version, &f.isStandby, &f.readOnly, &f.isolation,
		&f.syncCommit, &f.fsync, &f.fullPageWrites, &f.searchPath, &f.standbyCount, &f.standbyNames, &f.persistence}, s.stmts.check)
	if err != nil {
		return err
	}
	errs := f.validate(s.stmts.table)
	writable := !f.isStandby && f.readOnly == "off" && f.persistence != ""
	if writable {
		errs = append(errs, s.checkDriver(ctx))
	}
	return errors.Join(errs...)
}

// checkDriver simulates requests, to test the privileges, the driver and any pooler.
func (s *Store) checkDriver(ctx context.Context) error {
	if err := s.probeLifecycle(ctx); err != nil {
		return err
	}
	if late := s.late.Load(); late != nil && *late {
		return nil // that request used transactions, and left nothing in a session
	}
	if err := s.probePool(ctx); err != nil {
		return err
	}
	tx, err := s.db.BeginTx(ctx, nil) // CompleteTx needs one
	if err != nil {
		return addBeginRemedy(err)
	}
	return tx.Rollback()
}

// validate returns the reasons why the server is unsuitable for storing records in table.
func (f serverInfo) validate(table string) (errs []error) {
	reportIf := func(failed bool, format string, args ...any) {
		if failed {
			errs = append(errs, fmt.Errorf(format, args...))
		}
	}
	reportIf(f.version < minVersion, "pgstore: server_version_num is %d: want %d or later", f.version, minVersion)
	reportIf(f.isStandby, "pgstore: server cannot accept writes because it is a standby: connect to the primary")
	reportIf(!f.isStandby && f.readOnly != "off", "pgstore: transactions are read-only: set default_transaction_read_only to off for this user and database")
	reportIf(f.isolation != "read committed", "pgstore: default_transaction_isolation is %q: concurrent claims would fail; set it to read committed", f.isolation)
	reportIf(f.syncCommit == "off", "pgstore: synchronous_commit is off: a crash can lose records; set it to on")
	reportIf(f.fsync != "on", "pgstore: fsync is %s: a crash can lose records or corrupt the database; set it to on", f.fsync)
	reportIf(f.fullPageWrites != "on", "pgstore: full_page_writes is %s: a crash can corrupt the database; set it to on", f.fullPageWrites)
	reportIf(f.standbyCount > 0 && f.standbyNames == "", "pgstore: server has %d standby(s) but synchronous_standby_names is empty: a failover can lose recent records", f.standbyCount)
	reportIf(f.standbyCount > 0 && f.standbyNames != "" && f.syncCommit == "local", "pgstore: synchronous_commit is local: a failover can lose recent records; set it to on")
	reportIf(f.persistence == "", "pgstore: table %s not found (search_path is %s): create it with Store.Schema, or include its schema in Config.Table", table, f.searchPath)
	reportIf(f.persistence == "u", "pgstore: table %s is unlogged: a crash deletes all records; run ALTER TABLE … SET LOGGED", table)
	return errs
}

// probePool uses enough connections and requests to detect a pooler such as PgBouncer, whose
// problems appear as soon as two connections share a server session.
const (
	probeConns    = 4
	probesPerConn = 8
)

// errMixed indicates that the server appears to have executed a different
// prepared statement from the one requested, as can happen behind a pooler.
var errMixed = errors.New("the server may have executed the wrong prepared statement")

// probePool simulates requests on several connections concurrently and returns the first error.
func (s *Store) probePool(ctx context.Context) error {
	g, ctx := errgroup.WithContext(ctx)
	for range probeConns {
		g.Go(func() error {
			for range probesPerConn {
				if err := s.probeLifecycle(ctx); err != nil {
					return err
				}
			}
			return nil
		})
	}
	if g.Wait() == nil {
		return nil
	}
	err := context.Cause(ctx) // the first error, or the caller's cause if it canceled first
	for _, symptom := range []error{errMixed, idempotency.ErrLeaseLost, idempotency.ErrNotFound, idempotency.ErrNotUnknown} {
		if errors.Is(err, symptom) { // no other client uses the probe records, so suspect a pooler
			return fmt.Errorf("pgstore: check: %w: %s", err, poolerRemedy)
		}
	}
	return err
}

// probeLifecycle makes the store calls of one request on a temporary record, which the last call deletes.
func (s *Store) probeLifecycle(ctx context.Context) error {
	const lease = time.Minute
	owner := idempotency.NewToken()
	k := idempotency.Key{Operation: "pgstore.Check", Principal: "pgstore", Value: string(owner)}
	claim, err := s.Claim(ctx, idempotency.ClaimRequest{Key: k, Fingerprint: "v1", Owner: owner, Lease: lease, Retention: lease})
	switch {
	case err != nil:
		return err
	case claim.Outcome != idempotency.Created:
		return fmt.Errorf("claim of a new key returned %v, want CREATED: %w", claim.Outcome, errMixed)
	}
	if err := s.Renew(ctx, idempotency.RenewRequest{Key: k, Owner: owner, Lease: lease, Retention: lease}); err != nil {
		return err
	}
	if err := s.MarkUnknown(ctx, idempotency.UnknownRequest{Key: k, Owner: owner, Retention: lease}); err != nil {
		return err
	}
	switch r, err := s.Get(ctx, k); {
	case err != nil:
		return err
	case r.State != idempotency.StateUnknown:
		return fmt.Errorf("record is %v after MarkUnknown, want UNKNOWN: %w", r.State, errMixed)
	}
	return s.Resolve(ctx, idempotency.Resolution{Key: k, Attempt: 1})
}
