package shoptest

import (
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"

	"github.com/quorumlock/quorumlock/internal/harness/bubble"
)

func TestChangedFieldUnderOneKeyIsMismatch(t *testing.T) {
	const original = `{"productId":42,"quantity":1,"addressVersion":"3","couponId":"A"}`
	for name, changed := range map[string]string{
		"product":    `{"productId":43,"quantity":1,"addressVersion":"3","couponId":"A"}`,
		"quantity":   `{"productId":42,"quantity":2,"addressVersion":"3","couponId":"A"}`,
		"address":    `{"productId":42,"quantity":1,"addressVersion":"4","couponId":"A"}`,
		"no address": `{"productId":42,"quantity":1,"couponId":"A"}`,
		"coupon":     `{"productId":42,"quantity":1,"addressVersion":"3","couponId":"B"}`,
		"no coupon":  `{"productId":42,"quantity":1,"addressVersion":"3","couponId":null}`,
	} {
		t.Run(name, func(t *testing.T) {
			bubble.Test(t, func(t *testing.T) {
				s := newShop(t, testConfig(t))
				wantResponse(t, postOrder(s, "req-001", original), 201, "o1")
				wantResponse(t, postOrder(s, "req-001", changed), 409, "#mismatch")
				wantResponse(t, postOrder(s, "req-001", original), 201, "o1")
			})
		})
	}
}

func TestOrderInAnotherFormatGetsShortRefusal(t *testing.T) {
	s := newShop(t, testConfig(t))
	parameters := strings.Repeat(";a=b", 1<<18)
	for _, header := range []http.Header{
		{"Content-Type": {"text/plain"}},
		{"Content-Type": {"text/plain" + parameters}},
		{"Content-Type": {"application/json"}, "Content-Encoding": {"gzip" + parameters}},
	} {
		r := httptest.NewRequest(http.MethodPost, "/orders", strings.NewReader(oneItem))
		r.Header = header
		r.Header.Set("X-User", "u1001")
		r.Header.Set("Idempotency-Key", "k")
		w := httptest.NewRecorder()
		s.ServeHTTP(w, r)
		if w.Code != http.StatusUnsupportedMediaType || w.Body.Len() > 1000 {
			t.Errorf("%.50q: got status %d and %d bytes, want 415 and a short body", header, w.Code, w.Body.Len())
		}
	}
}
