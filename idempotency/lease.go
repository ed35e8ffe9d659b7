package idempotency

import (
	"context"
	"time"

	"github.com/quorumlock/quorumlock/clock"
	"github.com/quorumlock/quorumlock/fingerprint"
	"github.com/quorumlock/quorumlock/internal/storecall"
)

// New returns a Guard that keeps its records in s. It returns an error wrapping
// [ErrInvalid] if s is nil or c contains invalid settings.
//
// If s has a method like [github.com/quorumlock/quorumlock/idempotency/pgstore.Store.DeleteExpired],
// the Guard calls it in the background, about once a minute while it receives requests. A wrapper
// of such a store must keep that method. Only [Trace.Called] reports a failure.
//
// # Leases and reconciliation
//
// The record of each key moves through these states:
//
//	(none) ──claim──▶ IN_PROGRESS ──complete──▶ SUCCESS ──retention──▶ (none)
//	   ▲                 │   ▲
//	   ├────no effect────┤   │ claim after the lease or retry delay:
//	   │                 ▼   │ take over and reconcile first
//	   └──resolved─── UNKNOWN ───resolved───▶ SUCCESS
//
// The call that claimed a record is its owner. IN_PROGRESS is ambiguous: the owner may be running,
// may have crashed, or may have succeeded without storing its result. The owner therefore holds a
// lease, measured on the store's clock, and renews it while running. If the lease expires, one
// retry takes over the record and calls the [Reconciler], which checks the application's source of
// truth:
//
//   - If the operation took effect, its result is stored and replayed.
//   - If it did not, the operation is executed.
//   - If the outcome cannot be determined, the record becomes UNKNOWN. An
//     operator can list such records and resolve them with [Guard.Resolve].
//     If the interrupted execution succeeds after all, its result resolves the
//     record, provided that s implements [Resolver] and the key was not freed since.
//
// A failed execution may already have taken effect, so an error frees the key
// only if it is marked with [NoEffect].
//
// # Limitations
//
// A store can lose records, for example through a restart or a failover to a
// lagging replica. The next retry then executes the operation again. If
// duplicates are unacceptable, also enforce a database constraint, such as a
// unique index on the user and idempotency key. The record and the operation's
// own writes are not committed atomically unless they share a PostgreSQL
// transaction; see
// [github.com/quorumlock/quorumlock/idempotency/pgstore.Store.CompleteTx].
//
// A lease does not prevent stale writes. An execution's context is canceled when its lease is lost,
// but that may be too late, and a paused process cannot observe the cancellation.
func New(s Store, c Config) (*Guard, error) {
	if s == nil {
		return nil, invalidf("store is nil")
	}
	if err := c.withDefaults().validate(); err != nil {
		return nil, err
	}
	return Open(leaseDriver{s}, s, c), nil
}

// leaseDriver is the Driver of [New]. It owns the records in store under a lease.
type leaseDriver struct{ store Store }

func (d leaseDriver) Transactional() bool { return false }

func (d leaseDriver) Lister() (Lister, error) {
	lister, ok := d.store.(Lister)
	if !ok {
		return nil, invalidf("Sweep requires a store that implements Lister, got %T", d.store)
	}
	return lister, nil
}

func (d leaseDriver) Begin(_ context.Context, c *Call) (Session, error) {
	if c.NoRecord {
		return nil, invalidf("a call without a record requires a transactional guard")
	}
	if c.Window > 0 { // a reply must arrive within the lease
		c.Config.StoreTimeout = min(c.Config.StoreTimeout, c.Window/2)
	}
	return &lease{Call: c, store: d.store}, nil
}

// A lease is the Session of a leaseDriver. This file claims its record, leaserun.go stores the
// outcome, and renew.go renews the lease in between.
type lease struct {
	*Call
	store Store

	claimed     clock.Instant   // just before the latest claim was sent
	running     context.Context // the execution's context; set by Start
	stopRenewal func()          // stops the renewal and cancels running, and may be repeated; set by Start
}

// PollGroup returns the request's fingerprint, because a claim with another one is a mismatch at once.
func (l *lease) PollGroup() fingerprint.Print { return l.Fingerprint }

// Retained counts from the owner's last renewal. After an outage, the store may have lost its data.
func (l *lease) Retained(last Claim, outage bool) time.Duration {
	if outage {
		return 0
	}
	sinceRenewal := l.Config.Lease - last.Left
	return l.Config.Retention - sinceRenewal
}

// Claim tries to claim the key in the store.
func (l *lease) Claim(ctx context.Context, r ClaimRequest, _ bool) (Claim, error) {
	l.claimed = l.Config.Clock.Now()
	claim, err := l.claimRecord(ctx, r)
	if l.Window > 0 && claim.Outcome == Takeover {
		// The window has ended, although the store may keep the record a moment longer.
		claim.Outcome = Created
		l.ex.reconciled = true
	}
	return claim, err
}

// claimRecord claims a key in the store, with retries.
func (l *lease) claimRecord(ctx context.Context, r ClaimRequest) (Claim, error) {
	return storecall.Query(ctx, &l.Calls, r.Key.Operation, "claim", l.Config.defaultRetry(), func(ctx context.Context) (Claim, error) {
		return l.store.Claim(ctx, r)
	})
}

// Undo abandons a claim that got no reply, or whose operation will not execute. If the store applied
// it, it would block the key until the lease expires although nothing is running. If ctx is done,
// Undo waits only briefly for the store and retries in the background.
func (l *lease) Undo(ctx context.Context) {
	ex := l.ex // a later claim replaces l.ex while the retry waits
	if ex == nil {
		return
	}
	detached := context.WithoutCancel(ctx)
	abandonCtx := ctx
	once := storecall.Policy{Tries: 1, Timeout: l.Config.StoreTimeout / 4}
	if ctx.Err() != nil {
		abandonCtx = detached
		once = storecall.Policy{Tries: 1, Timeout: l.Calls.Grace}
	}
	err := l.abandon(abandonCtx, ex, once)
	if err != nil && !storecall.IsReply(err) && ctx.Err() != nil {
		l.Calls.After(detached, l.Config.StoreTimeout/4, func() { l.abandon(detached, ex, l.Config.defaultRetry()) })
	}
}
