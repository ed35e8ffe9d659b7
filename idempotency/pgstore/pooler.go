package pgstore

import (
	"cmp"
	"context"
	"crypto/rand"
	"database/sql"
	"database/sql/driver"
	"fmt"
	"strings"
	"time"
)

// A driver binds late if it prepares an unnamed statement in one transaction and executes it in the
// next, as lib/pq does by default. Behind a pooler, the session may by then hold another client's
// unnamed statement, and the server cannot tell. An explicit transaction keeps the session. Its
// COMMIT also discards the unnamed statement, so that other clients' arguments cannot reach it.

// needsTransaction reports whether the driver binds late, or may do so. It asks the server until it
// has an answer. It does not look for a pooler, because no test can rule one out.
func (s *Store) needsTransaction(ctx context.Context) bool {
	if known := s.late.Load(); known != nil {
		return *known
	}
	late, err := s.bindsLate(ctx)
	if err == nil && !late {
		// A concurrent change of the schema can make the server parse the statement again when it
		// binds, which hides the delay.
		late, err = s.bindsLate(ctx)
	}
	if err != nil {
		return true
	}
	s.late.Store(&late)
	return late
}

// probeArgs is the number of arguments of the query in bindsLate. No other statement is likely to
// have as many, so the server rejects them if they reach one.
const probeArgs = 97

// bindsLate reports whether the driver is seen to bind a query late.
func (s *Store) bindsLate(ctx context.Context) (late bool, err error) {
	params := make([]string, probeArgs)
	for i := range params {
		params[i] = fmt.Sprintf("$%d::int", i+1)
	}
	statement := strings.ReplaceAll(bindSource, "{params}", strings.Join(params, ", "))
	statement += "-- " + rand.Text() // behind a pooler, another driver may have prepared the same text
	err = s.db.QueryRowContext(ctx, statement, make([]any, probeArgs)...).Scan(&late)
	if err != nil && isMisbound(err) {
		return true, nil
	}
	return late, err
}

// isMisbound reports whether err says that a query's arguments missed its unnamed statement. The
// SQLSTATE codes are no help: named statements and all of PgBouncer's own errors have them too.
func isMisbound(err error) bool {
	text := err.Error()
	return strings.Contains(text, "unnamed prepared statement") || strings.Contains(text, `prepared statement ""`)
}

// transact calls f in a transaction, and commits unless a statement failed.
func (s *Store) transact(ctx context.Context, f func(querier) error) error {
	conn, err := s.begin(ctx)
	if err != nil {
		return addBeginRemedy(err)
	}
	defer conn.Close()
	err = f(conn)
	_, commitErr := conn.ExecContext(ctx, "COMMIT") // rolls back after a failed statement
	if commitErr != nil {
		discard(conn)
	}
	return addRemedy(cmp.Or(err, commitErr))
}

// begin takes a connection and begins a transaction on it. BeginTx would need another round trip
// for the timeouts, and lib/pq's BEGIN READ WRITE fails on a standby.
//
// If this process freezes before its COMMIT, the record stays locked until the server ends the
// transaction. That may happen as soon as the caller has given up, which a Guard does within
// StoreTimeout, and so before the lease expires.
func (s *Store) begin(ctx context.Context) (*sql.Conn, error) {
	// Unlike sql.DB, sql.Conn does not try another connection. After a restart, all idle ones are
	// dead. Drivers have no common error for that, but repeating a BEGIN is harmless after any.
	start := time.Now()
	for idle := s.db.Stats().Idle; ; idle-- {
		conn, err := s.db.Conn(ctx)
		if err != nil {
			return nil, err
		}
		timeout := time.Minute
		if deadline, ok := ctx.Deadline(); ok {
			timeout = max(time.Until(deadline), time.Millisecond) // zero would mean none
		}
		_, err = conn.ExecContext(ctx, "BEGIN ISOLATION LEVEL READ COMMITTED;\n"+timeoutsSQL(timeout))
		if err == nil {
			return conn, nil
		}
		discard(conn)
		refused := sqlState(err) == "08P01"   // by PgBouncer, which would refuse the next one too
		slow := time.Since(start) > timeout/2 // return the cause before the deadline hides it
		if idle == 0 || refused || slow {
			return nil, err
		}
	}
}

// discard closes conn instead of returning it to the pool, because its transaction may be open.
func discard(conn *sql.Conn) {
	conn.Raw(func(any) error { return driver.ErrBadConn })
}
