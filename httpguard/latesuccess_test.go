package httpguard_test

import (
	"context"
	"errors"
	"net/http"
	"testing"
	"time"

	"github.com/quorumlock/quorumlock/clock"
	"github.com/quorumlock/quorumlock/httpguard"
	"github.com/quorumlock/quorumlock/httpguard/internal/guardtest"
	"github.com/quorumlock/quorumlock/idempotency"
	"github.com/quorumlock/quorumlock/idempotency/memstore"
	"github.com/quorumlock/quorumlock/internal/harness/bubble"
)

// An unrenewedStore is the store of a paused process, whose renewals do not arrive.
type unrenewedStore struct{ *memstore.Store }

func (unrenewedStore) Renew(context.Context, idempotency.RenewRequest) error {
	return errors.New("connection reset")
}

// While a click is paused, its window ends, and a deliberate repeat fails.
func TestLateSuccessDoesNotConfirmRepeatWithoutKey(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		g, err := idempotency.New(unrenewedStore{memstore.New(clock.NewSkewed(1))}, idempotency.Config{Clock: clock.NewSkewed(1)})
		if err != nil {
			t.Fatal(err)
		}
		idempotent, err := httpguard.Idempotent(g, httpguard.IdempotentConfig{
			Principal: func(*http.Request) string { return "u1001" }, Wait: time.Second, KeylessWindow: clickWindow,
		})
		if err != nil {
			t.Fatal(err)
		}
		repeat := idempotent(guardtest.Answers(500))
		guardtest.Record(idempotent(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			time.Sleep(5 * clickWindow)
			if got := guardtest.Record(repeat, guardtest.Click()).Status; got != 500 {
				t.Errorf("the repeat: got %d, want 500", got)
			}
			w.WriteHeader(http.StatusCreated)
		})), guardtest.Click())
		if got := guardtest.Record(repeat, guardtest.Click()).Status; got != http.StatusConflict {
			t.Errorf("a duplicate of the repeat: got %d, want 409", got)
		}
	})
}

func TestOnlyLateSuccessResolvesUnknownOutcome(t *testing.T) {
	for _, c := range []struct {
		status   int
		means    httpguard.Effect
		resolves bool
	}{{201, 0, true}, {303, 0, true}, {402, httpguard.Final, true}, {400, 0, false}, {409, 0, false}, {500, 0, false}} {
		bubble.Test(t, func(t *testing.T) {
			g := guardtest.NewGuard(t, unrenewedStore{memstore.New(clock.NewSkewed(1))}, idempotency.Config{Clock: clock.NewSkewed(1)})
			retry := guardtest.IdempotentOn(t, g, httpguard.IdempotentConfig{}, guardtest.Answers(http.StatusTeapot))
			first := guardtest.Record(guardtest.IdempotentOn(t, g, httpguard.IdempotentConfig{}, http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
				time.Sleep(time.Minute)
				guardtest.WantProblem(t, guardtest.Record(retry, guardtest.Keyed("k", "{}")), http.StatusConflict, "outcome-unknown")
				httpguard.RunOf(r.Context()).Means(c.means)
				w.WriteHeader(c.status)
			})), guardtest.Keyed("k", "{}"))
			last := guardtest.Record(retry, guardtest.Keyed("k", "{}"))
			if !c.resolves {
				guardtest.WantProblem(t, last, http.StatusConflict, "outcome-unknown")
			}
			if first.Status != c.status || c.resolves && last.Status != c.status {
				t.Errorf("%+v: got status %d, and then %d", c, first.Status, last.Status)
			}
		})
	}
}
