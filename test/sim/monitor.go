package sim

import (
	"github.com/quorumlock/quorumlock/quorum"
	"github.com/quorumlock/quorumlock/redlock"
	backend "github.com/quorumlock/quorumlock/redlock/node"
)

// A release identifies a client's release of one token on one node.
type release struct {
	node  *node
	by    *client
	token redlock.Token
}

// checkOp checks an operation that n has executed. A valid lease must be
// deleted only by its own Release (I5). An acquire delayed on an old connection
// must not execute after its release on a newer connection (I6).
func (j *judge) checkOp(n *node, on *conn, op *backend.Op) {
	w, c := j.world, on.link.client
	switch {
	case c.gone:
	case op.Kind == backend.OpAcquire && op.Reply.Vote == quorum.Denied:
		c.denied = true
	case setsToken(op) && op.Reply.Vote == quorum.Granted:
		// A client that cannot kill the old connection repeats the release
		// instead.
		later := j.releases[release{n, c, op.Token}]
		if later != nil && later.run == on.run && later.peer.ID > on.peer.ID && w.counts["nokill"] == 0 && !n.unidentified() {
			w.violates("%s set %s with token %s after %s had released it on a newer connection", n.name, op.Key, op.Token.Digest(), c.name)
		}
	case op.Kind == backend.OpRelease:
		j.releases[release{n, c, op.Token}] = on
	}
	h := j.byToken[op.Token]
	if h != nil && h.handedOver && op.Kind == backend.OpAcquire {
		h.setLate = true
	}
	if h == nil || op.Kind != backend.OpRelease || op.Reply.Vote != quorum.Granted {
		return
	}
	switch {
	case h.crashed:
	case h.lost != 0: // reported lost, but the promised validity may not have ended
		j.checkStillHeld(h)
	case h.open(w.now):
		w.violates("%s deleted %s on %s while the lease was valid for another %v", c.name, h.name, n.name, h.until-w.now)
	}
}

// checkKill checks that a client kills only its own connections.
func (j *judge) checkKill(n *node, by, whose *client) {
	if by != whose {
		j.world.violates("%s killed a connection to %s that belongs to %s", by.name, n.name, whose.name)
	}
}
