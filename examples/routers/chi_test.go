package routers

import (
	"cmp"
	"context"
	"net/http"
	"testing"
	"time"

	"github.com/go-chi/chi/v5"
	"github.com/go-chi/chi/v5/middleware"

	"github.com/quorumlock/quorumlock/examples/routers/chiguard"
	"github.com/quorumlock/quorumlock/httpguard"
)

type userKey struct{}

func authenticate(next http.Handler) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		next.ServeHTTP(w, r.WithContext(context.WithValue(r.Context(), userKey{}, r.Header.Get("X-User"))))
	})
}

func userOf(ctx context.Context) string { return ctx.Value(userKey{}).(string) }

type chiLogger struct{ *service }

func (l chiLogger) NewLogEntry(*http.Request) middleware.LogEntry { return l }
func (l chiLogger) Panic(any, []byte)                             {}
func (l chiLogger) Write(status, _ int, _ http.Header, _ time.Duration, _ any) {
	l.logged.Store(logEntry{status: cmp.Or(status, 200)})
}

func newChi(s *service, h http.HandlerFunc) http.Handler {
	router := chi.NewRouter()
	router.Use(middleware.RequestLogger(chiLogger{s}), middleware.Recoverer, middleware.Compress(1), authenticate)
	if s.guard != nil {
		user := func(r *http.Request) string { return userOf(r.Context()) }
		router.Use(must(chiguard.Idempotent(s.guard, httpguard.IdempotentConfig{Principal: user, KeylessWindow: s.window}))...)
	}
	router.HandleFunc("/{resource:orders}", func(w http.ResponseWriter, r *http.Request) {
		s.purchase(r.Context())
		h(w, r)
	})
	return router
}

func TestChiKeepsAnswers(t *testing.T) {
	stall := http.HandlerFunc(func(_ http.ResponseWriter, r *http.Request) { <-r.Context().Done() })
	testAnswers(t, newChi, []answer[http.HandlerFunc]{
		{"URLParam", 404, func(w http.ResponseWriter, r *http.Request) { http.Error(w, chi.URLParam(r, "resource"), 404) }},
		{"Timeout", 504, middleware.Timeout(time.Millisecond)(stall).ServeHTTP},
	})
}
