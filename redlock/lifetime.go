package redlock

import "sync"

// A lifetime tracks a Locker's shutdown through four states:
//   - open: any operation may start.
//   - closing: running operations continue, and leases can still be released.
//   - idle: no operation is running, and none can start.
//   - closed: Close has finished.
type lifetime struct {
	closing chan struct{} // closed by the first Close
	idle    chan struct{} // closed when the last operation ends during Close
	closed  chan struct{} // closed when the first Close finishes
	result  error         // result of the first Close; set before closed is closed

	stateMu sync.Mutex // guards the fields below
	calls   int        // operations in progress
	ending  bool
}

func newLifetime() lifetime {
	return lifetime{
		closing: make(chan struct{}),
		idle:    make(chan struct{}),
		closed:  make(chan struct{}),
	}
}

// beginCall registers an operation, unless the Locker is closing. If it returns
// true, the caller must call endCall.
func (l *lifetime) beginCall() bool {
	l.stateMu.Lock()
	defer l.stateMu.Unlock()
	if l.ending {
		return false
	}
	l.calls++
	return true
}

// beginLeaseCall is like beginCall, but succeeds until the Locker is idle, so
// that leases can be released during Close.
func (l *lifetime) beginLeaseCall() bool {
	l.stateMu.Lock()
	defer l.stateMu.Unlock()
	if l.ending && l.calls == 0 {
		return false
	}
	l.calls++
	return true
}

// endCall marks a registered operation as finished.
func (l *lifetime) endCall() {
	l.stateMu.Lock()
	defer l.stateMu.Unlock()
	l.calls--
	if l.ending && l.calls == 0 {
		close(l.idle)
	}
}

// beginClose starts the shutdown and reports whether this call was the first.
// It registers Close as an operation, so that the Locker cannot become idle
// before Close has sent its releases.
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
