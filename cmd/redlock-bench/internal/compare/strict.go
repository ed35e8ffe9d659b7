package compare

import (
	"fmt"
	"math"
	"slices"

	"github.com/quorumlock/quorumlock/cmd/redlock-bench/internal/output"
	"github.com/quorumlock/quorumlock/cmd/redlock-bench/internal/peer"
	"github.com/quorumlock/quorumlock/internal/cli"
)

// A strictCost shows how Config.Strict changes the throughput and CPU time of quorumlock in one scenario.
type strictCost struct {
	Scene  string                 `json:"scene"`  // name of the scenario
	Title  string                 `json:"title"`  // the scenario's display name
	Ratios map[string]pairedRatio `json:"ratios"` // by metric, the result with Strict over that without
}

// A pairedRatio is the median of per-repetition ratios. Low and High bound its 95%
// confidence interval, and are omitted if there are too few repetitions.
type pairedRatio struct {
	Median float64 `json:"median"`         // median of the ratios, one from each repetition
	Low    float64 `json:"low,omitempty"`  // lower bound of the 95% confidence interval; 0 if unknown
	High   float64 `json:"high,omitempty"` // upper bound of the 95% confidence interval; 0 if unknown
}

// strictMetrics lists the compared metrics as {heading, name}.
var strictMetrics = [][2]string{{"cycles/s", "cycles_per_s"}, {"client CPU", "client_cpu_us"}, {"server CPU", "server_cpu_us"}}

// strictCosts returns an entry for each scenario that measured quorumlock with and without Strict.
func (all measurements) strictCosts(scenes []sceneResult) (costs []strictCost) {
	for _, sc := range scenes {
		c := strictCost{Scene: sc.Name, Title: sc.Title, Ratios: map[string]pairedRatio{}}
		for _, m := range strictMetrics {
			if each := ratios(all.metricsOf(sc.Name, peer.StrictName), all.metricsOf(sc.Name, "quorumlock"), m[1]); len(each) > 0 {
				r := pairedRatio{Median: *medianOf(each)}
				r.Low, r.High = medianInterval(each)
				c.Ratios[m[1]] = r
			}
		}
		if len(c.Ratios) > 0 {
			costs = append(costs, c)
		}
	}
	return costs
}

// medianInterval returns the narrowest pair of order statistics that encloses the true
// median with a probability of at least 95%, whatever the distribution. It returns zeros
// for fewer than six values.
func medianInterval(values []float64) (low, high float64) {
	sorted, n := slices.Sorted(slices.Values(values)), len(values)
	p := math.Pow(0.5, float64(n)) // probability that exactly k values are below the median
	for k, tail := 0, p; tail <= 0.025; k, tail = k+1, tail+p {
		low, high = sorted[k], sorted[n-1-k]
		p *= float64(n-k) / float64(k+1)
	}
	return low, high
}

// strictTables returns the table of r.StrictCost, or nil if it is empty.
func (r comparison) strictTables() []output.Table {
	if len(r.StrictCost) == 0 {
		return nil
	}
	t := output.Table{Title: "Cost of Config.Strict", Head: []string{""}, TextColumns: 1, Notes: []string{
		"Each value is the ratio of strict to default quorumlock, as the median over the repetitions; CPU time is per cycle. " +
			"With six or more repetitions, the 95% confidence interval follows in parentheses.",
	}}
	for _, m := range strictMetrics {
		t.Head = append(t.Head, m[0])
	}
	for _, c := range r.StrictCost {
		cells := []string{c.Title}
		for _, m := range strictMetrics {
			cell := cli.NoValue
			if q, ok := c.Ratios[m[1]]; ok {
				cell = fmt.Sprintf("%.3f×", q.Median)
				if q.High > 0 {
					cell += fmt.Sprintf(" (%.2f–%.2f)", q.Low, q.High)
				}
			}
			cells = append(cells, cell)
		}
		t.Rows = append(t.Rows, cells)
	}
	return []output.Table{t}
}
