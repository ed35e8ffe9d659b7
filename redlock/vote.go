package redlock

import (
	"errors"
	"fmt"
	"time"

	"github.com/quorumlock/quorumlock/clock"
	"github.com/quorumlock/quorumlock/quorum"
	"github.com/quorumlock/quorumlock/redlock/internal/lane"
	"github.com/quorumlock/quorumlock/redlock/node"
)

// A Vote is one node's result for an operation.
type Vote struct {
	// Node is the node's name, usually its address.
	Node string
	// Vote records whether the node granted or denied the operation, gave no
	// usable reply, or was never sent it.
	Vote quorum.Vote
	// RTT is the time until the reply arrived, including time in local queues.
	// It is zero if there was no reply.
	RTT time.Duration
	// Holder is the digest of the lock token that the node found in the key, if
	// the node reported one.
	Holder string
	// HolderName is the [Config.Name] of the key's holder, if any.
	HolderName string
	// Remaining is the key's remaining TTL, or zero if unknown. Redis nodes
	// report it only for [Locker.Inspect].
	Remaining time.Duration
	// Foreign reports that the key's value was not written by this package. It
	// is application data or another program's lock, and the node cannot grant
	// the key while that value exists.
	Foreign bool
	// Readers reports that shared leases hold the key, and Reserved that a waiter goes
	// first; see [Config.Fair]. Holder then has a fixed value, and HolderName is empty.
	Readers, Reserved bool
	// Quarantined is the time left in the node's quarantine, or zero. If it is
	// positive, Vote is Unknown or Unsent, and Err is a [*QuarantineError] that
	// gives the cause.
	Quarantined time.Duration
	// Err is the reason why the node gave no definite vote. If Vote is Denied,
	// a non-nil Err means that the key holds data that is not a lock, which
	// blocks the lock until it is removed, or is [ErrTooManyReaders].
	Err error
}

// String returns a description of the vote that contains no tokens or
// credentials.
func (v Vote) String() string {
	if detail := v.detail(); detail != "" {
		return fmt.Sprintf("%s %s: %s", v.Node, v.Vote, detail)
	}
	return fmt.Sprintf("%s %s", v.Node, v.Vote)
}

// snapshot returns the current vote of each node.
func (r *round) snapshot(lanes []*lane.Lane) []Vote {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.snapshotLocked(lanes)
}

// snapshotLocked is like snapshot, but r.mu must be held.
func (r *round) snapshotLocked(lanes []*lane.Lane) []Vote {
	votes := make([]Vote, len(r.votes))
	for i, v := range r.votes {
		votes[i] = Vote{Node: lanes[i].Node.String(), Vote: r.ballot.Vote(i), RTT: v.rtt}
		if v.reply != nil {
			votes[i].Holder, votes[i].Err = v.reply.Holder.Digest(), v.reply.Err
			votes[i].HolderName, votes[i].Foreign = holderName(v.reply.Holder), isForeign(v.reply.Holder)
			votes[i].Remaining = v.reply.Remaining
			votes[i].Readers, votes[i].Reserved = v.reply.Holder == node.Readers, v.reply.Holder == node.Reserved
		}
		if why, ok := votes[i].Err.(*QuarantineError); ok {
			votes[i].Quarantined = why.For
		}
		if votes[i].Vote == quorum.Pending {
			votes[i].Vote, votes[i].Err = quorum.Unknown, errNotAwaited
		}
	}
	return votes
}

// longestValue returns the length of the longest value that a node has reported.
func (r *round) longestValue() (n int) {
	r.mu.Lock()
	defer r.mu.Unlock()
	for _, v := range r.votes {
		if v.reply != nil {
			n = max(n, len(v.reply.Holder))
		}
	}
	return n
}

// markQuarantined updates the votes of quarantined nodes that did not reply, so
// that the error shows why they could not have counted.
func (l *Locker) markQuarantined(votes []Vote, now clock.Instant) {
	for i := range votes {
		var why *QuarantineError
		if (votes[i].Err == errSilent || votes[i].Err == errNotAwaited) && errors.As(l.nodeError(i, now), &why) {
			votes[i].Err, votes[i].Quarantined = why, why.For
		}
	}
}

// discountDenials turns the denials of quarantined nodes into unknown votes if the
// other nodes cannot form a quorum, and reports whether it changed a vote. Nobody
// can acquire the key then, so such a node has probably seen a failed attempt, and
// ErrHeld would hide the outage. Without Config.Strict, this applies only if the
// quarantines alone rule out a quorum, whether or not the other nodes are reachable.
func (l *Locker) discountDenials(votes []Vote, now clock.Instant) (changed bool) {
	var reasons [maxNodes]error
	voters := 0
	for i := range votes {
		reasons[i] = l.nodeError(i, now)
		if _, quarantined := reasons[i].(*QuarantineError); reasons[i] == nil || !quarantined && !l.cfg.Strict {
			voters++
		}
	}
	if voters >= quorum.Majority(len(votes)) {
		return false
	}
	for i := range votes {
		if why, ok := reasons[i].(*QuarantineError); ok && votes[i].Vote == quorum.Denied {
			votes[i].Vote, votes[i].Err, votes[i].Quarantined, changed = quorum.Unknown, why, why.For, true
		}
	}
	return changed
}
