package httpguard_test

import (
	"io"
	"net/http"
	"testing"

	"github.com/quorumlock/quorumlock/httpguard"
	"github.com/quorumlock/quorumlock/httpguard/internal/guardtest"
	"github.com/quorumlock/quorumlock/idempotency"
	"github.com/quorumlock/quorumlock/idempotency/memstore"
)

// declaring returns a guarded handler that declares nine bytes, and sends status and body.
func declaring(t *testing.T, runs *int, status int, body string) http.Handler {
	guard := guardtest.NewGuard(t, memstore.New(nil), idempotency.Config{})
	return guardtest.IdempotentOn(t, guard, httpguard.IdempotentConfig{}, http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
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
	guardtest.Record(h, guardtest.Keyed("k", "{}"))
	retry := guardtest.Record(h, guardtest.Keyed("k", "{}"))
	guardtest.WantProblem(t, retry, http.StatusConflict, "replay-unavailable")
	if location := retry.Header.Get("Location"); runs != 1 || location != "/orders/7" {
		t.Errorf("got %d runs and Location %q, want one run and its Location", runs, location)
	}
}

func TestResponseWithoutBodyMayDeclareLength(t *testing.T) {
	for method, status := range map[string]int{"POST": 204, "PATCH": 304, "HEAD": 200} {
		h := declaring(t, new(int), status, "")
		for range 2 {
			r := guardtest.Keyed("k", "{}")
			r.Method = method
			if got := guardtest.Record(h, r); got.Status != status {
				t.Errorf("%s: got status %d, want %d", method, got.Status, status)
			}
		}
	}
}
