package postgres

import (
	"context"
	"crypto/rand"
	"net/http"
	"net/http/httptest"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/quorumlock/quorumlock/httpguard"
	"github.com/quorumlock/quorumlock/idempotency/pgstore"
)

// BenchmarkOverload sends 400 orders a second to a handler that takes 100 ms, on a pool of four and
// with default settings. It reports the confirmed orders relative to the capacity of the unguarded
// handler. Run it with -benchtime 1x.
func BenchmarkOverload(b *testing.B) {
	requireOneIteration(b)
	for _, driver := range directDrivers {
		b.Run(driver.name, func(b *testing.B) {
			s := newShop(b, driver)
			s.dsn = server.DSN("postgres")
			pool := s.pool(b, 4)
			slowInsert := "INSERT INTO " + s.schema + ".orders (key) SELECT 'k' FROM pg_sleep(0.1)"
			capacity := confirmedRate(b, time.Hour, 2*time.Second, http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
				respondWithOrder(w, "", pool.exec(r.Context(), slowInsert))
			}))

			g, err := pool.guard(b.Context(), pgstore.TxConfig{Table: s.schema + ".idempotency_record"})
			must(b, err)
			defer g.Wait(b.Context())
			h := protect(b, g, httpguard.IdempotentConfig{Wait: 10 * time.Second}, func(w http.ResponseWriter, r *http.Request) {
				respondWithOrder(w, "", txExec(r.Context(), slowInsert))
			})
			b.ReportMetric(capacity, "unguarded-orders/s")
			// Measure once the oldest waiters have reached StoreTimeout.
			b.ReportMetric(confirmedRate(b, time.Hour, 35*time.Second, h)/capacity, "patient-ratio")
			b.ReportMetric(confirmedRate(b, time.Second, 2*time.Second, h)/capacity, "leave-after-1s-ratio")
			b.ReportMetric(0, "ns/op")
		})
	}
}

// confirmedRate overloads h, and returns its successes per second in the ten seconds after warmUp.
// Clients leave after timeout. They use HTTP/2, because over 10,000 can wait at once.
func confirmedRate(b *testing.B, timeout, warmUp time.Duration, h http.Handler) float64 {
	const interval, period = time.Second / 400, 10 * time.Second
	front := httptest.NewUnstartedServer(h)
	front.EnableHTTP2 = true
	front.Config.HTTP2 = &http.HTTP2Config{MaxConcurrentStreams: 50_000}
	front.StartTLS()
	defer front.Close()
	ctx, cancel := context.WithCancel(b.Context())
	defer cancel()
	order := func() bool {
		ctx, cancel := context.WithTimeout(ctx, timeout)
		defer cancel()
		r, err := http.NewRequestWithContext(ctx, "POST", front.URL, nil)
		if err != nil {
			return false
		}
		r.Header.Set("Idempotency-Key", rand.Text())
		response, err := front.Client().Do(r)
		if err != nil {
			return false
		}
		response.Body.Close()
		return response.StatusCode == http.StatusCreated
	}
	order() // opens the connection

	var confirmed atomic.Int64
	var clients sync.WaitGroup
	begun := time.Now()
	for due := interval; due <= warmUp+period; due += interval {
		time.Sleep(due - time.Since(begun))
		clients.Go(func() {
			if !order() {
				return
			}
			if at := time.Since(begun) - warmUp; at >= 0 && at < period {
				confirmed.Add(1)
			}
		})
	}
	cancel()
	clients.Wait()
	return float64(confirmed.Load()) / period.Seconds()
}
