package sim

import (
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/quorumlock/quorumlock/internal/harness/nodetest"
	"github.com/quorumlock/quorumlock/quorum"
	"github.com/quorumlock/quorumlock/redlock"
	backend "github.com/quorumlock/quorumlock/redlock/node"
)

// data is a node's keyspace.
type data struct {
	nodetest.Keys
	// counts has an entry for every key ever used as a lock. The value reports
	// whether the node was out of quarantine when the key was last set or
	// extended.
	counts map[string]bool
	// readerCounts is like counts, but has a value for each shared lease.
	readerCounts map[redlock.Token]bool
	marker       markerOrigin
}

func newData() data {
	return data{Keys: nodetest.Keys{}, counts: map[string]bool{}, readerCounts: map[redlock.Token]bool{}}
}

func (d data) clone() data {
	return data{maps.Clone(d.Keys), maps.Clone(d.counts), maps.Clone(d.readerCounts), d.marker}
}

// find returns token's entry in the named key, and reports whether it exists at now.
func (d data) find(name string, token redlock.Token, now time.Time) (entry, bool) {
	d.Find(name, now) // deletes an expired key
	e, there := d.entry(name, token)
	return e, there && (e.until == 0 || now.UnixMilli() <= e.until)
}

// execute executes op at time now on the node's clock. If refuse is non-nil,
// writes fail with that error.
func (d data) execute(op *backend.Op, now time.Time, counts bool, refuse error, publish nodetest.Publisher) backend.Reply {
	sets := op.Kind == backend.OpExtend || op.Kind == backend.OpSwap
	if op.Kind == backend.OpAcquire {
		_, had := d.find(op.Key, op.Token, now)
		sets = !had
	}
	if _, known := d.counts[op.Key]; !known && (op.Shared || op.Waiter != nil) {
		d.counts[op.Key] = false
	}
	reply := d.Execute(op, now, refuse, publish)
	switch {
	case !sets || reply.Vote != quorum.Granted:
	case op.Shared:
		d.readerCounts[op.Token] = counts
	default:
		d.counts[op.Key] = counts
	}
	return reply
}

// setsToken reports whether op may put its token on a node.
func setsToken(op *backend.Op) bool { return op.Kind == backend.OpAcquire || op.Kind == backend.OpSwap }

// arranged sorts each run of same-kind operations in a batch by key, in place.
// These operations are independent, and the Go scheduler may have decided their
// order. The order of the kinds is significant and is preserved.
func arranged(batch []backend.Op) []backend.Op {
	for i := 0; i < len(batch); {
		n := i + 1
		for n < len(batch) && batch[n].Kind == batch[i].Kind {
			n++
		}
		slices.SortStableFunc(batch[i:n], func(a, b backend.Op) int { return strings.Compare(a.Key, b.Key) })
		i = n
	}
	return batch
}
