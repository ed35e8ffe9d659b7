package compare

import (
	"encoding/xml"
	"fmt"
	"io"
	"slices"
	"strings"
	"text/template"

	"github.com/quorumlock/quorumlock/cmd/internal/cli"
)

var svgChart = template.Must(template.New("chart.svg").Funcs(template.FuncMap{"xml": escapeXML}).ParseFS(pages, "pages/chart.svg"))

// Dimensions of the SVG chart, in pixels. pages/chart.svg has the others.
const (
	chartTop     = 126 // baseline of the first groups' headings
	chartColumn  = 408 // distance between columns
	chartLongest = 180 // length of the longest bar for each worker count
	chartRow     = 22  // distance between bars
	chartGap     = 14  // additional space after a group
	chartLine    = 16  // distance between lines of notes
)

// A chart is the layout of the SVG bar chart (-svg), which shows the throughput in the uncontended mode.
type chart struct {
	Description string      // the chart's values, for screen readers
	Columns     []chartText // one heading for each number of servers
	Headings    []chartText // one heading for each group of bars
	Bars        []chartBar  // the bars of all columns: one per library and worker count
	Notes       []chartText // lines of text below the bars
	Height      int         // of the image, in pixels
}

// A chartText is a heading, label or line of notes in the SVG chart, with its position.
type chartText struct {
	Text string // the text to draw
	X, Y int    // in pixels: X is the column's position, and Y the text's baseline
}

// A chartBar is one library's throughput in the SVG chart, as a labeled bar.
type chartBar struct {
	chartText
	Value  string  // the formatted throughput
	Own    bool    // whether the library is quorumlock
	Mark   string  // "*" if a note lists problems of this result, or ""
	Length float64 // of the bar in pixels, proportional to the throughput
}

// svg writes the throughput of the uncontended mode as a self-contained SVG bar
// chart. A library without a result has a label but no bar.
func (r comparison) svg(w io.Writer) error { return svgChart.Execute(w, r.chart()) }

// chart lays out the results of the uncontended mode, followed by notes on any
// failures and on how they were measured. It has a column for each number of
// servers, which holds a group of bars for each worker count.
func (r comparison) chart() (c chart) {
	columns := r.serverCounts()
	for i, servers := range columns {
		c.Columns = append(c.Columns, chartText{"On " + cli.Plural(servers, "server"), i * chartColumn, chartTop - chartRow - chartGap})
	}
	var values, failures []string
	y := chartTop
	for _, sc := range r.scenesOf(modeUncontended) {
		sc.Rows = r.selectRows(sc.Rows)
		bars, workers, top := sc.bars(chartMetric).Each, cli.Plural(sc.Workers, "worker"), y
		for i, column := range c.Columns {
			at := chartText{workers, column.X, top}
			c.Headings = append(c.Headings, at)
			for j, row := range sc.Rows {
				if r.serversOf(row) != columns[i] {
					continue
				}
				at.Text, at.Y = strings.TrimSuffix(row.Title, ", one node"), at.Y+chartRow
				b := chartBar{chartText: at, Value: bars[j].Value, Own: row.isOwn(), Length: bars[j].Percent / 100 * chartLongest}
				if wrong := row.problems(); wrong != "" {
					b.Mark = "*"
					failures = append(failures, fmt.Sprintf("* %s, %s: %s.", row.Title, workers, wrong))
				}
				c.Bars = append(c.Bars, b)
				values = append(values, fmt.Sprintf("%s with %s, %s: %s.", column.Text, workers, b.Text, b.Value))
			}
			y = max(y, at.Y+chartRow+chartGap)
		}
	}
	notes := r.Warnings()
	switch {
	case c.Bars == nil:
		notes = append(notes, "The uncontended mode has no measurements.")
	case r.comparesLibraries():
		notes = append(notes, "Libraries other than quorumlock are shown with the fastest of their measured settings.")
	}
	notes = slices.Concat(notes, failures, []string{r.provenance(), r.method()})
	for _, note := range notes {
		// Collapse spaces first: Wrap skips text with consecutive spaces, which some CPU names have.
		for line := range strings.Lines(cli.Wrap(strings.Join(strings.Fields(note), " "))) {
			c.Notes = append(c.Notes, chartText{Text: strings.TrimSpace(line), Y: y})
			y += chartLine
		}
	}
	c.Description, c.Height = strings.Join(slices.Concat(values, failures), " "), y+chartLine/2
	return c
}

// escapeXML escapes s for use as XML text. Unlike HTML escaping, it also
// replaces the characters that XML forbids, such as most control characters.
func escapeXML(s string) string {
	var b strings.Builder
	xml.EscapeText(&b, []byte(s)) // a Builder never fails
	return b.String()
}
