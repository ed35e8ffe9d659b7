package pgstore

import (
	"context"
	"database/sql"
	"database/sql/driver"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"
	"time"
)

// errMisbound describes a driver and a pooler that are unsafe together.
var errMisbound = errors.New("the driver sends a statement and its arguments in separate transactions, and the connections share server sessions, " +
	"so arguments can reach another client's statement and change or return the wrong rows")

// checkSessions returns an error if connections are seen to share server sessions, as behind a pooler.
// Call it only for a driver that sends a statement and its arguments in separate transactions, for
// which that is unsafe. It does not try to provoke misdirected arguments, and so cannot cause harm.
func (s *Store) checkSessions(ctx context.Context) error {
	if shared, err := s.sharesSessions(ctx); err != nil || !shared {
		return addRemedy(err)
	}
	return fmt.Errorf("pgstore: %w: %s", errMisbound, poolerRemedy)
}

// probeArgs is the number of arguments of the query in bindsLate. No other statement is likely to
// have as many, so the server rejects them if they reach one.
const probeArgs = 97

// bindsLate reports whether the driver prepares an unnamed statement in one transaction and
// executes it in the next, as lib/pq does by default. Behind a pooler, the session may by then hold
// another client's unnamed statement, and the server cannot tell.
func (s *Store) bindsLate(ctx context.Context) (late bool, err error) {
	params := make([]string, probeArgs)
	for i := range params {
		params[i] = fmt.Sprintf("$%d::int", i+1)
	}
	statement := strings.ReplaceAll(bindSource, "{params}", strings.Join(params, ", "))
	err = s.db.QueryRowContext(ctx, statement, make([]any, probeArgs)...).Scan(&late)
	return late, err
}

const (
	// comparedConns is the most connections whose sessions are compared. A load balancer may
	// spread them over several poolers, and only two on the same pooler can share a session.
	comparedConns = 8

	// basicConns is the number of connections that reveals a single pooler.
	basicConns = 2
)

// connWait returns how long the check for a pooler waits for a connection and its session. None may come: the
// application or concurrent calls of Check may hold them all, or a pooler in session mode may have none left.
// An extra connection, one after the first two, gets at most 500 ms and a quarter of ctx's remaining time.
func connWait(ctx context.Context, extra bool) time.Duration {
	if !extra {
		return 5 * time.Second
	}
	wait := 500 * time.Millisecond
	if deadline, ok := ctx.Deadline(); ok {
		wait = min(wait, time.Until(deadline)/4)
	}
	return wait
}

// errCompared tells holdConn that every connection got a session of its own.
var errCompared = errors.New("all connections were compared")

// sharesSessions reports whether the pool's connections are seen to share or change their
// server sessions, as behind a pooler in transaction mode.
func (s *Store) sharesSessions(ctx context.Context) (bool, error) {
	var holders sync.WaitGroup
	defer holders.Wait()
	held, release := context.WithCancelCause(ctx)
	defer release(nil)
	// A pooler either reuses its last session, so that two connections show one process ID, or
	// rotates sessions, so that one connection shows several.
	seen := map[int]bool{}
	for i := range connsToCompare(s.pool.Stats()) {
		extra := i >= basicConns
		result := make(chan sessionsResult, 1)
		holders.Go(func() { s.holdConn(held, extra, result) })
		got := awaitSessions(ctx, connWait(ctx, extra), result)
		switch {
		case ctx.Err() != nil:
			return false, ctx.Err()
		case got.err != nil && i == 0:
			return false, got.err
		case len(got.pids) == 0: // the pool, a pooler or the server allows no more connections
			return false, nil
		case len(got.pids) > 1, seen[got.pids[0]]:
			return true, nil
		}
		seen[got.pids[0]] = true
	}
	release(errCompared)
	return false, nil
}

// connsToCompare returns how many connections the check for a pooler takes from a pool. It counts
// on waiting for up to two (basicConns), but takes more only if they are free.
func connsToCompare(pool sql.DBStats) int {
	limit := pool.MaxOpenConnections
	if limit == 0 {
		return comparedConns
	}
	return min(comparedConns, limit, max(basicConns, limit-pool.InUse))
}

// A sessionsResult lists the server sessions that answered one connection's queries. Several reveal a pooler.
type sessionsResult struct {
	pids []int // process IDs that served one connection's queries, without consecutive repeats; empty on failure
	err  error // why the connection could not be taken or queried
}

// awaitSessions returns a connection's session IDs from result, or none after wait or if ctx is done.
func awaitSessions(ctx context.Context, wait time.Duration, result <-chan sessionsResult) sessionsResult {
	ctx, cancel := context.WithTimeout(ctx, wait)
	defer cancel()
	select {
	case got := <-result:
		return got
	case <-ctx.Done():
		return sessionsResult{}
	}
}

// holdConn takes a connection, queries its server process ID repeatedly, and sends the IDs to result: behind
// a pooler, they can differ. It keeps the connection until ctx is done, so that the next call gets another.
// An extra connection, one after the first two, is then always closed instead of returning to the pool.
func (s *Store) holdConn(ctx context.Context, extra bool, result chan<- sessionsResult) {
	conn, err := s.pool.Conn(ctx)
	if err != nil {
		result <- sessionsResult{err: err}
		return
	}
	defer conn.Close()
	pids := make([]int, probesPerConn)
	for i := range pids {
		if err := conn.QueryRowContext(ctx, "SELECT pg_backend_pid()").Scan(&pids[i]); err != nil {
			result <- sessionsResult{err: err}
			return
		}
	}
	result <- sessionsResult{pids: slices.Compact(pids)}
	<-ctx.Done()
	if extra || context.Cause(ctx) != errCompared {
		// Disconnect. Behind a pooler in session mode, another connection may be waiting for
		// this session, and lib/pq cannot cancel that wait.
		conn.Raw(func(any) error { return driver.ErrBadConn })
	}
}
