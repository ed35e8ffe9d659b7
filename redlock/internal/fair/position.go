package fair

import (
	"github.com/quorumlock/quorumlock/redlock/internal/nodeset"
	"github.com/quorumlock/quorumlock/redlock/internal/wakeup"
	"github.com/quorumlock/quorumlock/redlock/node"
)

// A position is what a waiter knows about its entries in the nodes' fair queues.
type position struct {
	listener *Listener     // passes notifications to this position, and owns its mutex
	id       string        // identifies the waiter in its entries and in notifications
	changed  chan struct{} // capacity 1; wakes AwaitTurn to read positionStatus again

	// The fields below are guarded by listener.mu.
	positionStatus
	attempts int   // number of attempts so far; used to ignore replies to earlier ones
	highest  int64 // ticket for the next attempt: the proposed one, or the largest that a node raised it to
	fixed    bool  // a node has replied to the proposed ticket, so attempts send highest as final
}

// A positionStatus is what a waiter has learned since its latest attempt began.
type positionStatus struct {
	ticket       int64       // the ticket that the attempt sent
	listening    nodeset.Set // nodes on which the Locker was subscribed before the attempt
	ahead        int         // the fewest waiters that any node has reported ahead of this one
	replied      bool        // a node has replied with a ticket, so ahead is known
	reserved     bool        // a node keeps the key for another waiter
	notified     nodeset.Set // nodes that have notified the waiter, or may have before it subscribed
	outdated     bool        // a node has raised the ticket, so the other entries need an update now
	unsubscribed bool        // the subscription has ended on one of the nodes in listening
}

// status returns a copy of what the waiter has learned since its latest attempt began.
func (p *position) status() positionStatus {
	p.listener.mu.Lock()
	defer p.listener.mu.Unlock()
	return p.positionStatus
}

// signal wakes AwaitTurn after a change of the status. It does not block.
func (p *position) signal() { wakeup.Signal(p.changed) }

// beginAttempt resets the status. It returns the entry to send to each node, and a function that
// records the attempt's replies in p.
//
// The first attempt proposes a ticket, and each node raises it above those in its
// queue. Later attempts send the largest result as final, so that all nodes sort alike
// and the order does not depend on the clients' clocks. An attempt can be interrupted
// before any reply, so the proposal is repeated until a node has answered it.
func (p *position) beginAttempt() (entries []node.Waiter, onReply func(int, node.Reply)) {
	p.listener.mu.Lock()
	defer p.listener.mu.Unlock()
	p.attempts++
	p.positionStatus = positionStatus{ticket: p.highest, listening: p.listener.subscribed}
	attempt, fixed, cfg := p.attempts, p.fixed, &p.listener.cfg
	entries = make([]node.Waiter, cfg.Nodes.Len())
	for i := range entries {
		entries[i] = node.Waiter{ID: p.id, Name: cfg.Name, Ticket: p.ticket, Fixed: fixed, Listens: p.listening.Has(i)}
	}
	return entries, func(_ int, reply node.Reply) {
		p.listener.mu.Lock()
		defer p.listener.mu.Unlock()
		if attempt != p.attempts || reply.Ticket == 0 {
			return
		}
		if !p.replied || int(reply.Ahead) < p.ahead {
			p.replied, p.ahead = true, int(reply.Ahead)
		}
		p.reserved = p.reserved || reply.Holder == node.Reserved
		p.fixed = true
		if !fixed && reply.Ticket > p.highest {
			p.highest, p.outdated = reply.Ticket, true
			p.signal()
		}
	}
}
