package httpguard_test

import (
	"fmt"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"

	"github.com/quorumlock/quorumlock/httpguard"
	"github.com/quorumlock/quorumlock/httpguard/internal/guardtest"
	"github.com/quorumlock/quorumlock/idempotency"
	"github.com/quorumlock/quorumlock/idempotency/memstore"
)

// BenchmarkMiddleware measures middleware overhead with a trivial handler and
// an in-memory store and lock.
func BenchmarkMiddleware(b *testing.B) {
	body := `{"productId":1234567890123456789,"quantity":1,"addressVersion":"7","couponId":null,"note":"` + strings.Repeat("x", 400) + `"}`
	guard := guardtest.NewGuard(b, memstore.New(nil), idempotency.Config{})
	next := http.HandlerFunc(guardtest.Created)
	idempotent := guardtest.IdempotentOn(b, guard, httpguard.IdempotentConfig{}, next)
	once := guardtest.SubmitOnceOn(b, guardtest.NewMemoryLock(), httpguard.SubmitConfig{}, next)
	for _, c := range []struct {
		name string
		h    http.Handler
		key  func(i int) string
	}{
		{"none", next, nil},
		{"submitonce", once, nil},
		{"idempotent/first", idempotent, func(i int) string { return fmt.Sprint(i) }},
		{"idempotent/replay", idempotent, func(int) string { return "same" }},
		{"idempotent/no key", idempotent, nil},
	} {
		b.Run(c.name, func(b *testing.B) {
			b.ReportAllocs()
			for i := 0; b.Loop(); i++ {
				r := guardtest.Request("POST", "/orders", body)
				r.Header.Set("User", fmt.Sprint(i)) // vary the lock key, because release is asynchronous
				if c.key != nil {
					r.Header.Set("User", "u1")
					r.Header.Set("Idempotency-Key", c.key(i))
				}
				w := httptest.NewRecorder()
				c.h.ServeHTTP(w, r)
				if w.Code != http.StatusCreated {
					b.Fatalf("%d %s", w.Code, w.Body)
				}
			}
		})
	}
}
