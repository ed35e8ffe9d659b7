package pgstore

import (
	"database/sql"
	_ "embed" // for the statements
	"math"
	"strconv"
	"strings"
	"time"
)

var (
	//go:embed timeouts.sql
	timeoutsSource string
	//go:embed txclaim.sql
	txClaimSource string
	//go:embed txfinish.sql
	txFinishSource string
	//go:embed txreject.sql
	txRejectSource string
	//go:embed txread.sql
	txReadSource string
	//go:embed txtable.sql
	txTableSource string
)

// The savepoint separates the claim from the operation's writes.
const (
	setSavepoint     = "SAVEPOINT quorumlock_claimed"
	releaseSavepoint = "RELEASE " + setSavepoint
	undoToSavepoint  = "ROLLBACK TO " + setSavepoint
	undoAndSeal      = undoToSavepoint + "; SET TRANSACTION READ ONLY"
)

// passRejection passes a key, a response and a retention in microseconds to txreject.sql. In the text
// of that statement, they would reach logs and traces.
const passRejection = `SELECT set_config('quorumlock.key', $1, true) || set_config('quorumlock.response', encode($2::bytea, 'hex'), true)
	|| set_config('quorumlock.retention', $3::bigint::text, true) IS NULL`

const keepsSnapshot = "SELECT current_setting('transaction_isolation') IN ('repeatable read', 'serializable')"

// replaceExpired is the action of txclaim.sql that overwrites a record that expired at least $7
// microseconds ago. A claim tries DO NOTHING first, because this locks the row even if it is unchanged.
const replaceExpired = `UPDATE SET (` + columns + `) =
	(excluded.fingerprint, excluded.state, excluded.owner, excluded.lease_until, 1, excluded.started_at, NULL,
	excluded.holder, '', excluded.response, excluded.expires_at)
WHERE r.expires_at <= clock_timestamp() - $7::bigint * interval '1 microsecond'`

// isolationClauses holds the SQL for each supported isolation level.
var isolationClauses = map[sql.IsolationLevel]string{
	sql.LevelDefault:         "",
	sql.LevelReadUncommitted: " ISOLATION LEVEL READ UNCOMMITTED",
	sql.LevelReadCommitted:   " ISOLATION LEVEL READ COMMITTED",
	sql.LevelRepeatableRead:  " ISOLATION LEVEL REPEATABLE READ",
	sql.LevelSerializable:    " ISOLATION LEVEL SERIALIZABLE",
}

// restart replaces the current transaction with a new one, without returning the connection to a pool.
const restart = "ROLLBACK; BEGIN ISOLATION LEVEL READ COMMITTED;\n"

// timeoutsSQL returns SQL that lowers the transaction's statement and idle timeouts to at most d.
func timeoutsSQL(d time.Duration) string {
	millis := min((micros(d)+999)/1000, math.MaxInt32) // the server's maximum
	return strings.ReplaceAll(timeoutsSource, "{timeout}", strconv.FormatInt(millis, 10)+"ms")
}

// txStatements holds the SQL of a transactional guard.
type txStatements struct {
	claimExpired    string // SQL that claims a key by inserting its record or replacing an expired one
	tryLock         string // tries to take the key's advisory lock, which a running claim holds
	beginUnrecorded string // sets the timeouts and savepoint of a transaction without a record
	finish          string // replaces the claim's tombstone with the response
	reject          string // stores the response of passRejection
	lockForReplay   string // locks a record, so that a replay's commit waits for a standby
	retain          string // extends the retention of the caller's record, or of one whose replays wait for a standby

	// These hold the SQL that claims a key by inserting its record, reads a record even if it has
	// expired, applies an operator's verdict, and deletes a batch of expired records.
	claim, read, resolve, deleteExpired string
}

// buildTxStatements returns the SQL for table, whose name must be qualified because an operation may change
// its search_path. oid separates the advisory locks of different tables. If mayMark is false, the role may
// not update the column taken_over, so the SQL does not mark records whose replays must wait for a standby.
func buildTxStatements(table string, oid int64, mayMark bool, execTimeout time.Duration) txStatements {
	mark := ""
	if mayMark {
		mark = setMark
	}
	timeouts := timeoutsSQL(execTimeout)
	tryLock := "pg_try_advisory_xact_lock(hashtextextended($1::text, " + strconv.FormatInt(oid, 10) + "))"
	in := func(source string, more ...string) string {
		return strings.NewReplacer(append(more, "{table}", table, "{columns}", columns,
			"{trylock}", tryLock, "{timeouts}", timeouts)...).Replace(source)
	}
	return txStatements{
		claim:           in(txClaimSource, "{action}", "NOTHING"),
		claimExpired:    in(txClaimSource, "{action}", replaceExpired),
		tryLock:         "SELECT " + tryLock,
		beginUnrecorded: timeouts + ";" + setSavepoint,
		finish:          in(txFinishSource, "{setmark}", mark),
		reject:          in(txRejectSource, "{release}", releaseSavepoint),
		read:            in(txReadSource),
		lockForReplay:   in(lockForReplay),
		retain:          in(retain),
		resolve:         in(resolveSource, "{unknown}", "(state = 'UNKNOWN' OR state = 'IN_PROGRESS' AND lease_until <= clock_timestamp())"),
		deleteExpired:   in(expiredSource),
	}
}
