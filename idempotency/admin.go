package idempotency

import (
	"context"

	"github.com/quorumlock/quorumlock/internal/storecall"
)

// A recordGetter reads records. It may also implement [Resolver] and expiredDeleter.
type recordGetter interface {
	Get(ctx context.Context, k Key) (Record, error)
}

// Lookup returns the record for k and, if its state is SUCCESS, the stored
// result. It is intended for status endpoints and admin tools. It does not wait
// for a standby, so a failover can still lose the record.
//
// The error wraps [ErrNotFound] if there is no record, [ErrInvalid] if k is
// invalid, [ErrStoreUnavailable] if the store call fails, or the context's
// error if ctx is done before the store replies. If the result cannot be
// decoded, Lookup returns the record and an error wrapping [ErrNotReplayable].
func (g *Guard) Lookup(ctx context.Context, k Key) (Record, Result, error) {
	if err := k.Validate(); err != nil {
		return Record{}, Result{}, err
	}
	record, err := storecall.Query(ctx, &g.calls, k.Operation, "get", g.config.defaultRetry(), func(ctx context.Context) (Record, error) {
		return g.records.Get(ctx, k)
	})
	if err != nil || record.State != StateSuccess {
		return record, Result{}, err
	}
	result, err := g.config.Seal.decodeResult(k, record.Response)
	return record, result, err
}

// Resolve applies an operator's verdict to the UNKNOWN record for k. [Happened]
// marks the record SUCCESS and stores the result, subject to
// [Config.MaxResponse]. [DidNotHappen] frees the key, and is safe only under
// the conditions described at [Reconciler].
//
// Resolve returns [ErrNotUnknown] unless the record is UNKNOWN and its attempt
// number equals attempt. Every reconciliation, including one by [Guard.Sweep],
// increments that number, so read the record just before calling Resolve. A
// transactional Guard never marks a record UNKNOWN, so it also resolves an
// IN_PROGRESS record whose lease has expired.
//
// The error wraps [ErrInvalid] if v is [CannotTell], k is invalid, or the store
// does not implement [Resolver]. After [ErrStoreUnavailable] or a context
// error, use [Guard.Lookup] to check whether the verdict was applied.
func (g *Guard) Resolve(ctx context.Context, k Key, attempt int64, v Verdict) error {
	if err := k.Validate(); err != nil {
		return err
	}
	resolver, ok := g.records.(Resolver)
	if !ok {
		return invalidf("Resolve requires a store that implements Resolver, got %T", g.records)
	}
	if v.kind == cannotTell {
		return invalidf("Resolve verdict is %v: want Happened or DidNotHappen", v)
	}
	r := Resolution{Key: k, Attempt: attempt, Happened: v.kind == happened, Retention: g.config.Retention}
	if r.Happened {
		r.Response = g.config.encodeResult(k, v.result, nil)
	}
	return g.calls.Do(ctx, k.Operation, "resolve", storecall.Policy{Tries: 1, Timeout: g.config.StoreTimeout}, func(ctx context.Context) error {
		return resolver.Resolve(ctx, r)
	})
}
