package idempotency

import (
	"cmp"
	"context"
	"fmt"
	"time"
)

// A Trace is a set of hooks that a [Guard] calls for logging and metrics. Any hook may be nil.
// Hooks are called synchronously, possibly from several goroutines at once, and must return
// quickly. Events identify a key only by its operation name and digest.
//
// Each event carries the context of its call or execution, which gives access to request values and
// the parent span. The context may already be canceled, and hooks must not retain it. It is omitted
// when an event is printed, because its values may be sensitive.
type Trace struct {
	// Claimed is called once for each call to [Guard.Do] that contacts the
	// store, and once for each record that [Guard.Sweep] tries to claim.
	Claimed func(ClaimEvent)

	// Ran is called after a [Func] returns or panics.
	Ran func(RunEvent)

	// Reconciled is called after the [Reconciler] returns. If no Reconciler is
	// configured, it is called with the verdict "cannot_tell".
	Reconciled func(ReconcileEvent)

	// Lost is called when an execution's lease is lost or could not be renewed in time.
	Lost func(LostEvent)

	// Called is called once for each store call, after any retries.
	Called func(CallEvent)

	// Swept is called at the end of [Guard.Sweep], unless the records could not
	// be listed. Setting it makes each sweep list the store three times instead
	// of once, to count the records with an unknown outcome.
	Swept func(SweepEvent)
}

// A ClaimEvent describes the result of claiming a key.
type ClaimEvent struct {
	Operation string        // operation name from the key
	Key       string        // digest of the key
	Outcome   Outcome       // result of the claim; valid only if Err is nil
	Age       time.Duration // time since the key was first claimed
	Err       error         // why the claim failed, or nil

	// NeedsOperator reports that the record is UNKNOWN and the Guard has no Reconciler, so that
	// retries fail until [Guard.Resolve] is called.
	NeedsOperator bool

	// Context is the context of the call. Hooks must not retain it.
	Context context.Context `json:"-"`
}

// A RunEvent describes a finished execution.
type RunEvent struct {
	Operation string        // operation name from the key
	Key       string        // digest of the key
	Attempt   int64         // attempt number; zero if Degraded
	Takeover  bool          // whether the record was taken over from an earlier attempt
	Degraded  bool          // whether the Func ran without a claim, because the store was unavailable
	Elapsed   time.Duration // time spent in the Func
	Err       error         // the Func's error, or an error reporting that it panicked
	Stored    bool          // whether the outcome was saved in the store
	NoEffect  bool          // whether Err is marked with NoEffect; if also Stored, the key is free

	// Context carries the values of the call's context. Hooks must not retain it.
	Context context.Context `json:"-"`
}

// A ReconcileEvent describes the result of a call to the [Reconciler].
type ReconcileEvent struct {
	Operation string        // operation name from the key
	Key       string        // digest of the key
	Attempt   int64         // number of the attempt that took over the record
	Verdict   string        // "happened", "did_not_happen" or "cannot_tell"
	Elapsed   time.Duration // time spent in the Reconciler
	Err       error         // error returned by the Reconciler, or nil

	// NeedsOperator reports that the Guard has no Reconciler; see [ClaimEvent.NeedsOperator].
	NeedsOperator bool

	// Context is the context passed to the Reconciler. Hooks must not retain it.
	Context context.Context `json:"-"`
}

// A LostEvent describes the loss of an execution's lease.
type LostEvent struct {
	Operation string // operation name from the key
	Key       string // digest of the key
	Attempt   int64  // number of the attempt that lost its lease
	Err       error  // why the lease was lost

	// Context carries the values of the call's context. Hooks must not retain it.
	Context context.Context `json:"-"`
}

// A CallEvent describes a store call, including its retries. A transactional Guard waits for a
// connection and begins in the step "claim", commits in "complete" and rolls back in "abandon". Any
// Guard deletes expired records in "expire", which has no Operation.
type CallEvent struct {
	Operation string        // operation name from the key
	Step      string        // "claim", "renew", "complete", "unknown", "abandon", "get", "resolve" or "expire"
	Tries     int           // number of tries of the store call, including the first
	Elapsed   time.Duration // total duration of all tries of the store call
	Err       error         // error from the last try of the store call, or nil

	// Context is the context of the store call. Hooks must not retain it.
	Context context.Context `json:"-"`
}

// A SweepEvent describes a sweep and the unknown records that remain after it.
type SweepEvent struct {
	Report SweepReport // the result of Sweep

	// Unknown maps operation names to the number of records in the store that
	// are UNKNOWN, or were UNKNOWN and have been taken over by an attempt that
	// is still running. It includes records that the sweep did not process. An
	// operation has the count 0 only if its count in the Guard's previous event
	// was positive; other operations without such records are omitted.
	Unknown map[string]int

	// Context is the context of the call. Hooks must not retain it.
	Context context.Context `json:"-"`
}

// Join returns a Trace that calls the hooks of a and then those of b. Either may be nil.
func Join(a, b *Trace) *Trace {
	if a == nil || b == nil {
		return cmp.Or(a, b)
	}
	return &Trace{
		Claimed:    joinHooks(a.Claimed, b.Claimed),
		Ran:        joinHooks(a.Ran, b.Ran),
		Reconciled: joinHooks(a.Reconciled, b.Reconciled),
		Lost:       joinHooks(a.Lost, b.Lost),
		Called:     joinHooks(a.Called, b.Called),
		Swept:      joinHooks(a.Swept, b.Swept),
	}
}

func joinHooks[E any](a, b func(E)) func(E) {
	switch {
	case a == nil:
		return b
	case b == nil:
		return a
	}
	return func(e E) { a(e); b(e) }
}

// String formats the event, omitting its context.
func (e ClaimEvent) String() string {
	type plain ClaimEvent
	e.Context = nil
	return fmt.Sprintf("%+v", plain(e))
}

// String formats the event, omitting its context.
func (e RunEvent) String() string {
	type plain RunEvent
	e.Context = nil
	return fmt.Sprintf("%+v", plain(e))
}

// String formats the event, omitting its context.
func (e ReconcileEvent) String() string {
	type plain ReconcileEvent
	e.Context = nil
	return fmt.Sprintf("%+v", plain(e))
}

// String formats the event, omitting its context.
func (e LostEvent) String() string {
	type plain LostEvent
	e.Context = nil
	return fmt.Sprintf("%+v", plain(e))
}

// String formats the event, omitting its context.
func (e CallEvent) String() string {
	type plain CallEvent
	e.Context = nil
	return fmt.Sprintf("%+v", plain(e))
}

// String formats the event, omitting its context.
func (e SweepEvent) String() string {
	type plain SweepEvent
	e.Context = nil
	return fmt.Sprintf("%+v", plain(e))
}

// called reports a finished store call to the Called hook, if it is set.
func (t *Trace) called(ctx context.Context, operation, step string, tries int, elapsed time.Duration, err error) {
	if t.Called != nil {
		t.Called(CallEvent{Operation: operation, Step: step, Tries: tries, Elapsed: elapsed, Err: err, Context: ctx})
	}
}
