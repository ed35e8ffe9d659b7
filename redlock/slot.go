package redlock

import (
	"context"
	"errors"
	"slices"
	"strconv"
	"time"

	"github.com/quorumlock/quorumlock/clock"
)

// A semaphore is n ordinary locks. Counting holders on each node instead would admit
// too many: with a limit of two on three nodes, three holders can each have a majority.

// MaxSlots is the largest n for [Locker.AcquireSlot].
const MaxSlots = 64

// gateTTL limits how long a waiter that has crashed blocks those behind it, unless
// NodeTimeout needs a longer TTL.
const gateTTL = 2 * time.Second

// AcquireSlot waits for one of n slots of the semaphore key, so that at most n callers
// have a lease at a time. It returns ErrInvalid unless n is between 1 and [MaxSlots].
// Other errors are as for [Locker.Acquire]. If callers disagree on n, the largest is the
// limit, but a waiter with a smaller n holds up those behind it.
//
// The slots are the ordinary locks key+":slot:0" to key+":slot:" and n-1, and
// [Lease.Key] names the one acquired. A fencing token orders the leases of that slot
// only. Callers wait in turn for the lock key+":gate", in order of arrival if
// [Config.Fair] is set. The first waits for all slots at once, and releases any surplus
// before it returns. That suits work that takes 100 ms or more. A nested call takes
// another slot, so callers that nest can deadlock.
func (l *Locker) AcquireSlot(ctx context.Context, key string, n int) (*Lease, error) {
	return l.acquireSlot(ctx, key, n, l.waitForSlot)
}

// TryAcquireSlot is like AcquireSlot, but returns ErrHeld instead of waiting. It tries
// the slots one after another as [Locker.TryAcquire] does, so it can take n round trips.
func (l *Locker) TryAcquireSlot(ctx context.Context, key string, n int) (*Lease, error) {
	return l.acquireSlot(ctx, key, n, l.trySlots)
}

// DoSlot is like [Locker.Do], but acquires a slot as AcquireSlot does.
func (l *Locker) DoSlot(ctx context.Context, key string, n int, fn func(ctx context.Context, lease *Lease) error) error {
	return l.do(ctx, key, func(ctx context.Context, key string) (*Lease, error) { return l.AcquireSlot(ctx, key, n) }, fn)
}

// A slotFunc acquires one of slots, which it tries in the given order.
type slotFunc func(ctx context.Context, gate string, slots []string) result

func (l *Locker) acquireSlot(ctx context.Context, key string, n int, acquire slotFunc) (*Lease, error) {
	if n < 1 || n > MaxSlots {
		return nil, invalidf("semaphore %q: n is %d: must be between 1 and %d", key, n, MaxSlots)
	}
	begun, slots := l.clock.Now(), make([]string, n)
	first := int(uint64(begun.Wall().UnixMicro()) % uint64(n)) // spreads callers over the slots
	for i := range slots {
		slots[i] = key + ":slot:" + strconv.Itoa((first+i)%n)
	}
	for _, k := range []string{key, key + ":slot:" + strconv.Itoa(n-1)} {
		if err := l.cfg.checkKey(k); err != nil {
			return nil, err
		}
	}
	res := acquire(ctx, key+":gate", slots)
	if res.err != nil {
		res.err.slots, res.err.Local = n, false
	}
	return l.finishAcquire(ctx, "acquire", key, begun, res)
}

func (l *Locker) trySlots(ctx context.Context, _ string, slots []string) (res result) {
	for _, slot := range slots {
		res = l.tryNow(ctx, slot, l.clock.Now(), tryOptions{limit: l.nodeTimeout, retrySplit: true})
		if res.err == nil || res.interrupted {
			break
		}
		// While a node is down, a slot that is held on a minority gives ErrNoQuorum.
		if !errors.Is(res.err, ErrHeld) && l.contendingVoters(res.err.Votes) == 0 {
			break
		}
	}
	return res
}

func (l *Locker) waitForSlot(ctx context.Context, gate string, slots []string) result {
	if slots = slices.DeleteFunc(slots, func(slot string) bool { return l.isReentrant(ctx, slot) }); len(slots) == 0 {
		return failedResult(errReentrant)
	}
	for {
		res := l.passGate(ctx, gate, slots)
		if res.err != nil {
			return res
		}
		if res.lease.Remaining() > 0 {
			res.lease.untraced.Store(false)
			return res
		}
		res.lease.Release(ctx) // it ended while the gate was being released
	}
}

// passGate acquires the gate and a slot, and releases everything but that slot. The
// gate only orders the callers, so losing it is harmless. All its leases are untraced.
func (l *Locker) passGate(ctx context.Context, gateKey string, slots []string) result {
	res := l.gateLocker().waitForKey(ctx, gateKey, l.clock.Now())
	if res.err != nil {
		return res
	}
	gate := res.lease
	gate.untraced.Store(true)
	gate.setHoldStart(clock.Instant{})
	gate.KeepAlive()
	leases := make([]*Lease, len(slots))
	defer func() { // also if Config.Backoff panics
		surplus := append(slices.DeleteFunc(leases, (*Lease).isZero), gate)
		releaseAll(ctx, surplus)
	}()

	// While many slots are free, one try avoids acquiring them all.
	tried := l.tryUnlessAwaited(ctx, slots[0], l.clock.Now())
	if tried.err == nil {
		tried.lease.untraced.Store(true)
		return tried
	}
	racing, cancel := context.WithCancel(ctx)
	defer cancel()
	results := make([]result, len(slots))
	forEach(slots, func(i int, slot string) error {
		defer func() {
			if !l.isClosing() { // the other calls must report ErrClosed, not the cancellation
				cancel()
			}
		}()
		results[i] = l.waitForKey(racing, slot, l.clock.Now())
		if leases[i] = results[i].lease; leases[i] != nil {
			leases[i].untraced.Store(true)
		}
		return nil
	})
	for i, res := range results {
		if res.lease != nil {
			leases[i] = nil
			return res
		}
	}
	if err := l.interruption(ctx); err != nil && hasAttemptResult(tried.err) && !hasAttemptResult(results[0].err) && !tried.interrupted {
		return interruptedResult(err, tried.err)
	}
	return results[0]
}

// gateLocker returns the Locker for a semaphore's gate.
func (l *Locker) gateLocker() *Locker {
	gate := l.WithoutFencing()
	if ttl := max(gateTTL, 4*l.nodeTimeout); ttl < l.ttl && l.cfg.Drift.Over(ttl) < ttl/4 {
		gate.ttl = ttl
	}
	return gate
}
