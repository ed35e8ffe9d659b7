package linearizability

import (
	"cmp"
	"fmt"
	"slices"

	"github.com/anishathalye/porcupine"

	"github.com/quorumlock/quorumlock/internal/harness/history"
)

// annotations returns the acquires with an unknown outcome, which are drawn but
// not checked. They stay open until the run ends, so they can always be
// linearized last. Each one would double the search time if it were included.
func annotations(all []*lease) (open []porcupine.Annotation) {
	for _, l := range all {
		if l.outcome == history.Unknown {
			open = append(open, porcupine.Annotation{
				ClientId: l.client, Start: int64(l.called), End: int64(l.end),
				Description: fmt.Sprintf("client %d, lease %d: acquire, unknown", l.client, l.number),
			})
		}
	}
	return open
}

// seat replaces each ClientId with a row number for the visualization. A
// client's concurrent operations get separate rows so that they do not hide
// each other.
func seat(operations []porcupine.Operation, open []porcupine.Annotation) {
	type bar struct {
		client   int
		row      *int
		from, to int64
	}
	var bars []bar
	for i := range operations {
		o := &operations[i]
		bars = append(bars, bar{o.ClientId, &o.ClientId, o.Call, o.Return})
	}
	for i := range open {
		a := &open[i]
		bars = append(bars, bar{a.ClientId, &a.ClientId, a.Start, a.End})
	}
	slices.SortStableFunc(bars, func(a, b bar) int {
		return cmp.Or(cmp.Compare(a.client, b.client), cmp.Compare(a.from, b.from))
	})
	first := 0       // the client's first row
	var busy []int64 // end of the last bar in each of the client's rows
	for i, b := range bars {
		if i > 0 && b.client != bars[i-1].client {
			first += len(busy)
			busy = nil
		}
		n := slices.IndexFunc(busy, func(until int64) bool { return until < b.from })
		if n < 0 {
			n = len(busy)
			busy = append(busy, 0)
		}
		busy[n] = b.to
		*b.row = first + n
	}
}
