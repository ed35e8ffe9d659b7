package idempotency

import (
	"cmp"
	"fmt"
	"time"

	"github.com/quorumlock/quorumlock/fingerprint"
)

// An Execution describes one call of a [Func]. It is valid until the Func returns.
type Execution struct {
	// Key identifies the operation.
	Key Key

	// Attempt is the attempt number. It starts at 1 and increases with each
	// takeover. It is zero if Degraded is true.
	Attempt int64

	// Takeover reports whether this execution follows interrupted attempts
	// that, according to the [Reconciler], had no effect.
	Takeover bool

	// Degraded reports whether the execution started without a claim because
	// the store was unavailable. If so, the Func itself must prevent duplicate
	// effects. See [Request.RunDegraded].
	Degraded bool

	call        *Call             // the call that runs the execution
	record      Key               // key of the stored record; differs from Key if the record is windowed
	owner       Token             // proves ownership of the record to the store
	fingerprint fingerprint.Print // identifies the request's content
	startedAt   time.Time         // when the key was first claimed, by the store's clock; zero if Degraded
	reconciled  bool              // earlier attempts had no effect, or their window has ended
}

// Completion returns the request that stores r as the execution's result. It is
// for stores that can complete a record in the caller's transaction; see
// [github.com/quorumlock/quorumlock/idempotency/pgstore.Store.CompleteTx].
func (ex *Execution) Completion(r Result) CompleteRequest {
	return CompleteRequest{
		Key: ex.record, Owner: ex.owner, Response: ex.call.Encode(r),
		Retention: ex.call.Config.Retention, Fingerprint: ex.fingerprint,
		Attempt: max(ex.Attempt, 1), StartedAt: ex.startedAt,
	}
}

// encodeResult returns the stored form of r, or of a tombstone if r exceeds Config.MaxResponse.
func (c *Config) encodeResult(k Key, r Result, mark func([]byte) []byte) []byte {
	if len(r.Response) > c.MaxResponse {
		r = Result{Tombstone: true}
	}
	if mark != nil {
		r.Response = mark(r.Response)
	}
	return c.Seal.encodeResult(k, r)
}

// String returns the operation name, key digest and attempt number, for use in
// logs. It does not include the key itself.
func (ex *Execution) String() string {
	return fmt.Sprintf("%s %s attempt %d", ex.Key.Operation, cmp.Or(ex.record, ex.Key).Digest(), ex.Attempt)
}
