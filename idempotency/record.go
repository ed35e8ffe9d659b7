package idempotency

import (
	"fmt"
	"strings"
	"time"

	"github.com/quorumlock/quorumlock/fingerprint"
	"github.com/quorumlock/quorumlock/internal/guardcall"
)

// A State is the status of an operation, as stored in its [Record].
type State uint8

const (
	// StateInProgress means that the operation is executing, or that its owner
	// stopped without storing an outcome.
	StateInProgress State = iota + 1

	// StateSuccess means that the operation completed and the record holds its result.
	StateSuccess

	// StateUnknown means that the operation was attempted and may or may not have taken effect.
	StateUnknown
)

// String returns "IN_PROGRESS", "SUCCESS" or "UNKNOWN".
func (s State) String() string {
	switch s {
	case StateInProgress:
		return "IN_PROGRESS"
	case StateSuccess:
		return "SUCCESS"
	case StateUnknown:
		return "UNKNOWN"
	}
	return fmt.Sprintf("State(%d)", s)
}

// An Outcome is the result of trying to claim a key with [Store.Claim].
type Outcome uint8

const (
	// Created means that the key was unused. The caller owns the new record and should execute the operation.
	Created Outcome = iota

	// InProgress means that another owner holds an unexpired lease on the record.
	InProgress

	// Replay means that the operation already completed and the record holds its response.
	Replay

	// Mismatch means that the key was used for a request with a different fingerprint.
	Mismatch

	// Takeover means that the caller now owns an unfinished record whose lease
	// or retry delay had elapsed. The caller must reconcile the earlier
	// attempts before executing the operation.
	Takeover

	// Undecided means that the record is UNKNOWN and the delay before the next reconciliation has not elapsed.
	Undecided
)

// String returns the outcome's name, such as "CREATED".
func (o Outcome) String() string {
	names := [...]string{"CREATED", "IN_PROGRESS", "REPLAY", "FINGERPRINT_MISMATCH", "TAKEOVER", "UNKNOWN"}
	if int(o) < len(names) {
		return names[o]
	}
	return fmt.Sprintf("Outcome(%d)", o)
}

// A Record is the stored state of an operation. Its times come from the store's clock.
type Record struct {
	// Key identifies the operation.
	Key Key

	// Fingerprint is the fingerprint of the first request. It never changes.
	Fingerprint fingerprint.Print

	// State is the record's current state. In a [Claim] with outcome
	// [Takeover], it is the state before the takeover.
	State State

	// Attempt is the attempt number. It starts at 1 and increases with each takeover.
	Attempt int64

	// Holder is the human-readable name of the latest owner; see [Config.Holder].
	Holder string

	// Reason is a human-readable explanation of why the record became UNKNOWN. A takeover preserves it.
	Reason string

	// StartedAt is when the key was first claimed.
	StartedAt time.Time

	// LeaseUntil is the earliest time at which the record can be taken over:
	// the end of the owner's lease or, for an UNKNOWN record, of the retry
	// delay. It is zero for a SUCCESS record.
	LeaseUntil time.Time

	// ExpiresAt is when the record's retention period ends.
	ExpiresAt time.Time

	// Response is the encoded [Result], encrypted if [Config.Seal] is set. Use
	// [Guard.Lookup] to decode it.
	Response []byte
}

// isWindowed reports whether r is identified by its request's content.
func (r Record) isWindowed() bool { return strings.HasPrefix(r.Key.Value, guardcall.WindowPrefix) }
