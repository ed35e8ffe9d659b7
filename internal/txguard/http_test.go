package txguard_test

import (
	"context"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
	"time"

	"github.com/quorumlock/quorumlock/httpguard"
	"github.com/quorumlock/quorumlock/idempotency/pgstore"
)

func TestRequestEndings(t *testing.T) {
	for name, c := range map[string]struct {
		key    string
		holds  string // the keys of successive calls of Hold
		means  httpguard.Effect
		status int // the handler's

		events string
	}{
		"busy, 409":           {key: "k", holds: "busy", status: 409, events: "rollback"},
		"busy, 423":           {key: "k", holds: "busy", status: 423, events: "rollback"},
		"busy, Final":         {key: "k", holds: "busy", means: httpguard.Final, status: 409, events: "commit"},
		"sold out":            {key: "k", holds: "free", status: 409, events: "reject"},
		"busy, then sold out": {key: "k", holds: "busy free", status: 409, events: "reject"},
	} {
		t.Run(name, func(t *testing.T) {
			testHold(t, func(t *testing.T, f *holdFixture) {
				f.occupy(t, "busy")
				protect, err := httpguard.Idempotent(f.guard, httpguard.IdempotentConfig{Principal: func(*http.Request) string { return "alice" }})
				wantError(t, err, nil)
				w, r := httptest.NewRecorder(), httptest.NewRequestWithContext(context.Background(), "POST", "/orders", nil)
				if c.key != "" {
					r.Header.Set("Idempotency-Key", c.key)
				}
				protect(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
					for key := range strings.FieldsSeq(c.holds) {
						pgstore.Hold(r.Context(), f.locker.WithMaxWait(time.Second), key)
					}
					httpguard.RunOf(r.Context()).Means(c.means)
					w.WriteHeader(c.status)
				})).ServeHTTP(w, r)
				if w.Code != c.status {
					t.Errorf("got %d %s", w.Code, w.Body)
				}
				f.db.wantEvents(t, c.events)
			})
		})
	}
}
