package shop

import (
	"cmp"
	"context"
	"crypto/rand"
	"net/http"
	"strings"
	"time"
)

type lineKey struct{}

// logged logs one line per request with each layer's outcome. It omits idempotency keys, raw lock tokens and bodies.
func (s *Shop) logged(next http.Handler) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		began, line, answer := time.Now(), map[string]any{}, &statusWriter{w, http.StatusOK}
		routed := r.WithContext(context.WithValue(r.Context(), lineKey{}, line))
		defer func() {
			r.Pattern = routed.Pattern // like ServeMux, expose the route to outer middleware
			if _, name, ok := strings.Cut(w.Header().Get("Link"), "#"); ok {
				line["problem"], _, _ = strings.Cut(name, ">")
			}
			if w.Header().Get("Idempotent-Replayed") != "" {
				line["idempotency"] = "replay"
			}
			id := cmp.Or(r.Header.Get("X-Request-Id"), rand.Text()[:8])
			attrs := []any{"request", id[:min(len(id), 64)], "route", r.Pattern, "status", answer.status, "took_ms", time.Since(began).Milliseconds()}
			for name, value := range line {
				attrs = append(attrs, name, value)
			}
			s.Log.Info("request", attrs...)
		}()
		next.ServeHTTP(answer, routed)
	})
}

// note adds key-value pairs to the log line of the request associated with ctx.
func note(ctx context.Context, pairs ...any) {
	line, _ := ctx.Value(lineKey{}).(map[string]any)
	for i := 0; line != nil && i < len(pairs); i += 2 {
		line[pairs[i].(string)] = pairs[i+1]
	}
}

type statusWriter struct {
	http.ResponseWriter
	status int
}

func (w *statusWriter) WriteHeader(status int) {
	w.status = status
	w.ResponseWriter.WriteHeader(status)
}
