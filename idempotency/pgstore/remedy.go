package pgstore

import (
	"errors"
	"fmt"
)

const poolerRemedy = "behind a pooler such as PgBouncer each transaction has another session, and the driver prepares statements in one: " +
	"with pgx set default_query_exec_mode=exec in the connection string (with its version 4 prefer_simple_protocol=true), " +
	"or max_prepared_statements in PgBouncer 1.21 or later; " +
	"with lib/pq set binary_parameters=yes"

// remedies are by the SQLSTATE of the error that calls for them.
var remedies = map[string]string{
	"26000": poolerRemedy, // no such prepared statement
	"42P05": poolerRemedy, // there is one of that name
	"08P01": poolerRemedy, // there is one with other parameters
	"42P01": "make the table from Store.Schema, or name its schema in Config.Table",
	"42501": "GRANT SELECT, INSERT, UPDATE, DELETE on the table, and USAGE on its schema, to this user",
	"25006": "want the primary, and default_transaction_read_only off",
}

// addRemedy appends a suggested fix to err, if one is known.
func addRemedy(err error) error {
	if remedy := remedies[sqlState(err)]; remedy != "" {
		return fmt.Errorf("%w: %s", err, remedy)
	}
	return err
}

// sqlState is the server's code for err, or "": the errors of pgx and lib/pq have it.
func sqlState(err error) string {
	var said interface{ SQLState() string }
	if !errors.As(err, &said) {
		return ""
	}
	return said.SQLState()
}
