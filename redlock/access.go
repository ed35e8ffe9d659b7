package redlock

import (
	"context"
	"time"

	"github.com/quorumlock/quorumlock/clock"
	"github.com/quorumlock/quorumlock/internal/jobcall"
	"github.com/quorumlock/quorumlock/internal/lockaccess"
	"github.com/quorumlock/quorumlock/redlock/internal/protocol"
)

func init() {
	lockaccess.Wrap = func(l any) any { return lockaccess.Access[*Locker](access{l.(*Locker)}) }
	lockaccess.LeavesNoQuorum = func(e any) bool { return e.(QuarantineEvent).noQuorum }
}

// access implements [lockaccess.Access], which documents its methods.
type access struct{ l *Locker }

func (a access) Now() clock.Instant          { return a.l.clock.Now() }
func (a access) Drift() clock.Drift          { return a.l.cfg.Drift }
func (a access) NodeTimeout() time.Duration  { return a.l.cfg.NodeTimeout }
func (a access) Backoff(n int) time.Duration { return max(0, a.l.cfg.Backoff(n)) }
func (a access) CheckKey(key string) error   { return a.l.checkKey(key) }
func (a access) Retries() *jobcall.Retries   { return &a.l.jobRetries }

func (a access) Sleep(ctx context.Context, d time.Duration) error { return a.l.sleep(ctx, d) }

func (access) HeldError(key string) error {
	return &AttemptError{Op: "acquire", Key: key, causes: []error{ErrHeld}}
}

func (a access) LatestFailure(key string) error {
	failure := failureFromQueue(a.l.queue.LastFailure(key))
	if failure == nil || !a.l.queue.Awaited(key) {
		return nil
	}
	failure = failure.clone()
	failure.Op, failure.Key = "acquire", key
	return failure
}

func (a access) MaxWait() (d time.Duration, limited bool) {
	return max(0, a.l.maxWait), a.l.maxWait != noWaitLimit
}

func (a access) WithoutMaxWait() *Locker { return a.l.withoutWaitLimit() }

func (a access) LimitWait(ctx context.Context) (context.Context, context.CancelFunc) {
	return a.l.limitWait(ctx)
}

func (a access) TryAcquire(ctx context.Context, key string, limit time.Duration) (any, error) {
	return a.l.tryAcquire(ctx, key, min(limit, a.l.nodeTimeout))
}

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

func (a access) WithoutNotice() *Locker {
	derived := *a.l
	derived.notice = protocol.Notice(derived.ttl)
	return &derived
}

func (a access) ForClaims(hold time.Duration) *Locker {
	derived := a.l.WithoutFencing()
	derived.ttl = min(hold, a.l.cfg.MaxTTL)
	derived.nodeTimeout, derived.notice = min(derived.nodeTimeout, derived.ttl/2), protocol.Notice(derived.ttl)
	return derived
}

func (a access) Discard(key, token string) { a.l.discard(key, Token(token)) }

func (a access) WasFreed(ctx context.Context, held any) bool { return a.l.wasFreed(ctx, held.(*Lease)) }
