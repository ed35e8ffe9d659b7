package redlock

import (
	"context"
	"slices"
	"time"

	"github.com/quorumlock/quorumlock/clock"
	"github.com/quorumlock/quorumlock/internal/lockaccess"
	"github.com/quorumlock/quorumlock/internal/stored"
	"github.com/quorumlock/quorumlock/quorum"
	"github.com/quorumlock/quorumlock/redlock/internal/recordstore"
	"github.com/quorumlock/quorumlock/redlock/internal/round"
)

// A recordReading holds the nodes' copies of a job's record, which it can repair or replace for
// package jobs ([lockaccess.Reading]). Its requests use the Locker's lifetime, errors and trace.
type recordReading struct {
	locker   *Locker              // the Locker whose nodes store the record
	key      string               // the job's key, without Config.KeyPrefix or the record's suffix
	store    recordstore.Store    // reads and writes the record on the nodes
	snapshot recordstore.Snapshot // each node's copy of the record, as ReadRecord found it
}

// ReadRecord reads each node's copy of a job's record, which is stored under key plus suffix.
func (a access) ReadRecord(ctx context.Context, key, suffix string) (lockaccess.Reading, error) {
	l := a.l
	r := &recordReading{locker: l, key: key}
	r.store = recordstore.Store{Nodes: l.nodes, Clock: l.clock, Timeout: l.nodeTimeout, Key: l.prefixedKey(key) + suffix}
	return r, r.requireQuorum(ctx, "read job record", func(ctx context.Context) (votes []round.Result) {
		r.snapshot, votes = r.store.Read(ctx)
		return votes
	})
}

// Copies returns each node's copy of the record, and the time of the reading.
func (r *recordReading) Copies() (stored.JobCopies, clock.Instant) {
	return r.snapshot.Copies, r.snapshot.At
}

// Repair writes the latest copy of the record to the nodes that had none or an older one.
func (r *recordReading) Repair(ctx context.Context) { r.Keep(ctx, 0) }

// Keep is like Repair, but also prolongs the copies that would expire within half of d.
func (r *recordReading) Keep(ctx context.Context, d time.Duration) {
	repairs := r.snapshot.Repairs(d)
	if l := r.locker; slices.ContainsFunc(repairs, stored.JobRecord.Exists) && l.beginCall() {
		defer l.endCall()
		r.store.Write(callerContext(ctx), r.snapshot, repairs)
	}
}

// Replace writes next as the record's new version, and fails unless a majority accepts it.
func (r *recordReading) Replace(ctx context.Context, next stored.JobRecord) error {
	next = r.snapshot.Copies.Next(next)
	next.Name = r.locker.cfg.Name
	return r.requireQuorum(ctx, "write job record", func(ctx context.Context) []round.Result {
		return r.store.Write(ctx, r.snapshot, slices.Repeat(stored.JobCopies{next}, r.locker.nodes.Len()))
	})
}

// requireQuorum calls request, and returns an error unless a majority grants it. It also fails if
// the call is interrupted, because a node that was not awaited may have the only copy. If the limit
// of WithMaxWait passes after a majority has replied, it repeats request without that limit.
func (r *recordReading) requireQuorum(ctx context.Context, op string, request func(context.Context) []round.Result) error {
	l := r.locker
	begun := l.clock.Now()
	var cast []round.Result
	err := l.awaitSignal(ctx, l.ready) // outcomeError reports an interruption
	if err == nil && l.beginCall() {
		defer l.endCall()
		cast = request(ctx)
		if recordstore.HasQuorum(cast) && waitLimitReached(ctx) != nil {
			ctx = callerContext(ctx)
			cast = request(ctx)
		}
		if recordstore.HasQuorum(cast) && l.interruption(ctx) == nil {
			return nil
		}
	}
	votes := l.exportVotes(cast)
	now := l.clock.Now()
	l.markQuarantined(votes, now)
	return l.reportFailure(ctx, &AttemptError{
		Op: op, Key: r.key, Attempts: min(1, len(votes)), Votes: votes,
		Elapsed: now.Lower(begun), causes: []error{l.outcomeError(ctx, quorum.Short)},
	})
}
