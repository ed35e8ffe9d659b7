package redlock

import (
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/quorumlock/quorumlock/clock"
	"github.com/quorumlock/quorumlock/quorum"
	"github.com/quorumlock/quorumlock/redlock/internal/lane"
)

// Vote is what one node said to an operation.
type Vote struct {
	Node string
	Vote quorum.Vote
	// RTT is how long the answer took, queueing included; 0 without answer.
	RTT time.Duration
	// Holder is the digest of the token that the key held instead, if known.
	Holder string
	// HolderName is the Config.Name of who holds it, if he has one.
	HolderName string
	// Remaining is how long the key has left, where that was asked: by Inspect.
	Remaining time.Duration
	// Foreign: what the key held is a value that no lock of this library has written.
	// It is a key of the application, and then nobody gets the lock before it is gone, or
	// another program's lock.
	Foreign bool
	// Quarantined is how much longer nothing that the node grants counts; 0 if it
	// does. Vote is then Unknown, or Unsent, and Err a *QuarantineError.
	Quarantined time.Duration
	// Err is why there is no definite answer. With quorum.Denied it says that the
	// key holds something that is no lock: nobody gets it before that is gone.
	Err error
}

// String describes the vote, without secrets.
func (v Vote) String() string {
	switch {
	case v.Err != nil:
		return fmt.Sprintf("%s %s: %v", v.Node, v.Vote, v.Err)
	case v.Foreign:
		return fmt.Sprintf("%s %s: held by %s, %v", v.Node, v.Vote, v.Holder, errForeign)
	case v.Holder != "":
		return fmt.Sprintf("%s %s: %s", v.Node, v.Vote, describeHolder(v.HolderName, v.Holder, v.Remaining))
	}
	return fmt.Sprintf("%s %s", v.Node, v.Vote)
}

// describeVotes is how many votes were granted, and what the others were. Nodes in
// quarantine are so for one reason, mostly: several are named together, with the
// one that is so longest.
func describeVotes(votes []Vote) (granted int, others []string) {
	var names []string
	var longest *QuarantineError
	for _, v := range votes {
		var why *QuarantineError
		switch {
		case v.Vote == quorum.Granted:
			granted++
		case errors.As(v.Err, &why):
			names = append(names, v.Node)
			if longest == nil || why.For > longest.For {
				longest = why
			}
		default:
			others = append(others, v.String())
		}
	}
	if longest == nil {
		return granted, others
	}
	who := strings.Join(names, ", ")
	switch len(names) {
	case 1:
		who += " unknown:"
	case len(votes):
		who = fmt.Sprintf("%d nodes", len(names))
	}
	return granted, slices.Insert(others, 0, fmt.Sprintf("%s %v", who, longest))
}

// describeHolder is who holds a key, in words.
func describeHolder(name, digest string, left time.Duration) string {
	who := digest
	if name != "" {
		who = fmt.Sprintf("%s (%s)", name, digest)
	}
	if left > 0 {
		return fmt.Sprintf("held by %s for %v more", who, max(left.Round(100*time.Millisecond), time.Millisecond))
	}
	return "held by " + who
}

// snapshot lists what each node has said by now.
func (r *round) snapshot(lanes []*lane.Lane) []Vote {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.snapshotLocked(lanes)
}

// snapshotLocked is what each node has said so far. r.mu is held.
func (r *round) snapshotLocked(lanes []*lane.Lane) []Vote {
	votes := make([]Vote, len(r.votes))
	for i, v := range r.votes {
		votes[i] = Vote{Node: lanes[i].Node.String(), Vote: r.ballot.Vote(i), RTT: v.rtt}
		if v.answer != nil {
			votes[i].Holder, votes[i].Err = v.answer.Holder.Digest(), v.answer.Err
			votes[i].HolderName, votes[i].Foreign = holderName(v.answer.Holder), isForeign(v.answer.Holder)
			votes[i].Remaining = v.answer.Remaining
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
