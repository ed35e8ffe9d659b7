// Package lockaccess lets this module's packages use the parts of a redlock.Locker that are
// not in its API. Package redlock imports it, so the Locker's type is a parameter.
package lockaccess

import (
	"context"
	"time"

	"github.com/quorumlock/quorumlock/clock"
	"github.com/quorumlock/quorumlock/internal/lockaccess/jobcall"
	"github.com/quorumlock/quorumlock/internal/stored"
	"github.com/quorumlock/quorumlock/redlock/node"
)

// Wrap implements To. Package redlock sets it.
var Wrap func(locker any) any

// LeavesNoQuorum reports whether too few other nodes could vote at the time of event, which
// must be a redlock.QuarantineEvent. Package redlock sets it.
var LeavesNoQuorum func(event any) bool

// MarkFresh is like redlock.InitUnused for a key prefix that has never been used. It skips the nodes
// that it cannot mark, and leaves it to an audit or a Locker to say why. cfg must be a
// redlock.Config. Package redlock sets it.
var MarkFresh func(ctx context.Context, nodes []node.Node, cfg any)

// To returns the internals of locker, which must be a *redlock.Locker.
func To[L any](locker L) Access[L] { return Wrap(locker).(Access[L]) }

// Access holds the internal methods of a Locker. Keys do not include Config.KeyPrefix.
type Access[L any] interface {
	// Now, Drift and Backoff use the Locker's Config.
	Now() clock.Instant
	Drift() clock.Drift
	Backoff(n int) time.Duration
	// NodeTimeout returns Config.NodeTimeout, which is zero if the default applies.
	NodeTimeout() time.Duration
	// BestEffort returns Config.BestEffort.
	BestEffort() bool
	// Sleep waits for d. It fails if ctx is done or the Locker is closed.
	Sleep(ctx context.Context, d time.Duration) error

	// CheckKey returns ErrInvalid if key cannot be locked.
	CheckKey(key string) error
	// CheckKeyWithSuffix is like CheckKey, for a call that also locks key+suffix.
	CheckKeyWithSuffix(key, suffix string) error
	// CheckOutsideTx returns ErrInvalid if a lock taken with ctx would end before a guard's commit.
	CheckOutsideTx(ctx context.Context) error
	// HeldError returns an AttemptError for key that wraps ErrHeld.
	HeldError(key string) error
	// LatestFailure returns why the calls that wait for key have not got it, or nil.
	LatestFailure(key string) error

	// MaxWait returns the limit of WithMaxWait, if there is one.
	MaxWait() (d time.Duration, limited bool)
	// LimitWait returns a context that also ends at a positive limit. Given that context, Sleep,
	// ReadRecord and the Do of a Locker without a limit behave as if the limit were theirs.
	LimitWait(ctx context.Context) (context.Context, context.CancelFunc)
	// WithoutMaxWait returns a Locker that has no wait limit.
	WithoutMaxWait() L

	// TryAcquire is like that of the Locker, but waits for replies no longer than limit. The
	// lease is a *redlock.Lease, and keeps the Locker's NodeTimeout.
	TryAcquire(ctx context.Context, key string, limit time.Duration) (lease any, _ error)
	// IsHung reports whether too few nodes can vote, and an attempt would wait for one that is
	// connecting or has owed a reply for d.
	IsHung(d time.Duration) bool
	// QuorumIn returns the time until enough quarantines have ended for a majority to vote, and
	// whether that is within limit. Nodes that are down or quarantined for their clock do not
	// count. It waits for any first connection attempts on which ok depends.
	QuorumIn(ctx context.Context, limit time.Duration) (d time.Duration, ok bool)

	// WithoutNotice returns a Locker that ignores Config.Notice.
	WithoutNotice() L
	// ForClaims returns a Locker without fencing or notice, whose TTL is hold or MaxTTL if less.
	ForClaims(hold time.Duration) L
	// Discard deletes key wherever it has token, to free an abandoned lock or claim. It does not wait.
	Discard(key, token string)
	// WasFreed reports whether a majority is known to have lost the key of lease, a
	// *redlock.Lease, before it expired. It asks the nodes, and ends the lease if so.
	WasFreed(ctx context.Context, lease any) bool

	// Retries returns the Locker's failed calls of jobs.Once.
	Retries() *jobcall.Retries
	// ReadRecord reads the record key+suffix from every node that replies in time. It fails
	// unless a majority that is not quarantined does. The Reading is valid even then.
	ReadRecord(ctx context.Context, key, suffix string) (Reading, error)
}

// A Reading is the state of a job's record on the nodes. Its methods change only copies that
// are still as they were read.
type Reading interface {
	// Copies returns the copies, and the time at which they had at least their ages.
	Copies() (stored.JobCopies, clock.Instant)
	// Repair tries to restore the latest record on the nodes that lack it.
	Repair(ctx context.Context)
	// Keep is like Repair, but also gives the TTL d to each copy that has less than half of that.
	Keep(ctx context.Context, d time.Duration)
	// Replace writes next, for which it chooses Seq and Name. It fails unless a majority that is
	// not quarantined confirms it, but any node may have the record even then.
	Replace(ctx context.Context, next stored.JobRecord) error
}
