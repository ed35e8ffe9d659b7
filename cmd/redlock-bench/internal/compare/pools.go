package compare

import (
	"fmt"
	"slices"
	"strings"

	"github.com/quorumlock/quorumlock/cmd/redlock-bench/internal/peer"
)

// Names of the go-redis connection pools with which a library is measured.
const (
	poolDefault = "default"
	poolLarger  = "larger"
)

// A pool says which go-redis connection pool a measurement used. If calls would wait for the default pool's
// connections, a library is measured with both that and a larger pool. Otherwise the pool is the zero value.
type pool struct {
	Pool     string `json:"pool,omitempty"`      // go-redis's "default" pool, or a "larger" one that fits all calls
	PoolSize int    `json:"pool_size,omitempty"` // connections in the larger pool, per client and node
}

// pools returns the connection pools to measure library who with in sc: the default and, if needed, a larger one.
func (s compareSettings) pools(sc scenario, who string) []pool {
	clients := max(1, sc.Lockers)
	calls := (sc.Workers + sc.Beside + clients - 1) / clients
	lock, _ := peer.Named(who)
	if !lock.NeedsLargerPool(s.nodes.URLs, calls) {
		return []pool{{}}
	}
	return []pool{{Pool: poolDefault}, {Pool: poolLarger, PoolSize: calls}}
}

// poolMetric returns the metric that decides which connection pool did better in mode. Higher is better.
func poolMetric(mode string) string {
	switch mode {
	case modeContended, modeWaiting:
		return "handovers_per_s"
	case modeFault:
		return "faulty_cycles_per_s"
	}
	return "cycles_per_s"
}

// choosePools splits all by pool: other gets the measurements with a library's worse pool in a
// scenario, and chosen gets the rest, which the report shows. The default pool wins a tie.
func (s compareSettings) choosePools(all measurements) (chosen, other measurements) {
	type subject struct{ scene, who string }
	worse := make(map[subject]string)
	for _, sc := range s.scenarios() {
		for _, who := range sc.subjects {
			loser := poolLarger
			if all.poolMedian(sc, who, poolLarger) > all.poolMedian(sc, who, poolDefault) {
				loser = poolDefault
			}
			worse[subject{sc.Name, who}] = loser
		}
	}
	for _, t := range all {
		if t.Pool == worse[subject{t.Scene, t.Who}] {
			other = append(other, t)
		} else {
			chosen = append(chosen, t)
		}
	}
	return chosen, other
}

// poolMedian returns a library's median rate of cycles or handovers (see poolMetric) in sc with the named
// connection pool, or unknown (-1) if no run succeeded. It omits failed and hung runs.
func (all measurements) poolMedian(sc scenario, who, name string) float64 {
	runs := slices.DeleteFunc(slices.Clone(all), func(t measurement) bool { return t.Pool != name })
	if m := median(runs.metricsOf(sc.Name, who), poolMetric(sc.Mode)); m != nil {
		return *m
	}
	return unknown
}

// poolNotes returns a note that names each library's better connection pool in sc, and one for each library
// whose other pool had no result or had overlaps (two workers holding one key).
func (r comparison) poolNotes(sc sceneResult) []string {
	var winners, problems []string
	for _, row := range sc.Rows {
		other := r.OtherPool.row(sc.Name, row.Who)
		if other.Pool == "" {
			continue
		}
		measured := len(row.Figures) > 0
		onlyOtherFailed := measured && len(other.Figures) == 0
		if other.Overlaps > 0 || onlyOtherFailed {
			problems = append(problems, fmt.Sprintf("%s, %s, with the %s pool: %s.", row.Title, sc.Title, other.Pool, other.problems()))
		}
		if !measured {
			continue
		}
		winner := poolDefault
		if row.Pool == poolLarger {
			winner = fmt.Sprintf("%d connections", row.PoolSize)
		}
		winners = append(winners, fmt.Sprintf("%s: %s", row.Title, winner))
	}
	if len(winners) == 0 {
		return problems
	}
	note := fmt.Sprintf("Better pool (%s): %s.", sc.Title, strings.Join(winners, "; "))
	return append([]string{note}, problems...)
}
