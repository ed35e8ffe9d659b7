package pgstore

import (
	"database/sql/driver"
	"errors"
	"fmt"
	"strings"
)

const poolerRemedy = "prepared statements belong to one session, but a pooler such as PgBouncer can switch sessions between transactions: " +
	"for pgx, use v5 and set default_query_exec_mode=exec in the connection string, " +
	"or set max_prepared_statements in PgBouncer 1.21 or later; " +
	"with these driver settings, pass jsonb arguments as string, not []byte"

// renewalRemedy says "if" because a takeover, or a conflict between SERIALIZABLE transactions, has
// the same SQLSTATE as a renewal.
const renewalRemedy = "a REPEATABLE READ or SERIALIZABLE transaction cannot span a lease renewal, which occurs every third of Config.Lease: " +
	"if the transaction takes that long, use READ COMMITTED or set Lease to four times ExecTimeout; " +
	"for a request without a key, KeylessWindow replaces Lease"

const readOnlyRemedy = "connect to the primary and set default_transaction_read_only to off; " +
	"a pool keeps its connections to a standby, so add target_session_attrs=read-write to the connection string " +
	"(pgx, or lib/pq 1.11 or later); if you use PgBouncer, point it at the primary"

// remedies maps SQLSTATE codes to suggested fixes.
var remedies = map[string]string{
	"26000": poolerRemedy, // no such prepared statement
	"42P05": poolerRemedy, // duplicate prepared statement
	"08P01": poolerRemedy, // prepared statement has different parameters
	"22P02": poolerRemedy, // malformed number, Boolean or array, so the argument was for another statement
	"22007": poolerRemedy, // likewise for a time
	"42P01": "create the table with Store.Schema, or include its schema in Config.Table",
	"42501": "GRANT SELECT, INSERT, UPDATE, DELETE on the table, and USAGE on its schema, to this user",
	"25006": readOnlyRemedy,
}

// addRemedy appends a suggested fix to err, if one is known.
func addRemedy(err error) error {
	if remedy := remedies[sqlState(err)]; remedy != "" {
		return fmt.Errorf("pgstore: %w: %s", err, remedy)
	}
	return err
}

// addBeginRemedy appends a fix to the error of a BEGIN that a statement pooler or standby refused.
func addBeginRemedy(err error) error {
	if sqlState(err) == "08P01" && strings.Contains(err.Error(), "statement pooling") { // PgBouncer has one code for all errors
		return fmt.Errorf("pgstore: begin transaction: %w: configure the pooler with pool_mode=transaction or pool_mode=session", err)
	}
	if errors.Is(err, driver.ErrBadConn) { // lib/pq hides the text of a fatal error
		return fmt.Errorf("pgstore: begin transaction: %w: if a pooler has pool_mode=statement, use pool_mode=transaction; for a Store, binary_parameters=yes is enough", err)
	}
	if sqlState(err) == "0A000" { // a standby rejects the BEGIN READ WRITE of lib/pq
		return fmt.Errorf("pgstore: begin transaction: %w: %s", err, readOnlyRemedy)
	}
	return err
}

// sqlState returns the SQLSTATE code of err, or "" if it has none. Both pgx and lib/pq provide it.
func sqlState(err error) string {
	if err == nil {
		return ""
	}
	var serverErr interface{ SQLState() string }
	if !errors.As(err, &serverErr) {
		return ""
	}
	return serverErr.SQLState()
}
