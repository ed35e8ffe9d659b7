package recorder_test

import (
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"

	"github.com/quorumlock/quorumlock/httpguard"
	"github.com/quorumlock/quorumlock/httpguard/internal/guardtest"
	"github.com/quorumlock/quorumlock/idempotency"
)

// Module examples/routers tests the real routers.
type (
	likeEcho struct{ http.ResponseWriter }
	likeGin  struct{ http.ResponseWriter }
)

func (likeEcho) Before(func())  {}
func (likeEcho) After(func())   {}
func (likeGin) WriteHeaderNow() {}

func TestErrorWrittenAfterMiddlewareReachesClient(t *testing.T) {
	plain := func(w http.ResponseWriter) http.ResponseWriter { return w }
	echo := func(w http.ResponseWriter) http.ResponseWriter { return likeEcho{w} }
	gin := func(w http.ResponseWriter) http.ResponseWriter { return likeGin{w} }
	silence := func(http.ResponseWriter, *http.Request) {}
	writeAndPanic := func(w http.ResponseWriter, r *http.Request) {
		guardtest.Created(w, r)
		guardtest.Panics(w, r)
	}
	for name, c := range map[string]struct {
		wrap         func(http.ResponseWriter) http.ResponseWriter
		handler      http.HandlerFunc
		first, retry int
		reason       string
	}{
		"silence":                  {plain, silence, 402, 200, ""},
		"silence on Echo":          {echo, silence, 402, 409, "examples/routers"},
		"silence on Gin":           {gin, silence, 402, 409, "examples/routers, before your error middleware"},
		"panic on Echo":            {echo, guardtest.Panics, 402, 409, "panicked"},
		"response, panic":          {plain, writeAndPanic, 402, 409, "panicked"},
		"response, panic, on Echo": {echo, writeAndPanic, 500, 409, "panicked"},
	} {
		t.Run(name, func(t *testing.T) {
			s := guardtest.NewService(t, httpguard.IdempotentConfig{}, idempotency.Config{})
			var kept http.ResponseWriter
			s.Create = func(w http.ResponseWriter, r *http.Request) {
				kept = w
				c.handler(w, r)
			}
			w := httptest.NewRecorder()
			func() {
				defer func() { _ = recover() }()
				s.Handler.ServeHTTP(c.wrap(w), guardtest.Keyed("k1", `{"skuId":1}`))
			}()
			http.Error(kept, "card declined", http.StatusPaymentRequired)
			if w.Code != c.first || w.Body.String() != "card declined\n" || w.Header().Get("X-Content-Type-Options") == "" {
				t.Errorf("got %d %v %q, want %d with the router's error", w.Code, w.Header(), w.Body, c.first)
			}
			stored, _, err := s.Guard.Lookup(t.Context(), idempotency.Key{Operation: "POST /orders", Principal: "u1", Value: "k1"})
			if err != nil || !strings.Contains(stored.Reason, c.reason) {
				t.Errorf("got reason %q (%v), want %q", stored.Reason, err, c.reason)
			}
			if a := s.Post(); a.Status != c.retry {
				t.Errorf("the retry got %d, want %d", a.Status, c.retry)
			}
		})
	}
}
