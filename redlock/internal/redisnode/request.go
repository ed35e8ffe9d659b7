package redisnode

import (
	"math"
	"time"

	"github.com/quorumlock/quorumlock/redlock/node"
)

// dialect is how operations are put to a node.
type dialect struct {
	plain  bool // before Redis 7, SET refuses NX together with GET: a GET follows it
	perKey bool // each key has a script call of its own: a member of a cluster takes only keys of one slot in one
	whole  bool // scripts go in full: the node has lost them
}

// command is one command of a pipeline, two for OpInspect and a plain SET, and what it carries.
type command []*node.Op

// firstCommand is the first command of a flight.
func (f dialect) firstCommand(flight []*node.Op) command {
	if op := flight[0]; op.Kind == node.OpInspect || isSet(op) || f.perKey {
		return flight[:1]
	}
	return sameKindPrefix(flight)
}

// isSet reports whether an operation is a SET; the others are scripts, and OpInspect.
func isSet(op *node.Op) bool { return op.Kind == node.OpAcquire && op.Counter == "" }

// appendFlight appends the commands of a flight to a request. c.writing is held.
func (c *redisConn) appendFlight(b []byte, flight []*node.Op, f dialect) []byte {
	for len(flight) > 0 {
		p := f.firstCommand(flight)
		flight = flight[len(p):]
		switch op := p[0]; {
		case isSet(op):
			b = appendSet(b, op, f.plain)
		case op.Kind == node.OpInspect:
			b = appendBulkString(appendBulkString(appendArrayHeader(b, 2), "get"), op.Key)
			b = appendBulkString(appendBulkString(appendArrayHeader(b, 2), "pttl"), op.Key)
		default:
			// The first acquire brings its script along, known to the node or not: one
			// that had to be sent again would come after what stands behind it.
			first := op.Kind == node.OpAcquire && !c.fenced
			c.fenced = c.fenced || first
			b = appendCall(b, p, f.whole || first)
		}
	}
	return b
}

// appendSet appends the SET for an acquire, which asks who has the key instead. plain: a
// GET asks that.
func appendSet(b []byte, op *node.Op, plain bool) []byte {
	if plain {
		b = append(b, "*6\r\n$3\r\nset\r\n"...)
	} else {
		b = append(b, "*7\r\n$3\r\nset\r\n"...)
	}
	b = appendBulkString(appendBulkString(b, op.Key), string(op.Token))
	b = append(b, "$2\r\nnx\r\n$2\r\npx\r\n"...)
	b = appendBulkInt(b, ceilMillis(op.TTL))
	if !plain {
		return append(b, "$3\r\nget\r\n"...)
	}
	return appendBulkString(appendBulkString(appendArrayHeader(b, 2), "get"), op.Key)
}

// sameKindPrefix is the operations at the head of flight that are of one kind.
func sameKindPrefix(flight []*node.Op) command {
	for n, op := range flight {
		if op.Kind != flight[0].Kind {
			return flight[:n]
		}
	}
	return flight
}

// ceilMillis is d in whole milliseconds, rounded up: what is asked of a node
// is never less than what is believed.
func ceilMillis(d time.Duration) int64 {
	ms := d / time.Millisecond
	if d%time.Millisecond > 0 && ms < math.MaxInt64 {
		ms++
	}
	return int64(ms)
}
