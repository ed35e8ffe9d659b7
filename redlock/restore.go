package redlock

import (
	"github.com/quorumlock/quorumlock/clock"
	"github.com/quorumlock/quorumlock/quorum"
	"github.com/quorumlock/quorumlock/redlock/internal/lane"
	"github.com/quorumlock/quorumlock/redlock/internal/protocol"
)

// A survey collects what one extension finds out about the lease's key, and
// restores the key on nodes that lost it or missed the acquire. Otherwise a
// rolling restart would eventually cost the lease its majority, and a lease that
// won a bare majority would not survive the failure of one node.
//
// Restored nodes count in later rounds, so the lease's quorum can move to
// different nodes. Having a quorum at all times is not enough to make that
// safe: a node may have granted the key to another client and then lost it. The
// quarantine keeps such a node from counting until that grant has expired.
type survey struct {
	lease   *Lease
	round   *round
	number  int            // see protocol.Placement
	settled [maxNodes]bool // no acquire or restore was outstanding when the round started

	// Lease.mu guards the fields below.
	found    [maxNodes]protocol.Finding
	holders  [maxNodes]Token // what the node has instead of the lease's token
	complete bool            // found includes all replies that came before the round finished
	repeated bool            // the round has been repeated, or is itself a repeat
}

// beginSurvey starts the survey of an extension. Call it before sending r.
func (l *Lease) beginSurvey(r *round) *survey {
	s := &survey{lease: l, round: r}
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.placement == nil {
		l.placement = &protocol.Placement{Nodes: make([]protocol.Presence, len(l.locker.lanes))}
	}
	s.number = l.placement.Begin()
	for i, lane := range l.locker.lanes {
		s.settled[i] = lane.IsSettled(&l.acquire.grants[i])
	}
	return s
}

// restoreMissingKeys restores the key wherever protocol.Placement allows it, now
// and as late replies arrive. Call it after the round has finished.
func (s *survey) restoreMissingKeys() {
	l := s.lease
	s.round.onReply(func(i int, reply Reply) {
		found := s.classify(i, reply)
		l.mu.Lock()
		s.found[i], s.holders[i] = found, reply.Holder
		complete := s.complete
		l.mu.Unlock()
		if complete {
			s.restoreKeys()
		}
	})
	s.restoreKeys()
}

// classify returns what node i's reply says about the key.
func (s *survey) classify(i int, reply Reply) protocol.Finding {
	l := s.lease
	_, quarantined := reply.Err.(*QuarantineError)
	switch {
	case reply.Vote == quorum.Granted && s.settled[i]:
		return protocol.Kept
	case reply.Vote == quorum.Granted:
		return protocol.Gained
	case quarantined && reply.Nothing: // a denial that Deliver has discounted
		return protocol.Missing
	case reply.Vote != quorum.Denied:
		return protocol.Silent
	case l.locker.voters.Quarantined(i, s.round.start, l.locker.clock.Now()) != nil:
		return protocol.Missing
	case l.locker.lanes[i].HasConfirmed(&l.acquire.grants[i]):
		return protocol.Vanished
	}
	return protocol.Missing
}

// restoreKeys records the findings so far, and queues the restores that they
// allow if the lease is still held.
func (s *survey) restoreKeys() {
	l, lanes := s.lease, s.lease.locker.lanes
	votes, now := s.round.tally(), l.locker.clock.Now()
	var unstamped []*lane.Lane
	l.mu.Lock()
	s.complete = true
	found := s.found[:len(lanes)]
	l.placement.Record(s.number, found)
	held := l.ended == nil && l.validityLeft(now) > protocol.Notice(l.locker.ttl)
	for i := range lanes {
		if held && l.placement.MayRestore(s.number, found, votes, i) && s.queueRestore(i, now) {
			if l.placement.Restore(i); l.fence != 0 {
				unstamped = append(unstamped, lanes[i])
			}
		}
	}
	repeat := held && !s.repeated && l.placement.IsInconclusive(s.number, found)
	s.repeated = s.repeated || repeat
	l.mu.Unlock()
	for _, node := range unstamped {
		// OpAcquire raises the fence counter only to a limit based on the
		// node's clock, so the counter may still be below the fencing token.
		op := l.acquire.deriveOp(OpStamp, 0, l.fence)
		node.Submit(&lane.Call{Op: &op}, now)
	}
	if repeat {
		s.repeat(now)
	}
}

// repeat sends the extension again, only to survey the nodes. It does not wait for
// the replies, which do not affect the lease's validity.
func (s *survey) repeat(now clock.Instant) {
	l := s.lease
	next := l.beginSurvey(l.acquire.deriveRound(l.locker.core, OpExtend, s.round.op.TTL, now))
	next.repeated = true
	next.round.send(l.locker.lanes)
	next.restoreMissingKeys()
}

// queueRestore queues the restore for node i, unless another client holds the key
// there, and reports whether it did. Lease.mu must be held, so that the lease cannot
// end first.
func (s *survey) queueRestore(i int, now clock.Instant) bool {
	l := s.lease
	// A key that expired before the lease would be taken for a deleted one.
	ttl := max(s.round.op.TTL, l.validityLeft(now))
	var op Op
	switch s.holders[i] {
	case "":
		op = l.acquire.deriveOp(OpAcquire, ttl, l.fence)
		op.Restore = op.Fair // reservations would otherwise keep the lease off this node
	case l.acquire.op.Previous: // the node missed the swap of TakeOver
		op = l.acquire.deriveOp(OpSwap, ttl, 0)
		op.Previous = s.holders[i]
	default:
		return false
	}
	return l.locker.lanes[i].Restore(&lane.Call{Op: &op, Grant: &l.acquire.grants[i]}, now)
}
