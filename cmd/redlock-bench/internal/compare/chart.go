package compare

import (
	"encoding/xml"
	"fmt"
	"io"
	"slices"
	"strings"
	"text/template"

	"github.com/quorumlock/quorumlock/cmd/redlock-bench/internal/peer"
	"github.com/quorumlock/quorumlock/internal/cli"
)

var svgChart = template.Must(template.New("chart.svg").Funcs(template.FuncMap{"xml": escapeXML}).ParseFS(pages, "pages/chart.svg"))

// Dimensions of the SVG chart, in pixels. pages/chart.svg has the others.
const (
	chartTop     = 112 // baseline of the first group's heading
	chartLongest = 440 // length of the longest bar in each group
	chartRow     = 22  // distance between bars
	chartGap     = 18  // additional space after a group
	chartLine    = 16  // distance between lines of notes
)

// A chart is the layout of the SVG chart.
type chart struct {
	Description string // the chart's values, for screen readers
	Legend      []chartKey
	Groups      []chartGroup
	Notes       []chartText
	Height      int
}

// A chartText is a line of text with its baseline at Y.
type chartText struct {
	Text string
	Y    int
}

// A chartKey is an entry of the legend.
type chartKey struct {
	Text, Class string
	X           int
}

// A chartGroup holds the bars for one worker count, which share a scale.
type chartGroup struct {
	Heading chartText
	Bars    []chartBar
}

type chartBar struct {
	bar
	Class  string // CSS class that sets the color
	Mark   string // follows the value; "" for none
	Y      int
	Length float64
}

// svg writes the throughput of the uncontended mode as a self-contained SVG bar
// chart. A library without a result has a label but no bar.
func (r comparison) svg(w io.Writer) error { return svgChart.Execute(w, r.chart()) }

// chart lays out the results of the uncontended mode, followed by notes on how
// they were measured and on any failures.
func (r comparison) chart() (c chart) {
	var values []string
	notes := slices.Concat(r.Warnings(), []string{r.where(), r.method()})
	y := chartTop
	for _, sc := range r.of(modeUncontended) {
		g := chartGroup{Heading: chartText{cli.Plural(sc.Workers, "worker"), y}}
		var said []string
		for i, b := range sc.bars("cycles_per_s").Each {
			y += chartRow
			row := sc.Rows[i]
			next := chartBar{bar: b, Class: r.barClass(row.Who), Y: y, Length: b.Percent / 100 * chartLongest}
			var marks []string
			if next.Class == "single" {
				marks = append(marks, "one server")
			}
			if wrong := row.problems(); wrong != "" {
				marks = append(marks, "see note")
				notes = append(notes, fmt.Sprintf("%s, %s: %s.", row.Title, g.Heading.Text, wrong))
			}
			if marks != nil {
				next.Mark = " (" + strings.Join(marks, "; ") + ")"
			}
			g.Bars, said = append(g.Bars, next), append(said, b.Lock+": "+b.Value+next.Mark)
		}
		c.Groups, values = append(c.Groups, g), append(values, fmt.Sprintf("With %s: %s.", g.Heading.Text, strings.Join(said, "; ")))
		y += chartRow + chartGap
	}
	if c.Groups == nil {
		notes = slices.Insert(notes, 0, "The uncontended mode has no measurements.")
	}
	for _, note := range notes {
		// Wrap skips text with consecutive spaces, which some CPU names have.
		for line := range strings.Lines(cli.Wrap(strings.Join(strings.Fields(note), " "))) {
			c.Notes = append(c.Notes, chartText{strings.TrimSpace(line), y})
			y += chartLine
		}
	}
	c.Description, c.Legend, c.Height = strings.Join(values, " "), legend(c.Groups, r.Settings.Count), y+chartLine/2
	return c
}

// barClass returns the CSS class of the named library's bars. It is "single"
// only if the other libraries use more than one server.
func (r comparison) barClass(who string) string {
	switch lock, _ := peer.Named(who); {
	case lock.Module == peer.All[0].Module:
		return "own"
	case lock.Single && r.Settings.Count > 1:
		return "single"
	}
	return "other"
}

// legend returns an entry for each class of bar that occurs in groups.
func legend(groups []chartGroup, servers int) (keys []chartKey) {
	all := cli.Plural(servers, "server")
	for _, key := range []chartKey{
		{Class: "own", Text: "quorumlock, " + all}, {Class: "other", Text: "other libraries, " + all}, {Class: "single", Text: "other libraries, one server only"},
	} {
		if slices.ContainsFunc(groups, func(g chartGroup) bool {
			return slices.ContainsFunc(g.Bars, func(b chartBar) bool { return b.Class == key.Class })
		}) {
			key.X = 220 * len(keys)
			keys = append(keys, key)
		}
	}
	return keys
}

// escapeXML escapes s for use as XML text. Unlike HTML escaping, it also
// replaces the characters that XML forbids, such as most control characters.
func escapeXML(s string) string {
	var b strings.Builder
	xml.EscapeText(&b, []byte(s)) // a Builder never fails
	return b.String()
}
