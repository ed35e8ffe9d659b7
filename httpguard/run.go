package httpguard

import (
	"context"
	"net/http"

	"github.com/quorumlock/quorumlock/idempotency"
)

// An Effect classifies the outcome of a handler. It determines how [Idempotent]
// treats retries with the same key.
type Effect uint8

const (
	// Final means that the response is the operation's result. It is stored and
	// replayed to retries.
	Final Effect = iota + 1

	// NoEffect means that the handler changed nothing. The key is freed, so a
	// retry runs the handler again.
	NoEffect

	// Ambiguous means that the operation may have taken effect. The key is not
	// freed, and the next attempt first calls the guard's Reconciler. A
	// transactional guard rolls back and frees the key instead.
	Ambiguous
)

// EffectOf returns the default [Effect] for an HTTP status code:
//
//   - [NoEffect] for 401, 403, 425 and 429, which reject a request before the
//     operation is attempted.
//   - [Ambiguous] for 5xx, 408 and 499. The request was already read in full,
//     so 408 and 499 mean that the handler timed out or was canceled, and its
//     work may still be in flight.
//   - [Final] for all others. Retries therefore receive other 4xx responses
//     again.
//
// [Run.Means] and [IdempotentConfig.Decide] override this default. If pgstore.Hold has failed and
// the handler holds no lock, only Means makes a status of 400 or above Final.
func EffectOf(status int) Effect {
	switch {
	case status == http.StatusUnauthorized, status == http.StatusForbidden, status == http.StatusTooEarly, status == http.StatusTooManyRequests:
		return NoEffect
	case status >= 500, status == http.StatusRequestTimeout, status == statusClientClosedRequest:
		return Ambiguous
	}
	return Final
}

// statusClientClosedRequest is the status that gRPC gateways send when a handler's
// context is canceled.
const statusClientClosedRequest = 499

// A Run represents one execution of a handler wrapped by [Idempotent]. It is
// valid until the handler returns and is not safe for concurrent use.
type Run struct {
	// Execution identifies the key and attempt. If its Degraded field is true, the store was
	// unavailable and only the handler's database can prevent duplicate effects.
	*idempotency.Execution
	effect   Effect    // the outcome that the handler declared through Means; zero if it has not
	exchange *exchange // the guarded request, for a SubmitOnce inside
}

// RunOf returns the [Run] associated with a handler's context, or nil if the
// request is not guarded by [Idempotent], for example because it has no key.
//
// With [IdempotentConfig.KeylessWindow] or a transactional guard, a request
// without a key has a Run too. Its Key.Value is random and new for each
// execution. With a transactional guard, its Key.Principal may be empty.
func RunOf(ctx context.Context) *Run {
	run, _ := ctx.Value(runKey).(*Run)
	return run
}

// runKey is the context key of a *Run. It is a string, because a gin.Context finds no other keys.
// Programs have copies of the Gin adapter, so its value must not change.
const runKey = "quorumlock.run"

// decideEffect returns the Effect of a handler's response: the one passed to Run.Means, or else Decide's for status.
func (x *exchange) decideEffect(run *Run, status int) Effect {
	if run.effect != 0 {
		return run.effect
	}
	effect := x.Decide(status)
	if x.keyless && effect == Final && isRejection(status) {
		return NoEffect // do not replay it: the user cannot choose a new key to try again
	}
	return effect
}

// isRejection reports whether status is a 4xx, except 408 and 499, which leave the outcome unknown.
func isRejection(status int) bool {
	return status >= http.StatusBadRequest && EffectOf(status) != Ambiguous
}

// Means sets the effect of the execution, regardless of the response status.
// Pass [Final] after committing, so that a subsequent 500 cannot lead to a
// second execution. Pass [NoEffect] if the handler fails before changing
// anything. The last call takes precedence. If r is nil, Means does nothing.
//
// A panic is always [Ambiguous]. Final is also treated as Ambiguous if the
// handler returns without writing a response, either after its context is
// canceled or behind Echo or Gin.
//
// With a transactional guard, Final commits the handler's writes whatever the status of its
// complete response. The other effects roll them back, and need a status of 400 or above.
func (r *Run) Means(e Effect) {
	if r != nil {
		r.effect = e
	}
}
