// Package protocol decides: who may vote, what an answer counts as, which fence a lease gets,
// and for how long it is valid. Safety rests on what stands here.
//
// All of it are functions of plain values, and an [Electorate], which remembers what nodes
// have said of themselves. Nothing here sends, waits or starts a goroutine, and it knows
// neither Redis nor connections. The model of fences searches the same functions.
//
// An Electorate takes its mutex alone: inside it no other is taken.
package protocol

import (
	"errors"
	"fmt"
	"sync"
	"time"

	"github.com/quorumlock/quorumlock/clock"
	"github.com/quorumlock/quorumlock/redlock/internal/rediserr"
	"github.com/quorumlock/quorumlock/redlock/node"
)

// A node votes if it is an independent master, and its grants count once every
// lock that it may have forgotten has ended. So there are two ways not to count.
//
// No voter is a replica, a second address of a server that votes already, or a
// member of a cluster that has other nodes: it has no vote of its own, and
// nothing that it says counts. It is sent nothing.
//
// Quarantined is a node that has just started, or whose data have just been
// replaced: it may have granted a lock that it knows nothing of any more, so no
// grant, stamp or extension by it counts until the longest of them would be over.
// Not even an extension: somebody may count what it has forgotten in a round
// that is still going on. Until then it is sent to like any other, so that it
// fills up with the locks of today, and what it denies it knows.

// ErrNoVoter is why a node is sent nothing although it answers. It is a [*BarredError].
var ErrNoVoter = errors.New("not a voter")

// BarredError is why a node has no vote of its own.
type BarredError struct {
	Bar  Bar
	Twin string // the other name of the server, for SameServer
	why  string
}

// Bar is what a node is that has no vote of its own.
type Bar uint8

const (
	Unidentified Bar = iota // it does not say what it is, or whether it is alone in its cluster
	Replica
	Member     // of a cluster that has other nodes
	SameServer // as another that votes already
)

func (e *BarredError) Error() string { return ErrNoVoter.Error() + ": " + e.why }

// Is reports whether target is ErrNoVoter.
func (e *BarredError) Is(target error) bool { return target == ErrNoVoter }

// Rules are what decides on who votes.
type Rules struct {
	MaxTTL    time.Duration
	Drift     clock.Drift
	Fenced    bool
	Durable   bool // a restart loses nothing
	Anonymous bool // a node need not say what it is
}

// fencedQuarantine is how long a quarantine lasts at least where there are fences. Those
// that a node has forgotten must have been overtaken by the clock: a second is for
// how far ahead of it they may be, a second for the uptime's precision, and the
// rest for how wrong the clocks may be.
const fencedQuarantine = 5 * time.Second

// Quarantine is how long after a start all locks from before it have ended.
func (r Rules) Quarantine() time.Duration {
	need := r.MaxTTL + r.Drift.Over(r.MaxTTL)
	// A node counts its uptime in whole seconds, and may be up to a second
	// younger than it says.
	need = (need + time.Second - 1).Truncate(time.Second) + time.Second
	if r.Fenced {
		need = max(need, fencedQuarantine)
	}
	return need
}

// Electorate is who of a Locker's nodes has a vote, and since when. Its times are by a
// clock that neither a step nor a suspend makes run ahead.
type Electorate struct {
	rules Rules
	need  time.Duration // how long a quarantine lasts
	names []string
	born  clock.Instant

	mu    sync.Mutex // guards nodes
	nodes []member
}

// member is what is known of one node's right to vote.
type member struct {
	barred bool          // it was no voter when last seen
	server string        // the process that it is, "" if that is not known or another's
	run    string        // the process that was met last, "" if none was
	data   string        // and the data set that it had taken over
	until  time.Duration // grants count in rounds that begin from here on
	since  time.Duration // when that happened which it is in quarantine for
	what   string        // what that was
}

// NewElectorate returns that of the nodes with these names, none of which has been met yet.
func NewElectorate(names []string, r Rules, now clock.Instant) *Electorate {
	return &Electorate{rules: r, need: r.Quarantine(), names: names, born: now, nodes: make([]member, len(names))}
}

// Admit takes note of whom a new connection to node i has reached. The error is why that
// has no vote of its own.
func (e *Electorate) Admit(i int, p node.Peer, now clock.Instant) error {
	return e.admit(i, p, now.Lower(e.born))
}

func (e *Electorate) admit(i int, p node.Peer, at time.Duration) error {
	e.mu.Lock()
	defer e.mu.Unlock()
	n := &e.nodes[i]
	n.server = "" // also where two nodes change places: the one that is refused gives up what it had claimed
	if err := e.rules.checkVoter(p); err != nil {
		n.barred = n.barred || p.Replica || p.ClusterNodes > 1
		return err
	}
	if p.RunID == "" {
		return nil // nothing can be known, and that was accepted
	}
	for j := range e.nodes {
		if e.nodes[j].server == p.RunID {
			n.barred = true
			return &BarredError{SameServer, e.names[j], "it is the same server as " + e.names[j] + ", and has one vote"}
		}
	}
	n.server = p.RunID
	n.observePeer(p, at, e.need, e.rules.Durable)
	return nil
}

// checkVoter is why a node that says this of itself has no vote of its own, or nil.
func (r Rules) checkVoter(p node.Peer) error {
	switch {
	case p.RunID == "" && !r.Anonymous, p.ClusterNodes < 0 && !r.Anonymous:
		return &BarredError{Bar: Unidentified, why: "it does not say what it is, so a restart would go unnoticed: " +
			infoFix(p) + ", or set Config.AllowUnidentified" + unidentifiedReason(p)}
	case p.Replica:
		return &BarredError{Bar: Replica, why: "it is a replica, and only masters vote"}
	case p.ClusterNodes > 1:
		return &BarredError{Bar: Member, why: fmt.Sprintf("it is one of %d nodes of a cluster, and holds only some of the keys", p.ClusterNodes)}
	}
	return nil
}

// unidentifiedReason is why a node does not say what it is, in brackets.
func unidentifiedReason(p node.Peer) string {
	if p.Untold == "" {
		return ""
	}
	return " (" + p.Untold + ")"
}

// infoFix is how it is brought to say so.
func infoFix(p node.Peer) string {
	switch rediserr.Of(rediserr.Error(p.Untold)) {
	case rediserr.Command:
		return "permit INFO, and in cluster mode CLUSTER INFO"
	case rediserr.Unknown:
		return rediserr.Restore("info")
	}
	return "have it answer INFO, and in cluster mode CLUSTER INFO, whole, as a server does that is behind no proxy"
}

// observePeer takes note of the process that a new connection has reached.
//
// How long that has been up it says by its wall clock, which may have been
// stepped, most likely soon after it started. So that is believed once, of a
// process that was there before this client: a change that happens in front of
// us is timed by our own clock.
func (n *member) observePeer(p node.Peer, at, need time.Duration, durable bool) {
	quarantine := func(since time.Duration, what string) {
		n.until, n.since, n.what = since+need, since, what
	}
	restarted := p.RunID != n.run
	replaced := p.ReplicationID != "" && p.ReplicationID != n.data
	switch {
	case n.barred:
		quarantine(at, "became a voter")
	case n.run != "" && !restarted && replaced:
		quarantine(at, "had its data replaced")
	case restarted && durable && !(p.Volatile && n.run != ""): // CONFIG SET alone is forgotten too
	case n.run == "":
		quarantine(at-max(0, p.Uptime), "restarted")
	case restarted:
		quarantine(at, "restarted")
	}
	n.barred = false
	n.run, n.data = p.RunID, p.ReplicationID
}

// Quarantined is why what node i grants in a round that began then does not count, or
// nil. It is the beginning that matters: the fence that the round proposes was
// read from the clock then, and is above all that the node may have forgotten
// only if that had ended.
func (e *Electorate) Quarantined(i int, began, now clock.Instant) *node.QuarantineError {
	e.mu.Lock()
	over := e.nodes[i].until <= 0 // before there was a round, as of most nodes
	e.mu.Unlock()
	if over {
		return nil
	}
	return e.quarantined(i, began.Lower(e.born), now.Lower(e.born))
}

// Forgotten is Quarantined where no client counts the node: it has restarted, and nobody has
// been told to take its word all the same. That it has no key then says nothing of the lock.
func (e *Electorate) Forgotten(i int, began, now clock.Instant) *node.QuarantineError {
	e.mu.Lock()
	restarted := e.nodes[i].what == "restarted"
	e.mu.Unlock()
	if !restarted || e.rules.Durable || e.rules.Anonymous {
		return nil
	}
	return e.Quarantined(i, began, now)
}

func (e *Electorate) quarantined(i int, began, at time.Duration) *node.QuarantineError {
	e.mu.Lock()
	defer e.mu.Unlock()
	n := &e.nodes[i]
	if began >= n.until {
		return nil
	}
	return &node.QuarantineError{
		For:    max(n.until-at, time.Millisecond),
		Why:    fmt.Sprintf("%s %v ago", n.what, node.Rounded(at-n.since)),
		MaxTTL: e.rules.MaxTTL,
	}
}

// Met is the process that node i was when last met, "" if that is not known.
func (e *Electorate) Met(i int) string {
	e.mu.Lock()
	defer e.mu.Unlock()
	return e.nodes[i].run
}
