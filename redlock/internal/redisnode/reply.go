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
	"github.com/quorumlock/quorumlock/internal/reason"
	"github.com/quorumlock/quorumlock/quorum"
	"github.com/quorumlock/quorumlock/redlock/internal/rediserr"
	"github.com/quorumlock/quorumlock/redlock/node"
)

// errNoLock is why a script denies a key that is not another's.
var errNoLock = errors.New("the key holds something that is no lock")

// read reads what the node answers to p and fills in the replies. refusal is an error
// that the node has answered to all of it.
func (c *redisConn) read(p command, sent dialect) (refusal, err error) {
	r := &c.socket.values
	if isSet(p[0]) && !sent.plain && r.skipNull() {
		p[0].Reply = node.Reply{Vote: quorum.Granted}
		return nil, nil
	}
	v, err := r.readReply()
	if err != nil {
		return nil, err
	}
	if v.kind == valueError {
		refusal = rediserr.Error(redactTokens(string(v.text), p))
	}
	op := p[0]
	switch {
	case isSet(op):
		op.Reply, err = setReply(op, v, refusal, sent.plain), r.skipElements(v)
		if sent.plain && err == nil {
			err = r.readHolder(op)
		}
	case op.Kind == node.OpInspect:
		op.Reply, refusal, err = r.readInspection(v, refusal)
	case v.kind == valueList && v.n == int64(len(p)):
		for _, op := range p {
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
		all := v.kind == valueNumber && v.n == int64(len(p)) && op.Kind != node.OpStamp && op.Kind != node.OpSwap
		for _, op := range p {
			switch {
			case refusal != nil:
				op.Reply = node.Reply{Vote: quorum.Unknown, Err: refusal, Nothing: op.Kind == node.OpAcquire && rejectedBeforeRun(refusal)}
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
	return refusal, err
}

// coded is a server's own error. What has no code is a proxy's, and the server behind it may
// have carried out what it was asked, or may yet.
var errorCode = regexp.MustCompile(`^[A-Z]+ `)

// setReply is what the answer to a SET means.
func setReply(op *node.Op, v value, refusal error, plain bool) node.Reply {
	switch {
	case refusal != nil && redis.HasErrorPrefix(refusal, "WRONGTYPE"): // there is a key, and it is no lock
		return node.Reply{Vote: quorum.Denied, Err: refusal}
	case refusal != nil:
		return node.Reply{Vote: quorum.Unknown, Err: refusal, Nothing: errorCode.MatchString(refusal.Error())}
	case plain && v.kind == valueText, !plain && v.kind == valueNull, !plain && v.kind == valueText && string(v.text) == string(op.Token):
		return node.Reply{Vote: quorum.Granted}
	case plain && v.kind == valueNull:
		return node.Reply{Vote: quorum.Denied}
	case v.kind == valueText:
		return node.Reply{Vote: quorum.Denied, Holder: node.Token(v.text)}
	}
	return node.Reply{Vote: quorum.Unknown, Err: fmt.Errorf("SET was answered %v", v)}
}

// readHolder reads who has the key that a plain SET has not set. It may have set it when it was
// sent before.
func (r *respReader) readHolder(op *node.Op) error {
	v, err := r.readReply()
	if err != nil || op.Reply.Vote != quorum.Denied {
		return cmp.Or(err, r.skipElements(v))
	}
	switch {
	case v.kind == valueText && string(v.text) == string(op.Token):
		op.Reply = node.Reply{Vote: quorum.Granted}
	case v.kind == valueText:
		op.Reply.Holder = node.Token(v.text)
	case v.kind == valueError:
		op.Reply.Err = rediserr.Error(v.text)
	}
	return r.skipElements(v)
}

// readInspection is what the answers to GET, which is v, and to PTTL mean.
func (r *respReader) readInspection(v value, refusal error) (node.Reply, error, error) {
	holder := node.Token(v.text) // reading on takes the text away
	var odd error
	if v.kind != valueText && v.kind != valueNull {
		odd = fmt.Errorf("GET was answered %v", v)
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
		refusal = cmp.Or[error](refusal, rediserr.Error(left.text))
	case left.kind != valueNumber:
		odd = cmp.Or(odd, fmt.Errorf("PTTL was answered %v", left))
	}
	if err := r.skipElements(left); err != nil {
		return node.Reply{}, nil, err
	}
	switch {
	case redis.HasErrorPrefix(refusal, "WRONGTYPE"): // there is a key, and it is no lock
		return node.Reply{Vote: quorum.Denied, Err: refusal}, nil, nil
	case refusal != nil:
		return node.Reply{Vote: quorum.Unknown, Err: refusal}, refusal, nil
	case v.kind == valueNull:
		return node.Reply{Vote: quorum.Denied}, nil, nil
	case odd != nil:
		return node.Reply{Vote: quorum.Unknown, Err: odd}, nil, nil
	case left.n == -1:
		return node.Reply{Vote: quorum.Granted, Holder: holder}, nil, nil // it has no end
	case left.n < 0: // it ended between the two questions
		return node.Reply{Vote: quorum.Denied}, nil, nil
	}
	return node.Reply{Vote: quorum.Granted, Holder: holder, Remaining: time.Duration(max(1, left.n)) * time.Millisecond}, nil, nil
}

// scriptReply is what a script's answer for one operation means.
func scriptReply(op *node.Op, v value) node.Reply {
	switch {
	case v.kind == valueText:
		return node.Reply{Vote: quorum.Denied, Holder: node.Token(v.text)}
	case v.kind != valueNumber:
	case v.n == 0 && op.Kind == node.OpAcquire:
		return node.Reply{Vote: quorum.Denied, Err: errNoLock}
	case v.n == 0:
		return node.Reply{Vote: quorum.Denied}
	case v.n > 0 && op.Kind == node.OpAcquire:
		return node.Reply{Vote: quorum.Granted, Fence: fence.Token(v.n)}
	case v.n == 1:
		return node.Reply{Vote: quorum.Granted}
	case v.n == -1 && op.Counter != "":
		return node.Reply{Vote: quorum.Unknown, Err: fmt.Errorf("its fences cannot be counted: %q holds no number, or too large a one", op.Counter)}
	}
	return unexpectedReply(op, v)
}

// unexpectedReply is for an answer that op's script never gives.
func unexpectedReply(op *node.Op, v value) node.Reply {
	return node.Reply{Vote: quorum.Unknown, Err: fmt.Errorf("the %s script answered %v", op.Kind, v)}
}

// isRedirect reports whether a node takes no writes, as it is no master of the key.
func isRedirect(refusal error) bool {
	return redis.HasErrorPrefix(refusal, "READONLY") || redis.HasErrorPrefix(refusal, "MOVED")
}

// redactTokens is what a node says, without the tokens of p, which some repeat, whole or in
// part.
func redactTokens(text string, p command) string {
	text = reason.WithoutWords(text)
	for _, op := range p {
		for _, token := range []node.Token{op.Token, op.Previous} {
			if len(token) > 8 { // no word of a server's
				text = strings.ReplaceAll(text, string(token), token.Digest())
			}
		}
	}
	return text
}

// rejectedBeforeRun reports whether a script that answered err was refused as a whole. One
// that had begun may have done its work for some of its keys.
func rejectedBeforeRun(err error) bool {
	for _, prefix := range []string{
		"NOSCRIPT", "NOAUTH", "LOADING", "BUSY", "MASTERDOWN", "CLUSTERDOWN", "CROSSSLOT", "MOVED", // before it began
		"READONLY", "MISCONF", "NOREPLICAS", "OOM", // at its first write
	} {
		if redis.HasErrorPrefix(err, prefix) {
			return true
		}
	}
	return false
}
