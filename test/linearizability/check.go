// Package linearizability checks recorded histories with porcupine, a generic
// linearizability checker, and renders violations as HTML. It parses the events
// itself, so that a bug in internal/harness/history shows as a disagreement.
//
// internal/harness/history is the primary checker: it is exact and fast, and names the
// conflicting leases. porcupine suits only small histories, because each client
// that waits for the same key doubles the time needed to prove a violation.
//
// The checkers differ only on two kinds of zero-length lease:
//
//   - A lease released in the nanosecond in which acquire returned. Package
//     history reports an overlap with another lease acquired at that instant,
//     whereas this package can order the two.
//   - A lease that had expired when acquire returned, and so excludes no other
//     client. Package history requires later leases to have larger fencing
//     tokens, whereas [Leases] ignores the lease because it has no
//     linearization point.
package linearizability

import (
	"cmp"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/anishathalye/porcupine"

	"github.com/quorumlock/quorumlock/fence"
	"github.com/quorumlock/quorumlock/internal/harness/history"
)

// ErrIllegal indicates that a history is not linearizable.
var ErrIllegal = errors.New("history is not linearizable")

// patience is the timeout for each porcupine search. The error for a timeout
// does not wrap ErrIllegal.
const patience = time.Minute

// Fences checks that each key's fencing tokens could have been issued in
// increasing order, each between the call and return of its acquire. This must
// hold regardless of clocks and pauses. Fences reports a violation in the same
// way as [Leases].
func Fences(events []history.Event, picture string) error {
	return judge("fences", fences, read(events), picture)
}

// Leases checks that each key behaves as a mutex with increasing fencing
// tokens. An acquire must take effect between its call and return. A lease may
// end only after Release is called, its validity ends or its loss is reported.
// This must hold whenever the lock's timing assumptions do.
//
// For the first key that fails, Leases returns an error that wraps [ErrIllegal]
// and writes an HTML visualization of the partial linearizations to the file
// named by picture.
func Leases(events []history.Event, picture string) error {
	return judge("leases", leases, read(events), picture)
}

// A step is an operation in a model.
type step struct {
	client, lease int
	over          string      // why the lease ended, or empty for an acquire
	fence         fence.Token // fencing token returned by an acquire
}

func (s step) String() string {
	switch {
	case s.over != "":
		return fmt.Sprintf("client %d, lease %d: %s", s.client, s.lease, s.over)
	case s.fence == 0:
		return fmt.Sprintf("client %d, lease %d: acquire", s.client, s.lease)
	}
	return fmt.Sprintf("client %d, lease %d: acquire → %s", s.client, s.lease, s.fence)
}

// A model is a sequential specification and a function that converts one key's
// leases to its operations.
type model struct {
	porcupine.Model
	operations func([]*lease) []porcupine.Operation
}

// judge checks each key separately against m.
func judge(name string, m model, all []*lease, picture string) error {
	slices.SortStableFunc(all, func(a, b *lease) int { return cmp.Compare(a.key, b.key) })
	for len(all) > 0 {
		n := 1
		for n < len(all) && all[n].key == all[0].key {
			n++
		}
		operations := m.operations(all[:n])
		open := annotations(all[:n])
		seat(operations, open)
		switch porcupine.CheckOperationsTimeout(m.Model, operations, patience) {
		case porcupine.Unknown:
			return fmt.Errorf("%s of %q: check timed out after %v", name, all[0].key, patience)
		case porcupine.Illegal:
			_, info := porcupine.CheckOperationsVerbose(m.Model, operations, patience)
			info.AddAnnotations(open)
			err := fmt.Errorf("%s of %q: %w", name, all[0].key, ErrIllegal)
			if drawn := porcupine.VisualizePath(m.Model, info, picture); drawn != nil {
				return errors.Join(err, drawn)
			}
			return fmt.Errorf("%w: see %s", err, picture)
		}
		all = all[n:]
	}
	return nil
}
