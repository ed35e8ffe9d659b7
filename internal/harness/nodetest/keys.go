package nodetest

import (
	"errors"
	"fmt"
	"strconv"
	"strings"
	"time"

	"github.com/quorumlock/quorumlock/fence"
	"github.com/quorumlock/quorumlock/quorum"
	"github.com/quorumlock/quorumlock/redlock/node"
)

// Keys is a node's keyspace, holding both locks and fence counters. As in
// Redis, keys expire by the node's wall clock, with millisecond precision.
type Keys map[string]Value

// A Value is the content and expiry time of a key.
type Value struct {
	Text  string // string value
	List  bool   // the key holds a list instead of a string
	Until int64  // last Unix millisecond at which the key exists; 0 for no TTL
}

const (
	ahead   = fence.Token(time.Second / time.Microsecond)
	largest = fence.Token(1<<53 - 1)
)

var (
	errNoLock    = errors.New("key holds a value that is not a lock")
	errWrongType = errors.New("WRONGTYPE Operation against a key holding the wrong kind of value")
	errBroken    = errors.New("invalid fence counter")
)

// Find returns the named key's value and reports whether the key exists at now.
// It deletes the key if it has expired.
func (k Keys) Find(name string, now time.Time) (Value, bool) {
	v, there := k[name]
	if there && v.Until != 0 && now.UnixMilli() > v.Until {
		delete(k, name)
		return Value{}, false
	}
	return v, there
}

// in returns the Unix millisecond ttl after now, rounding ttl up.
func in(ttl time.Duration, now time.Time) int64 {
	return now.UnixMilli() + int64((ttl+time.Millisecond-1)/time.Millisecond)
}

// number parses v as a fence counter and reports whether it is valid.
func (v Value) number() (fence.Token, bool) {
	n, err := strconv.ParseUint(v.Text, 10, 63)
	return fence.Token(n), err == nil
}

func (k Keys) setCounter(op *node.Op, f fence.Token, now time.Time) {
	k[op.Counter] = Value{Text: strconv.FormatInt(int64(f), 10), Until: in(op.CounterTTL, now)}
}

// CarryOut executes op at the wall-clock time now and returns its reply,
// mirroring the commands and scripts of package redlock. If refuse is not nil,
// writes fail with that error, such as READONLY. An OOM error affects only
// writes that allocate memory.
func (k Keys) CarryOut(op *node.Op, now time.Time, refuse error) node.Reply {
	v, there := k.Find(op.Key, now)
	ours := there && !v.List && v.Text == string(op.Token)
	denied := node.Reply{Vote: quorum.Denied, Holder: node.Token(v.Text)}
	granted := node.Reply{Vote: quorum.Granted}
	if refuse != nil && op.Kind != node.OpStamp && op.Kind != node.OpAcquire && op.Kind != node.OpSwap && strings.HasPrefix(refuse.Error(), "OOM") {
		refuse = nil // this operation allocates no memory
	}
	switch op.Kind {
	case node.OpAcquire:
		return k.acquire(op, now, refuse, v, there, ours)
	case node.OpStamp:
		if !ours {
			return denied
		}
		c, _ := k.Find(op.Counter, now)
		count, isNumber := c.number()
		switch {
		case !isNumber:
			return node.Reply{Vote: quorum.Unknown, Err: errBroken}
		case count > op.Fence:
			return node.Reply{Vote: quorum.Denied}
		case refuse != nil:
			return node.Reply{Vote: quorum.Unknown, Err: refuse}
		}
		k.setCounter(op, op.Fence, now)
		return granted
	case node.OpSwap:
		if there && !v.List && v.Text == string(op.Previous) {
			v.Text, ours = string(op.Token), true
		}
		fallthrough
	case node.OpExtend:
		switch {
		case !ours:
			return denied
		case refuse != nil:
			return node.Reply{Vote: quorum.Unknown, Err: refuse}
		}
		v.Until = max(v.Until, in(op.TTL, now))
		k[op.Key] = v
		if c, counted := k.Find(op.Counter, now); counted {
			if _, isNumber := c.number(); isNumber {
				c.Until = in(op.CounterTTL, now)
				k[op.Counter] = c
			}
		}
		return granted
	case node.OpInspect:
		switch {
		case !there:
			return denied
		case v.List:
			return node.Reply{Vote: quorum.Denied, Err: errWrongType}
		case v.Until != 0:
			granted.Remaining = time.Duration(v.Until-now.UnixMilli()) * time.Millisecond
		}
		granted.Holder = node.Token(v.Text)
		return granted
	case node.OpRelease:
		switch {
		case !ours:
			return denied
		case refuse != nil:
			return node.Reply{Vote: quorum.Unknown, Err: refuse}
		}
		delete(k, op.Key)
		return granted
	}
	panic(fmt.Sprintf("nodetest: unknown operation kind %d", op.Kind))
}

func (k Keys) acquire(op *node.Op, now time.Time, refuse error, v Value, there, ours bool) node.Reply {
	refused := node.Reply{Vote: quorum.Unknown, Err: refuse, Nothing: true}
	switch {
	case refuse != nil && op.Counter == "": // Redis rejects a plain SET before reading the key
		return refused
	case there && v.List && op.Counter == "":
		return node.Reply{Vote: quorum.Denied, Err: errWrongType}
	case there && !v.List && !ours:
		return node.Reply{Vote: quorum.Denied, Holder: node.Token(v.Text)}
	}
	var count fence.Token
	if op.Counter != "" {
		c, counted := k.Find(op.Counter, now)
		isNumber := true
		if counted {
			count, isNumber = c.number()
		}
		if !isNumber || count >= largest || ours && count == 0 {
			return node.Reply{Vote: quorum.Unknown, Err: errBroken}
		}
	}
	switch {
	case ours:
		return node.Reply{Vote: quorum.Granted, Fence: count}
	case there:
		return node.Reply{Vote: quorum.Denied, Err: errNoLock}
	case refuse != nil:
		return refused
	}
	k[op.Key] = Value{Text: string(op.Token), Until: in(op.TTL, now)}
	if op.Counter != "" {
		count = max(count+1, min(op.Fence, fence.Token(now.UnixMicro())+ahead))
		k.setCounter(op, count, now)
	}
	return node.Reply{Vote: quorum.Granted, Fence: count}
}
