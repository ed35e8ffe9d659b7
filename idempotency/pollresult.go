package idempotency

import (
	"time"

	"github.com/quorumlock/quorumlock/clock"
	"github.com/quorumlock/quorumlock/fingerprint"
)

// A pollResult is what one claim showed about the execution that duplicates are waiting for.
type pollResult struct {
	claim       Claim             // the store's reply to the latest successful poll
	fingerprint fingerprint.Print // of the request that made the claim
	sent        clock.Instant     // just before the claim was sent
	pollFailed  bool              // the latest poll failed, so claim comes from an earlier one
}

// pause returns the time to wait before the next poll, which is longer after a failure.
func (s pollResult) pause() time.Duration {
	if s.pollFailed {
		return failedPollInterval
	}
	return pollInterval
}

// mayHaveVanished reports whether the record that duplicates are waiting for may have expired or been
// lost, so that they must not execute. last is the previous poll, and claim the new one, received at now.
//
// If the record is missing or replaced, its owner has normally freed it after an execution without
// effect. That is assumed only while the session is certain that the store would have kept it.
func (c *Call) mayHaveVanished(last pollResult, claim Claim, now clock.Instant) bool {
	before, after := last.claim.Record, claim.Record
	unfinished := claim.Outcome == InProgress || claim.Outcome == Takeover
	recreated := !after.StartedAt.Equal(before.StartedAt)
	unreconciled := c.Window > 0 && after.Attempt != before.Attempt
	replaced := unfinished && (recreated || unreconciled)
	if claim.Outcome != Created && !replaced {
		return false
	}
	retained := c.session.Retained(last.claim, last.pollFailed)
	return now.Upper(last.sent) >= retained-leaseMargin(c.Config.Retention)
}

// vanishedClaim turns last, the latest poll of a record that may since have been lost, into a claim
// that gives the waiting duplicates an [UnknownError] instead of letting them execute.
func vanishedClaim(last Claim) Claim {
	last.Outcome = Undecided
	last.Left = minRetryAfter
	last.Record.Reason = "the record expired or was lost while a duplicate waited"
	return last
}
