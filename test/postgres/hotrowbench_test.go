package postgres

import (
	"context"
	"crypto/rand"
	"net"
	"net/http"
	"sync/atomic"
	"testing"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/quorumlock/quorumlock/httpguard"
	"github.com/quorumlock/quorumlock/idempotency/pgstore"
)

// BenchmarkHotRow reports the rate at which eight clients update one row behind the
// transactional guard, relative to a plain transaction. The database is 2 ms away.
func BenchmarkHotRow(b *testing.B) {
	const sell = "UPDATE stock SET sold = sold + 1"
	db := database(b, "CREATE TABLE stock (sold bigint); INSERT INTO stock VALUES (0)", durable, distant)
	plain := http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		tx, err := db.BeginTx(r.Context(), nil)
		if err == nil {
			defer tx.Rollback()
			_, err = tx.ExecContext(r.Context(), sell)
		}
		if err == nil {
			err = tx.Commit()
		}
		respondWithOrder(w, "1", err)
	})
	guard, err := pgstore.NewTxGuard(b.Context(), db, pgstore.TxConfig{})
	must(b, err)
	guarded := protect(b, guard, httpguard.IdempotentConfig{}, func(w http.ResponseWriter, r *http.Request) {
		respondWithOrder(w, "1", txExec(r.Context(), sell))
	})
	baseline := postingRate(b, plain)
	b.ReportMetric(baseline, "unguarded-orders/s")
	b.ReportMetric(postingRate(b, guarded)/baseline, "transactional-ratio")
	b.ReportMetric(0, "ns/op")
}

// distant adds 2 ms to each round trip.
func distant(c *pgx.ConnConfig) {
	c.DialFunc = func(ctx context.Context, network, addr string) (net.Conn, error) {
		conn, err := new(net.Dialer).DialContext(ctx, network, addr)
		if err != nil {
			return nil, err
		}
		return distantConn{conn}, nil
	}
}

type distantConn struct{ net.Conn }

func (c distantConn) Write(p []byte) (int, error) {
	time.Sleep(2 * time.Millisecond)
	return c.Conn.Write(p)
}

// postingRate returns the number of orders that eight clients place per second.
func postingRate(b *testing.B, h http.Handler) float64 {
	var placed atomic.Int64
	begun := time.Now()
	concurrently(8, func() {
		for time.Since(begun) < time.Duration(b.N)*3*time.Second {
			if w := post(h, rand.Text()); w.Code != http.StatusCreated {
				b.Errorf("got %d %s", w.Code, w.Body)
				return
			}
			placed.Add(1)
		}
	})
	return float64(placed.Load()) / time.Since(begun).Seconds()
}
