package postgres

import (
	"context"
	"io"
	"net"
	"sync/atomic"
	"testing"

	"github.com/jackc/pgx/v5"

	"github.com/quorumlock/quorumlock/fence"
)

// If the holder of token 42 loses its connection before committing, its claim
// is rolled back, so the holder of token 41 can still write.
func TestConnectionLossRollsBackClaim(t *testing.T) {
	db := database(t, schema)
	resetStock(t, db, 40)
	holder, late := begin(t, db, levels[0]), begin(t, db, levels[0])
	must(t, holder.claim(t, 42))
	holder.write(t, holder.read(t)-1)
	err := late.whileWaiting(t, func() error { return late.claim(t, 41) }, func() {
		var ended bool
		must(t, db.QueryRowContext(t.Context(), "SELECT pg_terminate_backend($1)", holder.pid).Scan(&ended))
		if !ended {
			t.Fatal("pg_terminate_backend did not find the session")
		}
	})
	wantErr(t, "41", err, nil)
	if err := holder.Commit(); err == nil {
		t.Error("Commit succeeded on a terminated session")
	}
	late.write(t, late.read(t)-1)
	must(t, late.Commit())
	if got := queryInt(t, db, available); got != 9 {
		t.Errorf("available = %d, want 9", got)
	}
	if got := queryInt(t, db, last); got != 41 {
		t.Errorf("stored fencing token = %d, want 41", got)
	}
}

// A lossyConn is a connection that drops the next reply and closes when lose is
// set.
type lossyConn struct {
	net.Conn
	lose *atomic.Bool
}

// Read drops a reply only after receiving it, so the server has already
// processed the request.
func (c *lossyConn) Read(b []byte) (int, error) {
	n, err := c.Conn.Read(b)
	if err == nil && c.lose.CompareAndSwap(true, false) {
		c.Conn.Close()
		return 0, io.ErrUnexpectedEOF
	}
	return n, err
}

// dropReply returns a connection option that drops the next reply whenever lose is
// set.
func dropReply(lose *atomic.Bool) func(*pgx.ConnConfig) {
	return func(c *pgx.ConnConfig) {
		dial := c.DialFunc
		c.DialFunc = func(ctx context.Context, network, address string) (net.Conn, error) {
			conn, err := dial(ctx, network, address)
			return &lossyConn{conn, lose}, err
		}
	}
}

// After the reply to a commit is lost, the holder retries with the same fencing
// token. Claim succeeds, so the holder can read its earlier write, but
// Row.Update rejects a second write.
func TestSameTokenCanClaimAfterLostCommitReply(t *testing.T) {
	var lose atomic.Bool
	db := database(t, schema, dropReply(&lose))
	resetStock(t, db, 40)
	tx := begin(t, db, levels[0])
	must(t, tx.claim(t, 42))
	must(t, tx.take(t, 42, 1))
	lose.Store(true)
	if err := tx.Commit(); err == nil || lose.Load() {
		t.Fatalf("the reply to COMMIT was not dropped: %v", err)
	}
	wantRow(t, db, 9, 42) // committed

	tx = begin(t, db, levels[0])
	wantErr(t, "claim again", tx.claim(t, 42), nil)
	if got := tx.read(t); got != 9 {
		t.Errorf("available = %d, want the committed value 9", got)
	}
	wantErr(t, "write again", tx.take(t, 42, 1), fence.ErrStale)
	must(t, tx.Commit())
	wantRow(t, db, 9, 42)
}
