package redlock

import (
	"context"
	"time"

	"github.com/quorumlock/quorumlock/quorum"
	"github.com/quorumlock/quorumlock/redlock/internal/protocol"
)

// Inspection is what the nodes said about a key at one moment. It is out of
// date when it is read: it is for people and for metrics, never for deciding who
// may go ahead.
type Inspection struct {
	Key string
	// Held: a majority of nodes holds the key for one lease, or for another
	// program's lock.
	Held bool
	// Holder is the digest of that lease's token.
	Holder string
	// HolderName is the Config.Name of who has it, if he has one.
	HolderName string
	// Remaining is how long a majority will hold it if nobody extends it.
	Remaining time.Duration
	// NoLock says of what a majority holds under the key that this lock has not written
	// it: a value that is no token, a key without an end, or one of another type. Most
	// likely the lock is named like a key of the application, and nobody gets it.
	// nil otherwise.
	NoLock error
	// Votes has what each node holds: granted with a holder, denied if it has no
	// such key, and with an Err if what it has can be no lock.
	Votes []Vote
}

// Inspect asks all nodes who holds key, and waits for all of them, or for
// Config.NodeTimeout. If those that did not answer could change the result, the
// error is ErrNoQuorum, and the Inspection says what is known.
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

// String says in a few words who holds the key, and for how much longer.
func (i Inspection) String() string {
	switch {
	case i.Held && i.Holder != "":
		return describeHolder(i.HolderName, i.Holder, i.Remaining)
	case i.NoLock != nil:
		return i.NoLock.Error()
	}
	return "not held by a majority"
}
