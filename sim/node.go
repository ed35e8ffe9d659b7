package sim

import (
	"iter"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/quorumlock/quorumlock/internal/nodetest"
	"github.com/quorumlock/quorumlock/quorum"
	"github.com/quorumlock/quorumlock/redlock"
)

// data is what a node keeps.
type data struct {
	nodetest.Keys
	// counts has an entry for each key that was ever a lock's: whether every lock that
	// the node had forgotten was over when it was set, or extended last.
	counts map[string]bool
}

func newData() data { return data{nodetest.Keys{}, map[string]bool{}} }

func (d data) clone() data { return data{maps.Clone(d.Keys), maps.Clone(d.counts)} }

// locks are the keys of locks, without their counters; some may have expired.
func (d data) locks() iter.Seq2[string, nodetest.Value] {
	return func(yield func(string, nodetest.Value) bool) {
		for name := range d.counts {
			if v, there := d.Keys[name]; there && !yield(name, v) {
				return
			}
		}
	}
}

// carryOut does what op asks, at now by the node's clock. refuse is what a command that
// would write gets to hear instead, if not nil.
func (d data) carryOut(op *redlock.Op, now time.Time, counts bool, refuse error) redlock.Reply {
	sets := op.Kind == redlock.OpExtend || op.Kind == redlock.OpSwap
	if op.Kind == redlock.OpAcquire {
		was, _ := d.Find(op.Key, now)
		sets = was.Text != string(op.Token)
	}
	reply := d.CarryOut(op, now, refuse)
	if sets && reply.Vote == quorum.Granted {
		d.counts[op.Key] = counts
	}
	return reply
}

// setsToken reports whether op may put its token on a node.
func setsToken(op *redlock.Op) bool { return op.Kind == redlock.OpAcquire || op.Kind == redlock.OpSwap }

// arranged is a flight as the node is to carry it out: neighbours of one kind in the
// order of their keys. Such operations do not interact, and which of two callers was
// first to queue at one moment is up to the scheduler. The kinds stay in the order
// in which the library has put them, which matters.
func arranged(flight []redlock.Op) []redlock.Op {
	for i := 0; i < len(flight); {
		n := i + 1
		for n < len(flight) && flight[n].Kind == flight[i].Kind {
			n++
		}
		slices.SortStableFunc(flight[i:n], func(a, b redlock.Op) int { return strings.Compare(a.Key, b.Key) })
		i = n
	}
	return flight
}
