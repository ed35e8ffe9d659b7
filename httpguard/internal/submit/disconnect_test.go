package submit_test

import (
	"context"
	"errors"
	"net/http"
	"testing"
	"time"

	"github.com/quorumlock/quorumlock/httpguard"
	"github.com/quorumlock/quorumlock/httpguard/internal/guardtest"
	"github.com/quorumlock/quorumlock/internal/harness/bubble"
)

func TestSubmitOnceDelaysOnlyDisconnects(t *testing.T) {
	errSlow, errShutdown := errors.New("too slow"), errors.New("shutting down")
	const never = time.Hour
	for name, c := range map[string]struct {
		cancelAt, deadline, wantEnd time.Duration
		cause, wantErr              error
	}{
		"disconnect":                {time.Second, never, guardtest.DefaultGrace, nil, context.Canceled},
		"late disconnect":           {time.Minute, never, time.Minute, nil, context.Canceled},
		"deadline":                  {never, time.Second, time.Second, errSlow, context.DeadlineExceeded},
		"disconnect, then deadline": {time.Second, 2 * time.Second, 2 * time.Second, nil, context.DeadlineExceeded},
		"cancellation with a cause": {time.Second, never, time.Second, errShutdown, context.Canceled},
	} {
		t.Run(name, func(t *testing.T) {
			bubble.Test(t, func(t *testing.T) {
				begun := time.Now()
				ctx, cancel := context.WithCancelCause(t.Context())
				time.AfterFunc(c.cancelAt, func() { cancel(c.cause) })
				ctx, stop := context.WithTimeoutCause(ctx, c.deadline, errSlow)
				defer stop()
				h := guardtest.SubmitOnceOn(t, guardtest.NewMemoryLock(), httpguard.SubmitConfig{}, http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
					derived, stop := context.WithCancel(r.Context()) // as database/sql does
					defer stop()
					<-derived.Done()
					if err := derived.Err(); err != c.wantErr {
						t.Errorf("got error %v, want %v", err, c.wantErr)
					}
					if cause := context.Cause(derived); c.cause != nil && cause != c.cause {
						t.Errorf("got cause %v, want %v", cause, c.cause)
					}
				}))
				guardtest.Record(h, guardtest.Click().WithContext(ctx))
				if got := time.Since(begun); got != c.wantEnd {
					t.Errorf("the context ended after %v, want %v", got, c.wantEnd)
				}
			})
		})
	}
}

func TestSubmitOnceContextEndsWithRequest(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		var inner context.Context
		h := guardtest.SubmitOnceOn(t, guardtest.NewMemoryLock(), httpguard.SubmitConfig{}, http.HandlerFunc(func(_ http.ResponseWriter, r *http.Request) { inner = r.Context() }))
		ctx, cancel := context.WithCancel(t.Context())
		guardtest.Record(h, guardtest.Click().WithContext(ctx))
		begun := time.Now()
		time.AfterFunc(time.Second, cancel)
		<-inner.Done()
		if got := time.Since(begun); got != time.Second {
			t.Errorf("the context ended after %v, want 1s", got)
		}
	})
}
