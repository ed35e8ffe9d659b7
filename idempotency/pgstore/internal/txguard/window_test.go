package txguard_test

import (
	"context"
	"net/http"
	"net/http/httptest"
	"testing"
	"time"

	"github.com/quorumlock/quorumlock/httpguard"
	"github.com/quorumlock/quorumlock/idempotency"
	"github.com/quorumlock/quorumlock/internal/harness/bubble"
)

func TestKeylessRequestRunsOnlyIfItCannotHaveMissedRecord(t *testing.T) {
	const delay = 61 * time.Second
	for _, c := range []struct {
		name    string
		key     string
		blocked time.Duration // the claim takes this long
		running time.Duration // an identical request runs for this long, and then rolls back
		status  int
		events  string
	}{
		{"short delay", "", 59 * time.Second, 0, 201, "commit"},
		{"long delay", "", delay, 0, 503, "rollback"},
		{"long delay with a key", "k", delay, 0, 201, "commit"},
		{"long wait with polls", "", 0, delay, 201, "commit"},
	} {
		t.Run(c.name, func(t *testing.T) {
			bubble.Test(t, func(t *testing.T) {
				begun := time.Now()
				db := &fakeDB{claim: func(context.Context) (idempotency.Outcome, error) {
					time.Sleep(c.blocked)
					if time.Since(begun) < c.running {
						return idempotency.InProgress, nil
					}
					return idempotency.Created, nil
				}}
				guard := db.guard(t, idempotency.Config{StoreTimeout: 2 * delay})
				protect, err := httpguard.Idempotent(guard, httpguard.IdempotentConfig{
					Principal: func(*http.Request) string { return "alice" }, KeylessWindow: 10 * time.Second, Wait: 2 * delay,
				})
				wantError(t, err, nil)
				w, r := httptest.NewRecorder(), httptest.NewRequest("POST", "/orders", nil)
				if c.key != "" {
					r.Header.Set("Idempotency-Key", c.key)
				}
				protect(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) { w.WriteHeader(201) })).ServeHTTP(w, r)
				if w.Code != c.status {
					t.Errorf("got %d %s, want %d", w.Code, w.Body, c.status)
				}
				wantError(t, guard.Wait(t.Context()), nil)
				db.wantEvents(t, c.events)
			})
		})
	}
}
