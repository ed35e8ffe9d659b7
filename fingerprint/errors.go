package fingerprint

import (
	"errors"
	"fmt"
)

var (
	// ErrTooLarge indicates that the input is longer than [Limits.Bytes]. The
	// input was not parsed.
	ErrTooLarge = errors.New("input too large")

	// ErrTooDeep indicates that objects and arrays are nested more deeply than
	// [Limits.Depth] allows.
	ErrTooDeep = errors.New("nested too deeply")

	// ErrSyntax indicates that the input is not valid JSON as defined by
	// RFC 8259.
	ErrSyntax = errors.New("invalid JSON")

	// ErrUnicode indicates that a string contains invalid UTF-8 or an unpaired
	// surrogate.
	ErrUnicode = errors.New("invalid Unicode")

	// ErrDuplicate indicates that an object has two members with the same name.
	// Such an object is ambiguous because parsers disagree on which value to
	// use.
	ErrDuplicate = errors.New("duplicate name")

	// ErrRange indicates that a number's exponent has more than 15 digits when
	// the number is written in normalized scientific notation.
	ErrRange = errors.New("exponent out of range")
)

// An InputError describes where and why JSON input was rejected. It quotes at
// most one character of the input, so it is safe to log and to show to the
// client.
type InputError struct {
	Offset int    // zero-based offset of the rejected byte
	Err    error  // the cause, one of this package's sentinel errors
	Want   string // description of the expected input
}

// Error returns the offset, the cause and the expected input. The message has
// no package prefix, so that it can be included in a response to the client.
func (e *InputError) Error() string {
	return fmt.Sprintf("offset %d: %v: %s", e.Offset, e.Err, e.Want)
}

// Unwrap returns the sentinel error e.Err.
func (e *InputError) Unwrap() error { return e.Err }
