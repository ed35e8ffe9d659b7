package redlock

import (
	"context"
	"errors"
	"time"

	"github.com/quorumlock/quorumlock/fence"
	"github.com/quorumlock/quorumlock/quorum"
	"github.com/quorumlock/quorumlock/redlock/internal/lane"
	"github.com/quorumlock/quorumlock/redlock/internal/protocol"
)

// agreeOnFence chooses the fencing token for an attempt that a quorum has
// granted, and makes sure that a quorum has recorded it.
//
// Each node raised its fence counter when it granted the key, and the highest
// result becomes the fencing token. A node counts toward the quorum only if
// this attempt set its counter to exactly that value while holding the key
// there, by the acquire or by a later OpStamp. A counter that is merely high
// enough proves nothing: another attempt may have raised it and counted the
// same node toward its own quorum.
//
// If a quorum already returned the highest value, there is no second round.
// Nodes that are behind, or that grant late, are updated in the background.
func (l *Locker) agreeOnFence(ctx context.Context, acquire *acquireRound, limit time.Duration) (fence.Token, quorum.Outcome, []Vote) {
	top, agreed := acquire.highestFence()
	m := &fenceAgreement{locker: l, acquire: acquire, fence: top}
	if agreed {
		acquire.onReply(m.raiseNodeFence)
		return top, quorum.Won, nil
	}
	m.votes = l.newRound(acquire.deriveOp(OpStamp, 0, top), acquire.start)
	m.votes.probeTime = acquire.probeTime
	acquire.onReply(m.raiseNodeFence)
	l.awaitRound(ctx, m.votes, limit)
	outcome, votes := m.votes.finish(l.lanes)
	return top, outcome, votes
}

// highestFence returns the highest fence counter among the counted grants, and
// whether a quorum returned that value.
func (r *round) highestFence() (top fence.Token, agreed bool) {
	r.mu.Lock()
	defer r.mu.Unlock()
	var granted protocol.Fences
	for i := range r.calls {
		if r.ballot.Vote(i) == quorum.Granted {
			granted = granted.With(r.votes[i].reply.Fence)
		}
	}
	return granted.Largest, granted.Agreed(len(r.calls))
}

// errAbove marks a grant that arrived after the fencing token was chosen, and
// cannot count because its counter is higher.
var errAbove = errors.New("fence counter is above the chosen fencing token")

// A fenceAgreement raises the nodes' fence counters to an attempt's fencing
// token as their acquire replies arrive.
type fenceAgreement struct {
	locker  *Locker
	acquire *acquireRound
	fence   fence.Token
	votes   *round // the OpStamp round; nil if a quorum already agrees
}

// raiseNodeFence handles node i's reply to the acquire. It raises the node's
// counter if that is below the fencing token, and arranges for the node's vote
// in m.votes, if any.
func (m *fenceAgreement) raiseNodeFence(i int, acquired Reply) {
	below := acquired.Fence != 0 && acquired.Fence < m.fence
	counts := m.votes != nil && acquired.Vote == quorum.Granted
	if below && counts {
		m.votes.sendOne(m.locker.lanes, i)
		return
	}
	if below { // quarantined or late, so update the node without waiting
		op := m.acquire.deriveOp(OpStamp, 0, m.fence)
		m.locker.lanes[i].Submit(&lane.Call{Op: &op}, m.locker.clock.Now())
	}
	if m.votes == nil {
		return
	}
	reply := acquired // Deliver retains the pointer
	if counts && !protocol.Joins(acquired.Fence, m.fence) {
		reply = Reply{Vote: quorum.Unknown, Err: errAbove}
	}
	m.votes.Deliver(i, &reply, m.locker.clock.Now())
}
