package redisnode

import (
	"context"
	"time"
)

// clientLookupTimeout is how long a go-redis client may take to find the master. It
// covers two rounds of a Sentinel client's default timeouts and retries.
const clientLookupTimeout = time.Minute

// maxHedgedCalls limits the load on sentinels that are merely slow, and on a slow master if
// the application's Dialer ignores its context.
const maxHedgedCalls = 16

// spareCalls is a semaphore for the calls that hedge makes besides the first.
type spareCalls chan struct{}

// newSpareCalls returns a semaphore that admits as many additional calls as fit in a client's pool.
// More would wait for a connection, or fail.
func newSpareCalls(poolSize, maxActiveConns int) spareCalls {
	calls := min(poolSize, maxHedgedCalls)
	if maxActiveConns > 0 {
		calls = min(calls, maxActiveConns)
	}
	return make(spareCalls, max(calls-1, 0))
}

// hedge returns the first result of ask, a lookup by the application's client, and passes later
// values to discard. While it waits and ctx is not done, it doubles the number of concurrent calls,
// after pauses that double too. Each call occupies one of the client's pooled connections, so if
// those were dropped silently, a later call opens a new one.
//
// The calls do not end with ctx, although Connect still returns on time. go-redis abandons an
// unresponsive sentinel only if its own timeouts expire first, and would otherwise ask it forever.
//
// Nor do they end with the Locker. A canceled call makes go-redis close even a healthy sentinel's
// connection, so the application would miss the next failover and lose writes.
func hedge[T any](ctx context.Context, spare spareCalls, ask func(context.Context) (T, error), discard func(T)) (T, error) {
	type result struct {
		value T
		err   error
	}
	results, returned := make(chan result), make(chan struct{})
	defer close(returned)
	call := func() {
		callCtx, cancel := context.WithTimeout(context.WithoutCancel(ctx), clientLookupTimeout)
		defer cancel()
		value, err := ask(callCtx)
		select {
		case results <- result{value, err}:
		case <-returned:
			if err == nil {
				discard(value)
			}
		}
	}
	go call()
	for calls := 1; calls <= cap(spare); calls *= 2 {
		select {
		case r := <-results:
			return r.value, r.err
		case <-time.After(time.Duration(calls) * lookupStagger):
		}
		if ctx.Err() != nil {
			break
		}
		for range calls {
			select {
			case spare <- struct{}{}:
				go func() {
					defer func() { <-spare }()
					call()
				}()
			default:
			}
		}
	}
	r := <-results
	return r.value, r.err
}
