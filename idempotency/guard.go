package idempotency

import (
	"context"
	"errors"

	"github.com/quorumlock/quorumlock/fingerprint"
	"github.com/quorumlock/quorumlock/internal/guardcall"
	"github.com/quorumlock/quorumlock/internal/storecall"
)

// A Guard executes operations once per key and replays their results. Create one with
// [github.com/quorumlock/quorumlock/idempotency/pgstore.NewTxGuard] or [New].
//
// It is safe for concurrent use and does not need to be closed. Its goroutines outlive a method
// call only if a store call was canceled or timed out before the store replied, while it deletes
// expired records, or while a transactional Guard keeps locks after an unconfirmed commit or extends
// the record of a failed replay; see [Guard.Wait].
type Guard struct {
	driver  Driver       // claims keys and stores outcomes
	records recordGetter // the driver's records, for Lookup, Resolve and Sweep
	config  Config       // the settings, with defaults applied

	calls   storecall.Caller // makes store calls, and counts everything that Wait waits for
	rooms   waitRooms        // duplicates that are waiting for a running execution
	unknown unknownTracker   // unknown records of the latest sweep; used only with Trace.Swept
	expiry  expirySchedule   // when to delete expired records
}

// A Request describes an operation to be executed by [Guard.Do].
type Request struct {
	// Key identifies the operation. Retries must use the same key.
	Key Key

	// Fingerprint identifies the request's content, so that reuse of the key for a different
	// request can be detected. It must not be empty. See package [fingerprint].
	Fingerprint fingerprint.Print

	// Alternates lists this request's fingerprints under other scheme versions that stored records may use.
	Alternates []fingerprint.Print

	// RunDegraded allows the operation to execute even if the key cannot be
	// claimed because the store is unavailable. The Guard cannot prevent
	// duplicates in that case, so set it only if every side effect has other
	// protection, such as a unique constraint. A transactional Guard rejects it.
	RunDegraded bool
}

func (r Request) validate() error {
	if r.Fingerprint == "" {
		return errors.Join(r.Key.Validate(), invalidf("Request.Fingerprint is empty"))
	}
	return errors.Join(r.Key.Validate(), validateFingerprints(r.Fingerprint, r.Alternates))
}

// A Func performs an operation for [Guard.Do].
//
// Canceling the context passed to Do does not cancel ctx. Instead, ctx is
// canceled when the lease is lost or [Config.ExecTimeout] elapses, with a cause
// that wraps [ErrLeaseLost] or [context.DeadlineExceeded] respectively. The
// Func should then return promptly, because Do waits for it.
//
// The returned error determines what happens to the key:
//
//   - If it is nil, the result is stored and replayed to retries. Return
//     permanent rejections, such as "out of stock", as results too.
//   - If it is marked with [NoEffect], the key is freed and a retry executes
//     the operation again.
//   - After any other error or a panic, the outcome is unknown. The key is not
//     freed, and the next attempt calls the [Reconciler] first.
//
// With a transactional Guard, every error or panic rolls back and frees the key.
type Func func(ctx context.Context, ex *Execution) (Result, error)

// Info describes how [Guard.Do] handled a request.
type Info struct {
	// Outcome is the result of claiming the key. It is meaningless if the claim failed, as when Degraded is true.
	Outcome Outcome

	// Attempt is the record's attempt number. It starts at 1 and increases with
	// each takeover. It is zero if Degraded is true.
	Attempt int64

	// Ran reports whether this call executed the [Func].
	Ran bool

	// Replayed reports whether the result came from an earlier execution.
	Replayed bool

	// Degraded reports whether the Func was executed without a claim because
	// the store was unavailable. See [Request.RunDegraded].
	Degraded bool

	// Stored reports whether the store is up to date for retries: it has saved
	// the result, marked the outcome unknown, or freed the key. It is also true
	// for a duplicate, which has nothing to store.
	Stored bool

	// StoreErr is the error that prevented the store from being updated.
	// Retries may then find the key in progress until the lease expires, after
	// which the [Reconciler] is called.
	StoreErr error
}

// Do executes fn if r.Key is unused, and otherwise returns the stored result of the earlier
// execution. Among concurrent calls with the same key, across all processes that share the store,
// only one executes fn. The others do not wait for it.
//
// Do tries to store the outcome before returning, and returns fn's result and
// error even if that fails. [Info.Stored] reports whether it succeeded. If fn
// fails with [context.Canceled], the error also wraps its context's cause:
// [ErrLeaseLost], or [context.DeadlineExceeded] after [Config.ExecTimeout].
//
// Errors that do not come from fn wrap one of the following:
//
//   - [ErrInProgress], as an [*InProgressError]: another call is running.
//   - [ErrMismatch]: the key was used for a different request. This takes
//     precedence over the record's state.
//   - [ErrUnknown], as an [*UnknownError]: an earlier execution may have taken
//     effect.
//   - [ErrNotReplayable]: the operation completed but cannot be replayed. The
//     Result holds any partial response that was stored.
//   - [ErrStoreUnavailable]: the claim failed and fn was not called.
//   - [ErrInvalid]: r is invalid.
//   - The context's error: ctx was done before the store replied, and fn was
//     not called. Do returns within 200 ms of cancellation even if the store
//     hangs.
//
// Once the store has replied to the claim, canceling ctx has no effect.
// [Config.ExecTimeout] limits the Reconciler and fn together, and
// [Config.StoreTimeout] limits storing the outcome.
//
// If fn panics, Do marks the record UNKNOWN and lets the panic propagate.
//
// # Transactional guards
//
// A Guard from [github.com/quorumlock/quorumlock/idempotency/pgstore.NewTxGuard]
// runs fn in the transaction that holds the record. Its Do differs as follows:
//
//   - It returns nil only after the commit. It is safe to repeat the request
//     after any error.
//   - It rolls back and frees the key if fn fails, panics, exceeds ExecTimeout
//     or returns a response larger than MaxResponse.
//   - It also rolls back if a lease of pgstore.Hold ends before the commit, or
//     if fn misuses a lock. The error wraps the Locker's reason, or [ErrInvalid].
//   - If the commit may or may not have succeeded, the error wraps
//     [ErrUnknown] and [Info.Ran] is true. A retry finds out.
//   - If the commit needed a synchronous standby, a replay waits for it too. If
//     that fails, the error wraps [ErrStoreUnavailable] or the context's error,
//     although the earlier call may have taken effect.
//   - While a call is running, others with its key get [ErrInProgress], even if
//     their fingerprints differ.
//   - It returns [ErrInvalid] if it is called with the context of another
//     transactional execution that is still running.
func (g *Guard) Do(ctx context.Context, r Request, fn Func) (Result, Info, error) {
	return g.DoWith(ctx, r, guardcall.Options{}, fn)
}

// Wait blocks until the Guard has no executions or store calls in progress. It
// returns the context's error if ctx is done first.
//
// Call Wait during shutdown, before closing the store's connections. An
// execution can outlive its client, and a call that was canceled while the
// store was unresponsive cleans up in the background. Interrupting either can
// leave a key in progress until its lease expires. Wait also waits for the locks
// that pgstore.Hold keeps after an unconfirmed commit.
func (g *Guard) Wait(ctx context.Context) error { return g.calls.Wait(ctx) }
