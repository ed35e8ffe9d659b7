package compare

import (
	"cmp"
	"fmt"
	"slices"

	"github.com/quorumlock/quorumlock/cmd/redlock-bench/internal/output"
	"github.com/quorumlock/quorumlock/cmd/redlock-bench/internal/peer"
	"github.com/quorumlock/quorumlock/internal/cli"
)

// An aim is a performance target and its measured value. Targets are reported
// but not enforced, because results depend on the hardware and its load. The
// JSON field names are stable; fields may be added.
type aim struct {
	What    string   `json:"what"`              // label for the report
	Scene   string   `json:"scene"`             // name of the scenario
	Who     string   `json:"who,omitempty"`     // library name; if empty, quorumlock
	Against string   `json:"against,omitempty"` // if set, Value is a ratio to this library's result
	Metric  string   `json:"metric"`            // name of the metric that the target is for
	Value   *float64 `json:"value"`             // the measured result; nil if there is none
	Unit    string   `json:"unit"`              // of Value and Goal; "×" for a ratio
	AtLeast bool     `json:"at_least"`          // whether Goal is a minimum rather than a maximum
	Goal    float64  `json:"goal"`              // the target for Value
	Stretch *float64 `json:"stretch,omitempty"` // a more ambitious target, if any

	AgainstScene string  `json:"against_scene,omitempty"` // if set, Value is a ratio to Who's result in this scene
	Largest      bool    `json:"largest,omitempty"`       // Value is the maximum over the repetitions, not the median
	PlusCycles   float64 `json:"plus_cycles,omitempty"`   // Goal grows by this many times an uncontended cycle's time
}

// aims returns the targets in pages/aims.json for which a value was measured. A target
// of Config.Fair whose measurement failed or hung is included without a value.
func (all measurements) aims() (found []aim) {
	for _, a := range fromPages[[]aim]("aims.json") {
		who := cmp.Or(a.Who, "quorumlock")
		mine := all.metricsOf(a.Scene, who)
		a.Value = median(mine, a.Metric)
		switch {
		case a.Against != "":
			a.What, a.Unit = a.What+", against "+titleOf(a.Against), "×"
			a.Value = ratio(mine, all.metricsOf(a.Scene, a.Against), a.Metric)
		case a.AgainstScene != "":
			a.Value, a.Unit = ratio(mine, all.metricsOf(a.AgainstScene, who), a.Metric), "×"
		case a.Largest && a.Value != nil:
			a.Value = new(all.row(a.Scene, who).Figures[a.Metric].Max)
		}
		if cycle := median(mine, "uncontended_cycle_ms"); cycle != nil {
			a.Goal += a.PlusCycles * *cycle
		}
		ran := slices.ContainsFunc(all, func(t measurement) bool { return t.Scene == a.Scene && t.Who == who })
		if a.Value != nil || ran && who == peer.FairName {
			found = append(found, a)
		}
	}
	return found
}

// met reports whether the target was measured and reached.
func (a aim) met() bool {
	return a.Value != nil && (a.AtLeast && *a.Value >= a.Goal || !a.AtLeast && *a.Value <= a.Goal)
}

// format returns v with the target's unit, or cli.NoValue if v is nil.
func (a aim) format(v *float64) string {
	switch {
	case v == nil:
		return cli.NoValue
	case a.AgainstScene != "":
		return fmt.Sprintf("%.3f×", *v)
	}
	return formatMetric(a.Metric, v)
}

// fairTables returns the table of the performance targets for quorumlock's Config.Fair, or nil if there are none.
func (r comparison) fairTables() []output.Table {
	t := output.Table{Title: "Targets of Config.Fair", Head: []string{"", "measured", "target", "result"}, TextColumns: 1, Notes: []string{
		"The targets assume five nodes and an otherwise idle machine. A miss does not affect the exit status.",
	}}
	for _, a := range r.Aims {
		if a.Who != peer.FairName {
			continue
		}
		bound, result := "≤ ", "MISSED"
		if a.AtLeast {
			bound = "≥ "
		}
		if a.met() {
			result = "met"
		}
		t.Rows = append(t.Rows, []string{a.What, a.format(a.Value), bound + a.format(&a.Goal), result})
	}
	if t.Rows == nil {
		return nil
	}
	return []output.Table{t}
}
