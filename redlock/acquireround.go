package redlock

import (
	"time"

	"github.com/quorumlock/quorumlock/clock"
	"github.com/quorumlock/quorumlock/fence"
	"github.com/quorumlock/quorumlock/redlock/internal/lane"
)

// An acquireRound is the round of an attempt. It also tracks which nodes may hold
// the token.
type acquireRound struct {
	round
	grants []lane.Grant
	inline [5]lane.Grant
}

// newAcquireRound prepares the acquire of key for all nodes.
func (l *Locker) newAcquireRound(key string, token Token, ttl time.Duration, start clock.Instant) *acquireRound {
	op := Op{Kind: OpAcquire, Key: l.prefixedKey(key), Token: token, TTL: ttl, Fair: l.cfg.Fair, Shared: l.shared}
	if l.fenced {
		op.Counter, op.CounterTTL = counterKey(op.Key), l.cfg.FenceTTL
		op.Fence = fence.Token(start.Wall().UnixMicro())
	}
	a := &acquireRound{}
	a.prepare(len(l.lanes), op, start)
	a.voters = l.voters
	if a.grants = a.inline[:0]; len(a.calls) > len(a.inline) {
		a.grants = make([]lane.Grant, 0, len(a.calls))
	}
	a.grants = a.grants[:len(a.calls)]
	for i := range a.calls {
		a.calls[i].Grant = &a.grants[i]
	}
	return a
}

// deriveOp returns a new operation with the round's key, token and fence
// counter.
func (a *acquireRound) deriveOp(kind OpKind, ttl time.Duration, number fence.Token) Op {
	op := a.op
	op.Kind, op.TTL, op.Fence, op.Previous = kind, ttl, number, ""
	return op
}

// deriveRound prepares an extension or the release of the round's key on all nodes.
func (a *acquireRound) deriveRound(c *core, kind OpKind, ttl time.Duration, start clock.Instant) *round {
	r := c.newRound(a.deriveOp(kind, ttl, 0), start)
	for i := range r.calls {
		r.calls[i].Grant = &a.grants[i]
	}
	return r
}

// undo releases the round's token on every node that may have it.
func (a *acquireRound) undo(lanes []*lane.Lane) {
	for i, lane := range lanes {
		lane.Undo(&a.grants[i])
	}
}
