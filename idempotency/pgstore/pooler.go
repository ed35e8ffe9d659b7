package pgstore

import (
	"context"
	"database/sql"
	"errors"
	"fmt"
	"strings"
	"time"
)

// errMisbound describes a driver and a pooler that are unsafe together.
var errMisbound = errors.New("the driver sends a statement and its arguments in separate transactions, and the connections share server sessions, " +
	"so arguments can reach another client's statement and change or return the wrong rows")

// checkPooler returns an error if the arguments of one statement can reach another. Unlike
// probePool, it does not wait for that to happen, and so cannot cause harm.
func (s *Store) checkPooler(ctx context.Context) error {
	if late, err := s.bindsLate(ctx); err != nil || !late {
		return addRemedy(err)
	}
	if shared, err := s.sharesSessions(ctx); err != nil || !shared {
		return addRemedy(err)
	}
	return fmt.Errorf("pgstore: %w: %s", errMisbound, poolerRemedy)
}

// probeArgs is a number of arguments that no other statement is likely to have. If they
// do reach another statement, the server rejects them.
const probeArgs = 97

// bindsLate reports whether the driver prepares an unnamed statement in one transaction
// and executes it in the next, as lib/pq does by default. The server cannot tell whose
// unnamed statement a session holds.
func (s *Store) bindsLate(ctx context.Context) (late bool, err error) {
	params := make([]string, probeArgs)
	for i := range params {
		params[i] = fmt.Sprintf("$%d::int", i+1)
	}
	statement := strings.ReplaceAll(bindSource, "{params}", strings.Join(params, ", "))
	err = s.db.QueryRowContext(ctx, statement, make([]any, probeArgs)...).Scan(&late)
	return late, err
}

// secondConnWait limits the wait for a second connection. The application may be using all
// others, and concurrent calls of Check may each hold one.
const secondConnWait = 5 * time.Second

// sharesSessions reports whether the pool's connections are seen to share or change their
// server sessions, as behind a pooler in transaction mode.
func (s *Store) sharesSessions(ctx context.Context) (bool, error) {
	first, err := s.pool.Conn(ctx)
	if err != nil {
		return false, err
	}
	defer first.Close()
	conns := []*sql.Conn{first}
	if s.pool.Stats().MaxOpenConnections != 1 {
		wait, cancel := context.WithTimeout(ctx, secondConnWait)
		defer cancel()
		if second, err := s.pool.Conn(wait); err == nil {
			defer second.Close()
			conns = append(conns, second)
		} else if wait.Err() == nil {
			return false, err
		}
	}
	// A pooler gives a connection the session that was used last, or the next in turn.
	owners := map[int]*sql.Conn{} // by the session's process ID
	for i, conn := range conns {
		for range probesPerConn {
			var pid int
			if err := conn.QueryRowContext(ctx, "SELECT pg_backend_pid()").Scan(&pid); err != nil {
				return false, err
			}
			if owners[pid] == nil {
				owners[pid] = conn
			}
			if owners[pid] != conn || len(owners) > i+1 {
				return true, nil
			}
		}
	}
	return false, nil
}
