package idempotency

import "context"

// A claimer claims the key for one call of [Guard.Do]. It is a leaseCall or a txCall.
type claimer interface {
	// claim tries to claim the key with a new owner token.
	claim(ctx context.Context) (Claim, error)

	// undoClaim undoes the latest claim, which must have failed or made the caller the owner.
	undoClaim(ctx context.Context)
}

// claimAndTrace claims the key of r, and reports the final outcome to the Claimed hook.
func (g *Guard) claimAndTrace(ctx context.Context, r Request, c claimer) (Claim, error) {
	returned := false
	defer func() {
		if !returned { // a hook or the store panicked, so the operation will not run
			c.undoClaim(ctx)
		}
	}()
	claim, err := g.claimOrWait(ctx, r, c)
	g.traceClaim(ctx, r.Key, claim, err)
	returned = true
	return claim, err
}

// claimOrWait claims the key of r. If another execution is running, it waits up to g.duplicateWait
// for a different outcome. It keeps waiting if the store fails, because an error would let a known
// duplicate execute under Request.RunDegraded.
func (g *Guard) claimOrWait(ctx context.Context, r Request, c claimer) (Claim, error) {
	if g.duplicateWait == 0 {
		if g.windowed {
			return claimWithGrace(ctx, c)
		}
		return c.claim(ctx)
	}
	waiting, cancel := context.WithTimeout(ctx, g.duplicateWait)
	defer cancel()
	id := roomID{key: r.Key}
	if g.txStore == nil { // a transaction hides its fingerprint until it commits
		id.fingerprint = r.Fingerprint
	}
	for {
		room, claim, err := g.claimOrJoin(ctx, id, r, c)
		if room == nil {
			return claim, err
		}
		result := g.waitInRoom(ctx, waiting, room, r, c)
		// A final outcome applies only to the fingerprint that was polled. Others claim again.
		if result.claim.Outcome == InProgress || result.fingerprint == r.Fingerprint {
			return result.claim, nil
		}
	}
}

// traceClaim reports a claim to the Claimed hook.
func (g *Guard) traceClaim(ctx context.Context, k Key, claim Claim, err error) {
	needsOperator := claim.Outcome == Undecided && g.config.Reconciler == nil && !g.windowed
	g.config.Trace.claimed(ctx, k, claim, needsOperator, err)
}

func (g *Guard) claimRequest(r Request, owner Token) ClaimRequest {
	return ClaimRequest{
		Key: r.Key, Fingerprint: r.Fingerprint, Alternates: r.Alternates, Owner: owner,
		Lease: g.config.Lease, Retention: g.config.Retention, Holder: g.config.Holder,
	}
}
