package redisnode

import (
	"cmp"
	"errors"
	"fmt"
	"regexp"
	"strings"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/quorumlock/quorumlock/fence"
	"github.com/quorumlock/quorumlock/internal/redisreply"
	"github.com/quorumlock/quorumlock/quorum"
	"github.com/quorumlock/quorumlock/redlock/internal/rediserr"
	"github.com/quorumlock/quorumlock/redlock/node"
)

// errNoLock means that the acquire script found a key that is not a string.
var errNoLock = errors.New("key holds a value that is not a lock")

// read reads the node's reply to cmd, which was encoded as sent, and sets each operation's Reply.
// errReply is an error reply to the command as a whole. err is an I/O or protocol error.
func (c *redisConn) read(cmd command, sent dialect) (errReply, err error) {
	if precedesAcquire(cmd[0]) {
		return c.readQueued(cmd, sent)
	}
	return c.readCommand(cmd, sent)
}

// readCommand reads the reply to cmd, after any to a preceding call of fair.lua, and sets each Reply.
// errReply is an error reply to the command as a whole. err is an I/O or protocol error.
func (c *redisConn) readCommand(cmd command, sent dialect) (errReply, err error) {
	r := &c.socket.values
	if isSet(cmd[0]) && !sent.separateGet && r.skipNull() {
		cmd[0].Reply = node.Reply{Vote: quorum.Granted}
		return nil, nil
	}
	v, err := r.readReply()
	if err != nil {
		return nil, err
	}
	if v.kind == valueError {
		errReply = rediserr.Error(redactTokens(string(v.text), cmd))
	}
	op := cmd[0]
	switch sharedAcquire := op.Shared && op.Kind == node.OpAcquire; {
	case isSet(op):
		op.Reply, err = c.setReply(op, v, errReply, sent.separateGet), r.skipElements(v)
		if sent.separateGet && err == nil {
			err = r.readHolder(op)
		}
	case op.Kind == node.OpInspect:
		if op.Reply, errReply, err = r.readInspection(v, errReply); err == nil {
			err = r.readListing(op)
		}
	case sharedAcquire && v.kind == valueList && v.n == 3:
		err = r.readSharedAcquire(op)
	case !sharedAcquire && v.kind == valueList && v.n == int64(len(cmd)):
		for _, op := range cmd {
			v, err := r.readReply()
			if err != nil {
				return nil, err
			}
			op.Reply = scriptReply(op, v)
			if err := r.skipElements(v); err != nil {
				return nil, err
			}
		}
	default:
		all := v.kind == valueNumber && v.n == int64(len(cmd)) && op.Kind != node.OpStamp && op.Kind != node.OpSwap && !op.Shared
		for _, op := range cmd {
			switch {
			case errReply != nil:
				op.Reply = node.Reply{Vote: quorum.Unknown, Err: errReply, Nothing: op.Kind == node.OpAcquire && rejectedBeforeRun(errReply)}
			case all && op.Kind == node.OpAcquire:
				op.Reply = node.Reply{Vote: quorum.Granted, Fence: op.Fence}
			case all:
				op.Reply = node.Reply{Vote: quorum.Granted}
			default:
				op.Reply = unexpectedReply(op, v)
			}
		}
		err = r.skipElements(v)
	}
	return errReply, err
}

// errorCode matches the code that starts every Redis error reply. An error without a code comes from
// a proxy, so the server may have executed the command or may still do so.
var errorCode = regexp.MustCompile(`^[A-Z]+ `)

// setHadNoEffect reports whether errReply, the reply to a SET, proves that the key was not set.
func (c *redisConn) setHadNoEffect(errReply error) bool {
	if c.mayBeProxy { // it may report a lost reply with a code too
		return rejectedSet.MatchString(errReply.Error()) || rejectedBeforeRun(errReply)
	}
	return errorCode.MatchString(errReply.Error())
}

// rejectedSet matches the replies to a SET that an ACL denies, that has the GET option before
// Redis 7, or that Predixy has not forwarded.
var rejectedSet = regexp.MustCompile(`^(NOPERM |ERR syntax error|ERR no server )`)

// setReply converts v or errReply, the reply to op's SET command, into a vote on the acquire.
func (c *redisConn) setReply(op *node.Op, v value, errReply error, separateGet bool) node.Reply {
	switch {
	case errReply != nil && redis.HasErrorPrefix(errReply, "WRONGTYPE"): // the key exists but is not a lock
		return node.Reply{Vote: quorum.Denied, Err: errReply}
	case errReply != nil:
		return node.Reply{Vote: quorum.Unknown, Err: errReply, Nothing: c.setHadNoEffect(errReply)}
	case separateGet && v.kind == valueText, !separateGet && v.kind == valueNull,
		!separateGet && v.kind == valueText && string(v.text) == string(op.Token):
		return node.Reply{Vote: quorum.Granted}
	case separateGet && v.kind == valueNull:
		return node.Reply{Vote: quorum.Denied}
	case v.kind == valueText:
		return node.Reply{Vote: quorum.Denied, Holder: parseHolder(op, v.text)}
	}
	return node.Reply{Vote: quorum.Unknown, Err: fmt.Errorf("unexpected SET reply: %v", v)}
}

// readHolder reads the reply to the separate GET after a SET, and records the holder if the SET was
// denied. If the key holds op's own token, an earlier send succeeded and the denial becomes a grant.
func (r *respReader) readHolder(op *node.Op) error {
	v, err := r.readReply()
	if err != nil || op.Reply.Vote != quorum.Denied {
		return cmp.Or(err, r.skipElements(v))
	}
	switch {
	case v.kind == valueText && string(v.text) == string(op.Token):
		op.Reply = node.Reply{Vote: quorum.Granted}
	case v.kind == valueText:
		op.Reply.Holder = parseHolder(op, v.text)
	case v.kind == valueError:
		op.Reply.Err = rediserr.Error(v.text)
	}
	return r.skipElements(v)
}

// readInspection reads the PTTL reply and combines it with the GET reply v. It
// returns the result, any error reply, and any I/O or protocol error.
func (r *respReader) readInspection(v value, errReply error) (node.Reply, error, error) {
	holder := node.Token(v.text) // the next read invalidates v.text
	var unexpected error
	if v.kind != valueText && v.kind != valueNull {
		unexpected = fmt.Errorf("unexpected GET reply: %v", v)
	}
	if err := r.skipElements(v); err != nil {
		return node.Reply{}, nil, err
	}
	left, err := r.readReply()
	if err != nil {
		return node.Reply{}, nil, err
	}
	switch {
	case left.kind == valueError:
		errReply = cmp.Or[error](errReply, rediserr.Error(left.text))
	case left.kind != valueNumber:
		unexpected = cmp.Or(unexpected, fmt.Errorf("unexpected PTTL reply: %v", left))
	}
	if err := r.skipElements(left); err != nil {
		return node.Reply{}, nil, err
	}
	switch {
	case redis.HasErrorPrefix(errReply, "WRONGTYPE"): // the key exists but is not a lock
		return node.Reply{Vote: quorum.Denied, Err: errReply}, nil, nil
	case errReply != nil:
		return node.Reply{Vote: quorum.Unknown, Err: errReply}, errReply, nil
	case v.kind == valueNull:
		return node.Reply{Vote: quorum.Denied}, nil, nil
	case unexpected != nil:
		return node.Reply{Vote: quorum.Unknown, Err: unexpected}, nil, nil
	case left.n == -1:
		return node.Reply{Vote: quorum.Granted, Holder: holder}, nil, nil // the key has no TTL
	case left.n < 0: // the key expired between GET and PTTL
		return node.Reply{Vote: quorum.Denied}, nil, nil
	}
	return node.Reply{Vote: quorum.Granted, Holder: holder, Remaining: time.Duration(max(1, left.n)) * time.Millisecond}, nil, nil
}

// scriptReply interprets a script's result for one operation.
func scriptReply(op *node.Op, v value) node.Reply {
	switch {
	case v.kind == valueText:
		return node.Reply{Vote: quorum.Denied, Holder: parseHolder(op, v.text)}
	case v.kind != valueNumber:
		return unexpectedReply(op, v)
	case v.n == 0 && op.Kind == node.OpAcquire:
		return node.Reply{Vote: quorum.Denied, Err: errNoLock}
	case v.n == 0:
		return node.Reply{Vote: quorum.Denied}
	case v.n > 0 && op.Kind == node.OpAcquire:
		return node.Reply{Vote: quorum.Granted, Fence: fence.Token(v.n)}
	case v.n == 1:
		return node.Reply{Vote: quorum.Granted}
	case v.n == -1 && op.Counter != "":
		return node.Reply{Vote: quorum.Unknown, Err: fmt.Errorf("invalid fence counter %q: missing, not a number or too large", op.Counter)}
	}
	return unexpectedReply(op, v)
}

// unexpectedReply returns an Unknown reply for a value that op's script cannot return.
func unexpectedReply(op *node.Op, v value) node.Reply {
	return node.Reply{Vote: quorum.Unknown, Err: fmt.Errorf("unexpected %s script reply: %v", op.Kind, v)}
}

// isRedirect reports whether errReply means that the node is not the key's
// master. Valkey sends REDIRECT after the command FAILOVER.
func isRedirect(errReply error) bool {
	return redis.HasErrorPrefix(errReply, "READONLY") || redis.HasErrorPrefix(errReply, "MOVED") || redis.HasErrorPrefix(errReply, "REDIRECT")
}

// redactTokens removes cmd's tokens from an error reply. Some servers echo all or
// part of a command's arguments.
func redactTokens(text string, cmd command) string {
	text = redisreply.WithoutWords(text)
	for _, op := range cmd {
		for _, token := range []node.Token{op.Token, op.Previous} {
			if len(token) > 8 { // a shorter token could match an ordinary word
				text = strings.ReplaceAll(text, string(token), token.Digest())
			}
		}
	}
	return text
}

// rejectedBeforeRun reports whether err proves that a script wrote nothing.
// After other errors, the script may have changed some of its keys.
func rejectedBeforeRun(err error) bool {
	for _, prefix := range []string{
		"NOSCRIPT", "NOAUTH", "LOADING", "BUSY", "MASTERDOWN", "CLUSTERDOWN", "MOVED", "REDIRECT", // rejected before the script starts
		"ASK ", "TRYAGAIN", // likewise, while the slot is moving
		"READONLY", "MISCONF", "NOREPLICAS", "OOM", // rejected at the script's first write
	} {
		if redis.HasErrorPrefix(err, prefix) {
			return true
		}
	}
	return spansSlots(err) || redis.HasErrorPrefix(err, "bad lua script") // Alibaba Cloud checks a script's text
}
