package compare

import (
	"bytes"
	"encoding/xml"
	"math"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"unicode/utf8"

	"github.com/quorumlock/quorumlock/cmd/internal/cli"
)

// A parsedChart holds the parts of an SVG chart that the tests check.
type parsedChart struct {
	Title  string        `xml:"title"`
	Desc   string        `xml:"desc"`
	Texts  []string      `xml:"text"`
	Groups []parsedGroup `xml:"g"`
}

type parsedGroup struct {
	Transform string   `xml:"transform,attr"`
	Class     string   `xml:"class,attr"`
	Texts     []string `xml:"text"` // library and value
	Rect      *struct {
		Class string  `xml:"class,attr"`
		X     float64 `xml:"x,attr"`
		Width float64 `xml:"width,attr"`
	} `xml:"rect"`
}

// parseChart checks that text is well-formed and self-contained, and returns
// the chart and its labeled rows.
func parseChart(t *testing.T, text []byte) (c parsedChart, rows []parsedGroup) {
	t.Helper()
	if err := xml.Unmarshal(text, &c); err != nil || c.Title == "" || c.Desc == "" {
		t.Fatalf("want well-formed XML with a title and a description: %v\n%s", err, text)
	}
	if found := externalRef.Find(bytes.Replace(text, []byte("http://www.w3.org/2000/svg"), nil, 1)); found != nil {
		t.Errorf("chart contains external reference %q", found)
	}
	for _, g := range c.Groups {
		if g.Class == "row" {
			rows = append(rows, g)
		}
	}
	return c, rows
}

// drawChart returns the chart of measurements that were taken on the given number of servers.
func drawChart(t *testing.T, server string, count int, taken measurements) (parsedChart, []parsedGroup) {
	t.Helper()
	s, err := parseCompare(nil)
	if err != nil {
		t.Fatal(err)
	}
	r := comparison{Server: server, Settings: comparisonSettings{Count: count}, Scenes: s.score(taken)}
	var b bytes.Buffer
	if err := r.svg(&b); err != nil {
		t.Fatal(err)
	}
	return parseChart(t, b.Bytes())
}

func uncontendedRun(workers int, who string, repetition int, rate float64) measurement {
	return measurement{Scene: uncontendedName(workers), Who: who, Repetition: repetition, Figures: &figures{Rate: rate}}
}

func TestChartBarsAreProportionalToMedians(t *testing.T) {
	c, rows := drawChart(t, "redis", 5, measurements{
		uncontendedRun(1, "quorumlock", 1, 100), uncontendedRun(1, "quorumlock", 2, 900), uncontendedRun(1, "quorumlock", 3, 200),
		uncontendedRun(1, "redsync", 1, 100), uncontendedRun(1, "redsync", 2, 0), // a hung run does not count
		uncontendedRun(1, "rueidislock-default", 1, 800),
		uncontendedRun(64, "quorumlock-fenced", 1, 50_000), uncontendedRun(64, "redsync", 1, 5000),
		{Scene: "busy", Who: "quorumlock", Repetition: 1, Figures: &figures{Rate: 1e6}},
	})
	want := []struct {
		who, class   string
		value, share float64
	}{
		{"rueidislock-default", "other", 800, 1}, {"quorumlock", "own", 200, 0.25}, {"redsync", "other", 100, 0.125},
		{"quorumlock-fenced", "own", 50_000, 1}, {"redsync", "other", 5000, 0.1},
	}
	if len(rows) != len(want) {
		t.Fatalf("got %d rows, want %d", len(rows), len(want))
	}
	for i, w := range want {
		r := rows[i]
		if r.Texts[0] != titleOf(w.who) || r.Texts[1] != cli.FormatNumber(w.value) ||
			r.Rect == nil || r.Rect.Class != w.class || r.Rect.X != 0 || math.Abs(r.Rect.Width-w.share*chartLongest) > 0.01 {
			t.Errorf("row %d: got %q, %+v, want %+v", i, r.Texts, r.Rect, w)
		}
	}
	if want := "On 1 server with 1 worker, rueidislock, defaults: 800."; !strings.Contains(c.Desc, want) {
		t.Errorf("description does not contain %q: %s", want, c.Desc)
	}
}

// columns returns the heading of each column, followed by the bars below it.
func (c parsedChart) columns() (texts []string) {
	for _, column := range c.Groups {
		if column.Class != "servers" {
			continue
		}
		x, _, _ := strings.Cut(column.Transform, " ")
		for _, g := range c.Groups {
			if strings.HasPrefix(g.Transform, x+" ") {
				texts = append(texts, strings.Join(g.Texts, " "))
			}
		}
	}
	return texts
}

func TestChartSelectsVariants(t *testing.T) {
	all := map[string]float64{
		"quorumlock": 500, "quorumlock-fenced": 400, "quorumlock-fair": 510, "quorumlock-single": 900,
		"redsync": 100, "redsync-failfast": 110, "redislock": 300, "rueidislock": 600, "rueidislock-default": 200,
	}
	for _, test := range []struct {
		name    string
		servers int
		rates   map[string]float64
		want    []string
	}{
		{"defaults against the fastest", 5, all, []string{
			"On 1 server", "quorumlock 900", "redislock 300", "rueidislock 600", "On 5 servers", "quorumlock 500", "redsync, fail-fast 110",
		}},
		{"one server", 1, all, []string{"On 1 server", "quorumlock 500", "redsync, fail-fast 110", "redislock 300", "rueidislock 600"}},
		{"hung variants", 3, map[string]float64{"quorumlock": 0, "quorumlock-fair": 500, "redsync": 0, "redsync-failfast": 110},
			[]string{"On 3 servers", "quorumlock hung", "redsync, fail-fast 110"}},
		{"one library", 3, map[string]float64{"quorumlock": 500, "quorumlock-fenced": 400},
			[]string{"On 3 servers", "quorumlock 500", "quorumlock, fenced 400"}},
	} {
		var taken measurements
		for who, rate := range test.rates {
			taken = append(taken, uncontendedRun(64, who, 1, rate))
		}
		if c, _ := drawChart(t, "redis", test.servers, taken); !slices.Equal(c.columns(), test.want) {
			t.Errorf("%s: got %q, want %q", test.name, c.columns(), test.want)
		}
	}
}

func TestChartDrawsNoBarWithoutResult(t *testing.T) {
	_, rows := drawChart(t, "redis", 5, measurements{
		uncontendedRun(1, "quorumlock", 1, 0),
		{Scene: uncontendedName(1), Who: "redsync", Repetition: 1, Error: errHung.Error()},
		{Scene: uncontendedName(1), Who: "redislock", Repetition: 1, Error: "gone"},
	})
	for i, want := range []string{cli.NoValue, "hung", "hung"} {
		if r := rows[i]; r.Rect != nil || r.Texts[1] != want {
			t.Errorf("got %q, %+v, want %q and no bar", r.Texts, r.Rect, want)
		}
	}
	if c, rows := drawChart(t, "redis", 5, nil); rows != nil || !strings.Contains(strings.Join(c.Texts, " "), "no measurements") {
		t.Errorf("empty chart: got %+v", c)
	}
}

func TestChartEscapesText(t *testing.T) {
	const text = `<script>"a"&'b'</script>`
	c, _ := drawChart(t, text+"\x1b\xff", 5, measurements{{Scene: uncontendedName(1), Who: "redsync", Repetition: 1, Error: text}})
	if all := strings.Join(c.Texts, " "); strings.Count(all, text) != 2 {
		t.Errorf("want %s as the server and as the error:\n%s", text, all)
	}
}

func TestComparisonWritesChart(t *testing.T) {
	name := filepath.Join(t.TempDir(), "c.svg")
	runComparison(t, "-nodes", "embedded:3", "-modes", "uncontended", "-with", "quorumlock,quorumlock-single", "-c", "1", "-svg", name)
	text, err := os.ReadFile(name)
	if err != nil {
		t.Fatal(err)
	}
	if _, rows := parseChart(t, text); len(rows) != 2 || !bytes.Contains(text, []byte("Measured on ")) || !bytes.Contains(text, []byte("miniredis")) {
		t.Errorf("want two rows, the date and the server:\n%s", text)
	}
}

func TestChartWrapsNotes(t *testing.T) {
	c, _ := drawChart(t, strings.Repeat("redis  ", 50), 5, nil)
	for _, line := range c.Texts {
		if strings.Contains(line, "redis") && utf8.RuneCountInString(line) > cli.LineWidth {
			t.Errorf("line too long: %s", line)
		}
	}
}
