// Package chiguard is a recipe for using httpguard with chi. Copy this file into your service.
package chiguard

import (
	"net/http"

	"github.com/go-chi/chi/v5"

	"github.com/quorumlock/quorumlock/httpguard"
	"github.com/quorumlock/quorumlock/idempotency"
)

// Idempotent returns [httpguard.Idempotent] as arguments for a router's Use or With method.
// Install it after Recoverer, Compress and authentication, and before Timeout.
func Idempotent(guard *idempotency.Guard, cfg httpguard.IdempotentConfig) (chi.Middlewares, error) {
	protect, err := httpguard.Idempotent(guard, cfg)
	if err != nil {
		return nil, err
	}
	return chi.Chain(protect, confirmSilence), nil
}

// confirmSilence answers 200 for a handler that writes nothing. The transactional guard would
// otherwise roll it back.
func confirmSilence(next http.Handler) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		guarded := httpguard.RunOf(r.Context()) != nil
		if guarded && r.Header.Get("Connection") == "Upgrade" {
			r.Header.Del("Connection") // or Recoverer, on either side of the guard, is silent after a panic
		}
		next.ServeHTTP(w, r)
		if guarded && r.Context().Err() == nil {
			w.WriteHeader(http.StatusOK) // the guard keeps only the first status
		}
	})
}
