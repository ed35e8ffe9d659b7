package redlock

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/quorumlock/quorumlock/clock"
	"github.com/quorumlock/quorumlock/quorum"
)

// Release gives the lock back: it deletes the lease's key on all nodes, where
// it is still the lease's. From the moment it is called the lease is not held.
//
// nil means that the lease was held until this call and a majority of nodes has
// deleted it: whoever tries next will find it free. Otherwise the error is an
// *AttemptError with each node's vote, and it is ErrLost if the lease had been
// lost before or a majority did not hold it any more, though its validity had not
// ended; ErrNoQuorum if too few nodes answered: what they hold goes when they can be
// reached, or with its TTL, and the work that was done under the lock is done.
// A second Release is ErrReleased and sends nothing.
//
// Release takes at most Config.NodeTimeout, also when ctx is done: a caller that
// is cancelled still gives the lock back.
func (l *Lease) Release(ctx context.Context) error {
	if l.none() {
		return errNoLease
	}
	return l.release(ctx, ErrReleased)
}

func (l *Lease) release(ctx context.Context, cause error) error {
	start := l.locker.clock.Now()
	left := l.check(start)
	joined := l.locker.join() // before Close could miss the lease
	if joined {
		defer l.locker.finish()
	}
	var lost error
	if !l.end(cause, true) {
		var first bool
		left, first = l.markReleased(start)
		if why := l.reason(); errors.Is(why, ErrLost) {
			lost = why
		}
		if !first { // perhaps by Close, so report a loss again
			return l.failure("release", start, nil, inOneLine(ErrReleased, lost))
		}
	}
	l.locker.watchdog.remove(l)
	if !joined {
		return l.failure("release", start, nil, inOneLine(lost, ErrClosed))
	}
	if lost != nil && l.mayBeResumedElsewhere(start) {
		err := l.failure("release", start, nil, lost)
		l.locker.trace.released(ctx, l, start, 0, err)
		return err
	}

	r := l.acquire.next(l.locker.core, OpRelease, 0, start)
	r.send(l.locker.lanes)
	// The next one of this process may go now: the lanes keep the order.
	freed := l.free(start, false)
	l.locker.waitWhile(r, l.locker.nodeTimeout, false, nil, nil)
	if !freed {
		l.free(l.locker.clock.Now(), true)
	}
	outcome, votes := r.finish(l.locker.lanes)
	l.releasePrevious()

	var err error
	switch {
	case lost != nil:
		err = l.failure("release", start, r.snapshot(l.locker.lanes), lost)
	case outcome == quorum.Refused && l.isOverdue(l.locker.clock.Now()):
		// The keys may have ended by themselves while the release was on its way.
	case outcome == quorum.Refused:
		err = l.failure("release", start, votes, fmt.Errorf("%w: %w", ErrLost, errNotHeld))
	case outcome != quorum.Won:
		err = l.failure("release", start, votes, ErrNoQuorum)
	}
	l.locker.trace.released(ctx, l, start, left, err)
	return err
}

// markReleased records the release of a lease that was lost, or interrupted by
// Close. It returns the remaining validity, which is zero for a lost lease, and
// whether this is the first release.
func (l *Lease) markReleased(now clock.Instant) (left time.Duration, first bool) {
	l.mu.Lock()
	first, l.released = !l.released, true
	interrupted := first && l.ended == ErrClosed
	if interrupted {
		if left = max(0, l.left(now)); left == 0 {
			l.ended = errExpiredInClose
		}
	}
	if first && l.drained != nil {
		close(l.drained)
	}
	l.mu.Unlock()
	if interrupted && left == 0 {
		l.locker.trace.lost(l, now.Lower(l.won), errExpiredInClose)
	}
	return left, first
}

var errExpiredInClose = fmt.Errorf("%w: %w, and the validity ended before the function returned", ErrLost, ErrClosed)

// leaveKey stops sending the lease's acquires, and leaves the key on the nodes.
func (l *Lease) leaveKey() {
	for i, lane := range l.locker.lanes {
		lane.Leave(&l.acquire.keys[i])
	}
}

// isOverdue reports whether the validity has ended, whatever has ended the lease.
func (l *Lease) isOverdue(now clock.Instant) bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.left(now) <= 0
}
