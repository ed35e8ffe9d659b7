package main

import (
	"bytes"
	"context"
	"encoding/json"
	"encoding/xml"
	"errors"
	"io"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
	"unicode/utf8"

	"github.com/quorumlock/quorumlock/internal/redisproc"
)

// compared makes a small comparison, its children being this program.
func compared(t *testing.T, args ...string) (c comparison, stdout, stderr string) {
	t.Helper()
	t.Setenv(mainEnv, "1")
	file := filepath.Join(t.TempDir(), "c.json")
	stdout, stderr, status := outcome(append([]string{"compare", "-reps", "1", "-d", "100ms", "-json", file}, args...)...)
	object, err := os.ReadFile(file)
	if err != nil || json.Unmarshal(object, &c) != nil || status != ExitOK {
		t.Fatalf("exit status %d, %v\n%s%s", status, err, stdout, stderr)
	}
	for line := range strings.Lines(stdout + stderr) {
		if n := utf8.RuneCountInString(strings.TrimSpace(line)); n > LineWidth {
			t.Errorf("%d columns: %s", n, line)
		}
	}
	return c, stdout, stderr
}

func TestComparisonOnEmbeddedServers(t *testing.T) {
	c, stdout, stderr := compared(t, "-nodes", "embedded:3", "-modes", "uncontended,busy,contended,alive", "-with", "quorumlock,redsync", "-c", "4", "-leases", "20", "-quick")
	want := map[string]int{modeUncontended: 2, modeBusy: 2, modeContended: 2, modeAlive: 1}
	for _, m := range c.Taken {
		// What becomes of others is no test of ours.
		if m.Who == "quorumlock" && (m.Error != "" || m.Figures.Cycles == 0 || m.Figures.Left == nil || *m.Figures.Left != 0 || m.Figures.Overlaps != 0) {
			t.Errorf("%s, %s: %s %+v", m.Scene, m.Who, m.Error, m.Figures)
		}
		for mode := range want {
			if strings.HasPrefix(m.Scene, mode) {
				want[mode]--
			}
		}
	}
	for mode, missing := range want {
		if missing != 0 {
			t.Errorf("%s: %d are missing", mode, missing)
		}
	}
	if len(c.Aims) != 0 {
		t.Errorf("embedded servers are compared with aims: %+v", c.Aims)
	}
	for _, part := range []string{EmbeddedNote[1:], "miniredis", "redsync, v4.18.1", "A busy key beside others", "Other programs used "} {
		if !strings.Contains(stdout, part) {
			t.Errorf("the text has no %q:\n%s", part, stdout)
		}
	}
	if !strings.Contains(stderr, "  1 of 7, ") || !strings.Contains(stderr, "  7 of 7, ") {
		t.Errorf("the progress does not count:\n%s", stderr)
	}
}

func TestComparisonHarmsItsServers(t *testing.T) {
	redisproc.Require(t)
	page := filepath.Join(t.TempDir(), "c.html")
	document := filepath.Join(t.TempDir(), "c.md")
	if err := os.WriteFile(document, []byte(markerFrom+"\n"+markerTo+"\n"), 0o600); err != nil {
		t.Fatal(err)
	}
	c, stdout, _ := compared(t, "-nodes", "spawn:3", "-modes", "fault,rtt", "-with", "quorumlock,redsync", "-c", "64", "-html", page, "-write", document)
	faults := 0
	for _, m := range c.Taken {
		if m.Who != "quorumlock" {
			continue
		}
		if m.Error != "" {
			t.Errorf("%s: %s", m.Scene, m.Error)
			continue
		}
		all := m.Figures.metrics()
		if began, is := all["fault_began_s"]; is {
			faults++
			if timeline, _ := m.Figures.Fault["timeline"].([]any); len(timeline) < 3 || all["fault_ended_s"] <= began {
				t.Errorf("%s: %+v", m.Scene, m.Figures.Fault)
			}
			continue
		}
		// A round trip there and one back take as long as the way that was added.
		if strings.Contains(m.Scene, "2ms") && all["acquire_p50_us"] < 1900 {
			t.Errorf("%s: no way was added: %+v", m.Scene, m.Figures.Acquire)
		}
	}
	if faults != 2 {
		t.Errorf("%d faults, want one killed and one stopped:\n%s", faults, stdout)
	}
	checkPage(t, page)
	text, err := os.ReadFile(document)
	if err != nil || !bytes.Contains(text, []byte("### Nodes fail under load")) || !bytes.Contains(text, []byte("Measured on ")) {
		t.Errorf("%v\n%s", err, text)
	}
}

var elsewhere = regexp.MustCompile(`(?i)<script|<link|<img|<iframe|\bsrc=|\bhref=|url\(|@import|https?://`)

// checkPage sees that a page needs nothing from elsewhere and that its tags match.
func checkPage(t *testing.T, name string) {
	t.Helper()
	text, err := os.ReadFile(name)
	if err != nil {
		t.Fatal(err)
	}
	without := string(text)
	if found := elsewhere.FindString(without); found != "" {
		t.Errorf("the page has %q", found)
	}
	if strings.Count(without, "<svg") < 2 || !strings.Contains(without, "<title>Locks compared: quorumlock, redsync</title>") {
		t.Errorf("no curves, or no title that says what is compared")
	}
	d := xml.NewDecoder(strings.NewReader(without))
	d.Strict, d.AutoClose, d.Entity = false, xml.HTMLAutoClose, xml.HTMLEntity
	for {
		if _, err := d.Token(); errors.Is(err, io.EOF) {
			return
		} else if err != nil {
			t.Fatal(err)
		}
	}
}

func TestMeasurementsAreInterleavedAndInAnotherOrderEachTime(t *testing.T) {
	s := twoReps(t)
	s.modes, s.nodes = []string{modeUncontended}, NodeSet{Kind: KindEmbedded, Count: 1}
	var order []string
	c := contest{compareSettings: s, say: io.Discard, measure: func(_ context.Context, task task) (figures, error) {
		order = append(order, task.Who)
		if len(task.Site.URLs) != 1 || task.Site.Prefix == "" || !task.Site.Fresh || task.Workers != 64 {
			t.Errorf("%+v", task)
		}
		if task.Who == "redsync" {
			return figures{}, errors.New("it fell over")
		}
		return figures{Seconds: 1, Rate: 5}, nil
	}}
	all := c.run(t.Context())
	if got := strings.Join(order, " "); got != "quorumlock redsync redislock redsync redislock quorumlock" {
		t.Errorf("%s", got)
	}
	if len(all) != 6 || all[1].Error != "it fell over" || all[1].Figures != nil || all[0].Figures.Rate != 5 {
		t.Errorf("%+v", all)
	}
}

func TestInterruptEndsAComparisonWithWhatThereIs(t *testing.T) {
	s := twoReps(t)
	s.modes, s.nodes = []string{modeUncontended}, NodeSet{Kind: KindEmbedded, Count: 1}
	ctx, cancel := context.WithCancel(t.Context())
	done := 0
	r, err := contest{compareSettings: s, say: io.Discard, measure: func(context.Context, task) (figures, error) {
		if done++; done == 3 {
			cancel()
			return figures{}, ctx.Err()
		}
		return figures{Seconds: 1, Rate: 5}, nil
	}}.report(ctx)
	if err != nil || !r.Interrupted || len(r.Taken) != 2 || len(r.Scenes) != 1 {
		t.Errorf("%v, %+v", err, r)
	}
}

func TestTwoHoldersAtOnceFailTheComparison(t *testing.T) {
	broken := taken{Scene: "contended lockers=8", Figures: &figures{Overlaps: 2}}
	for _, test := range []struct {
		taken       measurements
		interrupted bool
		want        int
	}{
		{measurements{{Figures: &figures{}}, {Error: "gone"}}, false, ExitOK},
		{nil, true, ExitInterrupted},
		{measurements{{Error: "gone"}}, false, ExitFailure},
		{measurements{broken}, false, ExitFailure},
		{measurements{broken, broken}, true, ExitFailure},
	} {
		r := comparison{Taken: test.taken}
		if got := r.status(nil, test.interrupted); got != test.want {
			t.Errorf("%+v: %d, want %d", r, got, test.want)
		}
		var b bytes.Buffer
		r.writeText(&b)
		if said := strings.Contains(b.String(), "TWO HELD A KEY AT ONCE"); said != (r.overlaps() > 0) {
			t.Errorf("it says so: %v\n%s", said, b.String())
		}
	}
}

// A parent that was killed closes the pipe, and nobody else ends its children.
func TestMeasurementEndsWithItsParent(t *testing.T) {
	on, err := Start(t.Context(), NodeSet{Kind: KindEmbedded, Count: 1}, false)
	if err != nil {
		t.Fatal(err)
	}
	defer on.Close()
	var in task
	in.Who, in.Workers, in.Length, in.Site.URLs, in.Site.Fresh = "quorumlock", 2, 2*hang, on.URLs, true
	text, err := json.Marshal(in)
	if err != nil {
		t.Fatal(err)
	}
	c := program(t, MeasureName)
	c.Stdin = bytes.NewReader(text)
	out, err := c.Output()
	if t.Context().Err() != nil || err == nil || !strings.Contains(string(out), "context canceled") {
		t.Errorf("%v: %s", err, out)
	}
}
