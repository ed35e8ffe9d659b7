package sim

import (
	"cmp"
	"slices"
	"strings"
	"time"

	"github.com/quorumlock/quorumlock/fence"
	"github.com/quorumlock/quorumlock/redlock"
)

// A Kept is an interval during which a node stored a key for one lease or
// acquire attempt. The interval continues while the node is down, and ends if
// the node restarts without the key.
type Kept struct {
	Node, Client int           // zero-based indexes of the node and the key's owner
	Key          string        // lock key, without the key prefix
	From, Until  time.Duration // start and end in simulated time

	token redlock.Token
}

// A Done is a completed script step and its result.
type Done struct {
	Step
	From, Until time.Duration // start and end in simulated time
	Fence       fence.Token   // fencing token of the step's lease, or zero
	Err         error         // nil if the step succeeded
}

// recordKeys updates w.kept from the nodes' current keys. It runs after every
// event, so it sees changes from any cause.
func (w *world) recordKeys() {
	for _, n := range w.nodes {
		now := n.wall()
		for i := range w.kept {
			if k := &w.kept[i]; k.Node == n.id && k.Until > w.now {
				if _, there := n.data.entry(prefix+k.Key, k.token); !there {
					k.Until = w.now
				}
			}
		}
		for e := range n.data.locks() {
			if now.Milliseconds() > e.until {
				continue
			}
			token := e.token
			left := float64(time.Duration(e.until+1)*time.Millisecond - now)
			until := w.now + time.Duration(left/n.rate)
			i := slices.IndexFunc(w.kept, func(k Kept) bool { return k.Node == n.id && k.token == token && k.Until >= w.now })
			if i >= 0 {
				w.kept[i].Until = until
				continue
			}
			k := Kept{Node: n.id, Key: strings.TrimPrefix(e.name, prefix), From: w.now, Until: until, token: token}
			if c := w.owners[token]; c != nil {
				k.Client = c.place
			}
			w.kept = append(w.kept, k)
		}
	}
}

// sortedKept sorts w.kept by node, start time and key, and returns it.
func (w *world) sortedKept() []Kept {
	slices.SortFunc(w.kept, func(a, b Kept) int {
		return cmp.Or(cmp.Compare(a.Node, b.Node), cmp.Compare(a.From, b.From), cmp.Compare(a.Key, b.Key))
	})
	return w.kept
}
