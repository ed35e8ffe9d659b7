package compare

import (
	"cmp"
	"slices"
	"strings"

	"github.com/montanaflynn/stats"

	"github.com/quorumlock/quorumlock/cmd/redlock-bench/internal/output"
	"github.com/quorumlock/quorumlock/cmd/redlock-bench/internal/rival"
	"github.com/quorumlock/quorumlock/internal/cli"
)

// comparison is the outcome of a comparison. As JSON its field names stay what
// they are; fields may be added.
type comparison struct {
	output.Heading
	Took     float64            `json:"took_s"`
	Server   string             `json:"server"` // such as "redis 7.0.15"
	Settings comparisonSettings `json:"settings"`
	Rivals   []contestant       `json:"implementations"`
	Scenes   []scored           `json:"scenes"`
	Aims     []aim              `json:"aims"`
	Taken    measurements       `json:"measurements"` // everything that the rest is made of
}

// comparisonSettings are the flags of the comparison.
type comparisonSettings struct {
	Nodes       string  `json:"nodes"` // embedded, spawn or remote
	Count       int     `json:"nodes_count"`
	Repetitions int     `json:"repetitions"`
	LengthS     float64 `json:"length_s"` // of each measurement
	Quick       bool    `json:"quick"`
}

// contestant is a lock that was compared.
type contestant struct {
	rival.Lock
	Version string `json:"version"`
}

// taken is a measurement.
type measurement struct {
	Scene      string   `json:"scene"`
	Who        string   `json:"who"`
	Repetition int      `json:"repetition"` // from 1
	Figures    *figures `json:"figures,omitempty"`
	Error      string   `json:"error,omitempty"` // why there are none
}

// measurements are all that were taken.
type measurements []measurement

// scored is a scene and how everybody did in it.
type scored struct {
	Name    string  `json:"name"`
	Mode    string  `json:"mode"`
	Title   string  `json:"title"`
	Workers int     `json:"workers"`
	Lockers int     `json:"lockers"`
	Leases  int     `json:"leases,omitempty"`
	RTTMS   float64 `json:"rtt_ms,omitempty"` // that was added to round trips
	Rows    []row   `json:"rows"`
}

// row is how one did in a scene, in all repetitions.
type row struct {
	Who       string             `json:"who"`
	Title     string             `json:"title"`
	Runs      int                `json:"runs"`
	Figures   map[string]spread  `json:"figures"`    // by the names of metrics
	VsRedsync map[string]float64 `json:"vs_redsync"` // medians of same-repetition ratios
	Failed    int64              `json:"failed"`     // calls, all runs together
	Cut       int                `json:"cut"`
	Hung      int                `json:"hung,omitempty"` // runs in which no call came back; they have no figures
	Overlaps  int                `json:"overlaps"`
	Left      *int               `json:"left"`                   // the most of any run
	Foreign   *float64           `json:"foreign_cores"`          // the most of any run
	Errors    []string           `json:"first_errors,omitempty"` // of each run, each once
	OfLimit   *float64           `json:"share_of_limit"`         // of what the machine can do; null where that is not known
}

// spread is what several repetitions gave for one metric.
type spread struct {
	Median float64 `json:"median"`
	Min    float64 `json:"min"`
	Max    float64 `json:"max"`
}

// baseline is whom the others are compared to.
const baseline = "redsync"

// of are the metrics of one in a scene, by repetition.
func (all measurements) of(scenario, who string) map[int]map[string]float64 {
	found := make(map[int]map[string]float64)
	for _, t := range all {
		if t.Scene == scenario && t.Who == who && t.Figures != nil && !t.Figures.hung() {
			found[t.Repetition] = t.Figures.metrics()
		}
	}
	return found
}

// median is that of a metric; nil if there is none.
func median(mine map[int]map[string]float64, metric string) *float64 {
	var values []float64
	for _, run := range mine {
		if v, is := run[metric]; is {
			values = append(values, v)
		}
	}
	return medianOf(values)
}

func medianOf(values []float64) *float64 {
	if m, err := stats.Median(values); err == nil {
		return &m
	}
	return nil
}

// ratio is the median of the ratios of what two gave in the same repetition: a machine that
// is busier in one repetition than in another slows both of them. It is nil if they have none
// in common.
func ratio(mine, theirs map[int]map[string]float64, metric string) *float64 {
	var values []float64
	for rep, run := range mine {
		if v, is := run[metric]; is && theirs[rep][metric] != 0 {
			values = append(values, v/theirs[rep][metric])
		}
	}
	return medianOf(values)
}

// score makes rows of what was measured.
func (s compareSettings) score(all measurements) (results []scored) {
	for _, sc := range s.scenarios() {
		r := scored{Name: sc.Name, Mode: sc.Mode, Title: sc.Title, Workers: sc.Workers, Lockers: max(1, sc.Lockers), Leases: sc.Leases, RTTMS: cli.Millis(sc.rtt)}
		for _, who := range sc.subjects {
			row := all.row(sc.Name, who)
			if sc.Mode == modeUncontended {
				row.OfLimit = ratio(all.of(sc.Name, who), all.limitOf(who, s.nodes.Count, sc.Workers), "cycles_per_s")
			}
			if row.Runs > 0 || len(row.Errors) > 0 {
				r.Rows = append(r.Rows, row)
			}
		}
		if len(r.Rows) > 0 {
			results = append(results, r)
		}
	}
	return results
}

// limitOf is what the machine can do on the nodes that one uses.
func (all measurements) limitOf(who string, nodes, workers int) map[int]map[string]float64 {
	if lock, _ := rival.Named(who); lock.Single {
		nodes = 1
	}
	return all.of(limitName(nodes, workers), benchmark)
}

func (all measurements) row(scenario, who string) row {
	r := row{Who: who, Title: titleOf(who), Figures: make(map[string]spread), VsRedsync: make(map[string]float64)}
	for _, t := range all {
		if t.Scene == scenario && t.Who == who {
			r.take(t)
		}
	}
	mine, theirs := all.of(scenario, who), all.of(scenario, baseline)
	values := make(map[string][]float64)
	for _, run := range mine {
		for metric, v := range run {
			values[metric] = append(values[metric], v)
		}
	}
	for metric, each := range values {
		r.Figures[metric] = spread{Median: *medianOf(each), Min: slices.Min(each), Max: slices.Max(each)}
		if q := ratio(mine, theirs, metric); q != nil {
			r.VsRedsync[metric] = *q
		}
	}
	return r
}

// take adds up what a run has besides metrics.
func (r *row) take(t measurement) {
	failures := []string{t.Error}
	if strings.HasPrefix(t.Error, errHung.Error()) {
		r.Hung++
	}
	if f := t.Figures; f != nil {
		r.Runs++
		r.Failed += f.Failed
		r.Cut += f.Cut
		if f.hung() {
			r.Hung++
		}
		r.Overlaps += f.Overlaps
		if f.Left != nil && (r.Left == nil || *f.Left > *r.Left) {
			r.Left = f.Left
		}
		if cores, is := f.Others["cores"].(float64); is && (r.Foreign == nil || cores > *r.Foreign) {
			r.Foreign = &cores
		}
		failures = append(failures, f.FirstError, f.Closing)
	}
	for _, e := range failures {
		if e != "" && !slices.Contains(r.Errors, e) {
			r.Errors = append(r.Errors, e)
		}
	}
}

// overlaps is how often two held a key at once, in all measurements.
func (r comparison) overlaps() (n int) {
	for _, t := range r.Taken {
		if t.Figures != nil {
			n += t.Figures.Overlaps
		}
	}
	return n
}

// aim is what the project wants to reach, next to what was measured. It is reported and
// never enforced: a machine that is busy, or has other processors, gives other figures. As
// JSON its field names stay what they are; fields may be added.
type aim struct {
	What    string   `json:"what"`
	Scene   string   `json:"scene"`
	Who     string   `json:"who,omitempty"`     // this lock if it is not said
	Against string   `json:"against,omitempty"` // then the value is a ratio
	Metric  string   `json:"metric"`
	Value   *float64 `json:"value"`
	Unit    string   `json:"unit"`
	AtLeast bool     `json:"at_least"` // else at most
	Goal    float64  `json:"goal"`
	Stretch *float64 `json:"stretch,omitempty"`
}

// aims are those of the scenes that were played.
func (all measurements) aims() (found []aim) {
	for _, a := range fromPages[[]aim]("aims.json") {
		mine := all.of(a.Scene, cmp.Or(a.Who, "quorumlock"))
		a.Value = median(mine, a.Metric)
		if a.Against != "" {
			a.What, a.Unit = a.What+", against "+titleOf(a.Against), "×"
			a.Value = ratio(mine, all.of(a.Scene, a.Against), a.Metric)
		}
		if a.Value != nil {
			found = append(found, a)
		}
	}
	return found
}
