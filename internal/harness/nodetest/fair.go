package nodetest

import (
	"slices"
	"strings"
	"time"

	"github.com/quorumlock/quorumlock/internal/stored"
	"github.com/quorumlock/quorumlock/quorum"
	"github.com/quorumlock/quorumlock/redlock/node"
)

// Execute is like [Keys.CarryOut], but also implements queues and readers, as
// fair.lua does. It sends notifications with publish.
func (k Keys) Execute(op *node.Op, now time.Time, refuse error, publish Publisher) node.Reply {
	var ticket int64
	var ahead int32
	if op.Kind == node.OpAcquire && (op.Shared || op.Restore || op.Waiter != nil) && refuse == nil {
		ticket, ahead = k.loadQueue(op.Key, now, publish).enter(op)
	}
	var reply node.Reply
	outOfMemory := refuse != nil && strings.HasPrefix(refuse.Error(), "OOM")
	switch leaves := op.Kind == node.OpRelease && op.Waiter != nil; {
	case op.Kind == node.OpInspect:
		reply = k.CarryOut(op, now, refuse)
	case refuse != nil && (leaves || op.Shared && (op.Kind == node.OpAcquire || !outOfMemory)):
		return node.Reply{Vote: quorum.Unknown, Err: refuse, Nothing: op.Kind == node.OpAcquire}
	case leaves:
		reply.Vote = quorum.Granted
	case op.Shared:
		reply = k.executeShared(op, now, ahead > 0)
	default:
		reply = k.CarryOut(op, now, refuse)
	}
	// Once a script has written, the node no longer checks its memory limit.
	if op.Kind == node.OpRelease && op.Fair && (refuse == nil || reply.Vote == quorum.Granted) {
		q := k.loadQueue(op.Key, now, publish)
		if op.Waiter != nil {
			q.remove(op.Waiter.ID)
		}
		if !q.foreign && (op.Waiter != nil || len(q.Entries) > 0) {
			q.advance()
			q.store()
		}
	}
	if op.Kind == node.OpInspect && reply.Vote != quorum.Unknown {
		reply.Listing = k.list(op, now)
	}
	switch {
	case strings.HasPrefix(string(reply.Holder), stored.ReadersHeader):
		reply.Holder = node.Readers
	case reply.Holder == node.Reserved && op.Kind != node.OpAcquire && op.Kind != node.OpInspect:
		reply.Holder = ""
	}
	if op.Kind == node.OpAcquire && op.Waiter != nil {
		reply.Ticket, reply.Ahead = ticket, ahead
	}
	return reply
}

// executeShared acquires, extends or releases a shared lease. blocked reports that a
// writer is ahead in the queue. It mirrors readers.lua.
func (k Keys) executeShared(op *node.Op, now time.Time, blocked bool) node.Reply {
	v, _ := k.Find(op.Key, now)
	readers, ok := k.loadRoster(op.Key, stored.ReadersHeader, now)
	i := slices.IndexFunc(readers.Entries, func(e stored.RosterEntry) bool { return e.Text == string(op.Token) })
	deadline := readers.Now + in(op.TTL, now) - now.UnixMilli()
	switch acquires := op.Kind == node.OpAcquire; {
	case !ok && !v.List:
		return node.Reply{Vote: quorum.Denied, Holder: node.Token(v.Text)}
	case acquires && i >= 0:
		return node.Reply{Vote: quorum.Granted}
	case acquires && blocked:
		return node.Reply{Vote: quorum.Denied, Holder: node.Reserved}
	case acquires && v.List:
		return node.Reply{Vote: quorum.Denied, Err: errNoLock}
	case acquires && len(readers.Entries) >= node.MaxReaders:
		return node.Reply{Vote: quorum.Denied, Holder: node.Readers, Err: node.ErrTooManyReaders}
	case acquires:
		readers.Entries = append(readers.Entries, stored.RosterEntry{Deadline: deadline, Text: string(op.Token)})
	case i < 0:
		return node.Reply{Vote: quorum.Denied}
	case op.Kind == node.OpExtend:
		readers.Entries[i].Deadline = max(readers.Entries[i].Deadline, deadline)
	default:
		readers.Entries = slices.Delete(readers.Entries, i, i+1)
	}
	k.storeRoster(op.Key, stored.ReadersHeader, readers, now)
	return node.Reply{Vote: quorum.Granted}
}

// Readers returns the shared leases on key that have not expired at now.
func (k Keys) Readers(key string, now time.Time) (readers []node.ListedReader) {
	r, _ := k.loadRoster(key, stored.ReadersHeader, now)
	for _, e := range r.Entries {
		readers = append(readers, node.ListedReader{Token: node.Token(e.Text), Remaining: time.Duration(e.Deadline-r.Now) * time.Millisecond})
	}
	return readers
}

// Waiters returns the entries of key's queue that have not expired at now.
func (k Keys) Waiters(key string, now time.Time) (waiters []node.ListedWaiter) {
	q := k.loadQueue(key, now, nil)
	for i := range q.Entries {
		w := q.waiter(i)
		waiters = append(waiters, node.ListedWaiter{ID: w.ID, Name: w.Name, Shared: w.Reads})
	}
	return waiters
}

// list returns the Listing for an inspection, or nil if it would be empty.
func (k Keys) list(op *node.Op, now time.Time) *node.Listing {
	l := node.Listing{Readers: k.Readers(op.Key, now)}
	if op.Fair {
		l.Waiters = k.Waiters(op.Key, now)
	}
	if l.Readers == nil && l.Waiters == nil {
		return nil
	}
	return &l
}
