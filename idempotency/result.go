package idempotency

import (
	"bytes"
	"fmt"
)

// A Result is the result of a completed operation, which is replayed to
// retries. A permanent rejection, such as "out of stock", is also a Result.
type Result struct {
	// Response is the data to replay, in a format chosen by the caller.
	Response []byte

	// Tombstone marks an operation as completed without storing its full response, for example
	// because the response is too large or secret. A retry is not executed; it receives
	// [ErrNotReplayable] along with any data in Response.
	Tombstone bool
}

// The first byte of an encoded Result identifies its format. The values are
// letters so that a text response remains readable in the store.
const (
	replayable = 'r'
	tombstone  = 't'
	sealed     = 's'
)

// encode returns the unencrypted stored form of r: a format byte, followed by r.Response.
func (r Result) encode() []byte {
	form := byte(replayable)
	if r.Tombstone {
		form = tombstone
	}
	return append([]byte{form}, r.Response...)
}

func decodeResult(b []byte) (Result, error) {
	if len(b) > 0 && (b[0] == replayable || b[0] == tombstone) {
		return Result{Response: bytes.Clone(b[1:]), Tombstone: b[0] == tombstone}, nil
	}
	return Result{}, fmt.Errorf("%w: stored response has an unknown format", ErrNotReplayable)
}
