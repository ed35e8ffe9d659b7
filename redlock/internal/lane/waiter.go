package lane

import "github.com/quorumlock/quorumlock/redlock/node"

// A waiterSet records which waiters may have an entry in a key's fair queue on the node. For each
// waiter's ID, it counts the acquires that are in the send queue or have been sent.
//
// A waiter leaves with a release, which takes a batch of its own on that key. A slow node
// cannot keep up with all of them, but an entry that it keeps delays the next waiter. So a lane sends
// the release only if the waiter may have an entry.
type waiterSet map[string]int

// recordQueued counts op, which has entered the send queue, if it is a waiter's acquire.
func (s waiterSet) recordQueued(op *node.Op) {
	if op.Waiter != nil && op.Kind == node.OpAcquire {
		s[op.Waiter.ID]++
	}
}

// recordWithdrawn lowers the count of op's waiter if op is its acquire, which will never be sent.
func (s waiterSet) recordWithdrawn(op *node.Op) {
	if op.Waiter != nil && op.Kind == node.OpAcquire {
		s[op.Waiter.ID]--
	}
}

// forget removes the waiter if op is its release, which has been sent or never will be.
func (s waiterSet) forget(op *node.Op) {
	if removesWaiter(op) {
		delete(s, op.Waiter.ID)
	}
}

// isNeedless reports whether op is the release of a waiter that has no entry on the node.
func (s waiterSet) isNeedless(op *node.Op) bool { return removesWaiter(op) && s[op.Waiter.ID] == 0 }

// removesWaiter reports whether op removes an entry from a fair queue, instead of releasing a lock.
func removesWaiter(op *node.Op) bool { return op.Waiter != nil && op.Kind == node.OpRelease }
