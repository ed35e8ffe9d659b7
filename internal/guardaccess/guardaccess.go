// Package guardaccess lets this module's packages use the parts of an idempotency.Guard that
// are not in its API.
package guardaccess

import "context"

// Internals has the methods in idempotency/access.go, which sets it. This package cannot name
// their types, so each user asserts the interface that it needs when it is initialized.
var Internals any

// StepExpire is the idempotency.CallEvent.Step of a call that deletes expired records.
const StepExpire = "expire"

// KeylessPrefix starts the Key.Value of the record of a request that has no key. A client cannot
// send it, because a key in an HTTP header is printable.
const KeylessPrefix = "\x1fkeyless-"

type noReconcilerKey struct{}

// WithoutReconciler marks the context of a trace event about an unknown outcome that the Guard
// cannot reconcile.
func WithoutReconciler(ctx context.Context) context.Context {
	return context.WithValue(ctx, noReconcilerKey{}, true)
}

// LacksReconciler reports whether ctx comes from WithoutReconciler. It accepts nil.
func LacksReconciler(ctx context.Context) bool {
	return ctx != nil && ctx.Value(noReconcilerKey{}) != nil
}
