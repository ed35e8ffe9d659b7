package idempotency

import (
	"context"
	"time"

	"github.com/quorumlock/quorumlock/clock"
)

const (
	// pollInterval is the pause between the claims with which a waitRoom polls. Ending a claim may
	// take a second store call, so a room makes at most 40 calls a second.
	pollInterval = 50 * time.Millisecond

	// failedPollInterval is the pause after a failed claim, which takes up to four store calls.
	failedPollInterval = 4 * pollInterval

	// burstTimeout is how long a new call waits for an identical call's claim to return.
	burstTimeout = 250 * time.Millisecond

	// claimGrace is how long a claim may continue after its caller has given up. A canceled claim
	// can reach the store after the call that abandons it, and then blocks the key. Browsers
	// cancel the first request of every double click.
	claimGrace = 250 * time.Millisecond
)

// withWait returns a copy of g for HTTP, whose duplicates wait up to d for the running execution.
func (g *Guard) withWait(d time.Duration) *Guard {
	view := *g
	view.servesHTTP = true
	view.duplicateWait = d
	return &view
}

// claimOrJoin claims the key and returns the result with a nil room, unless another execution is running.
// In that case the caller joins the duplicates that wait for that execution, and gets their room.
func (g *Guard) claimOrJoin(ctx context.Context, id roomID, r Request, c claimer) (*waitRoom, Claim, error) {
	// Let identical calls claim first, so that a burst sends only two claims: one starts the
	// execution, and the next opens the room.
	for range 2 {
		earlierClaimDone := g.rooms.startClaim(id)
		if earlierClaimDone == nil {
			defer g.rooms.endClaim(id)
			break
		}
		burstCtx, cancel := context.WithTimeout(ctx, burstTimeout)
		select {
		case <-earlierClaimDone:
		case <-burstCtx.Done():
		}
		cancel()
	}
	if room := g.rooms.joinOpen(id); room != nil {
		return room, Claim{}, nil
	}
	sent := g.config.Clock.Now()
	claim, err := claimWithGrace(ctx, c)
	if err != nil || claim.Outcome != InProgress {
		return nil, claim, err
	}
	return g.rooms.join(id, pollResult{claim: claim, fingerprint: r.Fingerprint, sent: sent}), Claim{}, nil
}

// waitInRoom waits until the caller owns the key, a poll finds no execution in progress, or waiting
// is done. It then leaves room, and returns the latest poll result.
func (g *Guard) waitInRoom(ctx, waiting context.Context, room *waitRoom, r Request, c claimer) pollResult {
	defer g.rooms.leave(room)
	select {
	case room.pollLock <- struct{}{}:
		defer func() { <-room.pollLock }()
		return g.poll(ctx, waiting, room, r, c)
	case <-room.decided:
	case <-waiting.Done():
	}
	return room.latest()
}

// pollKey is the context key that marks a claim as the poll of a waiting duplicate.
type pollKey struct{}

// poll repeats the claim for all members of room, and publishes each result. It returns when the
// caller owns the key, no execution is in progress, or waiting is done. It requires room.pollLock.
func (g *Guard) poll(ctx, waiting context.Context, room *waitRoom, r Request, c claimer) pollResult {
	for {
		last := room.latest()
		if last.claim.Outcome != InProgress {
			return last
		}
		pause := last.pause() - g.config.Clock.Now().Lower(room.polled)
		if clock.Sleep(waiting, g.config.Clock, pause) != nil {
			return last
		}
		sent := g.config.Clock.Now()
		claim, err := claimWithGrace(context.WithValue(waiting, pollKey{}, true), c)
		room.polled = g.config.Clock.Now()
		if err != nil {
			c.undoClaim(waiting)
			last.pollFailed = true
			g.rooms.publish(room, last)
			continue
		}

		owner := claim.grantsOwnership()
		vanished := g.mayHaveVanished(last, claim, room.polled)
		own := pollResult{claim: claim, fingerprint: r.Fingerprint, sent: sent}
		next := own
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
			return own
		}
		c.undoClaim(ctx)
	}
}

// claimWithGrace calls c.claim with a context that is canceled claimGrace after ctx is done.
func claimWithGrace(ctx context.Context, c claimer) (Claim, error) {
	graceCtx, cancel := context.WithCancel(context.WithoutCancel(ctx))
	defer cancel()
	stop := context.AfterFunc(ctx, func() { time.AfterFunc(claimGrace, cancel) })
	defer stop()
	return c.claim(graceCtx)
}
