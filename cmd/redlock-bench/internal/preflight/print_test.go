package preflight

import (
	"context"
	"errors"
	"io"
	"strings"
	"testing"
	"time"

	"github.com/quorumlock/quorumlock/internal/bubble"
)

func TestCountDownPrintsRemainingTime(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		const wait = 122 * time.Second
		var out strings.Builder
		begun := time.Now()
		if err := CountDown(t.Context(), &out, wait); err != nil || time.Since(begun) != wait {
			t.Errorf("returned %v after %v, want nil after %v", err, time.Since(begun), wait)
		}
		text := out.String()
		if !strings.HasPrefix(text, "  2m0s left\n  1m0s left\n  55s left\n") || !strings.HasSuffix(text, "  10s left\n  5s left\n") {
			t.Errorf("got:\n%s", text)
		}
	})
}

func TestCountDownStopsWithContext(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		ctx, cancel := context.WithTimeout(t.Context(), time.Second)
		defer cancel()
		if err := CountDown(ctx, io.Discard, time.Hour); !errors.Is(err, context.DeadlineExceeded) {
			t.Errorf("got error %v", err)
		}
	})
}
