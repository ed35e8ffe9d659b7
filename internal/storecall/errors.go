package storecall

import (
	"context"
	"errors"
	"fmt"
)

// Package idempotency exports and documents these errors. They are defined here, because the
// functions below return and classify them.
var (
	ErrInProgress       = errors.New("idempotency: operation in progress")
	ErrMismatch         = errors.New("idempotency: key already used for a different request")
	ErrUnknown          = errors.New("idempotency: outcome of an earlier attempt is unknown")
	ErrNotReplayable    = errors.New("idempotency: operation completed but its response cannot be replayed")
	ErrLeaseLost        = errors.New("idempotency: lease lost")
	ErrStoreUnavailable = errors.New("idempotency: store unavailable")
	ErrNotFound         = errors.New("idempotency: record not found")
	ErrNotUnknown       = errors.New("idempotency: cannot resolve: no UNKNOWN record with this key and attempt number")
	ErrInvalid          = errors.New("idempotency: invalid argument")
)

// Invalidf returns a formatted error that wraps ErrInvalid.
func Invalidf(format string, args ...any) error {
	return fmt.Errorf("%w: "+format, append([]any{ErrInvalid}, args...)...)
}

// ContextError returns ctx's error, combined with ctx's cause if the two differ. A cause that matches a
// sentinel of this package comes from another call, such as an enclosing execution that lost its lease.
// It is included only as text, so that errors.Is does not attribute it to this call.
func ContextError(ctx context.Context) error {
	err, cause := ctx.Err(), context.Cause(ctx)
	for _, own := range []error{ErrInProgress, ErrMismatch, ErrUnknown, ErrNotReplayable, ErrLeaseLost, ErrStoreUnavailable, ErrNotFound, ErrNotUnknown, ErrInvalid} {
		if errors.Is(cause, own) {
			return fmt.Errorf("%w: %v", err, cause)
		}
	}
	if errors.Is(cause, err) {
		return cause
	}
	return fmt.Errorf("%w: %w", err, cause)
}

// Wrap returns err unchanged if it is nil or a reply from the store. Otherwise it adds
// the name of the call, and wraps the context's error if ctx is done, or else ErrStoreUnavailable.
func Wrap(ctx context.Context, name string, err error) error {
	switch {
	case err == nil || IsReply(err):
		return err
	case ctx.Err() != nil:
		return fmt.Errorf("idempotency: %s: %w: %w", name, ContextError(ctx), err)
	}
	return fmt.Errorf("%w: %s: %w", ErrStoreUnavailable, name, err)
}

// IsReply reports whether err is a reply from the store, as opposed to a failure to get one.
func IsReply(err error) bool {
	for _, reply := range []error{ErrLeaseLost, ErrNotFound, ErrNotUnknown, ErrInvalid} {
		if errors.Is(err, reply) {
			return true
		}
	}
	return false
}
