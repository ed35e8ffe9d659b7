package redlock

import (
	"time"

	"github.com/quorumlock/quorumlock/clock"
	"github.com/quorumlock/quorumlock/fence"
	"github.com/quorumlock/quorumlock/redlock/internal/lane"
)

// claim is the round of an attempt, with what each node may have of its token.
type claim struct {
	round
	keys []lane.Key
	few  [5]lane.Key
}

// newClaim prepares the acquire of key for all nodes.
func (c *core) newClaim(key string, token Token, ttl time.Duration, start clock.Instant) *claim {
	op := Op{Kind: OpAcquire, Key: c.prefix(key), Token: token, TTL: ttl}
	if c.cfg.Fenced {
		op.Counter, op.CounterTTL = counterOf(op.Key), c.cfg.FenceTTL
		op.Fence = fence.Token(start.Wall().UnixMicro())
	}
	a := &claim{}
	a.prepare(len(c.lanes), op, start)
	a.voters = c.voters
	if a.keys = a.few[:0]; len(a.calls) > len(a.few) {
		a.keys = make([]lane.Key, 0, len(a.calls))
	}
	a.keys = a.keys[:len(a.calls)]
	for i := range a.calls {
		a.calls[i].Key = &a.keys[i]
	}
	return a
}

// as is another operation on the claim's key, with its token and counter.
func (a *claim) as(kind OpKind, ttl time.Duration, number fence.Token) Op {
	op := a.op
	op.Kind, op.TTL, op.Fence, op.Previous = kind, ttl, number, ""
	return op
}

// next prepares an extension or the release of the claim's key on all nodes.
func (a *claim) next(c *core, kind OpKind, ttl time.Duration, start clock.Instant) *round {
	r := c.newRound(a.as(kind, ttl, 0), start)
	for i := range r.calls {
		r.calls[i].Key = &a.keys[i]
	}
	return r
}

// undo releases the claim's token on every node that may have it.
func (a *claim) undo(lanes []*lane.Lane) {
	for i, lane := range lanes {
		lane.Undo(&a.keys[i])
	}
}
