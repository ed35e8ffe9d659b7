package jobs

import (
	"context"
	"fmt"
	"log/slog"
	"time"

	"github.com/quorumlock/quorumlock/redlock"
)

// WithLimit returns a job for [Once], [Ensure] or [Elector.Do] that calls fn, and cancels its
// context after limit. Without a limit, a job that hangs keeps its lock, and other hosts skip it.
//
// A run that reaches the limit fails with [context.DeadlineExceeded], even if fn returns nil. It
// keeps the lock until fn returns. Because that may never happen, it also logs "job timed out" to
// the default [slog.Logger] at the limit.
//
// If limit is not positive or fn is nil, each run fails with [redlock.ErrInvalid].
func WithLimit(limit time.Duration, fn func(ctx context.Context, lease *redlock.Lease) error) func(context.Context, *redlock.Lease) error {
	return func(ctx context.Context, lease *redlock.Lease) error {
		if limit <= 0 || fn == nil {
			return fmt.Errorf("jobs: WithLimit(%v) needs a positive limit and a function%.0w", limit, redlock.ErrInvalid)
		}
		timeout := fmt.Errorf("reached its time limit of %v%.0w", limit, context.DeadlineExceeded)
		ctx, cancel := context.WithTimeoutCause(ctx, limit, timeout)
		defer cancel()
		logged := make(chan struct{})
		context.AfterFunc(ctx, func() {
			defer close(logged)
			if context.Cause(ctx) == timeout {
				slog.ErrorContext(ctx, "job timed out", "key", lease.Key(), "limit", limit)
			}
		})
		err := fn(ctx, lease)
		if context.Cause(ctx) == timeout {
			<-logged
			return addInterruption(ctx, err)
		}
		return err
	}
}
