package redlock

import "sync"

// lifetime is the state of a Locker: open, then closing, when only what is
// under way goes on, and leases are still released; then idle, when nothing
// starts any more; then closed.
type lifetime struct {
	closing chan struct{} // closed by the first Close
	idle    chan struct{} // closed when closing, and nothing is under way
	closed  chan struct{} // closed when the first Close is through
	result  error         // what it returned; set before closed is closed

	stateMu sync.Mutex // guards what follows
	calls   int        // operations under way
	ending  bool
}

func newLifetime() lifetime {
	return lifetime{
		closing: make(chan struct{}),
		idle:    make(chan struct{}),
		closed:  make(chan struct{}),
	}
}

// beginCall starts an operation, unless the Locker is closing. After true, endCall
// must be called.
func (l *lifetime) beginCall() bool {
	l.stateMu.Lock()
	defer l.stateMu.Unlock()
	if l.ending {
		return false
	}
	l.calls++
	return true
}

// beginLeaseCall starts an operation on a lease, which may still be released while the
// Locker is closing. After true, endCall must be called.
func (l *lifetime) beginLeaseCall() bool {
	l.stateMu.Lock()
	defer l.stateMu.Unlock()
	if l.ending && l.calls == 0 {
		return false
	}
	l.calls++
	return true
}

// endCall ends an operation.
func (l *lifetime) endCall() {
	l.stateMu.Lock()
	defer l.stateMu.Unlock()
	l.calls--
	if l.ending && l.calls == 0 {
		close(l.idle)
	}
}

// beginClose begins the end, once: it reports whether this call did. Closing is
// itself an operation, so that its releases are out before the Locker is idle.
func (l *lifetime) beginClose() bool {
	l.stateMu.Lock()
	defer l.stateMu.Unlock()
	if l.ending {
		return false
	}
	l.ending = true
	l.calls++
	close(l.closing)
	return true
}

// isClosing reports whether Close has been called.
func (l *lifetime) isClosing() bool {
	select {
	case <-l.closing:
		return true
	default:
		return false
	}
}
