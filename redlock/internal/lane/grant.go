package lane

import (
	"time"

	"github.com/quorumlock/quorumlock/clock"
	"github.com/quorumlock/quorumlock/quorum"
	"github.com/quorumlock/quorumlock/redlock/node"
)

// Grant is what one node may have of one token. Its zero value is for a token that nobody has
// used yet. The node's Lane.mu guards all of it, and its times are by the lane's clock.
//
//	never ──sent──▶ there ──denied, or released──▶ gone
//
// What it is asked decides whether a release is due, for how long, and whether the key may
// be set anew.
type Grant struct {
	acquire *Call // that sets it: the first, or the last that gave it back

	// The connections on which an acquire and an extend were sent that have not been answered.
	set, extended *link

	ttl   time.Duration // the longest that the node was told
	since time.Duration // when it may have been set last, if nothing is under way

	again time.Duration // when to send the release next that is due

	state    grantState
	unwanted bool  // what the acquire that is under way sets is to be released at once
	due      bool  // the lane releases it by itself
	tries    uint8 // how often it has, up to 5
}

// Inherited returns the Grant for an unused token that will replace another, and
// so inherit up to ttl.
func Inherited(ttl time.Duration) Grant { return Grant{ttl: ttl} }

type grantState uint8

const (
	never grantState = iota // nothing has reached the node, or it has certainly done nothing
	there                   // it may have the key
	gone                    // it has said that it has not
)

// link is one connection, as those remember it who got no answer on it.
type link struct {
	fate   fate
	since  time.Duration // when that was found out
	server *server
}

// fate is what has become of what a connection has left unread.
type fate uint8

const (
	open    fate = iota // it may be read: the connection lasts, or it is not known what has become of it
	killed              // it is gone with the connection
	atLarge             // it may be read, since the connection could not be killed
)

// server is one process of a node. With it end all its connections.
type server struct{ ended bool }

// mayAct reports whether what was sent on a connection may still be carried out.
func (l *link) mayAct() bool { return l != nil && l.fate != killed && !l.server.ended }

// maySetLater reports whether the node may still set the key. No time is long enough then.
func (g *Grant) maySetLater() bool { return g.set.mayAct() }

// mayOutliveRelease reports whether one release is not enough, as an acquire may come behind it: it
// went unanswered on a connection that could not be killed.
func (g *Grant) mayOutliveRelease() bool { return g.maySetLater() && g.set.fate == atLarge }

// isUnread reports whether an acquire is under way, or lies in a connection whose fate is not known.
func (g *Grant) isUnread() bool { return g.maySetLater() && g.set.fate == open }

// latestExpiry is when the key has expired at the latest, unless it is unread.
func (g *Grant) latestExpiry(d clock.Drift) time.Duration {
	since, ttl := g.since, g.maxLifetime()
	for _, l := range []*link{g.set, g.extended} {
		if l != nil {
			since = max(since, l.since)
		}
	}
	return since + ttl + d.Over(ttl)
}

// maxLifetime is for how long the node may have the key from now on. An extend that is still to
// come may be read at its last moment.
func (g *Grant) maxLifetime() time.Duration {
	if g.extended.mayAct() {
		return 2 * g.ttl
	}
	return g.ttl
}

// recordSend notes that op goes out on a connection.
func (g *Grant) recordSend(op *node.Op, on *link, now time.Duration) {
	switch op.Kind {
	case node.OpAcquire, node.OpSwap:
		g.state, g.set, g.since = there, on, now
	case node.OpExtend:
		if g.extended.mayAct() && g.extended.fate == atLarge {
			break // it may come later than this one
		}
		g.extended = on
	default:
		return
	}
	g.ttl = max(g.ttl, op.TTL)
}

// recordReply notes the node's answer to op. cutOff: there was none, and there will be none.
func (g *Grant) recordReply(op *node.Op, reply *node.Reply, cutOff bool, now time.Duration) {
	switch {
	case op.Kind == node.OpRelease:
		if reply.Vote != quorum.Unknown && !g.maySetLater() {
			g.state = gone
		}
	case cutOff:
	case op.Kind == node.OpExtend:
		if g.extended != nil && g.extended.fate == open {
			g.extended = nil
		}
		g.since = now
	case setsToken(op):
		g.set, g.since = nil, now
		if reply.Nothing {
			g.state = never
		} else if reply.Vote == quorum.Denied {
			g.state = gone
		}
	}
}
