package httpguard_test

import (
	"io"
	"net/http"
	"testing"

	"github.com/quorumlock/quorumlock/httpguard"
	"github.com/quorumlock/quorumlock/idempotency"
	"github.com/quorumlock/quorumlock/idempotency/memstore"
)

// declaring returns a guarded handler that declares nine bytes, and sends status and body.
func declaring(t *testing.T, runs *int, status int, body string) http.Handler {
	guard := newGuard(t, memstore.New(nil), idempotency.Config{})
	return idempotentOn(t, guard, httpguard.IdempotentConfig{}, http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		*runs++
		w.Header().Set("Content-Length", "9")
		w.Header().Set("Location", "/orders/7")
		w.WriteHeader(status)
		io.WriteString(w, body)
	}))
}

func TestResponseShorterThanItsContentLengthIsNotReplayed(t *testing.T) {
	runs := 0
	h := declaring(t, &runs, http.StatusCreated, "order")
	record(h, keyed("k", "{}"))
	retry := record(h, keyed("k", "{}"))
	wantProblem(t, retry, http.StatusConflict, "replay-unavailable")
	if location := retry.header.Get("Location"); runs != 1 || location != "/orders/7" {
		t.Errorf("got %d runs and Location %q, want one run and its Location", runs, location)
	}
}

func TestResponseWithoutBodyMayDeclareLength(t *testing.T) {
	for method, status := range map[string]int{"POST": 204, "PATCH": 304, "HEAD": 200} {
		h := declaring(t, new(int), status, "")
		for range 2 {
			r := keyed("k", "{}")
			r.Method = method
			if got := record(h, r); got.status != status {
				t.Errorf("%s: got status %d, want %d", method, got.status, status)
			}
		}
	}
}
