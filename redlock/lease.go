package redlock

import (
	"context"
	"fmt"
	"log/slog"
	"sync"
	"time"

	"github.com/quorumlock/quorumlock/clock"
	"github.com/quorumlock/quorumlock/fence"
	"github.com/quorumlock/quorumlock/redlock/internal/protocol"
)

// Lease is a lock that is held for a time. It ends with Release, at the end of
// its validity, or when an extension finds that a majority of nodes no longer
// holds it; its Context ends then.
//
// All methods may be called concurrently, and on a Lease that no Locker has made,
// nil included: that one is not held.
type Lease struct {
	locker   *Locker
	key      string
	token    Token
	fence    fence.Token
	attempts int             // rounds it took
	won      clock.Instant   // when it was acquired
	acquire  *acquireRound   // what has set the key
	parent   context.Context // the one it was acquired with: for its values alone
	resumed  bool            // it came from Resume, so other processes may share its token
	watched  watched         // belongs to the watchdog

	mu       sync.Mutex    // guards what follows
	work     clock.Instant // since when its caller has it; zero while other keys are waited for
	start    clock.Instant
	span     time.Duration // validity, counted from start
	promised time.Duration // the latest end of any validity so far by the lower reading, counted from won
	ended    error         // why it is not held: ErrLost, ErrReleased or ErrClosed
	released bool
	kept     bool // renewed
	renewing bool
	spent    bool            // MaxHold was over while it was held
	failed   error           // why the last renewal did not succeed
	running  bool            // a function of Do, TryDo or DoAll runs under the lease
	drained  chan struct{}   // made if Close waits for that function; closed on release
	ctx      *leaseContext   // the result of Context, made on first use
	contexts []*leaseContext // canceled when the lease ends
}

// newLease returns the lease on a key that a majority set or extended after start.
func (l *Locker) newLease(ctx context.Context, key string, acquire *acquireRound, fencing fence.Token, start, now clock.Instant) *Lease {
	span := protocol.Validity(l.ttl, 0, l.cfg.Drift)
	return &Lease{
		locker: l, key: key, token: acquire.op.Token, fence: fencing, attempts: 1,
		won: now, work: now, acquire: acquire, parent: ctx,
		start: start, span: span, promised: start.Lower(now) + span,
	}
}

// isZero reports whether l is no Locker's, as what a failed acquire returns.
func (l *Lease) isZero() bool { return l == nil || l.locker == nil }

// Key is the key as it was given to the Locker, without Config.KeyPrefix.
func (l *Lease) Key() string {
	if l == nil {
		return ""
	}
	return l.key
}

// Token is what the nodes store for this lease. Whoever knows it can release
// the lock: keep it out of logs, which print only its digest.
func (l *Lease) Token() Token {
	if l == nil {
		return ""
	}
	return l.token
}

// Fence is what a resource tells this lease from older ones by: of two leases on a
// key, the later has the larger fence, and no two leases have the same. It stays
// the same through extensions. 0 without Config.Fenced. See package
// [github.com/quorumlock/quorumlock/fence] for what to do with it.
func (l *Lease) Fence() fence.Token {
	if l == nil {
		return 0
	}
	return l.fence
}

// String names the lease, without its token.
func (l *Lease) String() string {
	return fmt.Sprintf("lease %s on %q", l.Token().Digest(), l.Key())
}

// GoString is String.
func (l *Lease) GoString() string { return l.String() }

// LogValue is the key and the token's digest.
func (l *Lease) LogValue() slog.Value {
	return slog.GroupValue(slog.String("key", l.Key()), slog.String("token", l.Token().Digest()))
}

// Remaining is how long the lease may still be relied on, by the clocks of this
// machine. Time in which its own kernel had suspended it counts; a pause of a virtual
// machine by its host may not show. 0 means it is not held.
func (l *Lease) Remaining() time.Duration {
	if l.isZero() {
		return 0
	}
	return l.checkExpiry(l.locker.clock.Now())
}

// Until is when the validity ends, by the wall clock; the zero time if the
// lease is not held. It is for showing: a wall clock that is set later changes
// what it means, [Lease.Remaining] does not.
func (l *Lease) Until() time.Time {
	if l.isZero() {
		return time.Time{}
	}
	now := l.locker.clock.Now()
	left := l.checkExpiry(now)
	if left == 0 {
		return time.Time{}
	}
	return now.Wall().Add(left)
}

// Context ends when the lease does, with a cause that is ErrLost, ErrReleased
// or ErrClosed; while the process runs, that is before the validity ends. Its
// Err consults the clock, so it is right even before Done has been closed; the
// Err of contexts derived from it is not and lags by up to min(TTL/20, 100 ms)
// after a suspend. It carries the values of the context the lease was acquired
// with, and not its end.
//
// A process that is paused notices nothing until it runs again, and a virtual machine
// that its host has paused perhaps not even then, until the next renewal: a check before
// a write does not protect the write. Only the resource can, by a fence.
func (l *Lease) Context() context.Context {
	if l.isZero() {
		ctx, cancel := context.WithCancelCause(context.Background())
		cancel(errNoLease)
		return ctx
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.ctx == nil {
		l.ctx = newLeaseContext(l.detachedContext(), []*Lease{l})
		l.cancelOnEnd(l.ctx)
	}
	return l.ctx
}

var errNoLease = fmt.Errorf("%w: there is no lease, its acquire has failed", ErrInvalid)

// heldAt reports whether the lease is held at now.
func (l *Lease) heldAt(now clock.Instant) bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.ended == nil && l.validityLeft(now) > 0
}

// validityLeft is what is left of the validity. l.mu is held.
func (l *Lease) validityLeft(now clock.Instant) time.Duration {
	return l.span - now.Upper(l.start)
}

// checkExpiry ends the lease if its time has come, and returns what is left.
func (l *Lease) checkExpiry(now clock.Instant) time.Duration { return l.checkExpiryWith(now, callNow) }

// checkExpiryWith is like checkExpiry, but passes the call of Trace.Lost to tell.
func (l *Lease) checkExpiryWith(now clock.Instant, tell func(hook func())) time.Duration {
	l.mu.Lock()
	ended, left := l.ended != nil, l.validityLeft(now)
	l.mu.Unlock()
	switch {
	case ended:
		return 0
	case left <= protocol.Notice(l.locker.ttl):
		l.markLost(now, l.expiryError(), tell)
		return 0
	}
	return left
}

// markLost ends a lease that was not released. Whoever is told so stays told: no later answer
// revives it. tell calls the hook.
func (l *Lease) markLost(now clock.Instant, why error, tell func(hook func())) {
	cause := fmt.Errorf("%w: %w", ErrLost, why)
	if !l.end(cause, false) {
		return
	}
	if l.resumed {
		l.leaveKey() // Disown may delete the key
	} else {
		for i, lane := range l.locker.lanes {
			lane.Disown(&l.acquire.grants[i])
		}
	}
	l.locker.watchdog.undoLater(l, now)
	l.endTurn(now, true)
	tell(func() { l.locker.trace.lost(l, now.Lower(l.won), cause) })
}

// endTurn lets the next one of this process try for the key, and reports whether it may. It may
// always once nodes have answered the release.
func (l *Lease) endTurn(now clock.Instant, answered bool) bool {
	return l.locker.queue.Free(l.key, (*holder)(l), now, l.acquire.anyDenied(), answered)
}

// undo releases what a lost lease has left, in case nobody ever releases it.
func (l *Lease) undo() {
	if l.resumed { // see mayBeResumedElsewhere
		return
	}
	l.acquire.undo(l.locker.lanes)
	l.releasePrevious()
}

// end ends the lease, once: it reports whether this call did. released: nothing more is due
// for it than what the caller does.
func (l *Lease) end(cause error, released bool) bool {
	l.mu.Lock()
	if l.ended != nil {
		l.mu.Unlock()
		return false
	}
	l.ended, l.released = cause, released
	contexts := l.contexts
	l.mu.Unlock()
	for _, ctx := range contexts {
		ctx.cancel(cause)
	}
	return true
}

// endCause is why the lease has ended.
func (l *Lease) endCause() error {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.ended
}

func (l *Lease) opError(op string, start clock.Instant, votes []Vote, cause error) error {
	return &AttemptError{
		Op: op, Key: l.key, Attempts: min(1, len(votes)), Votes: votes,
		Elapsed: l.locker.clock.Now().Lower(start), causes: []error{cause},
	}
}

// holder adapts a Lease to turn.Holder.
type holder Lease

func (h *holder) HeldAt(now clock.Instant) bool { return (*Lease)(h).heldAt(now) }
func (h *holder) HasEnded() bool                { return (*Lease)(h).endCause() != nil }
