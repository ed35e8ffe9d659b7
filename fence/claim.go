package fence

import (
	"context"
	"database/sql"
	"fmt"
)

// Schema is the SQL statement that creates the table used by [Table], with the
// default name "fence". To use another name, replace it in the statement. The
// table has one row per resource. Do not delete a row while a former lock
// holder might still write to that resource.
//
// The key uses the C collation because its ordering and equality never change.
// With another collation, an upgrade of the system's C library can corrupt the
// index. Until the index is rebuilt, a claim could miss a resource's row and
// insert a duplicate.
const Schema = `CREATE TABLE IF NOT EXISTS fence (
	resource text   COLLATE "C" PRIMARY KEY,
	last     bigint NOT NULL
)`

// A Table is the name of a PostgreSQL table, created with [Schema], that stores
// the highest fencing token of each resource. The name may be schema-qualified,
// as in "shop.fence". If empty, "fence" is used.
//
// The name is quoted in SQL and is therefore case-sensitive. Use lower case for
// a table that was created with an unquoted name.
type Table string

// claim locks the resource's row and then compares the token with the latest
// committed one. It accepts an equal token, which comes from another
// transaction of the same lease.
const claim = `INSERT INTO %s AS seen (resource, last) VALUES ($1, $2)
ON CONFLICT (resource) DO UPDATE SET last = EXCLUDED.last WHERE seen.last <= EXCLUDED.last`

// Claim records fencing token t for resource and locks the resource until tx
// ends. It must be the first statement in tx that involves the resource. Commit
// tx even if it only reads data that later writes depend on. Otherwise updates
// can be lost, as the package documentation shows.
//
// Claim blocks until other transactions that have claimed the resource end, or
// until ctx is done. If a higher token has been committed, Claim changes
// nothing and returns an error wrapping [ErrStale]; the caller should roll
// back. Claim also fails if t or the table name is invalid. Database errors are
// wrapped and can be inspected with [errors.As].
//
// If tx commits, t becomes the resource's highest token and all lower tokens
// are rejected from then on. If tx rolls back, for example because the
// connection is lost, the claim is undone along with the writes. A lease may
// claim a resource any number of times, even if the outcome of its last commit
// is unknown.
//
// A holder that is paused during its transaction blocks all other claims on the
// resource until the database ends its session. Set
// idle_in_transaction_session_timeout, and begin the transaction with the
// lease's context. To avoid deadlocks, always claim multiple resources in the
// same order.
//
// For a pgx transaction, use [ClaimPgx].
//
// # Isolation
//
// Claim is safe at every isolation level:
//
//   - READ COMMITTED: a claim that waited for another transaction is checked
//     against the token that transaction committed, and later statements see
//     its writes. This is the only level at which reading before Claim can
//     silently lose an update.
//   - REPEATABLE READ: a claim fails with SQLSTATE 40001, even if its token is
//     higher, if another claim commits while it waits or has committed since
//     the transaction's first read. Roll back and retry with the same token.
//   - SERIALIZABLE: as with REPEATABLE READ. In addition, any statement or the
//     commit may fail with 40001.
func (name Table) Claim(ctx context.Context, tx *sql.Tx, resource string, t Token) error {
	return name.claim(ctx, sqlSession{tx}, resource, t)
}

func (name Table) claim(ctx context.Context, s session, resource string, t Token) error {
	if err := t.check(); err != nil {
		return err
	}
	table, err := quotedTable(name.orDefault())
	if err != nil {
		return err
	}
	rowsAffected, err := s.exec(ctx, fmt.Sprintf(claim, table), resource, int64(t))
	if err != nil {
		return fmt.Errorf("fence: claim %q: %w", resource, err)
	}
	if rowsAffected == 0 {
		return fmt.Errorf("%w: claim %q with token %s", ErrStale, resource, t)
	}
	return nil
}

func (name Table) orDefault() string {
	if name == "" {
		return "fence"
	}
	return string(name)
}
