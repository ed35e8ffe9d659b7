package routers

import (
	"context"
	"crypto/hmac"
	"crypto/rand"
	"crypto/sha256"
	"errors"
	"fmt"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
	"time"

	"github.com/quorumlock/quorumlock/examples/routers/webhook"
	"github.com/quorumlock/quorumlock/idempotency"
	"github.com/quorumlock/quorumlock/internal/harness/bubble"
)

func signDelivery(header http.Header, body []byte) string {
	mac := hmac.New(sha256.New, []byte("secret"))
	fmt.Fprintf(mac, "%s.%s", header.Get("Webhook-Id"), body)
	return fmt.Sprintf("%x", mac.Sum(nil))
}

func verifyDelivery(header http.Header, body []byte) error {
	if !hmac.Equal([]byte(header.Get("Signature")), []byte(signDelivery(header, body))) {
		return errors.New("wrong signature")
	}
	return nil
}

// newDelivery returns a delivery of the event id, with a new body and signature each time.
func newDelivery(id string) *http.Request {
	body := fmt.Sprintf(`{"id": %q, "attempt": %q}`, id, rand.Text())
	r := must(http.NewRequest("POST", "/webhook", strings.NewReader(body)))
	r.Header.Set("Webhook-Id", id)
	r.Header.Set("Signature", signDelivery(r.Header, []byte(body)))
	return r
}

// newReceiver returns a handler whose first run returns the result of first, unless that is nil.
func newReceiver(s *service, eventID func(http.Header, []byte) string, first func() error) http.Handler {
	provider := webhook.Provider{Name: "payments", Verify: verifyDelivery, EventID: eventID}
	return must(webhook.Handler(s.guard, provider, func(ctx context.Context, _ []byte) error {
		run := s.purchase(ctx)
		if run == 1 && first != nil {
			return first()
		}
		return nil
	}))
}

func checkDelivery(t *testing.T, h http.Handler, r *http.Request, status int) {
	t.Helper()
	if got := send(t, h, r); got.status != status {
		t.Errorf("got %+v, want status %d", got, status)
	}
}

func TestWebhookProcessesSignedEventOnce(t *testing.T) {
	for name, eventID := range map[string]func(http.Header, []byte) string{
		"header": webhook.IDFromHeader("Webhook-Id"), "body": webhook.IDFromBody,
	} {
		forEachGuard(t, name, func(t *testing.T, s *service) {
			h := newReceiver(s, eventID, nil)
			for range 2 {
				unsigned := newDelivery(s.key)
				unsigned.Header.Del("Signature")
				checkDelivery(t, h, unsigned, 401)
				checkDelivery(t, h, newDelivery(s.key), 200)
				s.checkEffects(1, 1)
			}
			checkDelivery(t, h, newDelivery(""), 400)
			checkDelivery(t, h, newDelivery(s.key+"2"), 200)
			s.checkEffects(2, 2)
		})
	}
}

func TestWebhookAcknowledgesNothingBeforeSuccess(t *testing.T) {
	test := func(t *testing.T, s *service) {
		other := newReceiver(s, webhook.IDFromBody, nil)
		h := newReceiver(s, webhook.IDFromBody, func() error {
			checkDelivery(t, other, newDelivery(s.key), 409)
			return errDeclined
		})
		for _, status := range []int{503, 200, 200} {
			checkDelivery(t, h, newDelivery(s.key), status)
		}
		s.checkEffects(2, 1)
	}
	t.Run("memstore", func(t *testing.T) {
		test(t, newMemoryService(t, idempotency.Config{ExecTimeout: never, Reconciler: idempotency.RunAgain}))
	})
	t.Run("transaction", func(t *testing.T) { test(t, newTxService(t)) })
}

func TestWebhookNeedsRetentionBeyondDefault(t *testing.T) {
	for retention, runs := range map[time.Duration]int64{0: 2, webhook.Retention: 1} {
		bubble.Test(t, func(t *testing.T) {
			s := newMemoryService(t, idempotency.Config{Retention: retention})
			h := newReceiver(s, webhook.IDFromBody, nil)
			h.ServeHTTP(httptest.NewRecorder(), newDelivery(s.key))
			time.Sleep(3 * 24 * time.Hour)
			h.ServeHTTP(httptest.NewRecorder(), newDelivery(s.key))
			s.checkEffects(runs, 0)
		})
	}
}
