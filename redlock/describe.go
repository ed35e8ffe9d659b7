package redlock

import (
	"cmp"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/quorumlock/quorumlock/quorum"
	"github.com/quorumlock/quorumlock/redlock/internal/round"
)

// The functions in this file format votes. Only Error and String methods call
// them, so a failed attempt costs no formatting unless it is printed.

// describeHeld returns the message for ErrHeld. If nodes report that the key
// holds something other than a lock, it appends each distinct report, because
// waiting may not help in that case.
func (e *AttemptError) describeHeld() string {
	if e.Local {
		return "held by this process (locks are not re-entrant)"
	}
	text := "held by " + cmp.Or(commonHolderName(e.Votes), "another client")
	held := slices.ContainsFunc(e.Votes, func(v Vote) bool { return v.Holder != "" && !v.Readers && !v.Reserved })
	switch {
	case e.slots > 0:
		text = fmt.Sprintf("no free slot (%d in total)", e.slots)
	case !held && slices.ContainsFunc(e.Votes, func(v Vote) bool { return v.Readers }):
		text = heldByReaders
	case !held && slices.ContainsFunc(e.Votes, func(v Vote) bool { return v.Reserved }):
		text = reservedForWaiter
	}
	var hints []string
	for _, v := range e.Votes {
		hint := v.Err
		if hint == nil && v.Foreign {
			hint = errForeign
		}
		if v.Vote == quorum.Denied && hint != nil && !slices.Contains(hints, hint.Error()) {
			hints = append(hints, hint.Error())
			text += fmt.Sprintf("; %s: %v", v.Node, hint)
		}
	}
	return text
}

const (
	heldByReaders     = "held by readers"
	reservedForWaiter = "reserved for a waiting client"
)

// commonHolderName returns the name shared by all holders that the denying nodes
// reported, or "" if there is no such name.
func commonHolderName(votes []Vote) (name string) {
	for _, v := range votes {
		switch {
		case v.Vote != quorum.Denied || v.Holder == "" || v.Readers || v.Reserved:
		case v.HolderName == "", name != "" && name != v.HolderName:
			return ""
		default:
			name = v.HolderName
		}
	}
	return name
}

// describeVotes returns the number of grants, followed by the reasons of the
// other nodes. Quarantined nodes come first.
func (e *AttemptError) describeVotes() string {
	noQuorum := slices.Contains(e.causes, ErrNoQuorum)
	var granted int
	reasons := describeQuarantines(e.Votes)
	for _, v := range e.Votes {
		switch {
		case v.Vote == quorum.Granted:
			granted++
		case v.Err == round.ErrNotAwaited, v.Err == round.ErrNotAsked:
		case v.Err == round.ErrSilent && noQuorum: // with other causes, the wait may have ended before the timeout
			reasons = append(reasons, v.Node+": timeout")
		case errors.As(v.Err, new(*QuarantineError)):
		case v.Vote == quorum.Denied && e.Op != "acquire":
			reasons = append(reasons, v.Node+": "+cmp.Or(v.detail(), "key not found"))
		default:
			reasons = append(reasons, v.Node+": "+cmp.Or(v.detail(), v.Vote.String()))
		}
	}
	count := fmt.Sprintf("%d of %d nodes", granted, len(e.Votes))
	if !noQuorum {
		count += " succeeded"
	}
	if len(reasons) == 0 {
		return "(" + count + ")"
	}
	return "(" + count + "): " + strings.Join(reasons, "; ")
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
			i, groups = len(groups), append(groups, &group{longest: why})
		}
		g := groups[i]
		if g.nodes = append(g.nodes, v.Node); why.For > g.longest.For {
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
