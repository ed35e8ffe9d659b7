package idempotency

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/quorumlock/quorumlock/clock"
)

// retryPolicy limits the number of tries and the total duration of a store call.
type retryPolicy struct {
	tries   int           // maximum number of tries, including the first
	timeout time.Duration // time limit for all tries together
}

// defaultRetry returns the policy for store calls whose outcome matters: 3 tries in StoreTimeout.
func (g *Guard) defaultRetry() retryPolicy { return retryPolicy{3, g.config.StoreTimeout} }

// callStore performs a store call, which is safe to repeat. It retries within the limits of p until
// the call succeeds or the store rejects it (see isDefinite). If no try gets such a reply, the
// error wraps ErrStoreUnavailable, or the context's error if ctx is done.
func (g *Guard) callStore(ctx context.Context, operation, name string, p retryPolicy, call func(context.Context) error) error {
	_, err := queryStore(ctx, g, operation, name, p, func(ctx context.Context) (struct{}, error) { return struct{}{}, call(ctx) })
	return err
}

// queryStore performs a store call with the retries of p, traces it, and returns its value. A try
// that timed out may still finish, so tries must not return values through a shared variable.
func queryStore[T any](ctx context.Context, g *Guard, operation, name string, p retryPolicy, call func(context.Context) (T, error)) (T, error) {
	begun := g.config.Clock.Now()
	pause := p.timeout / 64
	for try := 1; ; try++ {
		left := p.timeout - g.config.Clock.Now().Lower(begun)
		if try < p.tries {
			left /= 2 // leave time for the remaining tries if the reply is lost
		}
		reply, err := awaitWithTimeout(ctx, g, left, call)
		if err != nil && !isDefinite(err) && try < p.tries &&
			g.config.Clock.Now().Lower(begun)+pause < p.timeout && clock.Sleep(ctx, g.config.Clock, pause) == nil {
			pause *= 4
			continue
		}
		g.config.Trace.called(ctx, operation, name, try, g.config.Clock.Now().Lower(begun), err)
		return reply, storeCallError(ctx, name, err)
	}
}

// storeCallError returns err unchanged if it is nil or a reply from the store. Otherwise it adds
// the name of the call, and wraps the context's error if ctx is done, or else ErrStoreUnavailable.
func storeCallError(ctx context.Context, name string, err error) error {
	switch {
	case err == nil || isDefinite(err):
		return err
	case ctx.Err() != nil:
		return fmt.Errorf("idempotency: %s: %w: %w", name, contextError(ctx), err)
	}
	return fmt.Errorf("%w: %s: %w", ErrStoreUnavailable, name, err)
}

// awaitWithTimeout makes a store call whose context expires after d. If the call ignores that, it
// soon returns the context's error anyway, and leaves the call running for g.Wait to wait for.
func awaitWithTimeout[T any](ctx context.Context, g *Guard, d time.Duration, call func(context.Context) (T, error)) (T, error) {
	ctx, cancel := context.WithTimeout(ctx, d)
	defer cancel()
	return await(ctx, g, call)
}

// isDefinite reports whether err is a reply from the store, as opposed to a failure to get one.
func isDefinite(err error) bool {
	for _, reply := range []error{ErrLeaseLost, ErrNotFound, ErrNotUnknown, ErrInvalid} {
		if errors.Is(err, reply) {
			return true
		}
	}
	return false
}
