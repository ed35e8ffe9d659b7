package shoptest

import (
	"testing"

	"github.com/quorumlock/quorumlock/internal/bubble"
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
