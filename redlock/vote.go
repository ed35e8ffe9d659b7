package redlock

import (
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/quorumlock/quorumlock/quorum"
	"github.com/quorumlock/quorumlock/redlock/internal/lane"
	"github.com/quorumlock/quorumlock/redlock/internal/nodeset"
	"github.com/quorumlock/quorumlock/redlock/internal/round"
	"github.com/quorumlock/quorumlock/redlock/internal/split"
	"github.com/quorumlock/quorumlock/redlock/internal/turn"
	"github.com/quorumlock/quorumlock/redlock/node"
)

// A Vote is one node's result for an operation.
type Vote struct {
	// Node is the node's name, usually its address.
	Node string
	// Vote is the node's answer, if any.
	Vote quorum.Vote
	// RTT is the time until the reply, including local queues, or zero if none came.
	RTT time.Duration
	// Holder is the digest of the lock token found in the key, if reported.
	Holder string
	// HolderName is the [Config.Name] of the key's holder, if any.
	HolderName string
	// Remaining is the key's TTL. Redis nodes report it only for [Locker.Inspect].
	Remaining time.Duration
	// Foreign reports that the key holds application data or another program's lock.
	Foreign bool
	// Readers reports that shared leases hold the key, and Reserved that it is kept for an
	// earlier waiter; see [Config.Fair]. Holder then has a fixed value, and HolderName is empty.
	Readers, Reserved bool
	// Quarantined is the time left in the node's quarantine. If it is positive, Vote is
	// Unknown or Unsent, and Err is a [*QuarantineError].
	Quarantined time.Duration
	// Err is why the node gave no definite vote. If Vote is Denied, it is nil,
	// [ErrTooManyReaders], or says that the key's value is not a lock.
	Err error
}

// String describes the vote, without tokens or credentials.
func (v Vote) String() string {
	if detail := v.detail(); detail != "" {
		return fmt.Sprintf("%s %s: %s", v.Node, v.Vote, detail)
	}
	return fmt.Sprintf("%s %s", v.Node, v.Vote)
}

// exportVotes returns the votes of a round as callers see them, or nil if there are none.
func (l *Locker) exportVotes(cast []round.Result) []Vote {
	if cast == nil {
		return nil
	}
	votes := make([]Vote, len(cast))
	for i, v := range cast {
		holder := v.Reply.Holder
		votes[i] = Vote{
			Node: l.nodes.Node(i).String(), Vote: v.Vote, RTT: v.RTT, Remaining: v.Reply.Remaining, Err: v.Reply.Err,
			Holder: holder.Digest(), HolderName: holderName(holder), Foreign: isForeign(holder),
			Readers: holder == node.Readers, Reserved: holder == node.Reserved,
		}
		if why, ok := v.Reply.Err.(*QuarantineError); ok {
			votes[i].Quarantined = why.For
		}
	}
	return votes
}

// longestValue returns the length of the longest value that a node has reported.
func longestValue(votes []round.Result) (n int) {
	for _, v := range votes {
		n = max(n, len(v.Reply.Holder))
	}
	return n
}

// contendingVoters returns the nodes that could have granted a failed attempt but for other clients. The
// set is empty, which means an outage, unless they are a majority and a node denied the attempt.
func (l *Locker) contendingVoters(votes []Vote) (voters nodeset.Set) {
	var denied bool
	now := l.clock.Now()
	for i, v := range votes {
		denied = denied || v.Vote == quorum.Denied
		if (v.Vote == quorum.Granted || v.Vote == quorum.Denied || v.Err == round.ErrNotAwaited) && l.nodes.CannotVote(i, now) == nil {
			voters = voters.With(i)
		}
	}
	if !denied || voters.Len() < quorum.Majority(len(votes)) {
		return 0
	}
	return voters
}

// showsContention reports whether the votes of a failed attempt include a denial, and a
// majority of the nodes could have granted it but for other clients.
func (l *Locker) showsContention(votes []Vote) bool { return l.contendingVoters(votes) != 0 }

// pollReplies converts a failed attempt's votes for turn.Contenders, which times the next attempt.
func pollReplies(votes []Vote) []turn.Reply {
	replies := make([]turn.Reply, len(votes))
	for i, v := range votes {
		voted := v.Vote == quorum.Granted || v.Vote == quorum.Denied
		replies[i] = turn.Reply{Voted: voted, Failed: !voted && v.Err != round.ErrNotAsked && v.Err != round.ErrNotAwaited, Holder: v.Holder}
	}
	return replies
}

// anySilent reports whether a round ended while it was waiting for a node.
func anySilent(votes []Vote) bool {
	return slices.ContainsFunc(votes, func(v Vote) bool { return v.Err == round.ErrSilent })
}

// anyCutOff reports whether a vote was lost with a connection that has since been replaced.
func anyCutOff(votes []Vote) bool {
	return slices.ContainsFunc(votes, func(v Vote) bool { return lane.IsCutOff(v.Err) })
}

// isUnanswered reports whether a round ended while it was waiting for a majority to reply.
func isUnanswered(votes []Vote) bool {
	replied := 0
	for _, v := range votes {
		if v.Vote == quorum.Granted || v.Vote == quorum.Denied {
			replied++
		}
	}
	return anySilent(votes) && replied < quorum.Majority(len(votes))
}

// mostCommonHolder returns the holder that most votes name, or "" if they name none.
func mostCommonHolder(votes []Vote) (holder string) {
	count := make(map[string]int)
	for _, v := range votes {
		if v.Holder == "" || v.Reserved {
			continue
		}
		count[v.Holder]++
		if count[v.Holder] > count[holder] {
			holder = v.Holder
		}
	}
	return holder
}

// splitVotes converts e's votes for package split, which resolves split votes. It returns nil if e
// is nil.
func splitVotes(e *AttemptError) split.Observations {
	if e == nil {
		return nil
	}
	votes := make(split.Observations, len(e.Votes))
	for i, v := range e.Votes {
		votes[i] = split.Observation{Vote: v.Vote, Holder: v.Holder}
	}
	return votes
}

const (
	heldByReaders     = "held by readers"
	reservedForWaiter = "reserved for a waiting client"
)

// detail returns the vote's error or holder as text, or "" if it has neither.
func (v Vote) detail() string {
	switch {
	case v.Err != nil:
		return v.Err.Error()
	case v.Foreign:
		return fmt.Sprintf("held by %s: %v", v.Holder, errForeign)
	case v.Readers:
		return heldByReaders
	case v.Reserved:
		return reservedForWaiter
	case v.Holder != "":
		return describeHolder(v.HolderName, v.Holder, v.Remaining)
	}
	return ""
}

// describeHolder formats a key's holder and, if left is positive, its expiry.
func describeHolder(name, digest string, left time.Duration) string {
	holder := digest
	if name != "" {
		holder = fmt.Sprintf("%s (%s)", name, digest)
	}
	if left <= 0 {
		return "held by " + holder
	}
	return fmt.Sprintf("held by %s, expires in %v", holder, max(left.Round(100*time.Millisecond), time.Millisecond))
}

// commonHolderName returns the name shared by all holders that the denying nodes
// reported, or "" if there is no such name.
func commonHolderName(votes []Vote) (name string) {
	for _, v := range votes {
		deniedByHolder := v.Vote == quorum.Denied && v.Holder != "" && !v.Readers && !v.Reserved
		if !deniedByHolder {
			continue
		}
		differs := name != "" && name != v.HolderName
		if v.HolderName == "" || differs {
			return ""
		}
		name = v.HolderName
	}
	return name
}

// describeQuarantines returns one text for each cause of quarantine, which lists
// the nodes and the longest remaining time.
func describeQuarantines(votes []Vote) (texts []string) {
	type group struct {
		nodes   []string
		longest *QuarantineError
	}
	var groups []*group
	for _, v := range votes {
		why, ok := errors.AsType[*QuarantineError](v.Err)
		if !ok {
			continue
		}
		i := slices.IndexFunc(groups, func(g *group) bool { return g.longest.Cause == why.Cause })
		if i < 0 {
			i = len(groups)
			groups = append(groups, &group{longest: why})
		}
		g := groups[i]
		g.nodes = append(g.nodes, v.Node)
		if why.For > g.longest.For {
			g.longest = why
		}
	}
	for _, g := range groups {
		nodes := strings.Join(g.nodes, ", ") + ":"
		if n := len(g.nodes); n > 1 && n == len(votes) {
			nodes = "all nodes"
		}
		texts = append(texts, fmt.Sprintf("%s %v", nodes, g.longest))
	}
	return texts
}
