package compare

import (
	"slices"

	"github.com/quorumlock/quorumlock/cmd/redlock-bench/internal/peer"
)

// chartMetric is the metric that the SVG chart shows.
const chartMetric = "cycles_per_s"

// selectRows returns the rows of a scenario that the SVG chart shows: one for each Go module and number of
// servers. For quorumlock, that is its first row in the order of peer.All, which starts with the defaults. For
// other modules, it is the fastest. If only one module was measured, all rows are shown.
func (r comparison) selectRows(rows []row) (shown []row) {
	if !r.comparesLibraries() {
		return rows
	}
	for _, next := range rows {
		i := slices.IndexFunc(shown, func(s row) bool { return s.module() == next.module() && r.serversOf(s) == r.serversOf(next) })
		switch {
		case i < 0:
			shown = append(shown, next)
		case !next.isOwn() && next.Figures[chartMetric].Median > shown[i].Figures[chartMetric].Median:
			shown[i] = next
		}
	}
	return shown
}

// comparesLibraries reports whether the uncontended mode measured more than one Go module, rather than only
// different settings of one. If so, the SVG chart shows one bar per module and number of servers in each scenario.
func (r comparison) comparesLibraries() bool {
	return slices.ContainsFunc(r.scenesOf(modeUncontended), func(sc sceneResult) bool {
		return slices.ContainsFunc(sc.Rows, func(other row) bool { return other.module() != sc.Rows[0].module() })
	})
}

// serverCounts returns the distinct numbers of servers that the libraries used in the uncontended mode, in
// ascending order. The SVG chart has a column for each.
func (r comparison) serverCounts() (counts []int) {
	for _, sc := range r.scenesOf(modeUncontended) {
		for _, row := range sc.Rows {
			counts = append(counts, r.serversOf(row))
		}
	}
	slices.Sort(counts)
	return slices.Compact(counts)
}

// serversOf returns the number of servers that the row's library used: all, or 1 for a single-node library.
func (r comparison) serversOf(row row) int {
	if lock, _ := peer.Named(row.Who); lock.Single {
		return 1
	}
	return r.Settings.Count
}

// module returns the Go module of the row's library.
func (r row) module() string {
	lock, _ := peer.Named(r.Who)
	return lock.Module
}

// isOwn reports whether the row's library is quorumlock, with any settings.
func (r row) isOwn() bool { return r.module() == peer.All[0].Module }
