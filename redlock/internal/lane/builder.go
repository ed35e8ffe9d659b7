package lane

import "github.com/quorumlock/quorumlock/redlock/node"

// A batch has up to two halves, each sorted by operation kind rather than
// queue order. The second half starts at the first acquire of a key that the
// first half releases, so that a release and the next waiter's acquire share a
// round trip. To preserve the order of operations on a key, a batch excludes:
//   - any other operation after the key's release or swap, which sorting could
//     move ahead of it
//   - a second acquire of the key, since at most one can be granted
//   - any operation on a key in an outstanding batch, which may have to be
//     resent and would then run out of order
//
// All other reorderings are safe: a release still follows its acquire, and an
// extend never creates a key. Readers do not exclude each other, so a batch takes
// any number of shared operations on a key if it has no others.
//
// A batch also never mixes fenced and unfenced operations of one kind, as
// node.Op promises. The oldest operation of each kind decides which are sent.
//
// An excluded operation waits for a later batch, as do all later operations on
// its key. Other keys proceed, so a hot key does not block the lane.

// A batchBuilder selects the operations of a batch and sorts them by kind. If the batch releases a
// key and then acquires it, the operations before that acquire and the rest are sorted as separate
// halves. It leaves out any operation that could otherwise run out of order on its key.
type batchBuilder struct {
	seen map[string]keyState // what the accepted operations do to each key
	busy map[string]bool     // keys of the outstanding batches, which this batch must exclude
	n    int                 // number of operations accepted
	half int                 // index of the first acquire of a key that the batch has released, or 0

	fencing [node.OpSwap + 1]fencing // by kind, whether accepted operations are fenced; they must all agree
}

// A fencing says whether operations use a fence counter. Those of one kind in a batch must agree.
type fencing uint8

const (
	either fencing = iota // there are no operations yet, or they ignore the counter
	unfenced
	fenced
)

// fencingOf returns fenced if op names a fence counter, else unfenced. For a release, it returns
// either.
func fencingOf(op *node.Op) fencing {
	switch {
	case op.Kind == node.OpRelease:
		return either
	case op.Counter == "":
		return unfenced
	}
	return fenced
}

// A keyState records what the batch being built does to one key, and so which operations on it
// still fit.
type keyState uint8

const (
	untouched keyState = iota
	freed              // released, and not acquired, in the first half
	acquired           // acquired and not released since
	shared             // used only by shared operations
	finished           // no further operation on the key fits
)

// fits reports whether op can join the batch, and records it if so. Once it
// rejects an operation, it rejects all later ones on the same key.
func (bb *batchBuilder) fits(op *node.Op) bool {
	was := bb.seen[op.Key]
	next, mode := was, fencingOf(op)
	switch {
	case was == finished, bb.busy[op.Key]:
		return false
	case bb.fencing[op.Kind] != either && bb.fencing[op.Kind] != mode:
		bb.seen[op.Key] = finished
		return false
	case op.Shared && (was == untouched || was == shared):
		next = shared
	case was == shared:
		bb.seen[op.Key] = finished
		return false
	case op.Kind == node.OpAcquire && was != acquired:
		if was == freed && bb.half == 0 {
			bb.half = bb.n
		}
		next = acquired
	case op.Kind == node.OpAcquire || was == freed:
		bb.seen[op.Key] = finished
		return false
	case op.Kind == node.OpRelease && was == untouched && bb.half == 0:
		next = freed
	case op.Kind == node.OpRelease, op.Kind == node.OpSwap:
		next = finished
	}
	if next != was {
		bb.seen[op.Key] = next
	}
	bb.fencing[op.Kind] = mode
	bb.n++
	return true
}

// reset starts a new batch that excludes the keys in busy.
func (bb *batchBuilder) reset(busy map[string]bool) {
	if bb.seen == nil {
		bb.seen = make(map[string]keyState)
	}
	clear(bb.seen)
	clear(bb.fencing[:])
	bb.n, bb.half = 0, 0
	bb.busy = busy
}

// appendInOrder appends the accepted requests to dst in send order: each half is
// sorted by kind, and requests of the same kind keep their queue order.
func (bb *batchBuilder) appendInOrder(dst, requests []*Request) []*Request {
	for _, half := range [2][]*Request{requests[:bb.half], requests[bb.half:]} {
		for kind := node.OpAcquire; kind <= node.OpSwap && len(half) > 0; kind++ {
			for _, req := range half {
				if req.Op.Kind == kind {
					dst = append(dst, req)
				}
			}
		}
	}
	return dst
}
