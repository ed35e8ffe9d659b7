package redlock

import (
	"context"
	"errors"
	"time"

	"github.com/quorumlock/quorumlock/clock"
	"github.com/quorumlock/quorumlock/fence"
	"github.com/quorumlock/quorumlock/quorum"
	"github.com/quorumlock/quorumlock/redlock/internal/protocol"
	"github.com/quorumlock/quorumlock/redlock/internal/turn"
)

// TryAcquire acquires key if it is free, without waiting for a holder. If
// several processes try a free key at once and split the vote, each retries
// after a random delay, so that one of them wins.
//
// It returns ErrInvalid if key is empty, is longer than 1024 bytes with its
// prefix, or cannot have a counter under Config.Fenced. Any other error is an
// *AttemptError that wraps
//   - ErrHeld if another lease holds the key. If that lease belongs to this
//     Locker, no node is queried.
//   - ErrNoQuorum if too few nodes voted. Each Vote gives the reason.
//   - ErrTooSlow if the replies came after the validity had ended.
//   - ctx's error or ErrClosed if the call was interrupted.
//
// TryAcquire takes at most Config.NodeTimeout, except that it waits for a
// Locker's first connections up to their dial timeout. A failed attempt is
// undone on each node as soon as the node is reachable.
func (l *Locker) TryAcquire(ctx context.Context, key string) (*Lease, error) {
	return l.acquire(ctx, key, l.tryOnce)
}

// Acquire waits until it has acquired key or ctx is done. Goroutines that share
// the Locker are served in order. Config.Backoff sets the delay between attempts.
//
// There is no order between processes. While the lock passes from holder to
// holder, an attempt queries one node first, and the rest only if that node
// grants. A process that keeps reacquiring a key pauses to let others in: after
// serving its queued goroutines if it has seen contention, and otherwise once a
// second. The pause is 16 ms per second of holding, from 16 to 250 ms.
//
// If ctx is done or the Locker is closed, the error wraps that cause and the
// result of the latest attempt on key, even if another goroutine made it:
// ErrHeld, ErrNoQuorum or ErrTooSlow. There is no such result if no attempt had
// finished. An invalid key returns ErrInvalid.
func (l *Locker) Acquire(ctx context.Context, key string) (*Lease, error) {
	return l.acquire(ctx, key, l.tryInTurn)
}

// acquire runs one call of TryAcquire, Acquire or Do: try in it, and what they
// have in common around it.
func (l *Locker) acquire(ctx context.Context, key string, try tryFunc) (*Lease, error) {
	if err := l.cfg.checkKey(key); err != nil {
		return nil, err
	}
	begun := l.clock.Now()
	lease, failure := l.tryFor(ctx, key, try, begun)
	if failure != nil {
		l.trace.refused(ctx, failure)
		return nil, failure
	}
	l.hand(ctx, lease, begun)
	return lease, nil
}

// tryFor is acquire for a key that is in order, and tells no hook.
func (l *Locker) tryFor(ctx context.Context, key string, try tryFunc, begun clock.Instant) (*Lease, *AttemptError) {
	lease, failure := l.admit(ctx, key, try, begun)
	if failure != nil {
		failure.Op, failure.Key, failure.Elapsed = "acquire", key, l.clock.Now().Lower(begun)
	}
	return lease, failure
}

// hand tells the hook of a lease that the caller is about to get.
func (l *Locker) hand(ctx context.Context, lease *Lease, begun clock.Instant) {
	handed := false
	defer func() {
		if !handed { // the hook has panicked, and nobody has the lease
			lease.release(ctx, ErrReleased)
		}
	}()
	l.trace.acquired(lease, begun)
	handed = true
}

// admit lets a call in, unless there is no use in it.
func (l *Locker) admit(ctx context.Context, key string, try tryFunc, now clock.Instant) (*Lease, *AttemptError) {
	if !l.begin() {
		return nil, failed(ErrClosed)
	}
	defer l.finish()
	if err := l.await(ctx, l.ready); err != nil {
		return nil, failed(err)
	}
	if l.waitsForItself(ctx, key) {
		failure := failed(errReentrant)
		failure.Local = true
		return nil, failure
	}
	return try(ctx, key, now)
}

func failed(causes ...error) *AttemptError { return &AttemptError{causes: causes} }

// tryFunc tries for a key, once or until it succeeds.
type tryFunc func(ctx context.Context, key string, now clock.Instant) (*Lease, *AttemptError)

// tryInTurn waits in the queue, and then attempts until it succeeds or ctx is done.
func (l *Locker) tryInTurn(ctx context.Context, key string, now clock.Instant) (*Lease, *AttemptError) {
	t := l.queue.Enter(ctx, l.closing, key, l.clock, now)
	latest, _ := t.Latest.(*AttemptError) // shared with other callers
	if t.Latest == turn.ErrHeldLocally {
		latest = &heldHere
	}
	if !t.Mine {
		return nil, latest.interruptedBy(l.verdict(ctx, quorum.Short))
	}
	var won *Lease
	defer func() { // also if Backoff panics
		if won == nil {
			l.queue.Leave(key)
		} else {
			l.queue.Hold(key, (*holder)(won), won.won, won.attempts)
		}
	}()
	rivals := turn.NewRivals(l.prefix(key))
	if t.Yield > 0 {
		if err := l.yield(ctx, t.Yield); err != nil {
			return nil, latest.interruptedBy(err)
		}
		rivals.Expect(len(l.lanes))
	}
	for tries := 1; ; tries++ {
		lease, failure := l.attempt(ctx, key, l.clock.Now(), l.nodeTimeout, func(r *round) (quorum.Outcome, []Vote) {
			return l.poll(ctx, r, rivals.First, l.nodeTimeout)
		})
		if failure == nil {
			lease.attempts = tries
			won = lease
			return l.keep(lease)
		}
		failure.Attempts = tries
		if failure.cutShort {
			return nil, failure.orPrevious(latest)
		}
		latest = failure
		l.queue.Fail(key, latest)
		votes := failure.Votes
		rivals.Learn(len(votes), func(node int) string { return votes[node].Holder }, quorate(votes))
		if err := l.pause(ctx, l.cfg.Backoff(rivals.Failures)); err != nil {
			return nil, latest.interruptedBy(err)
		}
	}
}

// keep hands a lease that was just won to its holder, unless the Locker has
// been closed meanwhile.
func (l *Locker) keep(lease *Lease) (*Lease, *AttemptError) {
	l.watchdog.watch(lease, lease.won)
	if l.isClosing() { // Close may have missed it
		lease.release(lease.values(), ErrClosed)
		return nil, failed(ErrClosed)
	}
	return lease, nil
}

// attempt runs one round of Redlock. It succeeds if a quorum grants within limit
// and validity remains. poll sends the round and returns its outcome. start is
// the current time; validity counts from there, since every key is set later.
//
// A failed attempt is undone before any operation that is queued afterwards.
func (l *Locker) attempt(ctx context.Context, key string, start clock.Instant, limit time.Duration, poll func(*round) (quorum.Outcome, []Vote)) (*Lease, *AttemptError) {
	// A fresh token for every attempt: a late release of one that failed must
	// not delete what the next one wins, nor a late grant be counted for it.
	token := named(newToken(), l.cfg.Name)
	r := l.newClaim(key, token, l.ttl, start)
	outcome, votes := poll(&r.round)
	var minted fence.Token
	if outcome == quorum.Won && l.cfg.Fenced {
		minted, outcome, votes = l.mint(ctx, r, limit)
	}

	now := l.clock.Now() // after the last thing that must succeed
	if outcome == quorum.Won {
		if lease := l.leaseOf(ctx, key, r, start, now); lease != nil {
			lease.fence = minted
			return lease, nil
		}
	}
	failure := failed(l.verdict(ctx, outcome))
	failure.cutShort = outcome == quorum.Short && !errors.Is(failure.causes[0], ErrNoQuorum)
	failure.split = r.split()
	if failure.Votes = votes; votes == nil {
		failure.Votes = r.snapshot(l.lanes)
	}
	l.explain(failure.Votes, now)
	r.each(nil)
	r.undo(l.lanes)
	return nil, failure
}

// leaseOf is the lease on a key that a quorum has set, or extended, by what was sent from
// start on, or nil if too little is left of its validity.
func (l *Locker) leaseOf(ctx context.Context, key string, acquire *claim, start, now clock.Instant) *Lease {
	if protocol.Validity(l.ttl, now.Upper(start), l.cfg.Drift) <= protocol.Notice(l.ttl) {
		return nil
	}
	span := protocol.Validity(l.ttl, 0, l.cfg.Drift)
	return &Lease{
		locker: l, key: key, token: acquire.op.Token, won: now, work: now, acquire: acquire, parent: ctx,
		start: start, span: span, promised: start.Lower(now) + span,
	}
}

// explain says of the nodes that were not waited for which of them are in
// quarantine: that others are too is why the ballot was decided without them.
func (l *Locker) explain(votes []Vote, now clock.Instant) {
	for i := range votes {
		var why *QuarantineError
		if (votes[i].Err == errSilent || votes[i].Err == errNotAwaited) && errors.As(l.standing(i, now), &why) {
			votes[i].Err, votes[i].Quarantined = why, why.For
		}
	}
}

// holder is a Lease as package turn knows it.
type holder Lease

func (h *holder) HeldAt(now clock.Instant) bool { return (*Lease)(h).heldAt(now) }
func (h *holder) HasEnded() bool                { return (*Lease)(h).reason() != nil }

// verdict is why a round for a caller with ctx has failed.
func (l *Locker) verdict(ctx context.Context, outcome quorum.Outcome) error {
	switch {
	case outcome == quorum.Won:
		return ErrTooSlow
	case outcome == quorum.Refused:
		return ErrHeld
	case ctx.Err() != nil:
		return ended(ctx)
	case l.isClosing():
		return ErrClosed
	}
	return ErrNoQuorum
}
