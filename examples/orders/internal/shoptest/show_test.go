package shoptest

import (
	"context"
	"io"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"

	"github.com/quorumlock/quorumlock/examples/orders/shop"
	"github.com/quorumlock/quorumlock/idempotency"
	"github.com/quorumlock/quorumlock/internal/harness/bubble"
)

const resendAdvice = "again with the same Idempotency-Key"

func getStatus(s *shop.Shop, user, key string) *httptest.ResponseRecorder {
	r := httptest.NewRequest(http.MethodGet, "/orders?key="+key, nil)
	r.Header.Set("X-User", user)
	w := httptest.NewRecorder()
	s.ServeHTTP(w, r)
	return w
}

func TestStatusURLReportsStoredRejectionToItsUser(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		s := newShop(t, beforePlace(testConfig(t), func(o shop.Order) error { return shop.NewProblem(409, o.Key, "rejected") }))
		for _, name := range []string{"sold-out", "coupon-used"} {
			rejection := postOrder(s, name, oneItem)
			wantResponse(t, getStatus(s, "u1001", name), 409, rejection.Body.String())
			wantResponse(t, getStatus(s, "u1002", name), 404, resendAdvice)
		}
	})
}

// unreadableStore is a store whose Get fails.
type unreadableStore struct{ idempotency.Store }

func (unreadableStore) Get(context.Context, idempotency.Key) (idempotency.Record, error) {
	return idempotency.Record{}, io.ErrUnexpectedEOF
}

func TestStatusURLSaysToResend(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		c := testConfig(t)
		s := newShop(t, c)
		failing := newShop(t, beforePlace(c, func(shop.Order) error { return io.ErrUnexpectedEOF }))
		wantResponse(t, postOrder(failing, "failed", oneItem), 503, "#database-unavailable")
		wantResponse(t, postOrder(s, "committed-after-query", oneItem), 201, "o1")
		claimAndCrash(t, s, "crashed")
		for _, key := range []string{"failed", "committed-after-query", "crashed", "unused", "%00%ff"} {
			wantResponse(t, getStatus(s, "u1001", key), 404, resendAdvice)
		}
		c.Records = unreadableStore{c.Records}
		wantResponse(t, getStatus(newShop(t, c), "u1001", "crashed"), 404, resendAdvice)
	})
}

func TestStatusURLExplainsInvalidKey(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		s := newShop(t, testConfig(t))
		for _, key := range []string{"", strings.Repeat("k", 256)} {
			wantResponse(t, getStatus(s, "u1001", key), 404, "invalid key parameter")
		}
	})
}
