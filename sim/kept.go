package sim

import (
	"cmp"
	"slices"
	"strings"
	"time"

	"github.com/quorumlock/quorumlock/fence"
	"github.com/quorumlock/quorumlock/redlock"
)

// Kept is a key on a node, for as long as one lease or attempt had it there. A node
// that is down keeps what it has, unless it comes back without.
type Kept struct {
	Node, Client int // counted from 0
	Key          string
	From, Until  time.Duration

	token redlock.Token
}

// Done is a step of a script, and what became of it.
type Done struct {
	Step
	From, Until time.Duration
	Fence       fence.Token // of the lease that it was about; 0 without
	Err         error
}

// recordKeys sees who has which key on the nodes. It is called after all that happens, so it does
// not matter what has changed that.
func (w *world) recordKeys() {
	for _, n := range w.nodes {
		now := n.wall()
		for i := range w.kept {
			if k := &w.kept[i]; k.Node == n.id && k.Until > w.now && n.data.Keys[prefix+k.Key].Text != string(k.token) {
				k.Until = w.now
			}
		}
		for name, has := range n.data.locks() {
			if now.Milliseconds() > has.Until {
				continue
			}
			token := redlock.Token(has.Text)
			left := float64(time.Duration(has.Until+1)*time.Millisecond - now)
			until := w.now + time.Duration(left/n.rate)
			i := slices.IndexFunc(w.kept, func(k Kept) bool { return k.Node == n.id && k.token == token && k.Until >= w.now })
			if i >= 0 {
				w.kept[i].Until = until
				continue
			}
			k := Kept{Node: n.id, Key: strings.TrimPrefix(name, prefix), From: w.now, Until: until, token: token}
			if c := w.owners[token]; c != nil {
				k.Client = c.place
			}
			w.kept = append(w.kept, k)
		}
	}
}

// sortedKept is all of it, node by node.
func (w *world) sortedKept() []Kept {
	slices.SortFunc(w.kept, func(a, b Kept) int {
		return cmp.Or(cmp.Compare(a.Node, b.Node), cmp.Compare(a.From, b.From), cmp.Compare(a.Key, b.Key))
	})
	return w.kept
}
