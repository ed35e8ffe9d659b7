package httpguard_test

import (
	"io"
	"net/http"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/quorumlock/quorumlock/httpguard"
	"github.com/quorumlock/quorumlock/httpguard/internal/guardtest"
	"github.com/quorumlock/quorumlock/idempotency"
	"github.com/quorumlock/quorumlock/idempotency/redisstore"
	"github.com/quorumlock/quorumlock/internal/harness/redisproc"
)

// Two service instances share one Redis store.
func TestIdempotentRunsOnceAcrossInstances(t *testing.T) {
	shared := redisproc.StartForTest(t, redisproc.Options{})
	var runs atomic.Int64
	end := make(chan struct{})
	handler := http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		runs.Add(1)
		<-end
		guardtest.Created(w, r)
	})
	instance := func() http.Handler {
		client := redis.NewClient(&redis.Options{Addr: shared.Addr(), ContextTimeoutEnabled: true, MaxRetries: -1, DialerRetries: 1})
		t.Cleanup(func() { client.Close() })
		guard := guardtest.NewGuard(t, redisstore.New(client, redisstore.Config{}), idempotency.Config{
			Lease: time.Minute, StoreTimeout: 10 * time.Second, // tolerate a slow test machine
		})
		return guardtest.IdempotentOn(t, guard, httpguard.IdempotentConfig{}, handler)
	}
	a, b := guardtest.Serve(t, instance(), false), guardtest.Serve(t, instance(), true)

	const n = 50
	answers := make(chan guardtest.Answer, 2*n)
	var all sync.WaitGroup
	for range n {
		all.Go(func() { answers <- guardtest.Send(t, a, "POST", "/orders", "{}", "Idempotency-Key", "k1") })
		all.Go(func() { answers <- guardtest.Send(t, b, "POST", "/orders", "{}", "Idempotency-Key", "k1") })
	}
	for range 2*n - 1 {
		guardtest.WantProblem(t, guardtest.Await(t, answers), http.StatusConflict, "in-progress")
	}
	close(end)
	guardtest.IsOrder(t, guardtest.Await(t, answers), false)
	guardtest.IsOrder(t, guardtest.Send(t, a, "POST", "/orders", "{}", "Idempotency-Key", "k1"), true)
	guardtest.IsOrder(t, guardtest.Send(t, b, "POST", "/orders", " {} ", "Idempotency-Key", `"k1"`), true)
	guardtest.WantProblem(t, guardtest.Send(t, b, "POST", "/orders", "[]", "Idempotency-Key", "k1"), http.StatusUnprocessableEntity, "mismatch")
	all.Wait()
	if got := runs.Load(); got != 1 {
		t.Errorf("%d runs", got)
	}

	// If the store fails after the order is created, the client still receives
	// the response.
	dies := http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if err := shared.Kill(); err != nil {
			t.Error(err)
		}
		io.WriteString(w, "made")
	})
	handler = dies
	c := guardtest.Serve(t, instance(), false)
	if got := guardtest.Send(t, c, "POST", "/orders", "{}", "Idempotency-Key", "k2"); got.Status != http.StatusOK || got.Body != "made" {
		t.Errorf("%d %s", got.Status, got.Body)
	}
	guardtest.WantProblem(t, guardtest.Send(t, c, "POST", "/orders", "{}", "Idempotency-Key", "k2"), http.StatusServiceUnavailable, "store-unavailable")
	guardtest.WantProblem(t, guardtest.Send(t, a, "POST", "/orders", "{}", "Idempotency-Key", "k1"), http.StatusServiceUnavailable, "store-unavailable")
}
