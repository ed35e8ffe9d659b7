package idempotency

import (
	"time"

	"github.com/quorumlock/quorumlock/clock"
	"github.com/quorumlock/quorumlock/fingerprint"
)

// A pollResult is what a claim showed about the execution that duplicates wait for.
type pollResult struct {
	claim       Claim
	fingerprint fingerprint.Print // of the request that the claim answers
	sent        clock.Instant     // just before the claim was sent
	pollFailed  bool              // a later claim failed
}

// pause returns the time to leave between two claims.
func (s pollResult) pause() time.Duration {
	if s.pollFailed {
		return failedPollInterval
	}
	return pollInterval
}

// mayHaveVanished reports whether the record in last is gone, according to a claim that was
// answered at now, and may have expired or been lost. Only a record that its owner removed proves
// that the execution had no effect.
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

// vanishedClaim returns the answer for the duplicates of an execution whose record has vanished.
func vanishedClaim(last Claim) Claim {
	last.Outcome = Undecided
	last.Left = minRetryAfter
	last.Record.Reason = "the record expired or was lost while a duplicate waited"
	return last
}
