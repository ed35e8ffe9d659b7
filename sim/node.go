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

// data is a node's keyspace.
type data struct {
	nodetest.Keys
	// counts has an entry for every key ever used as a lock. The value reports
	// whether the node was out of quarantine when the key was last set or
	// extended.
	counts map[string]bool
	marker markerOrigin
}

func newData() data { return data{Keys: nodetest.Keys{}, counts: map[string]bool{}} }

func (d data) clone() data { return data{maps.Clone(d.Keys), maps.Clone(d.counts), d.marker} }

// locks iterates over the lock keys, including expired ones. It omits fence
// counters.
func (d data) locks() iter.Seq2[string, nodetest.Value] {
	return func(yield func(string, nodetest.Value) bool) {
		for name := range d.counts {
			if v, there := d.Keys[name]; there && !yield(name, v) {
				return
			}
		}
	}
}

// carryOut executes op at time now on the node's clock. If refuse is non-nil,
// writes fail with that error.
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

// arranged sorts each run of same-kind operations in a batch by key, in place.
// These operations are independent, and the Go scheduler may have decided their
// order. The order of the kinds is significant and is preserved.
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
