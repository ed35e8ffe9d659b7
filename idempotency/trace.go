package idempotency

import (
	"cmp"
	"context"
	"fmt"
	"time"
)

// Trace has hooks that a Guard calls as things happen, for logs and metrics. A
// nil hook is not called. Hooks are called from the goroutine concerned, may run
// concurrently and must return quickly, since the guard waits for them. None of
// them is given a key, only its operation and its digest.
//
// An event has the context of its call or run, which is where a log finds the request
// and a tracer the span above. The context may have ended. A hook must not keep it, and
// printing an event leaves it out: its values are for no log.
type Trace struct {
	// Claimed is called once per Do that asked the store, and per record that Sweep
	// claims.
	Claimed func(ClaimEvent)

	// Ran is called when what was to be run once has ended.
	Ran func(RunEvent)

	// Reconciled is called when the Reconciler has answered, or there is none to ask.
	Reconciled func(ReconcileEvent)

	// Lost is called when a run's lease is lost, or must be taken to be.
	Lost func(LostEvent)

	// Called is called for every step in the store, when its last try has ended.
	Called func(CallEvent)
}

// ClaimEvent is the answer to a claim.
type ClaimEvent struct {
	Operation, Key string        // Key is the digest
	Outcome        Outcome       // means nothing if Err is not nil
	Age            time.Duration // since the key was first claimed
	Err            error         // why there is no answer

	Context context.Context `json:"-"`
}

// RunEvent is the end of a run.
type RunEvent struct {
	Operation, Key     string
	Attempt            int64 // 0 if Degraded
	Takeover, Degraded bool
	Elapsed            time.Duration
	Err                error // what it returned, or that it panicked
	Stored             bool  // its outcome is in the store
	NoEffect           bool  // Err says so: the key is free again, if that is Stored

	Context context.Context `json:"-"`
}

// ReconcileEvent is an answer of the Reconciler.
type ReconcileEvent struct {
	Operation, Key string
	Attempt        int64
	Verdict        string // happened, did_not_happen or cannot_tell
	Elapsed        time.Duration
	Err            error

	Context context.Context `json:"-"`
}

// LostEvent is the loss of a lease.
type LostEvent struct {
	Operation, Key string
	Attempt        int64
	Err            error // why

	Context context.Context `json:"-"`
}

// CallEvent is a step in the store.
type CallEvent struct {
	Operation string
	Step      string // claim, renew, complete, unknown, abandon, get, resolve
	Tries     int
	Elapsed   time.Duration
	Err       error

	Context context.Context `json:"-"`
}

// Join returns a Trace that calls the hooks of a and then those of b. Either may be
// nil.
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

// String is the event without its context.
func (e ClaimEvent) String() string {
	type plain ClaimEvent
	e.Context = nil
	return fmt.Sprintf("%+v", plain(e))
}

// String is the event without its context.
func (e RunEvent) String() string {
	type plain RunEvent
	e.Context = nil
	return fmt.Sprintf("%+v", plain(e))
}

// String is the event without its context.
func (e ReconcileEvent) String() string {
	type plain ReconcileEvent
	e.Context = nil
	return fmt.Sprintf("%+v", plain(e))
}

// String is the event without its context.
func (e LostEvent) String() string {
	type plain LostEvent
	e.Context = nil
	return fmt.Sprintf("%+v", plain(e))
}

// String is the event without its context.
func (e CallEvent) String() string {
	type plain CallEvent
	e.Context = nil
	return fmt.Sprintf("%+v", plain(e))
}

func (t *Trace) claimed(ctx context.Context, k Key, c Claim, err error) {
	if t.Claimed != nil {
		t.Claimed(ClaimEvent{Operation: k.Operation, Key: k.Digest(), Outcome: c.Outcome, Age: c.Age, Err: err, Context: ctx})
	}
}

func (t *Trace) ran(ctx context.Context, ex *Execution, elapsed time.Duration, stored bool, err error) {
	if t.Ran != nil {
		t.Ran(RunEvent{
			Operation: ex.Key.Operation, Key: ex.Key.Digest(), Attempt: ex.Attempt,
			Takeover: ex.Takeover, Degraded: ex.Degraded, Elapsed: elapsed, Err: err, Stored: stored, NoEffect: hadNoEffect(err),
			Context: ctx,
		})
	}
}

func (t *Trace) reconciled(ctx context.Context, r Record, v Verdict, elapsed time.Duration, err error) {
	if t.Reconciled != nil {
		t.Reconciled(ReconcileEvent{
			Operation: r.Key.Operation, Key: r.Key.Digest(), Attempt: r.Attempt,
			Verdict: v.String(), Elapsed: elapsed, Err: err, Context: ctx,
		})
	}
}

func (t *Trace) lost(ctx context.Context, ex *Execution, err error) {
	if t.Lost != nil {
		t.Lost(LostEvent{Operation: ex.Key.Operation, Key: ex.Key.Digest(), Attempt: ex.Attempt, Err: err, Context: ctx})
	}
}

func (t *Trace) called(ctx context.Context, operation, step string, tries int, elapsed time.Duration, err error) {
	if t.Called != nil {
		t.Called(CallEvent{Operation: operation, Step: step, Tries: tries, Elapsed: elapsed, Err: err, Context: ctx})
	}
}
