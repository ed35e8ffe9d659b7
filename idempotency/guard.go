package idempotency

import (
	"context"
	"errors"
	"time"

	"github.com/quorumlock/quorumlock/fingerprint"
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
	store   Store        // nil if the Guard is transactional
	txStore txStore      // nil unless the Guard is transactional
	records recordGetter // whichever of store and txStore is set; used by Lookup and Resolve
	config  Config       // the settings, with defaults applied

	calls storecall.Caller // makes store calls, and counts everything that Wait waits for

	servesHTTP    bool          // this is httpguard's copy of a Guard, whose calls are HTTP requests
	duplicateWait time.Duration // how long a duplicate waits for the running execution
	windowed      bool          // this copy of a Guard serves requests without a key, as windowed records

	markResponse func([]byte) []byte // if not nil, adds httpguard's mark to each response that is stored

	*guardState
}

// guardState is the state that a Guard shares with the copies that httpguard makes with other settings.
type guardState struct {
	rooms   waitRooms      // duplicates that are waiting for a running execution
	unknown unknownTracker // unknown records of the latest sweep; used only with Trace.Swept
	expiry  expirySchedule // when to delete expired records
	turns   poolTurns      // limits the connections in use; used only with txStore
	standby standbyWaits   // replays that are waiting for a standby; used only with txStore
}

// New returns a Guard that keeps its records in s. It returns an error wrapping
// [ErrInvalid] if s is nil or c contains invalid settings.
//
// If s has a method like [github.com/quorumlock/quorumlock/idempotency/pgstore.Store.DeleteExpired],
// the Guard calls it in the background, about once a minute while it receives requests. A wrapper
// of such a store must keep that method. Only [Trace.Called] reports a failure.
//
// # Leases and reconciliation
//
// The record of each key moves through these states:
//
//	(none) ──claim──▶ IN_PROGRESS ──complete──▶ SUCCESS ──retention──▶ (none)
//	   ▲                 │   ▲
//	   ├────no effect────┤   │ claim after the lease or retry delay:
//	   │                 ▼   │ take over and reconcile first
//	   └──resolved─── UNKNOWN ───resolved───▶ SUCCESS
//
// The call that claimed a record is its owner. IN_PROGRESS is ambiguous: the owner may be running,
// may have crashed, or may have succeeded without storing its result. The owner therefore holds a
// lease, measured on the store's clock, and renews it while running. If the lease expires, one
// retry takes over the record and calls the [Reconciler], which checks the application's source of
// truth:
//
//   - If the operation took effect, its result is stored and replayed.
//   - If it did not, the operation is executed.
//   - If the outcome cannot be determined, the record becomes UNKNOWN. An
//     operator can list such records and resolve them with [Guard.Resolve].
//     If the interrupted execution succeeds after all, its result resolves the
//     record, provided that s implements [Resolver].
//
// A failed execution may already have taken effect, so an error frees the key
// only if it is marked with [NoEffect].
//
// # Limitations
//
// A store can lose records, for example through a restart or a failover to a
// lagging replica. The next retry then executes the operation again. If
// duplicates are unacceptable, also enforce a database constraint, such as a
// unique index on the user and idempotency key. The record and the operation's
// own writes are not committed atomically unless they share a PostgreSQL
// transaction; see
// [github.com/quorumlock/quorumlock/idempotency/pgstore.Store.CompleteTx].
//
// A lease does not prevent stale writes. An execution's context is canceled when its lease is lost,
// but that may be too late, and a paused process cannot observe the cancellation.
func New(s Store, c Config) (*Guard, error) {
	if s == nil {
		return nil, invalidf("store is nil")
	}
	c = c.withDefaults()
	if err := c.validate(); err != nil {
		return nil, err
	}
	return &Guard{store: s, records: s, config: c, calls: newCaller(c), guardState: newGuardState(s, c)}, nil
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
	if err := r.validate(); err != nil {
		return Result{}, Info{}, err
	}
	r.Key = g.recordKey(r.Key)
	if g.txStore != nil {
		return (&txCall{guard: g, request: r}).do(ctx, fn)
	}
	return (&leaseCall{guard: g, request: r}).do(ctx, fn)
}

// answerDuplicate returns the results of Do for a claim that did not make the caller the owner.
func (g *Guard) answerDuplicate(k Key, claim Claim) (Result, Info, error) {
	info := Info{Outcome: claim.Outcome, Attempt: claim.Record.Attempt, Stored: true}
	switch claim.Outcome {
	case Replay:
		result, err := g.config.Seal.decodeResult(k, claim.Record.Response)
		if err == nil && result.Tombstone {
			err = ErrNotReplayable
		}
		info.Replayed = err == nil
		return result, info, err
	case Mismatch:
		return Result{}, info, ErrMismatch
	case Undecided:
		return Result{}, info, &UnknownError{claim.Record.Reason, claim.Left, claim.Record.Attempt}
	}
	return Result{}, info, newInProgressError(claim)
}

// newInProgressError returns the error for a claim on a record leased by another owner.
func newInProgressError(c Claim) *InProgressError {
	return &InProgressError{
		RetryAfter: max(min(c.Age, c.Left), minRetryAfter),
		Age:        c.Age, StartedAt: c.Record.StartedAt, Attempt: c.Record.Attempt,
	}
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

// defaultRetry returns the policy for store calls whose outcome matters: 3 tries in StoreTimeout.
func (g *Guard) defaultRetry() storecall.Policy {
	return storecall.Policy{Tries: 3, Timeout: g.config.StoreTimeout}
}

// newGuardState returns the state of a Guard with the settings c, whose records are in s.
func newGuardState(s recordGetter, c Config) *guardState {
	return &guardState{expiry: newExpirySchedule(s, c.Retention)}
}

// newCaller returns the Caller of a Guard with the settings c.
func newCaller(c Config) storecall.Caller {
	return storecall.Caller{Tracker: new(storecall.Tracker), Clock: c.Clock, Grace: c.replyGrace(), Trace: c.Trace.called}
}
