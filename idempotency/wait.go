package idempotency

import (
	"context"
	"time"

	"github.com/quorumlock/quorumlock/clock"
)

const (
	// pollInterval separates the claims of a waitRoom. A claim may need a second call to end it,
	// so a room makes at most 40 store calls a second.
	pollInterval = 50 * time.Millisecond

	// failedPollInterval follows a claim that failed, which takes up to four calls.
	failedPollInterval = 4 * pollInterval

	// claimGrace is how long a claim may continue after its caller has given up. A canceled claim
	// can reach the store after the call that abandons it, and then blocks the key. Browsers
	// cancel the first request of every double click.
	claimGrace = 250 * time.Millisecond
)

// withWait returns a view of g whose duplicates wait up to d for the running execution.
func (g *Guard) withWait(d time.Duration) *Guard {
	view := *g
	view.wait = d
	return &view
}

// claimOrWait claims the key of r. If another execution is running, it waits up to g.wait for a
// different outcome. It returns an error only if it has not seen such an execution, so a known
// duplicate never runs degraded.
func (g *Guard) claimOrWait(ctx context.Context, r Request, c claimer) (Claim, error) {
	if g.wait == 0 {
		if g.keyless {
			return claimWithGrace(ctx, c)
		}
		return c.claim(ctx)
	}
	arrived := g.config.Clock.Now()
	id := roomID{r.Key, r.Fingerprint}
	room := g.rooms.joinRecent(id, arrived)
	if room == nil {
		claim, err := claimWithGrace(ctx, c)
		if err != nil || claim.Outcome != InProgress {
			return claim, err
		}
		room = g.rooms.join(id, sighting{claim: claim, sent: arrived})
	}
	defer g.rooms.leave(room)

	waiting, cancel := context.WithTimeout(ctx, g.wait-g.config.Clock.Now().Lower(arrived))
	defer cancel()
	select {
	case room.turn <- struct{}{}:
		defer func() { <-room.turn }()
		return g.poll(ctx, waiting, room, c), nil
	case <-room.settled:
	case <-waiting.Done():
	}
	return room.latest().claim, nil
}

// poll claims the key on behalf of room until the caller owns it, the room is settled or waiting is
// done. The caller must hold room.turn.
func (g *Guard) poll(ctx, waiting context.Context, room *waitRoom, c claimer) Claim {
	for {
		last := room.latest()
		if last.claim.Outcome != InProgress {
			return last.claim
		}
		pause := last.pause() - g.config.Clock.Now().Lower(room.polled)
		if clock.Sleep(waiting, g.config.Clock, pause) != nil {
			return last.claim
		}
		sent := g.config.Clock.Now()
		claim, err := claimWithGrace(waiting, c)
		room.polled = g.config.Clock.Now()
		if err != nil {
			c.release(waiting)
			last.interrupted = true
			g.rooms.publish(room, last)
			continue
		}

		owner := claim.grantsOwnership()
		vanished := g.mayHaveVanished(last, claim, room.polled)
		next := sighting{claim: claim, sent: sent}
		switch {
		case vanished:
			next.claim = vanishedClaim(last.claim)
		case owner:
			next.claim.Outcome = InProgress // the others now wait for this call
		}
		g.rooms.publish(room, next)
		if !owner {
			continue
		}
		if !vanished && ctx.Err() == nil {
			return claim
		}
		c.release(ctx)
	}
}

// claimWithGrace calls c.claim with a context that ends claimGrace after ctx.
func claimWithGrace(ctx context.Context, c claimer) (Claim, error) {
	graced, cancel := context.WithCancel(context.WithoutCancel(ctx))
	defer cancel()
	stop := context.AfterFunc(ctx, func() { time.AfterFunc(claimGrace, cancel) })
	defer stop()
	return c.claim(graced)
}

// A sighting is what a claim showed about the execution that duplicates wait for.
type sighting struct {
	claim       Claim
	sent        clock.Instant // just before the claim was sent
	interrupted bool          // a later claim failed
}

// pause returns the time to leave between two claims.
func (s sighting) pause() time.Duration {
	if s.interrupted {
		return failedPollInterval
	}
	return pollInterval
}

// mayHaveVanished reports whether the record in last is gone, according to a claim that was
// answered at now, and may have expired or been lost. Only a record that its owner removed proves
// that the execution had no effect.
func (g *Guard) mayHaveVanished(last sighting, claim Claim, now clock.Instant) bool {
	before, after := last.claim.Record, claim.Record
	unfinished := claim.Outcome == InProgress || claim.Outcome == Takeover
	recreated := !after.StartedAt.Equal(before.StartedAt)
	unreconciled := g.keyless && after.Attempt != before.Attempt
	replaced := unfinished && (recreated || unreconciled)
	if claim.Outcome != Created && !replaced {
		return false
	}

	lifetime := g.config.Retention - leaseMargin(g.config.Retention)
	if g.txStore != nil { // a record is lost only together with its effects
		return now.Upper(last.sent) >= lifetime
	}
	sinceRenewal := g.config.Lease - last.claim.Left + now.Upper(last.sent)
	return last.interrupted || sinceRenewal >= lifetime
}

// vanishedClaim returns the answer for the duplicates of an execution whose record has vanished.
func vanishedClaim(last Claim) Claim {
	last.Outcome = Undecided
	last.Left = minRetryAfter
	last.Record.Reason = "the record expired or was lost while a duplicate waited"
	return last
}
