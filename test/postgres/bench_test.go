package postgres

import (
	"crypto/rand"
	"fmt"
	"net/http"
	"sync/atomic"
	"testing"

	"github.com/quorumlock/quorumlock/httpguard"
	"github.com/quorumlock/quorumlock/idempotency"
	"github.com/quorumlock/quorumlock/idempotency/pgstore"
)

const parallelism = 8 // goroutines per CPU, all sharing a pool of 20 connections

// BenchmarkDoOnPostgreSQL measures the cost of claiming and completing a record
// for an operation that does no work.
func BenchmarkDoOnPostgreSQL(b *testing.B) {
	_, s := newStore(b, "")
	g := guard(b, s, idempotency.Config{})
	var n atomic.Int64
	var runs atomic.Int32
	b.SetParallelism(parallelism)
	b.RunParallel(func(p *testing.PB) {
		for p.Next() {
			r := orderRequest
			r.Key.Value = fmt.Sprint(n.Add(1))
			if _, _, err := g.Do(b.Context(), r, respondWith(&runs, "o1001")); err != nil {
				b.Fatal(err)
			}
		}
	})
}

// BenchmarkReplayOnPostgreSQL measures the cost of a duplicate request.
func BenchmarkReplayOnPostgreSQL(b *testing.B) {
	_, s := newStore(b, "")
	g := guard(b, s, idempotency.Config{})
	var runs atomic.Int32
	if _, _, err := g.Do(b.Context(), orderRequest, respondWith(&runs, "o1001")); err != nil {
		b.Fatal(err)
	}
	b.SetParallelism(parallelism)
	b.RunParallel(func(p *testing.PB) {
		for p.Next() {
			if _, _, err := g.Do(b.Context(), orderRequest, respondWith(&runs, "o1001")); err != nil {
				b.Fatal(err)
			}
		}
	})
}

// BenchmarkTxMiddleware measures first requests and replays through a transactional guard.
func BenchmarkTxMiddleware(b *testing.B) {
	s := newShop(b, directDrivers[0])
	h := protect(b, s.guard(b, 4, pgstore.TxConfig{}), httpguard.IdempotentConfig{}, s.createOrder)
	for name, key := range map[string]func() string{"first": rand.Text, "replay": func() string { return "same" }} {
		b.Run(name, func(b *testing.B) {
			for b.Loop() {
				if w := post(h, key()); w.Code != http.StatusCreated {
					b.Fatalf("%d %s", w.Code, w.Body)
				}
			}
		})
	}
}

// BenchmarkBareInsertAndUpdate measures the baseline: one INSERT and one UPDATE
// on a key-value table.
func BenchmarkBareInsertAndUpdate(b *testing.B) {
	db, _ := newStore(b, "CREATE TABLE bare (key text PRIMARY KEY, response bytea)")
	var n atomic.Int64
	b.SetParallelism(parallelism)
	b.RunParallel(func(p *testing.PB) {
		for p.Next() {
			key := fmt.Sprint(n.Add(1))
			if _, err := db.ExecContext(b.Context(), "INSERT INTO bare (key) VALUES ($1) ON CONFLICT DO NOTHING", key); err != nil {
				b.Fatal(err)
			}
			if _, err := db.ExecContext(b.Context(), "UPDATE bare SET response = $2 WHERE key = $1", key, []byte("o1001")); err != nil {
				b.Fatal(err)
			}
		}
	})
}
