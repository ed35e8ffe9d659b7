package httpguard_test

import (
	"crypto/rand"
	"net/http"
	"testing"
	"time"

	"github.com/quorumlock/quorumlock/fingerprint"
	"github.com/quorumlock/quorumlock/httpguard"
	"github.com/quorumlock/quorumlock/httpguard/internal/guardtest"
	"github.com/quorumlock/quorumlock/idempotency"
	"github.com/quorumlock/quorumlock/idempotency/memstore"
	"github.com/quorumlock/quorumlock/internal/harness/bubble"
)

type middleware = func(http.Handler) http.Handler

func TestKeyedDuplicateIsRejectedByOneMiddleware(t *testing.T) {
	const bySubmitOnce, byIdempotent = http.StatusTooManyRequests, http.StatusConflict
	for _, order := range []struct {
		name  string
		known bool // SubmitOnce can see Idempotent
		stack func(once, idempotent middleware, h http.Handler) http.Handler
	}{
		{"SubmitOnce first", true, func(once, idempotent middleware, h http.Handler) http.Handler { return once(idempotent(h)) }},
		{"Idempotent first", true, func(once, idempotent middleware, h http.Handler) http.Handler {
			return idempotent(guardtest.Mounted(once(h)))
		}},
		{"router in between", false, func(once, idempotent middleware, h http.Handler) http.Handler {
			return once(guardtest.Mounted(idempotent(h)))
		}},
		{"no Idempotent", false, func(once, _ middleware, h http.Handler) http.Handler { return once(h) }},
	} {
		for _, tt := range []struct {
			name    string
			cfg     httpguard.IdempotentConfig
			method  string
			covered bool
		}{
			{"POST", httpguard.IdempotentConfig{}, "POST", true},
			{"PATCH", httpguard.IdempotentConfig{}, "PATCH", true},
			{"PUT", httpguard.IdempotentConfig{}, "PUT", false},
			{"DELETE", httpguard.IdempotentConfig{}, "DELETE", false},
			{"extension method", httpguard.IdempotentConfig{Required: true}, "MOVE", false},
			{"PUT in Methods", httpguard.IdempotentConfig{Methods: []string{"PUT"}}, "PUT", true},
			{"POST not in Methods", httpguard.IdempotentConfig{Methods: []string{"PUT"}}, "POST", false},
			{"other header", httpguard.IdempotentConfig{KeyHeader: "X-Request-Id"}, "POST", false},
			{"other header, and a Run", httpguard.IdempotentConfig{KeyHeader: "X-Request-Id", KeylessWindow: time.Hour, Fingerprint: randomFingerprint}, "POST", false},
		} {
			t.Run(tt.name+", "+order.name, func(t *testing.T) {
				bubble.Test(t, func(t *testing.T) {
					o, guard := guardtest.NewOrder(), guardtest.NewGuard(t, memstore.New(nil), idempotency.Config{})
					h := order.stack(
						func(h http.Handler) http.Handler {
							return guardtest.SubmitOnceOn(t, guardtest.NewMemoryLock(), httpguard.SubmitConfig{}, h)
						},
						func(h http.Handler) http.Handler { return guardtest.IdempotentOn(t, guard, tt.cfg, h) }, o)
					send := func() <-chan guardtest.Answer {
						r := guardtest.Request(tt.method, "/pay", "{}")
						r.Header.Set("Idempotency-Key", "k1")
						return guardtest.StartRequest(h, r)
					}
					first, second := send(), send()
					close(o.End)
					want := bySubmitOnce
					if order.known && tt.covered {
						want = byIdempotent
					}
					if a, b := <-first, <-second; a.Status != http.StatusCreated || b.Status != want || o.Runs.Load() != 1 {
						t.Errorf("got %d, %d and %d runs, want 201, %d and 1", a.Status, b.Status, o.Runs.Load(), want)
					}
				})
			})
		}
	}
}

// randomFingerprint makes every request unique to Idempotent.
func randomFingerprint(s *fingerprint.Scheme, _ *http.Request, _ []byte) (fingerprint.Print, error) {
	return s.Sum([]byte(rand.Text())), nil
}

func TestSecondClickIsLeftToIdempotentThatConfirmsIt(t *testing.T) {
	const window = 2 * time.Second
	for name, c := range map[string]struct {
		cfg  httpguard.IdempotentConfig
		want int
	}{
		"window":       {httpguard.IdempotentConfig{KeylessWindow: window}, http.StatusCreated},
		"key":          {httpguard.IdempotentConfig{KeyHeader: "X-Key"}, http.StatusCreated},
		"no window":    {httpguard.IdempotentConfig{}, http.StatusTooManyRequests},
		"other method": {httpguard.IdempotentConfig{KeylessWindow: window, Methods: []string{"PUT"}}, http.StatusTooManyRequests},
		"no principal": {httpguard.IdempotentConfig{KeylessWindow: window, Principal: func(*http.Request) string { return "" }}, http.StatusTooManyRequests},
		"store down":   {httpguard.IdempotentConfig{KeylessWindow: window, RunDegraded: true}, http.StatusTooManyRequests},
	} {
		t.Run(name, func(t *testing.T) {
			bubble.Test(t, func(t *testing.T) {
				s := guardtest.NewService(t, c.cfg, idempotency.Config{StoreTimeout: 100 * time.Millisecond})
				if c.cfg.RunDegraded {
					guardtest.Down(s)
				}
				h := guardtest.SubmitOnceOn(t, guardtest.NewMemoryLock(), httpguard.SubmitConfig{KeyHeader: "X-Key", Keyed: true}, s.Handler)
				click := func() guardtest.Answer {
					r := guardtest.Click()
					r.Header.Set("X-Key", "k1")
					return guardtest.Record(h, r)
				}
				guardtest.IsOrder(t, click(), false)
				for range 2 {
					time.Sleep(300 * time.Millisecond)
					if got := click().Status; got != c.want {
						t.Errorf("got %d, want %d", got, c.want)
					}
				}
				s.WantRuns(1)
			})
		})
	}
}
