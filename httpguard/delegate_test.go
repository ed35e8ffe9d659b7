package httpguard_test

import (
	"net/http"
	"testing"
	"testing/synctest"
	"time"

	"github.com/quorumlock/quorumlock/httpguard"
	"github.com/quorumlock/quorumlock/httpguard/internal/guardtest"
	"github.com/quorumlock/quorumlock/idempotency"
	"github.com/quorumlock/quorumlock/idempotency/memstore"
	"github.com/quorumlock/quorumlock/internal/bubble"
)

type middleware = func(http.Handler) http.Handler

// bothMiddlewares returns SubmitOnce and Idempotent on a new lock and store.
func bothMiddlewares(t *testing.T, cfg httpguard.IdempotentConfig) (once, idempotent middleware) {
	lock, guard := guardtest.NewMemoryLock(), guardtest.NewGuard(t, memstore.New(nil), idempotency.Config{})
	return func(h http.Handler) http.Handler { return guardtest.SubmitOnceOn(t, lock, httpguard.SubmitConfig{}, h) },
		func(h http.Handler) http.Handler { return guardtest.IdempotentOn(t, guard, cfg, h) }
}

// sendConcurrently sends second while the handler runs for first. It returns the
// status of second and how often the handler ran.
func sendConcurrently(t *testing.T, wrap middleware, first, second *http.Request) (status, runs int) {
	t.Helper()
	o := guardtest.NewOrder()
	h := wrap(o)
	statuses := [2]chan int{make(chan int, 1), make(chan int, 1)}
	for i, r := range []*http.Request{first, second} {
		go func() { statuses[i] <- guardtest.Record(h, r).Status }()
		synctest.Wait()
	}
	close(o.End)
	if got := <-statuses[0]; got != http.StatusCreated {
		t.Errorf("first request: got status %d, want 201", got)
	}
	return <-statuses[1], int(o.Runs.Load())
}

func keyedRequest(method, path string) *http.Request {
	r := guardtest.Request(method, path, `{"skuId":1}`)
	r.Header.Set("Idempotency-Key", "k1")
	return r
}

func TestKeyedDuplicateIsRejectedByOneMiddleware(t *testing.T) {
	const bySubmitOnce, byIdempotent = http.StatusTooManyRequests, http.StatusConflict
	orders := map[string]func(once, idempotent middleware, h http.Handler) http.Handler{
		"SubmitOnce first": func(once, idempotent middleware, h http.Handler) http.Handler { return once(idempotent(h)) },
		"Idempotent first": func(once, idempotent middleware, h http.Handler) http.Handler { return idempotent(once(h)) },
		"router in between": func(once, idempotent middleware, h http.Handler) http.Handler {
			mux := http.NewServeMux()
			mux.Handle("/orders/{id}", idempotent(h))
			return once(http.TimeoutHandler(mux, time.Minute, ""))
		},
	}
	for _, tt := range []struct {
		name   string
		cfg    httpguard.IdempotentConfig
		method string
		want   int
	}{
		{"POST", httpguard.IdempotentConfig{}, "POST", byIdempotent},
		{"PATCH", httpguard.IdempotentConfig{}, "PATCH", byIdempotent},
		{"PUT", httpguard.IdempotentConfig{}, "PUT", bySubmitOnce},
		{"DELETE", httpguard.IdempotentConfig{}, "DELETE", bySubmitOnce},
		{"extension method", httpguard.IdempotentConfig{Required: true}, "MOVE", bySubmitOnce},
		{"PUT in Methods", httpguard.IdempotentConfig{Methods: []string{"PUT"}}, "PUT", byIdempotent},
		{"POST not in Methods", httpguard.IdempotentConfig{Methods: []string{"PUT"}}, "POST", bySubmitOnce},
	} {
		for order, stack := range orders {
			t.Run(tt.name+", "+order, func(t *testing.T) {
				bubble.Test(t, func(t *testing.T) {
					once, idempotent := bothMiddlewares(t, tt.cfg)
					wrap := func(h http.Handler) http.Handler { return stack(once, idempotent, h) }
					status, runs := sendConcurrently(t, wrap, keyedRequest(tt.method, "/orders/1"), keyedRequest(tt.method, "/orders/1"))
					if status != tt.want || runs != 1 {
						t.Errorf("got status %d and %d runs, want %d and 1", status, runs, tt.want)
					}
				})
			})
		}
	}
}

// SubmitOnce must lock the URL that it saw, not one that was rewritten later.
func TestDelegatedRequestLocksOriginalURL(t *testing.T) {
	for _, tt := range []struct {
		name   string
		second *http.Request
		runs   int
	}{
		{"same URL without a key", guardtest.Request("PUT", "/carts/1", `{"skuId":1}`), 1},
		{"other URL", keyedRequest("PUT", "/lists/1"), 2},
	} {
		t.Run(tt.name, func(t *testing.T) {
			bubble.Test(t, func(t *testing.T) {
				once, idempotent := bothMiddlewares(t, httpguard.IdempotentConfig{})
				wrap := func(h http.Handler) http.Handler {
					mux := http.NewServeMux()
					mux.Handle("/carts/", http.StripPrefix("/carts", idempotent(h)))
					mux.Handle("/lists/", http.StripPrefix("/lists", idempotent(h)))
					return once(mux)
				}
				if _, runs := sendConcurrently(t, wrap, keyedRequest("PUT", "/carts/1"), tt.second); runs != tt.runs {
					t.Errorf("got %d runs, want %d", runs, tt.runs)
				}
			})
		})
	}
}

// A request that passes Idempotent twice must not be taken for its own duplicate.
func TestDelegatedRequestIsLockedOnce(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		once, idempotent := bothMiddlewares(t, httpguard.IdempotentConfig{})
		wrap := func(h http.Handler) http.Handler { return once(idempotent(idempotent(h))) }
		if _, runs := sendConcurrently(t, wrap, keyedRequest("PUT", "/orders/1"), keyedRequest("PUT", "/orders/1")); runs != 1 {
			t.Errorf("got %d runs, want 1", runs)
		}
	})
}

func TestSubmitOnceGuardsKeyInHeaderThatIdempotentIgnores(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		once, idempotent := bothMiddlewares(t, httpguard.IdempotentConfig{KeyHeader: "X-Request-Id"})
		wrap := func(h http.Handler) http.Handler { return once(idempotent(h)) }
		if _, runs := sendConcurrently(t, wrap, keyedRequest("POST", "/orders"), keyedRequest("POST", "/orders")); runs != 1 {
			t.Errorf("got %d runs, want 1", runs)
		}
	})
}
