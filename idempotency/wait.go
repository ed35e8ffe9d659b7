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

// claimOrWait claims the key. If another execution is running, it waits up to c.Wait for a different
// outcome. It keeps waiting if the store fails, because an error would let a known duplicate
// execute under Request.RunDegraded.
func (c *Call) claimOrWait(ctx context.Context) (Claim, error) {
	waiting, cancel := context.WithTimeout(ctx, c.Wait)
	defer cancel()
	id := roomID{key: c.Key, group: c.session.PollGroup()}
	for {
		room, claim, err := c.claimOrJoin(ctx, id)
		if room == nil {
			return claim, err
		}
		result := c.waitInRoom(ctx, waiting, room)
		// A final outcome applies only to the fingerprint that was polled. Others claim again.
		if result.claim.Outcome == InProgress || result.fingerprint == c.Fingerprint {
			return result.claim, nil
		}
	}
}

// claimOrJoin claims the key and returns the result with a nil room, unless another execution is running.
// In that case the caller joins the duplicates that wait for that execution, and gets their room.
func (c *Call) claimOrJoin(ctx context.Context, id roomID) (*waitRoom, Claim, error) {
	// Let identical calls claim first, so that a burst sends only two claims: one starts the
	// execution, and the next opens the room.
	for range 2 {
		earlierClaimDone := c.rooms.startClaim(id)
		if earlierClaimDone == nil {
			defer c.rooms.endClaim(id)
			break
		}
		burstCtx, cancel := context.WithTimeout(ctx, burstTimeout)
		select {
		case <-earlierClaimDone:
		case <-burstCtx.Done():
		}
		cancel()
	}
	if room := c.rooms.joinOpen(id); room != nil {
		return room, Claim{}, nil
	}
	sent := c.Config.Clock.Now()
	claim, err := c.claimWithGrace(ctx, false)
	if err != nil || claim.Outcome != InProgress {
		return nil, claim, err
	}
	return c.rooms.join(id, pollResult{claim: claim, fingerprint: c.Fingerprint, sent: sent}), Claim{}, nil
}

// waitInRoom waits until the caller owns the key, a poll finds no execution in progress, or waiting
// is done. It then leaves room, and returns the latest poll result.
func (c *Call) waitInRoom(ctx, waiting context.Context, room *waitRoom) pollResult {
	defer c.rooms.leave(room)
	select {
	case room.pollLock <- struct{}{}:
		defer func() { <-room.pollLock }()
		return c.poll(ctx, waiting, room)
	case <-room.decided:
	case <-waiting.Done():
	}
	return room.latest()
}

// poll repeats the claim for all members of room, and publishes each result. It returns when the
// caller owns the key, no execution is in progress, or waiting is done. It requires room.pollLock.
func (c *Call) poll(ctx, waiting context.Context, room *waitRoom) pollResult {
	for {
		last := room.latest()
		if last.claim.Outcome != InProgress {
			return last
		}
		pause := last.pause() - c.Config.Clock.Now().Lower(room.polled)
		if clock.Sleep(waiting, c.Config.Clock, pause) != nil {
			return last
		}
		sent := c.Config.Clock.Now()
		claim, err := c.claimWithGrace(waiting, true)
		room.polled = c.Config.Clock.Now()
		if err != nil {
			c.session.Undo(waiting)
			last.pollFailed = true
			c.rooms.publish(room, last)
			continue
		}

		owner := claim.grantsOwnership()
		vanished := c.mayHaveVanished(last, claim, room.polled)
		own := pollResult{claim: claim, fingerprint: c.Fingerprint, sent: sent}
		next := own
		switch {
		case vanished:
			next.claim = vanishedClaim(last.claim)
		case owner:
			next.claim.Outcome = InProgress // the others now wait for this call
		}
		c.rooms.publish(room, next)
		if !owner {
			continue
		}
		if !vanished && ctx.Err() == nil {
			return own
		}
		c.session.Undo(ctx)
	}
}

// claimWithGrace calls c.claim with a context that is canceled claimGrace after ctx is done.
func (c *Call) claimWithGrace(ctx context.Context, polling bool) (Claim, error) {
	graceCtx, cancel := context.WithCancel(context.WithoutCancel(ctx))
	defer cancel()
	stop := context.AfterFunc(ctx, func() { time.AfterFunc(claimGrace, cancel) })
	defer stop()
	return c.claim(graceCtx, polling)
}
