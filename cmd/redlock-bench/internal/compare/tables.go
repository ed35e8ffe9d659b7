package compare

import (
	"encoding/json"
	"fmt"
	"io"
	"slices"
	"strings"
	"time"

	"github.com/quorumlock/quorumlock/cmd/redlock-bench/internal/output"
	"github.com/quorumlock/quorumlock/internal/cli"
)

// chapter is what a report says of a mode; pages/tables.json has all.
type chapter struct {
	Mode, Title string
	Tables      [][][2]string // of each column the head, and the metric or what else row.cell knows
	Notes       []string
	Bars        string // the metric that bars are drawn of, "" for none
}

// fromPages are data that the reports rest on.
func fromPages[T any](name string) (data T) {
	text, err := pages.ReadFile("pages/" + name)
	if err == nil {
		err = json.Unmarshal(text, &data)
	}
	if err != nil {
		panic(err) // which every test of it finds
	}
	return data
}

// of are the scenes of a mode.
func (r comparison) of(mode string) []scored {
	return slices.DeleteFunc(slices.Clone(r.Scenes), func(sc scored) bool { return sc.Mode != mode })
}

// tables are the chapter's, with a row for everybody in every scene. What went wrong stands
// under the last.
func (ch chapter) tables(r comparison) (all []output.Table) {
	for _, columns := range ch.Tables {
		t := output.Table{Title: ch.Title, TextColumns: 1}
		for i, c := range columns {
			t.Head = append(t.Head, c[0])
			if c[1] == "lock" {
				t.TextColumns = i + 1
			}
		}
		for _, sc := range r.of(ch.Mode) {
			for _, row := range sc.Rows {
				var cells []string
				for _, c := range columns {
					cells = append(cells, row.cell(c[1], sc, r))
				}
				t.Rows = append(t.Rows, cells)
			}
		}
		all = append(all, t)
	}
	last := &all[len(all)-1]
	last.Notes = slices.Clone(ch.Notes)
	for _, sc := range r.of(ch.Mode) {
		for _, row := range sc.Rows {
			if wrong := row.problems(); wrong != "" {
				last.Notes = append(last.Notes, fmt.Sprintf("%s, %s: %s.", row.Title, sc.Title, wrong))
			}
		}
	}
	return all
}

// cell is what a row has in a column: the median of a metric, or something else.
func (r row) cell(column string, sc scored, c comparison) string {
	switch column {
	case "lock":
		return r.Title
	case "scene":
		return sc.Title
	case "workers":
		return fmt.Sprint(sc.Workers)
	case "lockers":
		return fmt.Sprint(sc.Lockers)
	case "leases":
		return cli.FormatNumber(float64(sc.Leases))
	case "away":
		return cli.FormatMillis(sc.RTTMS)
	case "limit":
		return formatMetric("_rate", r.OfLimit)
	case "alone": // without the busy key
		return formatMetric("", median(c.Taken.of(uncontendedName(standardWorkers), r.Who), "cycles_per_s"))
	case "range":
		if s, ok := r.Figures["cycles_per_s"]; ok && r.Runs > 1 {
			return cli.FormatNumber(s.Min) + "–" + cli.FormatNumber(s.Max)
		}
		return cli.NoValue
	}
	if metric, against := strings.CutPrefix(column, "× "); against {
		if q, ok := r.VsRedsync[metric]; ok {
			return cli.FormatNumber(q) + "×"
		}
		return cli.NoValue
	}
	if s, ok := r.Figures[column]; ok {
		return formatMetric(column, &s.Median)
	}
	if r.Hung > 0 {
		return "hung"
	}
	return cli.NoValue
}

// shown is a value in the unit that its metric's name ends with.
func formatMetric(metric string, v *float64) string {
	ends := func(with string) bool { return strings.HasSuffix(metric, with) }
	switch {
	case v == nil:
		return cli.NoValue
	case ends("_rate"):
		return fmt.Sprintf("%.0f %%", 100**v)
	case ends("_us"):
		return cli.FormatMicros(*v)
	case ends("_ms"):
		return cli.FormatMicros(*v * 1000)
	case ends("_s") && !ends("_per_s"):
		return cli.FormatMicros(*v * 1e6)
	case strings.Contains(metric, "bytes"):
		return cli.FormatNumber(*v) + " B"
	}
	return cli.FormatNumber(*v)
}

// wentWrong says what did, "" for nothing.
func (r row) problems() string {
	var what []string
	say := func(n int, format string) {
		if n > 0 {
			what = append(what, fmt.Sprintf(format, n))
		}
	}
	say(r.Overlaps, "two held a key at once, %d times")
	say(r.Hung, "hung in %d of its runs, which are left out")
	say(int(r.Failed), "%d calls failed")
	say(r.Cut, "%d calls did not return within 3 s of the end")
	if r.Left != nil {
		say(*r.Left, "%d keys left on the nodes")
	}
	if len(r.Errors) > 0 {
		what = append(what, "first error: "+output.Truncate(r.Errors[0], 160))
	}
	return strings.Join(what, "; ")
}

// Tables are what a comparison says in figures.
func (r comparison) Tables() (all []output.Table) {
	for _, ch := range r.chapters() {
		all = append(all, ch.tables(r)...)
	}
	return append(all, r.contestants())
}

// chapters are those of which something was measured.
func (r comparison) chapters() []chapter {
	return slices.DeleteFunc(fromPages[[]chapter]("tables.json"), func(ch chapter) bool { return len(r.of(ch.Mode)) == 0 })
}

// contestants are who was compared, and what can be expected of each.
func (r comparison) contestants() output.Table {
	t := output.Table{Title: "What was compared", TextColumns: 4, Width: 23, Head: []string{"lock", "set up with", "promises", "does not promise"}}
	for _, c := range r.Rivals {
		t.Rows = append(t.Rows, []string{c.Title + ", " + c.Version, c.Setup, strings.Join(c.Does, "; "), strings.Join(c.DoesNot, "; ")})
	}
	return t
}

// About says how the figures came to be.
func (r comparison) About() []string {
	s := r.Settings
	lines := []string{fmt.Sprintf("%d × %s (%s). %s of %v each, in a process of its own. Figures are medians; × is the median of the ratios within a repetition.",
		s.Count, r.Server, s.Nodes, cli.Plural(s.Repetitions, "repetition"), time.Duration(s.LengthS*float64(time.Second)))}
	var cores []float64
	for _, t := range r.Taken {
		if t.Figures != nil && t.Figures.Others != nil {
			cores = append(cores, t.Figures.metrics()["cores"])
		}
	}
	if m := medianOf(cores); m != nil {
		who := "Other programs"
		if s.Nodes == cli.KindRemote {
			who += ", and the servers if they are on this machine,"
		}
		lines = append(lines, fmt.Sprintf("%s used %.2f of %d processors meanwhile (median; at most %.2f).", who, *m, r.Machine.CPUs, slices.Max(cores)))
	}
	return lines
}

// Warnings are what nobody may overlook.
func (r comparison) Warnings() (all []string) {
	if r.Settings.Nodes == cli.KindEmbedded {
		all = append(all, "E"+output.EmbeddedNote[1:]+".")
	}
	if r.Settings.Quick {
		all = append(all, "A quick run with short measurements: the figures are rough.")
	}
	if n := r.overlaps(); n > 0 {
		all = append(all, fmt.Sprintf("TWO HELD A KEY AT ONCE, %d times.", n))
	}
	if r.Interrupted {
		all = append(all, fmt.Sprintf("Interrupted after %s: not everything was measured.", cli.Plural(len(r.Taken), "measurement")))
	}
	return all
}

// writeText prints the comparison for a terminal.
func (r comparison) writeText(w io.Writer) {
	fmt.Fprint(w, r.Banner())
	for _, line := range slices.Concat(r.About(), r.Warnings()) {
		fmt.Fprintln(w, line)
	}
	for _, t := range r.Tables() {
		fmt.Fprint(w, t)
	}
}
