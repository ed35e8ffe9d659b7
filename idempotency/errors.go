package idempotency

import (
	"errors"
	"fmt"
	"strings"
	"time"
	"unicode/utf8"

	"github.com/quorumlock/quorumlock/internal/storecall"
)

var (
	// ErrInProgress indicates that another call with the same key is running.
	// It is wrapped in an [*InProgressError], which suggests when to retry.
	ErrInProgress = storecall.ErrInProgress

	// ErrMismatch indicates that the key was already used for a request with a
	// different fingerprint. This is a client error; retrying does not help.
	ErrMismatch = storecall.ErrMismatch

	// ErrUnknown indicates that an earlier attempt may or may not have taken
	// effect. It is wrapped in an [*UnknownError], which reports when a retry
	// can reconcile the operation again. A transactional Guard also returns it
	// if its own commit was not confirmed.
	ErrUnknown = storecall.ErrUnknown

	// ErrNotReplayable indicates that the operation completed but its response
	// cannot be returned again, because it was stored as a tombstone (see
	// [Result.Tombstone]) or cannot be decoded.
	ErrNotReplayable = storecall.ErrNotReplayable

	// ErrLeaseLost indicates that the caller no longer owns the record, because
	// the record was taken over, completed or deleted. An execution's context
	// is canceled with a cause that wraps ErrLeaseLost in those cases, and also
	// when the store is unreachable for so long that the lease may expire.
	ErrLeaseLost = storecall.ErrLeaseLost

	// ErrStoreUnavailable indicates that a store call failed or timed out. When [Guard.Do] fails
	// with it, that call did not execute the operation. In [Info.StoreErr], it can also mean that
	// the operation was executed but its outcome may not have been stored.
	ErrStoreUnavailable = storecall.ErrStoreUnavailable

	// ErrNotFound indicates that the store has no record for the key.
	ErrNotFound = storecall.ErrNotFound

	// ErrNotUnknown indicates that a record to resolve is missing, is not UNKNOWN, or has another attempt number.
	ErrNotUnknown = storecall.ErrNotUnknown

	// ErrInvalid indicates an invalid setting, key or argument. The wrapping
	// error names the value and the requirement. Nothing was stored.
	ErrInvalid = storecall.ErrInvalid
)

const (
	minRetryAfter = time.Second
	maxReason     = 200 // bytes
)

// errPanicked is the [RunEvent] error for a Func that panicked or called
// runtime.Goexit. Its text is also stored as the record's Reason.
var errPanicked = errors.New("the run panicked, or ended its goroutine")

func invalidf(format string, args ...any) error { return storecall.Invalidf(format, args...) }

// An InProgressError reports that another call with the same key is running. It
// wraps [ErrInProgress]. The record of a transactional Guard is invisible until
// it commits, so Age and StartedAt are then zero.
type InProgressError struct {
	// RetryAfter is the suggested delay before retrying. It is the smaller of Age and the time left
	// on the owner's lease, but never less than one second.
	RetryAfter time.Duration

	// Age is how long ago the key was first claimed.
	Age time.Duration

	// StartedAt is when the key was first claimed, on the store's clock.
	StartedAt time.Time

	// Attempt is the number of the running attempt, starting at 1.
	Attempt int64
}

// Error implements error.
func (e *InProgressError) Error() string {
	return fmt.Sprintf("%v: attempt %d, first claimed %v ago; retry in %v",
		ErrInProgress, e.Attempt, e.Age.Round(time.Millisecond), e.RetryAfter.Round(time.Millisecond))
}

// Unwrap returns [ErrInProgress].
func (e *InProgressError) Unwrap() error { return ErrInProgress }

// An UnknownError reports that an earlier attempt's outcome could not be determined. It wraps [ErrUnknown].
type UnknownError struct {
	// Reason explains why the outcome is unknown. It is for operators, and should not be sent to clients.
	Reason string

	// RetryAfter is the time until the operation can be reconciled again.
	RetryAfter time.Duration

	// Attempt is the number of the latest attempt, starting at 1.
	Attempt int64
}

// Error implements error.
func (e *UnknownError) Error() string {
	return fmt.Sprintf("%v: attempt %d: %s; retry in %v",
		ErrUnknown, e.Attempt, e.Reason, e.RetryAfter.Round(time.Millisecond))
}

// Unwrap returns [ErrUnknown].
func (e *UnknownError) Unwrap() error { return ErrUnknown }

// NoEffect wraps err to indicate that an execution failed without side effects.
// When a [Func] returns such an error, the key is freed and a retry executes
// the operation again. Any other error leaves the outcome unknown. Use NoEffect
// only if it is certain that nothing changed. NoEffect(nil) returns nil.
//
// The mark applies to one execution. If calls to [Guard.Do] are nested, the
// outer Func must call NoEffect again to free its own key.
func NoEffect(err error) error {
	if err == nil {
		return nil
	}
	return &markedError{err, true}
}

// A markedError says whether the execution that returned err had no effect. The outermost mark counts.
type markedError struct {
	err      error
	noEffect bool
}

func (e *markedError) Error() string { return e.err.Error() }
func (e *markedError) Unwrap() error { return e.err }

// maskNoEffect hides any [NoEffect] mark of an error that Do returns. If calls to Do are nested, the
// outer Func may return that error after an effect of its own, and the mark would wrongly free its key.
func maskNoEffect(err error) error {
	if hadNoEffect(err) {
		return &markedError{err, false}
	}
	return err
}

// hadNoEffect reports whether an execution's error has a [NoEffect] mark that maskNoEffect has not hidden.
func hadNoEffect(err error) bool {
	mark, ok := errors.AsType[*markedError](err)
	return ok && mark.noEffect
}

// sanitizeText returns reason as every store accepts it: valid UTF-8 without NUL, of at most maxReason bytes.
func sanitizeText(reason string) string {
	reason = strings.ReplaceAll(strings.ToValidUTF8(reason, "?"), "\x00", "?")
	if len(reason) <= maxReason {
		return reason
	}
	end := maxReason
	for !utf8.RuneStart(reason[end]) {
		end--
	}
	return reason[:end]
}
