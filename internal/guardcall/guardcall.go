// Package guardcall defines what this module's middleware can ask of one call of an idempotency.Guard.
package guardcall

import (
	"errors"
	"time"
)

// Options adjust one call of Guard.DoWith. Guard.Do passes the zero value.
type Options struct {
	// Wait is how long a duplicate waits for the running execution before it gets ErrInProgress.
	Wait time.Duration

	// Window, if positive, says that the key's Value is a digest of the request's content, and
	// how long identical requests are duplicates. The execution's key gets a random Value.
	Window time.Duration

	// NoRecord runs the operation in a transaction, without a check for duplicates. It requires a
	// transactional Guard, and no Window. The execution's key gets a random Value, and its context
	// keeps the caller's deadline.
	NoRecord bool

	// SharedDeadline says that the context's deadline also covers the operation, so that the call
	// gains nothing by starting just before it.
	SharedDeadline bool

	// Mark, if not nil, rewrites each response that the call stores, after its size was checked.
	Mark func(response []byte) []byte
}

// WindowPrefix starts the Key.Value of a record that was stored with a Window. A client cannot send
// it, because a key in an HTTP header is printable. It is part of the stored format, so its value
// must not change.
const WindowPrefix = "\x1fkeyless-"

// ErrReject is returned, unwrapped, by an operation whose result is a rejection. The Guard stores
// that result, and returns no error. A transactional Guard first undoes the operation's writes. Any
// other Guard does not let the result resolve an UNKNOWN record.
var ErrReject = errors.New("the request was rejected")
