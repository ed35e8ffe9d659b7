package idempotency

import (
	"context"
	"iter"
	"strings"
	"time"
	"unicode/utf8"

	"github.com/quorumlock/quorumlock/fingerprint"
)

// A Store persists idempotency records. Each method acts atomically on one
// record and measures time on the store's clock, never the caller's.
// Implementations must be safe for concurrent use.
//
// Every call must be safe to repeat with the same arguments after a lost reply. The repeated call
// preserves the effect of the first and reports the same outcome, except that Complete returns
// [AlreadyStored]. A call whose context is done before it is sent must change nothing. A call that
// fails later may or may not have been applied.
//
// A record that has reached its ExpiresAt time must be treated as missing.
// Package storetest verifies these requirements.
type Store interface {
	// Claim tries to make r.Owner the owner of the record for r.Key, creating
	// the record if necessary. See [Outcome] for the possible results. If the
	// record's fingerprint is neither r.Fingerprint nor one of r.Alternates,
	// the outcome is [Mismatch] regardless of its state. Among concurrent
	// claims, only one gets [Created] or [Takeover].
	//
	// A takeover preserves Fingerprint and StartedAt, and retains the record
	// for at least r.Retention. A repeated claim by the current owner returns
	// the original outcome and restarts the lease.
	Claim(ctx context.Context, r ClaimRequest) (Claim, error)

	// Renew sets the lease to expire r.Lease from now and retains the record
	// for at least r.Retention from now. It returns [ErrLeaseLost] unless the
	// record is IN_PROGRESS and owned by r.Owner.
	Renew(ctx context.Context, r RenewRequest) error

	// Complete stores r.Response, marks the record SUCCESS, and retains it for
	// at least r.Retention from now. No call shortens a record's retention.
	//
	// Complete succeeds even after the lease has expired, provided that the
	// record has not been taken over. If the record has a different owner,
	// Complete changes nothing and returns [ErrLeaseLost]. If the record is
	// missing, Complete recreates it, because the operation has taken effect.
	Complete(ctx context.Context, r CompleteRequest) (Completion, error)

	// MarkUnknown marks the record UNKNOWN, allows a takeover after r.Pause, and retains the record
	// for at least r.Retention from now. It returns [ErrLeaseLost] if the record is missing, is
	// SUCCESS, or has a different owner.
	MarkUnknown(ctx context.Context, r UnknownRequest) error

	// Abandon releases a record whose current attempt had no effect. It deletes the record if
	// r.Owner created it or r.Reconciled is true. Otherwise an earlier attempt may have taken
	// effect, so the record becomes UNKNOWN and can be taken over immediately.
	//
	// Abandon returns [ErrLeaseLost] if the record is SUCCESS or has a
	// different owner. It does nothing and returns nil if the record is missing
	// or r.Owner has already left it UNKNOWN.
	Abandon(ctx context.Context, r AbandonRequest) error

	// Get returns the record for k, or [ErrNotFound] if there is none.
	Get(ctx context.Context, k Key) (Record, error)
}

// Lister is an optional interface for a [Store] that can enumerate its records. It is used by admin
// tools and [Guard.Sweep]. Listing may scan the whole store.
type Lister interface {
	// List returns an iterator over the records that match f, in no particular order. Records
	// written during iteration may be skipped or yielded twice. Iteration stops after an error.
	List(ctx context.Context, f Filter) iter.Seq2[Record, error]
}

// A Filter selects records for [Lister.List]. The zero value matches all records.
type Filter struct {
	// State selects records in the given state. If zero, all states match.
	State State

	// Due selects only records that are eligible for takeover: those that are
	// not SUCCESS and whose lease or retry delay has elapsed.
	Due bool
}

// Resolver is an optional interface for a [Store] that can resolve UNKNOWN records. It is used by
// [Guard.Resolve], and by [Guard.Do] if an execution succeeds after a retry has made its record UNKNOWN.
type Resolver interface {
	// Resolve marks an UNKNOWN record SUCCESS with r.Response if r.Happened is true, and deletes it
	// otherwise. The previous owner loses ownership. Unless the record is UNKNOWN and its attempt
	// number is r.Attempt, Resolve changes nothing and returns [ErrNotUnknown]. The store of a
	// transactional Guard also treats an IN_PROGRESS record as UNKNOWN if its lease has expired.
	Resolve(ctx context.Context, r Resolution) error
}

// A ClaimRequest holds the arguments to [Store.Claim], which tries to make the caller the owner of a record.
type ClaimRequest struct {
	Key         Key               // key to claim
	Fingerprint fingerprint.Print // fingerprint of the request's content

	// Alternates lists this request's fingerprints under other scheme versions that stored records may use.
	Alternates []fingerprint.Print

	Owner     Token         // token that identifies the caller
	Lease     time.Duration // how long ownership lasts without renewal
	Retention time.Duration // minimum time to keep the record, from now
	Holder    string        // human-readable name of the caller
}

// Validate returns an error wrapping [ErrInvalid] if a required field is missing or invalid. A
// [Store] must call it before claiming. Otherwise a request with a zero Lease would create a record
// whose lease appears to have expired.
func (r ClaimRequest) Validate() error {
	if err := r.Key.Validate(); err != nil {
		return err
	}
	switch {
	case r.Fingerprint == "":
		return invalidf("ClaimRequest.Fingerprint is empty")
	case r.Owner == "":
		return invalidf("ClaimRequest.Owner is empty")
	case r.Lease < time.Millisecond:
		return invalidf("ClaimRequest.Lease is %v: want at least 1ms", r.Lease)
	case r.Retention < r.Lease:
		return invalidf("ClaimRequest.Retention is %v: want at least Lease (%v)", r.Retention, r.Lease)
	}
	return validateFingerprints(r.Fingerprint, r.Alternates)
}

// validateFingerprints returns an error unless every store accepts all the fingerprints. If the
// store rejected one instead, its error would be mistaken for an outage.
func validateFingerprints(current fingerprint.Print, alternates []fingerprint.Print) error {
	if err := validateFingerprint(current); err != nil {
		return err
	}
	for _, p := range alternates {
		if err := validateFingerprint(p); err != nil {
			return err
		}
	}
	return nil
}

// validateFingerprint returns an error unless p is valid UTF-8 without NUL, which every store accepts.
func validateFingerprint(p fingerprint.Print) error {
	if !utf8.ValidString(string(p)) || strings.Contains(string(p), "\x00") {
		return invalidf("malformed fingerprint %q: want UTF-8 without NUL, such as hexadecimal digits", string(p))
	}
	return nil
}

// A Claim is the result of [Store.Claim].
type Claim struct {
	// Outcome indicates whether the caller now owns the record and, if not, why.
	Outcome Outcome

	// Record is the record after the claim. For [Takeover], its State field
	// holds the previous state. For [Mismatch], Record may be empty.
	Record Record

	// Age is how long ago the record was first claimed.
	Age time.Duration

	// Left is the time remaining on the lease or, for an UNKNOWN record, on the retry delay. For
	// [Created] and [Takeover], it refers to the caller's new lease.
	Left time.Duration
}

func (c Claim) grantsOwnership() bool { return c.Outcome == Created || c.Outcome == Takeover }

// A RenewRequest holds the arguments to [Store.Renew], which extends the owner's lease on a record.
type RenewRequest struct {
	Key       Key           // key of the record whose lease is extended
	Owner     Token         // token used to claim the record
	Lease     time.Duration // new lease duration, from now
	Retention time.Duration // minimum time to keep the record, from now
}

// A CompleteRequest holds the arguments to [Store.Complete], which stores an operation's result.
type CompleteRequest struct {
	Key         Key               // key of the record that receives the result
	Owner       Token             // token used to claim the record
	Response    []byte            // encoded result to store
	Retention   time.Duration     // minimum time to keep the record, from now
	Fingerprint fingerprint.Print // fingerprint of the claim; used only to recreate a missing record
	Attempt     int64             // attempt number of the claim; used only to recreate a missing record
	StartedAt   time.Time         // start time of the claim, or zero for now; used only to recreate a missing record
}

// A Completion describes the effect of a successful [Store.Complete].
type Completion uint8

const (
	// Stored means that the response was saved in the existing record.
	Stored Completion = iota + 1

	// Restored means that the record was missing and has been recreated with the response.
	Restored

	// AlreadyStored means that the same owner had already completed the record. The earlier response is kept.
	AlreadyStored
)

// An UnknownRequest holds the arguments to [Store.MarkUnknown], for an attempt that may have taken effect.
type UnknownRequest struct {
	Key       Key           // key of the record that Store.MarkUnknown marks UNKNOWN
	Owner     Token         // token used to claim the record that is marked UNKNOWN
	Reason    string        // human-readable reason why the outcome is unknown
	Pause     time.Duration // retry delay: time until the record can be taken over
	Retention time.Duration // minimum time to keep the record, from now
}

// An AbandonRequest holds the arguments to [Store.Abandon], by which an owner gives up its record after
// an attempt without effect. The record is deleted, or becomes UNKNOWN if an earlier attempt is in doubt.
type AbandonRequest struct {
	Key        Key   // key of the record that its owner gives up after an attempt without effect
	Owner      Token // token used to claim the record
	Reconciled bool  // whether earlier attempts are also known to have had no effect
}

// A Resolution is a verdict on an UNKNOWN record, passed to [Resolver.Resolve].
type Resolution struct {
	Key       Key           // key of the UNKNOWN record to resolve
	Attempt   int64         // attempt number that the record must still have
	Happened  bool          // whether the operation took effect
	Response  []byte        // encoded result to store, if Happened
	Retention time.Duration // minimum time to keep the record from now, if Happened
}
