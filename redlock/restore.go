package redlock

import (
	"time"

	"github.com/quorumlock/quorumlock/clock"
	"github.com/quorumlock/quorumlock/quorum"
	"github.com/quorumlock/quorumlock/redlock/internal/protocol"
	"github.com/quorumlock/quorumlock/redlock/internal/round"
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
	round   *round.Round
	start   clock.Instant  // of the round
	ttl     time.Duration  // of the extension
	number  int            // see protocol.Placement
	settled [maxNodes]bool // no acquire or restore was outstanding when the round started

	// Lease.mu guards the fields below.
	found    [maxNodes]protocol.Finding
	holders  [maxNodes]Token // what the node has instead of the lease's token
	complete bool            // found includes all replies that came before the round finished
	repeated bool            // the round has been repeated, or is itself a repeat
}

// startExtension sends an extension of the lease and returns its survey. A wait for the
// round lasts until timeout has passed or stop is closed, even during Close.
func (l *Lease) startExtension(start clock.Instant, ttl, timeout time.Duration, stop <-chan struct{}) *survey {
	s, nodes := &survey{lease: l, start: start, ttl: ttl}, l.locker.nodes
	l.mu.Lock()
	if l.placement == nil {
		l.placement = &protocol.Placement{Nodes: make([]protocol.Presence, nodes.Len())}
	}
	s.number = l.placement.Begin()
	for i := range nodes.Len() {
		s.settled[i] = l.claim.IsSettled(i)
	}
	l.mu.Unlock()
	s.round = nodes.Start(round.Spec{
		Op: l.claim.Op(OpExtend, ttl), Claim: l.claim,
		Start: start, Timeout: timeout, Stop: stop, Uninterrupted: true,
	})
	return s
}

// restoreMissingKeys restores the key wherever protocol.Placement allows it, now
// and as late replies arrive. Call it after the round has finished.
func (s *survey) restoreMissingKeys() {
	l := s.lease
	s.round.OnReply(func(i int, reply Reply) {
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
	case quarantined && reply.Nothing: // a denial that the round has discounted
		return protocol.Missing
	case reply.Vote != quorum.Denied:
		return protocol.Silent
	case l.locker.voters.Quarantined(i, s.start, l.locker.clock.Now()) != nil:
		return protocol.Missing
	case l.claim.HasConfirmed(i):
		return protocol.Vanished
	}
	return protocol.Missing
}

// restoreKeys records the findings so far, and queues the restores that they
// allow if the lease is still held.
func (s *survey) restoreKeys() {
	l := s.lease
	votes, now := s.round.Tally(), l.locker.clock.Now()
	var unstamped []int
	l.mu.Lock()
	s.complete = true
	found := s.found[:votes.Voters()]
	l.placement.Record(s.number, found)
	held := l.ended == nil && l.validityLeft(now) > protocol.Notice(l.locker.ttl)
	ttl := max(s.ttl, l.validityLeft(now)) // a key that expired before the lease would be taken for a deleted one
	for i := range found {
		// Queue the restore under l.mu, so that the lease cannot end first.
		if held && l.placement.MayRestore(s.number, found, votes, i) && l.claim.Restore(i, s.holders[i], ttl, l.fence, now) {
			if l.placement.Restore(i); l.fence != 0 {
				unstamped = append(unstamped, i)
			}
		}
	}
	repeat := held && !s.repeated && l.placement.IsInconclusive(s.number, found)
	s.repeated = s.repeated || repeat
	l.mu.Unlock()
	for _, i := range unstamped {
		// OpAcquire raises the fence counter only to a limit based on the
		// node's clock, so the counter may still be below the fencing token.
		l.claim.Stamp(i, l.fence, now)
	}
	if repeat {
		s.repeat(now)
	}
}

// repeat sends the extension again, only to survey the nodes. It does not wait for
// the replies, which do not affect the lease's validity.
func (s *survey) repeat(now clock.Instant) {
	next := s.lease.startExtension(now, s.ttl, 0, nil)
	next.repeated = true
	next.restoreMissingKeys()
}
