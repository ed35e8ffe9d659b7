package poll

import (
	"context"
	"fmt"
	"testing"
	"time"

	"github.com/quorumlock/quorumlock/internal/harness/bubble"
)

// A recorder is a TB that records its failure.
type recorder struct{ failure string }

func (r *recorder) Helper() {}

func (r *recorder) Errorf(format string, args ...any) {
	r.failure = "error: " + fmt.Sprintf(format, args...)
}

func (r *recorder) Fatalf(format string, args ...any) {
	r.failure = "fatal: " + fmt.Sprintf(format, args...)
}

func TestWaitsFailOnlyAfterTimeout(t *testing.T) {
	for name, test := range map[string]struct {
		wait    func(t TB, what string, done func() bool)
		failure string
	}{
		"Until":            {Until, "fatal: timed out after 3m0s waiting for: ready"},
		"UntilWithBackoff": {UntilWithBackoff, "fatal: timed out after 3m0s waiting for: ready"},
		"Equal": {
			func(t TB, what string, done func() bool) { Equal(t, what, true, done) },
			"error: ready: got false, want true",
		},
	} {
		for delay, want := range map[time.Duration]string{0: "", timeout: "", timeout + time.Second: test.failure} {
			bubble.Test(t, func(t *testing.T) {
				var r recorder
				start := time.Now()
				test.wait(&r, "ready", func() bool { return time.Since(start) >= delay })
				if r.failure != want {
					t.Errorf("%s, ready after %v: got %q, want %q", name, delay, r.failure, want)
				}
			})
		}
	}
}

func TestNoErrorReportsLastErrorBeforeCancellation(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		ctx, cancel := context.WithCancel(t.Context())
		defer cancel()
		var r recorder
		calls := 0
		NoError(ctx, &r, func() error {
			calls++
			if calls == 3 {
				cancel()
			}
			return fmt.Errorf("call %d", calls)
		})
		if want := "fatal: context canceled: call 2"; r.failure != want {
			t.Errorf("got %q, want %q", r.failure, want)
		}
	})
}
