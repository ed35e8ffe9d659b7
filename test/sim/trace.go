package sim

import (
	"slices"

	"github.com/quorumlock/quorumlock/fence"
	"github.com/quorumlock/quorumlock/redlock"
	backend "github.com/quorumlock/quorumlock/redlock/node"
)

// A trace is an order-sensitive hash of a run. Lock tokens are random, so it
// numbers them in order of first appearance.
type trace struct {
	sum     uint64
	instant []uint64 // unordered entries for the current instant
	tokens  map[redlock.Token]uint64
}

const (
	trOp uint64 = iota
	trKill
	trResult
	trGrant
	trExtend
	trLost
	trFault
	trMarker
)

// add records an entry for the current instant.
func (t *trace) add(what ...uint64) {
	sum := uint64(0)
	for _, x := range what {
		sum = mix(sum*31 + x + golden)
	}
	t.instant = append(t.instant, sum)
}

// flush adds the current instant's entries to the hash. It sorts them first so
// that goroutine scheduling cannot affect the result. It must be called before
// time advances.
func (t *trace) flush() {
	if len(t.instant) == 0 {
		return
	}
	slices.Sort(t.instant)
	for _, x := range t.instant {
		t.sum = mix(t.sum*31 + x)
	}
	t.instant = t.instant[:0]
}

// op records an operation that n executed.
func (t *trace) op(n *node, c *client, op *backend.Op) {
	w := n.world
	var rise fence.Token
	if op.Reply.Fence != 0 {
		rise = op.Reply.Fence
	}
	t.add(trOp, uint64(w.now), uint64(n.id), uint64(c.id), uint64(op.Kind), hashOf(op.Key), t.token(op.Token),
		uint64(op.Reply.Vote), uint64(rise))
	if w.plan.Verbose {
		w.logf("%s: %s's %s of %s %s: %s %v fence %d (was %d)", n.name, c.name, op.Kind, op.Key, op.Token.Digest(), op.Reply.Vote, op.Reply.Err, op.Reply.Fence, op.Fence)
		if op.Waiter != nil {
			w.logf("%s:   as waiter %s, with %d ahead", n.name, op.Waiter.ID, op.Reply.Ahead)
		}
	}
}

// token returns the sequence number of token, or zero if token is empty.
func (t *trace) token(token redlock.Token) uint64 {
	if token == "" {
		return 0
	}
	if t.tokens == nil {
		t.tokens = map[redlock.Token]uint64{}
	}
	n, ok := t.tokens[token]
	if !ok {
		n = uint64(len(t.tokens) + 1)
		t.tokens[token] = n
	}
	return n
}

// hashOf returns the 64-bit FNV-1a hash of s.
func hashOf(s string) uint64 {
	h := uint64(14695981039346656037)
	for i := range len(s) {
		h = (h ^ uint64(s[i])) * 1099511628211
	}
	return h
}
