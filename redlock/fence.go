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

// agreeOnFence agrees with a quorum on the fence of an attempt that a quorum has granted.
//
// Each node has raised its own counter with the lock. The fence is the largest
// that they came to, and a node counts for it only if this attempt itself made
// its counter exactly that while it owned the lock there: with the lock, or by a
// stamp afterwards. That a counter is as high as the fence proves nothing, since
// another attempt may have raised it, and count it for itself.
//
// When a quorum came to the same number at once, that is all. Nodes that are
// below it, or grant later, are stamped all the same, without anybody waiting.
func (l *Locker) agreeOnFence(ctx context.Context, acquire *acquireRound, limit time.Duration) (fence.Token, quorum.Outcome, []Vote) {
	top, agreed := acquire.highestFence()
	m := &fenceAgreement{locker: l, acquire: acquire, fence: top}
	if agreed {
		acquire.onReply(m.raiseNodeFence)
		return top, quorum.Won, nil
	}
	m.votes = l.newRound(acquire.deriveOp(OpStamp, 0, top), acquire.start)
	m.votes.ahead = acquire.ahead
	acquire.onReply(m.raiseNodeFence)
	l.awaitRound(ctx, m.votes, limit)
	outcome, votes := m.votes.finish(l.lanes)
	return top, outcome, votes
}

// highestFence is the largest fence among the grants that count, and whether a quorum
// is at it.
func (r *round) highestFence() (top fence.Token, agreed bool) {
	r.mu.Lock()
	defer r.mu.Unlock()
	var granted protocol.Fences
	for i := range r.calls {
		if r.ballot.Vote(i) == quorum.Granted {
			granted = granted.With(r.votes[i].answer.Fence)
		}
	}
	return granted.Largest, granted.Agreed(len(r.calls))
}

// errAbove: a grant came after the fence was chosen, too high to be part of it.
var errAbove = errors.New("its counter was above the others'")

// fenceAgreement takes the answers to an attempt's acquires to the fence it is for.
type fenceAgreement struct {
	locker  *Locker
	acquire *acquireRound
	fence   fence.Token
	votes   *round // nil if it is agreed on already
}

// raiseNodeFence sees to it that node i, which has answered the acquire, comes to the fence,
// and that this is voted on if it counts.
func (m *fenceAgreement) raiseNodeFence(i int, acquired Reply) {
	below := acquired.Fence != 0 && acquired.Fence < m.fence
	counts := m.votes != nil && acquired.Vote == quorum.Granted
	if below && counts {
		m.votes.sendOne(m.locker.lanes, i)
		return
	}
	if below { // in quarantine, or late: it is to know, and nobody waits for it
		op := m.acquire.deriveOp(OpStamp, 0, m.fence)
		m.locker.lanes[i].Submit(&lane.Call{Op: &op}, m.locker.clock.Now())
	}
	if m.votes == nil {
		return
	}
	reply := acquired // kept
	if counts && !protocol.Joins(acquired.Fence, m.fence) {
		reply = Reply{Vote: quorum.Unknown, Err: errAbove}
	}
	m.votes.Answer(i, &reply, m.locker.clock.Now())
}
