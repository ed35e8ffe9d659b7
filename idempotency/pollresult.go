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

// mayHaveVanished reports whether the awaited record in last may have expired or been lost, so that
// its duplicates must not execute. claim is the next poll's result, received at now.
//
// A missing or replaced record counts as freed by its owner after an execution without effect,
// unless nearly a retention has passed or, with a Store, the last poll failed.
func (g *Guard) mayHaveVanished(last pollResult, claim Claim, now clock.Instant) bool {
	before, after := last.claim.Record, claim.Record
	unfinished := claim.Outcome == InProgress || claim.Outcome == Takeover
	recreated := !after.StartedAt.Equal(before.StartedAt)
	unreconciled := g.windowed && after.Attempt != before.Attempt
	replaced := unfinished && (recreated || unreconciled)
	if claim.Outcome != Created && !replaced {
		return false
	}

	lifetime := g.config.Retention - leaseMargin(g.config.Retention)
	if g.txStore != nil { // a record is lost only together with its effects
		return now.Upper(last.sent) >= lifetime
	}
	sinceRenewal := g.config.Lease - last.claim.Left + now.Upper(last.sent)
	return last.pollFailed || sinceRenewal >= lifetime
}

// vanishedClaim returns the Undecided claim for duplicates whose awaited record may have been lost.
func vanishedClaim(last Claim) Claim {
	last.Outcome = Undecided
	last.Left = minRetryAfter
	last.Record.Reason = "the record expired or was lost while a duplicate waited"
	return last
}
