package protocol

import (
	"errors"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/quorumlock/quorumlock/clock"
	"github.com/quorumlock/quorumlock/redlock/node"
)

// testRules give a quarantine of 12 s.
var testRules = Rules{MaxTTL: 10 * time.Second}

const testID = minMarkerID + 1000

// storedMarker returns a marker as a node reports it. fields follow the ID.
func storedMarker(id int64, age time.Duration, fields string) node.Marker {
	return node.Marker{Value: fmt.Sprint("1 ", id, " ", fields), TTL: id - age.Milliseconds()}
}

func newTestVoters(r Rules, nodes int, now clock.Instant) *Voters {
	return NewVoters(make([]string, nodes), r, now)
}

// describePlan returns the fields of a planned marker after its ID.
func describePlan(t *testing.T, next node.Marker, err error) string {
	t.Helper()
	if barred, ok := errors.AsType[*BarredError](err); ok {
		return map[Bar]string{NodeCount: "count", UnknownMarker: "unknown", OtherKind: "other kind"}[barred.Bar]
	}
	m, err := parseMarker(next.Value)
	switch {
	case err != nil:
		t.Fatalf("planned %q: %v", next.Value, err)
	case m.id == 0:
		return "keep"
	case next.TTL == 0 && m.id == testID:
		return "update " + strings.SplitN(next.Value, " ", 3)[2]
	case next.TTL != m.id || m.id == testID:
		t.Fatalf("planned %+v: want a new ID that equals the TTL", next)
	}
	return "new " + strings.SplitN(next.Value, " ", 3)[2]
}

func TestPlanMarker(t *testing.T) {
	valid := storedMarker(testID, time.Hour, "a - 12000 3")
	a, b := node.Peer{RunID: "a"}, node.Peer{RunID: "b"}
	for name, test := range map[string]struct {
		found   node.Marker
		peer    node.Peer
		durable bool
		known   int64
		want    string
	}{
		"valid":                 {found: valid, peer: a, want: "keep"},
		"missing":               {found: node.Marker{TTL: -2}, peer: a, want: "new a - 12000 3"},
		"no TTL":                {found: node.Marker{Value: valid.Value, TTL: -1}, peer: a, want: "new a - 12000 3"},
		"other process":         {found: valid, peer: b, want: "new b - 12000 3"},
		"durable restart":       {found: valid, peer: b, durable: true, want: "keep"},
		"durable without AOF":   {found: valid, peer: node.Peer{RunID: "b", Volatile: true}, durable: true, want: "new b - 12000 3"},
		"durable in a group":    {found: valid, peer: node.Peer{RunID: "b", Failover: true}, durable: true, want: "new b - 12000 3"},
		"durable and promoted":  {found: valid, peer: node.Peer{RunID: "b", ReplicationID: "r"}, durable: true, want: "new b r 12000 3"},
		"briefly a replica":     {found: valid, peer: node.Peer{RunID: "a", ReplicationID: "r"}, want: "new a r 12000 3"},
		"backlog freed":         {found: storedMarker(testID, 0, "a r 12000 3"), peer: a, want: "keep"},
		"run ID with spaces":    {peer: node.Peer{RunID: "a b"}, want: "new a_b - 12000 3"},
		"first, shorter wait":   {found: storedMarker(testID, 0, "a - 3000 3"), peer: a, want: "keep"},
		"known, shorter wait":   {found: storedMarker(testID, 0, "a - 3000 3"), peer: a, known: testID, want: "keep"},
		"changed, shorter wait": {found: storedMarker(testID, 0, "a - 3000 3"), peer: a, known: testID + 1, want: "new a - 12000 3"},
		"changed, same wait":    {found: valid, peer: a, known: testID + 1, want: "keep"},
		"stale, other count":    {found: storedMarker(testID, 0, "a - 12000 5"), peer: b, want: "count"},
		"newer format":          {found: node.Marker{Value: "2" + valid.Value[1:], TTL: valid.TTL}, peer: a, want: "unknown"},
		"extra field":           {found: storedMarker(testID, 0, "a - 12000 3 x"), peer: a, want: "unknown"},
		"negative wait":         {found: storedMarker(testID, 0, "a - -1 3"), peer: a, want: "unknown"},
		"small ID":              {found: storedMarker(7, 0, "a - 12000 3"), peer: a, want: "unknown"},
		"plain client's claim":  {found: PlainClaim, peer: a, want: "other kind"},
		"application data":      {found: node.Marker{Value: "hello", TTL: -1}, peer: a, want: "unknown"},
	} {
		t.Run(name, func(t *testing.T) {
			r := testRules
			r.Durable = test.durable
			v := newTestVoters(r, 3, clock.Instant{})
			v.nodes[0].marker.id = test.known
			next, err := v.PlanMarker(0, test.peer, test.found)
			if got := describePlan(t, next, err); got != test.want {
				t.Errorf("got %q, want %q", got, test.want)
			}
		})
	}
}

func TestPlanMarkerComparesNodeCounts(t *testing.T) {
	for _, test := range []struct {
		stored, own int
		want        string
	}{
		{3, 3, "keep"}, {4, 4, "keep"}, {4, 5, "keep"}, {4, 3, "keep"}, {2, 1, "keep"},
		{3, 4, "update a - 0 4"}, {5, 4, "update a - 0 4"}, {1, 2, "update a - 0 2"},
		{3, 1, "count"}, {1, 3, "count"}, {3, 5, "count"}, {5, 3, "count"}, {5, 2, "count"},
	} {
		found := storedMarker(testID, 0, fmt.Sprint("a - 0 ", test.stored))
		next, err := newTestVoters(testRules, test.own, clock.Instant{}).PlanMarker(0, node.Peer{RunID: "a"}, found)
		if got := describePlan(t, next, err); got != test.want {
			t.Errorf("%d nodes against %d: got %q, want %q", test.own, test.stored, got, test.want)
		}
	}
}

func TestPlanInit(t *testing.T) {
	a, missing := node.Peer{RunID: "a", Uptime: time.Hour}, node.Marker{TTL: -2}
	for name, test := range map[string]struct {
		peer         node.Peer
		found        node.Marker
		want, unused string // the plans of PlanInit and PlanInitUnused
	}{
		"long uptime":     {a, missing, "new a - 12000 2", "new a - 0 2"},
		"just started":    {node.Peer{RunID: "a"}, missing, "new a - 12000 2", "new a - 0 2"},
		"promoted":        {node.Peer{RunID: "a", ReplicationID: "r"}, missing, "new a r 12000 2", "new a r 0 2"},
		"needs no marker": {node.Peer{}, missing, "keep", "keep"},
		"marked":          {a, storedMarker(testID, time.Hour, "a - 12000 2"), "keep", "keep"},
		"quarantined":     {a, storedMarker(testID, time.Second, "a - 12000 2"), "keep", "update a - 0 2"},
		"other process":   {a, storedMarker(testID, 0, "old - 0 2"), "keep", "new a - 0 2"},
		"other count":     {a, storedMarker(testID, 0, "a - 0 5"), "count", "count"},
		"other kind":      {a, PlainClaim, "other kind", "other kind"},
	} {
		r := testRules
		r.Anonymous = true
		next, err := r.PlanInit(test.peer, test.found, 2)
		if got := describePlan(t, next, err); got != test.want {
			t.Errorf("%s: PlanInit: got %q, want %q", name, got, test.want)
		}
		next, err = r.PlanInitUnused(test.peer, test.found, 2)
		if got := describePlan(t, next, err); got != test.unused {
			t.Errorf("%s: PlanInitUnused: got %q, want %q", name, got, test.unused)
		}
	}
}

func TestShortMarkerFixMentionsStrictOnlyIfUnsettingItHelps(t *testing.T) {
	for _, strict := range []bool{false, true} {
		for _, runID := range []string{"", "a"} {
			fix := Rules{Strict: strict, Anonymous: true}.ShortMarkerFix(node.Peer{RunID: runID})
			if strings.Contains(fix, "Strict") != (strict && runID == "") {
				t.Errorf("Strict %t, run_id %q: got %q", strict, runID, fix)
			}
		}
	}
}

func FuzzParseMarker(f *testing.F) {
	f.Add(storedMarker(testID, 0, "a - 12000 3").Value)
	f.Add(storedMarker(testID, 0, "a - 9223372036854775807 3").Value)
	f.Fuzz(func(t *testing.T, value string) {
		m, err := parseMarker(value)
		if err == nil && value != "" && (m.String() != value || m.quarantineLength < 0) {
			t.Errorf("%q parsed as %+v", value, m)
		}
	})
}
