package redlock

import (
	"context"
	"errors"

	"github.com/quorumlock/quorumlock/fence"
	"github.com/quorumlock/quorumlock/redlock/internal/round"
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
	for i := range l.nodes.Len() {
		n := l.nodes.Node(i)
		if s, ok := n.(node.Swapper); !ok || !s.CanSwap() {
			return nil, invalidf("take over %q: %w: node %s must implement node.Swapper", key, errors.ErrUnsupported, n)
		}
	}
	return l.inherit(ctx, "take over", key, token, l.swapToken)
}

// swapToken replaces previous with a new token on all nodes. Each node replaces
// it once, so only one caller can win a majority.
func (l *Locker) swapToken(ctx context.Context, key string, previous Token, known fence.Token) result {
	start := l.clock.Now()
	op := l.acquireOp(key, withHolderName(newToken(), l.cfg.Name), start)
	op.Kind, op.Previous, op.Fence = OpSwap, previous, 0
	swap := l.nodes.Start(round.Spec{Op: op, Start: start, Timeout: l.nodeTimeout})
	outcome, _ := swap.Wait(ctx)
	number := l.inheritedFence(ctx, swap, outcome, known)
	res := l.inheritedLease(ctx, key, swap, start, number, outcome)
	if res.err != nil {
		swap.Claim().Undo()
	}
	return res
}
