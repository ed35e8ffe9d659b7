package diagnosis

import (
	"encoding/json"
	"errors"
	"fmt"
	"reflect"
	"slices"
	"strings"
	"testing"

	"github.com/quorumlock/quorumlock/redlock/audit"
	"github.com/quorumlock/quorumlock/redlock/node"
)

func TestJudgeReportsNodeCount(t *testing.T) {
	for n, want := range map[int][]string{
		1: {"note : one node is a single point of failure"},
		2: {"note : with two nodes, both are needed"},
		3: nil,
		4: {"note : 4 nodes tolerate no more failures than 3:"},
		5: nil,
		6: {"note : 6 nodes tolerate no more failures than 5:"},
	} {
		got := judgeFacts(goodNodes(n), defaultRules)
		wantFindings(t, got, want)
		if got.Voters != n || got.Quorum != n/2+1 || !got.QuorumMayVote {
			t.Errorf("%d nodes: %+v", n, got)
		}
	}
}

// DurableNodes is suggested only if all nodes are durable and it is not yet
// set.
func TestJudgeSuggestsDurableNodes(t *testing.T) {
	for _, test := range []struct {
		change func(a []Answer, r *Rules)
		want   bool
	}{
		{func([]Answer, *Rules) {}, true},
		{func(_ []Answer, r *Rules) { r.Durable = true }, false},
		{func(a []Answer, _ *Rules) { a[2].Facts.Persistence.AppendFsync = "everysec" }, false},
		{func(a []Answer, _ *Rules) { a[2].Facts.Persistence.AppendFsync = "" }, false},
		{func(a []Answer, _ *Rules) { a[2].Facts = nil }, false},
	} {
		a, r := goodNodes(3), defaultRules
		test.change(a, &r)
		report := judgeFacts(a, r)
		got := slices.ContainsFunc(report.Findings, func(f audit.Finding) bool { return fmt.Sprintf("%s %s: %s", f.Severity, f.Node, f.Text) == durableNote })
		if got != test.want {
			t.Errorf("%+v", report.Findings)
		}
	}
}

// Comparing with the median keeps one wrong clock from making the others look
// wrong.
func TestOffsetFromMedian(t *testing.T) {
	for _, test := range []struct{ clocks, want []float64 }{
		{[]float64{0}, []float64{0}},
		{[]float64{0, 7}, []float64{-7, 7}},
		{[]float64{0, 0, 7}, []float64{0, 0, 7}},
		{[]float64{0, 7, 7}, []float64{-7, 0, 0}},
		{[]float64{0, 1, 2, 9}, []float64{-2, -1, 1, 8}},
		{[]float64{5, 0, 0, 0, 0}, []float64{5, 0, 0, 0, 0}},
		{[]float64{0, 0, 0, 0, -900, 900}, []float64{0, 0, 0, 0, -900, 900}},
	} {
		var clocks []node.ClockFacts
		for _, ahead := range test.clocks {
			clocks = append(clocks, node.ClockFacts{AheadMS: ahead, WithinMS: 0.25})
		}
		for i, want := range test.want {
			if got := offsetFromMedian(clocks, i); got.AheadMS != want || got.WithinMS != 0.5 {
				t.Errorf("%v: clock %d is %+v, want %v", test.clocks, i, got, want)
			}
		}
	}
}

func TestReportSurvivesJSON(t *testing.T) {
	a := goodNodes(3)
	restart(&a[1], 3)
	a[1].Facts.Refused = []string{"client|kill"}
	a[2].Facts, a[2].Err = nil, errors.New("gone")
	report := judgeFacts(a, defaultRules)
	text, err := json.Marshal(report)
	if err != nil {
		t.Fatal(err)
	}
	var back audit.Report
	if err := json.Unmarshal(text, &back); err != nil {
		t.Fatal(err)
	}
	for i := range report.Nodes {
		if f := report.Nodes[i].Facts; f != nil {
			f.RunID = "" // omitted from JSON
		}
	}
	if !reflect.DeepEqual(*report, back) {
		t.Errorf("%s\ndecodes to %+v", text, back)
	}
	durable := defaultRules
	durable.Durable = true
	if text, _ := json.Marshal(judgeFacts(goodNodes(3), durable)); !strings.Contains(string(text), `"findings":[]`) {
		t.Errorf("got %s, want an empty findings array", text)
	}
}
