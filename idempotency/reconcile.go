package idempotency

import "context"

// A Reconciler determines whether earlier attempts at an operation took effect by querying the
// source of truth, such as an orders table or a payment provider. A [Guard] calls it before
// executing an interrupted or failed operation again. The record r provides the key, the number of
// the new attempt, and the start time of the first. Clients choose their keys, so look for the
// effect by both r.Key.Principal and r.Key.Value, or one user can receive another's result. If the
// Guard serves several operations, match r.Key.Operation too.
//
// A Reconciler returns [Happened], [DidNotHappen] or, if in doubt, [CannotTell]. An error is
// treated as CannotTell. It runs under the new owner's lease, and ctx is canceled if that lease is
// lost or [Config.ExecTimeout] elapses. It may be called repeatedly and must not have side effects.
//
// # When DidNotHappen is safe
//
// An earlier attempt may still be in flight: its process may be paused, its
// transaction open, or its request queued. An order that is missing now could
// appear a moment later. Return DidNotHappen only if the resource itself
// rejects the duplicate write, by means of a unique key shared by both
// attempts, a fencing token, or completing the record in the same transaction
// (CompleteTx in package pgstore). Then, even if the verdict is wrong, the
// second attempt is at worst rejected and finds the result of the first. If the
// resource cannot reject the write, return CannotTell until none can be in flight.
//
// If executing the operation twice is harmless, use [RunAgain].
type Reconciler func(ctx context.Context, r Record) (Verdict, error)

// RunAgain is a [Reconciler] that lets a retry execute the operation again: at once after a
// failure, and when the lease expires after a crash. A completed operation is still replayed.
//
// Use it only for operations that are safe to repeat, even while the first
// attempt still runs, such as a call to a provider that deduplicates by a key
// of its own. A plain INSERT is not safe to repeat.
func RunAgain(context.Context, Record) (Verdict, error) { return DidNotHappen(), nil }

// A Verdict states whether earlier attempts at an operation took effect. The zero value means [CannotTell].
type Verdict struct {
	kind   verdictKind // happened, didNotHappen or cannotTell
	result Result      // the operation's result; set by Happened
	reason string      // why the outcome is unknown; set by CannotTell
}

type verdictKind uint8

const (
	cannotTell verdictKind = iota
	happened
	didNotHappen
)

// Happened returns a Verdict stating that the operation took effect with result
// r. The record becomes SUCCESS and r is replayed to retries.
func Happened(r Result) Verdict { return Verdict{kind: happened, result: r} }

// DidNotHappen returns a Verdict stating that no earlier attempt took effect
// and that none can take effect later. See [Reconciler] for when this is safe.
func DidNotHappen() Verdict { return Verdict{kind: didNotHappen} }

// CannotTell returns a Verdict stating that the outcome is unknown, with a human-readable reason.
// The record becomes UNKNOWN and can be reconciled again after [Config.UnknownRetry].
func CannotTell(reason string) Verdict { return Verdict{reason: reason} }

// String returns "happened", "did_not_happen" or "cannot_tell".
func (v Verdict) String() string {
	switch v.kind {
	case happened:
		return "happened"
	case didNotHappen:
		return "did_not_happen"
	}
	return "cannot_tell"
}

// reconcile returns the Reconciler's verdict on r, or CannotTell if there is no Reconciler.
func (c *Call) reconcile(ctx context.Context, r Record) Verdict {
	begun := c.Config.Clock.Now()
	v, err := CannotTell("no Reconciler is configured"), error(nil)
	if c.Config.Reconciler != nil {
		v, err = c.Config.Reconciler(ctx, r)
	}
	if err != nil {
		v = CannotTell(err.Error())
	}
	if v.kind == cannotTell && v.reason == "" {
		v.reason = "the Reconciler could not determine the outcome"
	}
	if hook := c.Config.Trace.Reconciled; hook != nil {
		hook(ReconcileEvent{
			Operation: r.Key.Operation, Key: r.Key.Digest(), Attempt: r.Attempt, Verdict: v.String(),
			Elapsed: c.Config.Clock.Now().Lower(begun), Err: err, NeedsOperator: c.Config.Reconciler == nil, Context: ctx,
		})
	}
	return v
}
