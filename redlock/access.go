package redlock

import (
	"context"
	"slices"
	"time"

	"github.com/quorumlock/quorumlock/clock"
	"github.com/quorumlock/quorumlock/internal/lockaccess"
	"github.com/quorumlock/quorumlock/internal/lockaccess/jobcall"
	"github.com/quorumlock/quorumlock/quorum"
	"github.com/quorumlock/quorumlock/redlock/internal/protocol"
	"github.com/quorumlock/quorumlock/redlock/node"
)

// init registers the functions through which other packages of this module reach unexported state.
func init() {
	lockaccess.Wrap = func(l any) any { return lockaccess.Access[*Locker](access{l.(*Locker)}) }
	lockaccess.LeavesNoQuorum = func(e any) bool { return e.(QuarantineEvent).noQuorum }
	lockaccess.MarkFresh = func(ctx context.Context, nodes []Node, cfg any) { markFresh(ctx, nodes, cfg.(Config)) }
}

// access gives this module's packages a Locker's internals. [lockaccess.Access] documents its methods.
type access struct{ l *Locker }

func (a access) Now() clock.Instant { return a.l.clock.Now() }
func (a access) Drift() clock.Drift { return a.l.cfg.Drift }
func (a access) BestEffort() bool   { return a.l.cfg.BestEffort }

// NodeTimeout returns Config.NodeTimeout, which is zero if the default applies.
func (a access) NodeTimeout() time.Duration  { return a.l.cfg.NodeTimeout }
func (a access) Backoff(n int) time.Duration { return max(0, a.l.cfg.Backoff(n)) }
func (a access) CheckKey(key string) error   { return a.l.checkKey(key) }

func (a access) CheckKeyWithSuffix(key, suffix string) error {
	return a.l.checkKeyWithSuffix(key, suffix)
}

func (a access) CheckOutsideTx(ctx context.Context) error { return checkOutsideTx(ctx) }

// Retries returns the failed calls of jobs.Once, which tell a retry from a new tick.
func (a access) Retries() *jobcall.Retries { return &a.l.jobRetries }

func (a access) Sleep(ctx context.Context, d time.Duration) error { return a.l.sleep(ctx, d) }

// HeldError returns an error like that of an acquire that has found key held.
func (access) HeldError(key string) error {
	return &AttemptError{Op: "acquire", Key: key, causes: []error{ErrHeld}}
}

// LatestFailure returns the last failure of the goroutines that wait for key, or nil if none waits.
func (a access) LatestFailure(key string) error {
	failure := failureFromQueue(a.l.queue.LastFailure(key))
	if failure == nil || !a.l.queue.Awaited(key) {
		return nil
	}
	failure = failure.clone()
	failure.Op, failure.Key = "acquire", key
	return failure
}

// MaxWait returns the limit set by WithMaxWait, and whether there is one.
func (a access) MaxWait() (d time.Duration, limited bool) {
	return max(0, a.l.maxWait), a.l.maxWait != noWaitLimit
}

func (a access) WithoutMaxWait() *Locker { return a.l.withoutWaitLimit() }

// LimitWait returns a context that also ends at the limit of WithMaxWait, if that is positive.
func (a access) LimitWait(ctx context.Context) (context.Context, context.CancelFunc) {
	return a.l.limitWait(ctx)
}

// TryAcquire is like Locker.TryAcquire, but waits for replies no longer than limit.
func (a access) TryAcquire(ctx context.Context, key string, limit time.Duration) (any, error) {
	return a.l.tryAcquire(ctx, key, min(limit, a.l.nodeTimeout))
}

// IsHung reports whether too few nodes can vote, and an attempt would wait for one that is
// connecting or has owed a reply for d.
func (a access) IsHung(d time.Duration) bool {
	now := a.l.clock.Now()
	faults, outage := a.l.nodeFaults(d, now)
	for i, fault := range faults {
		if fault != nil && a.l.nodes.Silence(i, now) > 0 {
			return outage
		}
	}
	return false
}

// QuorumIn returns the time until a majority votes, if only quarantines of up to limit delay that.
func (a access) QuorumIn(ctx context.Context, limit time.Duration) (time.Duration, bool) {
	nodes := a.l.nodes
	majority := quorum.Majority(nodes.Len())
	for {
		connecting := 0 // count these first, so that a node that connects meanwhile is not missed
		for i := range nodes.Len() {
			if !nodes.FirstConnectDone(i) {
				connecting++
			}
		}
		var waits []time.Duration
		faults, _ := a.l.nodeFaults(a.l.hangTime(), a.l.clock.Now())
		for _, fault := range faults {
			q, quarantined := fault.(*QuarantineError)
			if fault == nil {
				waits = append(waits, 0)
			} else if quarantined && q.For <= limit && q.Cause != node.CauseClockJump {
				waits = append(waits, q.For)
			}
		}
		if len(waits) >= majority {
			slices.Sort(waits)
			return waits[majority-1], true
		}
		if len(waits)+connecting < majority || a.l.sleep(ctx, readyInterval) != nil {
			return 0, false
		}
	}
}

// WithoutNotice returns a Locker that ignores Config.Notice.
func (a access) WithoutNotice() *Locker {
	derived := *a.l
	derived.notice = protocol.Notice(derived.ttl)
	return &derived
}

// ForClaims returns the Locker for a job's claim, the lock that picks the host for a tick. It
// allows a node timeout of TTL/2, not Config's TTL/4: a hold can be as short as 100 ms, and a claim
// is never renewed, but only has to stay valid until the job's own lock is acquired.
func (a access) ForClaims(hold time.Duration) *Locker {
	derived := a.l.WithoutFencing()
	derived.ttl = min(hold, a.l.cfg.MaxTTL)
	derived.nodeTimeout, derived.notice = min(derived.nodeTimeout, derived.ttl/2), protocol.Notice(derived.ttl)
	return derived
}

// Discard frees a lock that a job has abandoned, on each node where key has token. It does not wait.
func (a access) Discard(key, token string) { a.l.discard(key, Token(token)) }

// WasFreed reports whether a majority has lost the key of held, a *Lease, before it expired.
func (a access) WasFreed(ctx context.Context, held any) bool { return a.l.wasFreed(ctx, held.(*Lease)) }
