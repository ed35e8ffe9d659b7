package redisnode

import (
	"math"
	"slices"
	"time"

	"github.com/quorumlock/quorumlock/redlock/node"
)

// A dialect selects how operations are encoded for a node.
type dialect struct {
	separateGet bool // send SET NX and GET separately; before Redis 7, they cannot be combined
	perKey      bool // call scripts once per key; keys may be in different slots or shards
	sendSource  bool // use EVAL instead of EVALSHA, because the script is not cached
}

// A command is a group of operations encoded as one Redis command. An OpInspect, a SET with
// dialect.separateGet, and an acquire that fair.lua prepares each take several.
type command []*node.Op

// firstCommand returns the operations that form the first command of batch.
func (d dialect) firstCommand(batch []*node.Op) command {
	if op := batch[0]; op.Kind == node.OpInspect || isSet(op) || d.perKey || runsAlone(op) {
		return batch[:1]
	}
	return sameKindPrefix(batch)
}

// isSet reports whether op is sent as a SET. All other operations except OpInspect use scripts.
func isSet(op *node.Op) bool { return op.Kind == node.OpAcquire && op.Counter == "" && !op.Shared }

// appendBatch appends the commands for batch to b. c.writing must be held.
func (c *redisConn) appendBatch(b []byte, batch []*node.Op, d dialect) []byte {
	for len(batch) > 0 {
		cmd := d.firstCommand(batch)
		batch = batch[len(cmd):]
		if action := fairAction(cmd[0]); action != "" {
			b = c.appendFairCall(b, cmd, action, d.sendSource)
			if !precedesAcquire(cmd[0]) {
				continue
			}
		}
		switch op := cmd[0]; {
		case isSet(op):
			b = appendSet(b, op, d.separateGet)
		case op.Kind == node.OpInspect:
			b = appendInspect(b, op.Key)
			if op.Fair {
				b = appendInspect(b, node.QueueKey(op.Key))
			}
		default:
			preloads := !c.loaded[op.Kind] && mustAvoidResend(op, batch)
			sendSource := d.sendSource || preloads
			if sendSource {
				c.loaded[op.Kind] = true
			}
			b = appendCall(b, cmd, sendSource)
		}
	}
	return b
}

// mustAvoidResend reports whether op's script must be sent in full on its first use, because a
// resend after NOSCRIPT would do harm. That holds for every acquire and extension, and for a
// release if rest, the remainder of its batch, has an acquire of any key.
func mustAvoidResend(op *node.Op, rest []*node.Op) bool {
	switch op.Kind {
	case node.OpAcquire: // it would run after the operations that follow it
		return true
	case node.OpExtend: // on a slow node, the second round trip could cost the lease
		return true
	case node.OpRelease: // an acquire would find the key still set
		return slices.ContainsFunc(rest, func(next *node.Op) bool { return next.Kind == node.OpAcquire })
	}
	return false
}

// appendInspect appends the commands that read key's value and TTL.
func appendInspect(b []byte, key string) []byte {
	b = appendBulkString(appendBulkString(appendArrayHeader(b, 2), "get"), key)
	return appendBulkString(appendBulkString(appendArrayHeader(b, 2), "pttl"), key)
}

// appendSet appends the SET command for an acquire. It requests the current
// holder with the GET option or, if separateGet is set, with a separate GET.
func appendSet(b []byte, op *node.Op, separateGet bool) []byte {
	if separateGet {
		b = append(b, "*6\r\n$3\r\nset\r\n"...)
	} else {
		b = append(b, "*7\r\n$3\r\nset\r\n"...)
	}
	b = appendBulkString(appendBulkString(b, op.Key), string(op.Token))
	b = append(b, "$2\r\nnx\r\n$2\r\npx\r\n"...)
	b = appendBulkInt(b, ceilMillis(op.TTL))
	if !separateGet {
		return append(b, "$3\r\nget\r\n"...)
	}
	return appendBulkString(appendBulkString(appendArrayHeader(b, 2), "get"), op.Key)
}

// sameKindPrefix returns the longest prefix of batch whose operations have the
// same kind and can share a script call.
func sameKindPrefix(batch []*node.Op) command {
	for n, op := range batch {
		if op.Kind != batch[0].Kind || op.Fair != batch[0].Fair || runsAlone(op) {
			return batch[:n]
		}
	}
	return batch
}

// ceilMillis returns d in milliseconds, rounded up so that the TTL on the node
// is never shorter than the client assumes.
func ceilMillis(d time.Duration) int64 {
	ms := d / time.Millisecond
	if d%time.Millisecond > 0 && ms < math.MaxInt64 {
		ms++
	}
	return int64(ms)
}
