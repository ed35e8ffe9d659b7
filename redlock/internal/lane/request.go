package lane

import (
	"errors"

	"github.com/quorumlock/quorumlock/clock"
	"github.com/quorumlock/quorumlock/quorum"
	"github.com/quorumlock/quorumlock/redlock/node"
)

// A Request is one operation submitted to one node.
type Request struct {
	// Op is the operation to send.
	Op *node.Op
	// TokenState tracks Op's lock token on the node. It is nil if Op does not affect that state.
	TokenState *TokenState
	// Receiver receives the reply. If nil, the reply is discarded.
	Receiver Receiver
	// Node is the node index passed to Receiver.
	Node int16

	// Lane.mu guards the fields below.
	state            requestState // how far the request has progressed
	noResend         bool         // was canceled, so it must not be resent after a connection failure
	resent           bool         // has been queued again after a connection failure
	firstHadNoEffect bool         // the node answered its first send with an error and did not execute it
	cleanup          bool         // a cleanup release created by the lane
	reply            *node.Reply  // the final reply, or nil; immutable once delivered
}

// A Receiver collects the replies to an operation that was sent to several nodes.
type Receiver interface {
	// Deliver receives the reply of node i, possibly after the round is decided.
	// It is called without the lane's mutex held.
	Deliver(i int, reply *node.Reply, now clock.Instant)
}

// A TimedReceiver is a Receiver that knows when its round started. A lane that cannot keep up drops
// stale requests by that age, and only those of such receivers.
type TimedReceiver interface {
	Started() clock.Instant
}

// A requestState is the progress of a Request. The package comment describes the values.
type requestState uint8

const (
	idle requestState = iota
	queued
	sent
	answered
	unsent
)

// setsToken reports whether op may put its token on the node, and so needs a release.
func setsToken(op *node.Op) bool { return op.Kind == node.OpAcquire || op.Kind == node.OpSwap }

// errMaybeOwnKey means that a node denied a resent acquire without reporting the holder.
var errMaybeOwnKey = errors.New("key is held, possibly by an earlier copy of this request")

// adjustResentReply corrects the reply to a resent operation, whose first copy
// may already have been executed. For example, a resent release that finds
// nothing to delete counts as successful.
func adjustResentReply(op *node.Op, reply *node.Reply) {
	switch {
	case op.Kind == node.OpRelease && reply.Vote == quorum.Denied:
		reply.Vote = quorum.Granted
	case op.Kind == node.OpAcquire && reply.Vote == quorum.Denied && reply.Holder == "" && reply.Err == nil:
		reply.Vote, reply.Err = quorum.Unknown, errMaybeOwnKey
	case setsToken(op):
		reply.Nothing = false // the first copy may have set the key
	}
}

// plainGrant is the most common reply: a grant with no data. It is shared and must not be modified.
var plainGrant = node.Reply{Vote: quorum.Granted}

// stableReply returns a read-only copy of reply that stays valid when the batch's buffers are reused.
func stableReply(reply *node.Reply) *node.Reply {
	if *reply == plainGrant {
		return &plainGrant
	}
	own := *reply
	return &own
}

// deliverReplies passes each request's reply to its Receiver. Requests without a reply are reported
// as Unsent with err.
func deliverReplies(requests []*Request, err error, now clock.Instant) {
	for _, req := range requests {
		if req.Receiver == nil {
			continue
		}
		reply := req.reply
		if reply == nil {
			reply = &node.Reply{Vote: quorum.Unsent, Err: err}
		}
		req.Receiver.Deliver(int(req.Node), reply, now)
	}
}
