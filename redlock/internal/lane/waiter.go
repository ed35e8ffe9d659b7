package lane

import "github.com/quorumlock/quorumlock/redlock/node"

// A waiterSet records which waiters may have an entry in a key's queue on the node. For each
// waiter's ID, it counts the acquires that are queued or have been sent.
//
// A waiter leaves with a release, which takes a batch of its own on that key. A slow node
// cannot carry them all, but an entry that it keeps delays the next waiter. So a lane sends
// exactly those that may be needed.
type waiterSet map[string]int

// recordQueued records that op has been queued.
func (s waiterSet) recordQueued(op *node.Op) {
	if op.Waiter != nil && op.Kind == node.OpAcquire {
		s[op.Waiter.ID]++
	}
}

// recordWithdrawn undoes recordQueued.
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

// removesWaiter reports whether op removes a waiter's entry, instead of releasing a lock.
func removesWaiter(op *node.Op) bool { return op.Waiter != nil && op.Kind == node.OpRelease }
