package lane

import (
	"errors"

	"github.com/quorumlock/quorumlock/clock"
	"github.com/quorumlock/quorumlock/quorum"
	"github.com/quorumlock/quorumlock/redlock/node"
)

// Call is one operation for one node.
type Call struct {
	Op *node.Op
	// Grant is what the node may have of the operation's token; nil if that does not change.
	Grant *Grant
	// Asker is told the answer, and that it is the one of node number Node. nil: nobody is.
	Asker Asker
	Node  int32

	// What follows is guarded by Lane.mu. The reply does not change once it has been told.
	state   callState
	over    bool // it is not to be sent again
	again   bool // it has been
	cleanup bool // it is of the lane's own, and nobody else's
	reply   *node.Reply
}

// Asker is who asks several nodes the same.
type Asker interface {
	// Answer is told what node i has answered, which may be late. No mutex of the lane's is held.
	Answer(i int, reply *node.Reply, now clock.Instant)
}

type callState uint8

const (
	idle callState = iota
	queued
	sent
	answered
	unsent // it never left the queue
)

// setsToken reports whether op may put its token on the node, and so needs a release.
func setsToken(op *node.Op) bool { return op.Kind == node.OpAcquire || op.Kind == node.OpSwap }

// errOurs is for an acquire that was sent again, to a node that does not say who has the key.
var errMaybeOwnKey = errors.New("the key is held, perhaps by an earlier sending of the same request")

// adjustResentReply is what an answer means to who asked once, of what was sent again and may have found
// its own work: a release then has nothing left to delete.
func adjustResentReply(op *node.Op, reply *node.Reply) {
	switch {
	case op.Kind == node.OpRelease && reply.Vote == quorum.Denied:
		reply.Vote = quorum.Granted
	case op.Kind == node.OpAcquire && reply.Vote == quorum.Denied && reply.Holder == "" && reply.Err == nil:
		reply.Vote, reply.Err = quorum.Unknown, errMaybeOwnKey
	case setsToken(op):
		reply.Nothing = false // the first sending may have set the key
	}
}

// plainGrant is what nearly all replies are. It is shared, and does not change.
var plainGrant = node.Reply{Vote: quorum.Granted}

// stableReply is a reply that stays as it is.
func stableReply(reply *node.Reply) *node.Reply {
	if *reply == plainGrant {
		return &plainGrant
	}
	own := *reply
	return &own
}

// deliverReplies tells who has asked that calls have ended: by their replies, or unsent because of err.
func deliverReplies(calls []*Call, err error, now clock.Instant) {
	for _, c := range calls {
		if c.Asker == nil {
			continue
		}
		reply := c.reply
		if reply == nil {
			reply = &node.Reply{Vote: quorum.Unsent, Err: err}
		}
		c.Asker.Answer(int(c.Node), reply, now)
	}
}
