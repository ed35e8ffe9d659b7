package shoptest

import (
	"context"
	"encoding/json"
	"testing"
	"time"

	"github.com/quorumlock/quorumlock/internal/harness/bubble"
)

func TestInterruptedDuplicateIsToldToRetry(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		s := newShop(t, testConfig(t))
		claimAndCrash(t, s, "req-001")
		ctx, cancel := context.WithCancel(t.Context())
		time.AfterFunc(time.Second, cancel)
		w := postOrderContext(ctx, s, "req-001", oneItem)
		wantResponse(t, w, 503, "#in-progress")
		if !json.Valid(w.Body.Bytes()) || w.Header().Get("Retry-After") != "1" {
			t.Errorf("got %v %s, want one problem with Retry-After", w.Header(), w.Body)
		}
	})
}
