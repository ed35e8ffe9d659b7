package redlock

import (
	"context"
	"errors"

	"github.com/quorumlock/quorumlock/fence"
	"github.com/quorumlock/quorumlock/quorum"
	"github.com/quorumlock/quorumlock/redlock/internal/lane"
	"github.com/quorumlock/quorumlock/redlock/node"
)

// TakeOver continues a lock on key that another process handed over, or held
// when it died. token is the result of [Lease.HandOver], or string(lease.Token())
// of a dead process. The previous holder must not still be using its lease, and
// no process may call Resume with the same token.
//
// If the lease has no fencing token, l must not use fencing either; see
// [Locker.WithoutFencing]. token may then also be the value of a redsync mutex.
//
// TakeOver replaces the token with a new one on a majority of nodes, so at most
// one call with a given token succeeds. The lease lasts for Config.TTL from now,
// keeps the fencing token, and carries this Locker's Config.Name.
//
// A failed call deletes its new token, which may forfeit the lock. In particular,
// simultaneous calls may all fail. The error wraps
//   - ErrLost if a majority does not hold the token: it has expired or been used.
//     Call Acquire, and check whether the work has been done.
//   - ErrNoQuorum, ErrTooSlow or ctx's error if the result is uncertain. TakeOver
//     may be retried, and returns ErrLost if the lock was forfeited.
//   - ErrHeld if this Locker has the lease and has not handed it over.
//   - ErrInvalid for a malformed key or token, and together with
//     errors.ErrUnsupported if a node is not a [node.Swapper].
//   - ErrClosed.
func (l *Locker) TakeOver(ctx context.Context, key, token string) (*Lease, error) {
	for _, lane := range l.lanes {
		if s, ok := lane.Node.(node.Swapper); !ok || !s.CanSwap() {
			return nil, invalidf("take over %q: %w: node %s must implement node.Swapper", key, errors.ErrUnsupported, lane.Node)
		}
	}
	return l.inherit(ctx, "take over", key, token, l.swapToken)
}

// swapToken replaces previous with a new token on all nodes. Each node replaces
// it once, so only one caller can win a majority.
func (l *Locker) swapToken(ctx context.Context, key string, previous Token, number fence.Token) (*Lease, *AttemptError) {
	start := l.clock.Now()
	swap := l.newAcquireRound(key, withHolderName(newToken(), l.cfg.Name), l.ttl, start)
	swap.op.Kind, swap.op.Previous, swap.op.Fence = OpSwap, previous, 0
	for i := range swap.grants {
		swap.grants[i] = lane.Inherited(l.cfg.MaxTTL)
	}
	outcome, _ := l.pollAll(ctx, &swap.round)
	switch {
	case !l.fenced:
		number = 0
	case outcome == quorum.Won && number == 0:
		number = l.readSwappedFence(ctx, swap)
	}
	lease, failure := l.inheritedLease(ctx, key, swap, start, number, outcome, swap.snapshot(l.lanes))
	if failure != nil {
		swap.undo(l.lanes)
	}
	return lease, failure
}

// readSwappedFence returns the fencing token of a swap that has won, or zero if
// no majority agrees on it.
func (l *Locker) readSwappedFence(ctx context.Context, swap *acquireRound) fence.Token {
	read := swap.deriveOp(OpAcquire, l.ttl, 0)
	if number := l.readFence(ctx, &swap.round, read); number != 0 {
		return number
	}
	// The nodes that replied first have no quorum on the fencing token, so
	// include the slower nodes.
	swap.setGoal(allVoted)
	l.awaitRound(ctx, &swap.round, l.nodeTimeout)
	return l.readFence(ctx, &swap.round, read)
}

// releasePrevious deletes the token that TakeOver replaced from the nodes that
// missed the swap. It does nothing for other leases.
func (l *Lease) releasePrevious() {
	if l.acquire.op.Kind != OpSwap {
		return
	}
	previous := l.locker.newInheritedRound(l.key, l.acquire.op.Previous)
	for i, lane := range l.locker.lanes {
		if l.acquire.vote(i) != quorum.Granted {
			lane.Undo(&previous.grants[i])
		}
	}
}
