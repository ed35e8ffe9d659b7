// Package timeouts opens PostgreSQL connection pools whose server-side timeouts
// also work behind a pooler such as PgBouncer.
//
// PgBouncer rejects timeouts as startup parameters. In transaction mode, SET
// does not work either: it stays on a server connection that other clients use
// next. Behind a pooler, this package therefore sets the timeouts in every
// transaction. On a direct connection, it sets them once.
package timeouts

import (
	"context"
	"database/sql"
	"database/sql/driver"
	"errors"
	"fmt"
	"strings"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/stdlib"
)

var names = []string{"statement_timeout", "lock_timeout", "idle_in_transaction_session_timeout"}

// OpenDB is like [stdlib.OpenDB], but does not send statement_timeout,
// lock_timeout and idle_in_transaction_session_timeout from
// config.RuntimeParams as startup parameters. It applies them after connecting.
// Behind a pooler, they do not cover statements from [sql.DB.Prepare] that run
// outside a transaction.
func OpenDB(config *pgx.ConnConfig) *sql.DB {
	config = config.Copy()
	var settings []string
	for _, name := range names {
		if value, ok := config.RuntimeParams[name]; ok {
			settings = append(settings, fmt.Sprintf("('%s', E'%s')", name, escaper.Replace(value)))
			delete(config.RuntimeParams, name)
		}
	}
	if len(settings) == 0 {
		return stdlib.OpenDB(*config)
	}
	return sql.OpenDB(connector{stdlib.GetConnector(*config), strings.Join(settings, ", ")})
}

var escaper = strings.NewReplacer(`\`, `\\`, `'`, `''`)

type connector struct {
	driver.Connector
	settings string // SQL rows of name and value
}

// set returns a statement that applies the settings to the current transaction
// if local is true, and to the session otherwise.
func (c connector) set(local bool) string {
	return fmt.Sprintf("SELECT set_config(name, value, %t) FROM (VALUES %s) AS settings (name, value)", local, c.settings)
}

// Connect implements driver.Connector.
func (c connector) Connect(ctx context.Context) (driver.Conn, error) {
	opened, err := c.Connector.Connect(ctx)
	if err != nil {
		return nil, err
	}
	conn := opened.(*stdlib.Conn)
	var pid uint32
	if err := conn.Conn().QueryRow(ctx, "SELECT pg_backend_pid()", pgx.QueryExecModeExec).Scan(&pid); err != nil {
		return nil, errors.Join(err, conn.Close())
	}
	// A pooler announces a process ID of its own, to route cancel requests.
	if pid != conn.Conn().PgConn().PID() {
		return pooledConn{conn, c.set(true)}, nil
	}
	if _, err := conn.Conn().Exec(ctx, c.set(false)); err != nil {
		return nil, errors.Join(err, conn.Close())
	}
	return conn, nil
}
