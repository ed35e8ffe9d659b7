package redlock

import (
	"context"
	"time"

	"github.com/quorumlock/quorumlock/quorum"
	"github.com/quorumlock/quorumlock/redlock/internal/protocol"
)

// An Inspection is a snapshot of a key's state on the nodes. It may already be
// stale when it is returned, so use it for diagnostics and metrics, never for
// mutual exclusion.
type Inspection struct {
	// Key is the inspected key, without Config.KeyPrefix.
	Key string
	// Held reports whether a majority of nodes holds the key for the same
	// lease, or for the same lock of another program.
	Held bool
	// Holder is the digest of the holder's lock token, if Held is true.
	Holder string
	// HolderName is the holder's [Config.Name], if any.
	HolderName string
	// Remaining is how long a majority will keep the key unless it is extended.
	Remaining time.Duration
	// NoLock is non-nil if the key on a majority of nodes was not written by
	// this package: its value is not a lock token, it has no TTL, or it is not
	// a string. Usually the lock's name collides with an application key. The
	// lock cannot be acquired while that key exists.
	NoLock error
	// Votes holds each node's result: Granted, with the holder, if the node has
	// the key, and Denied if it does not. A vote's Err is set if the key on
	// that node cannot be a lock.
	Votes []Vote
}

// Inspect reports who holds key. It queries all nodes and waits up to
// [Config.NodeTimeout] for all replies. If the missing replies could change the
// result, it returns a partial Inspection and an error that wraps
// [ErrNoQuorum].
func (l *Locker) Inspect(ctx context.Context, key string) (*Inspection, error) {
	if err := l.cfg.checkKey(key); err != nil {
		return nil, err
	}
	begun := l.clock.Now()
	failure := func(votes []Vote, cause error) error {
		return &AttemptError{
			Op: "inspect", Key: key, Attempts: min(1, len(votes)), Votes: votes,
			Elapsed: l.clock.Now().Lower(begun), causes: []error{cause},
		}
	}
	if !l.beginCall() {
		return nil, failure(nil, ErrClosed)
	}
	defer l.endCall()
	if err := l.awaitSignal(ctx, l.ready); err != nil {
		return nil, failure(nil, err)
	}
	r := l.newRound(Op{Kind: OpInspect, Key: l.prefixedKey(key)}, l.clock.Now())
	r.until = allVoted
	_, votes := l.pollAll(ctx, r)

	has := protocol.Inspected(r.replies())
	seen := &Inspection{Key: key, Votes: votes, NoLock: has.NoLock}
	if has.Held {
		seen.Held, seen.Remaining = true, has.Left
		seen.Holder, seen.HolderName = has.Token.Digest(), holderName(has.Token)
		if has.Token == "" || isForeign(has.Token) {
			seen.NoLock = errForeign
		}
	}
	if !has.Certain {
		return seen, failure(votes, l.outcomeError(ctx, quorum.Short))
	}
	return seen, nil
}

// String returns a short description of the key's holder and remaining TTL.
func (i Inspection) String() string {
	switch {
	case i.Held && i.Holder != "":
		return describeHolder(i.HolderName, i.Holder, i.Remaining)
	case i.NoLock != nil:
		return i.NoLock.Error()
	}
	return "not held by a majority"
}
