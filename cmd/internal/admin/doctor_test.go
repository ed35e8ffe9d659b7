package admin

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"reflect"
	"strings"
	"testing"
	"time"

	"github.com/quorumlock/quorumlock/cmd/internal/cli"
	"github.com/quorumlock/quorumlock/cmd/internal/cli/clitest"
	"github.com/quorumlock/quorumlock/internal/harness/redisproc"
	"github.com/quorumlock/quorumlock/redlock"
	"github.com/quorumlock/quorumlock/redlock/node"
)

// sampleDiagnosis returns a diagnosis with a variety of node states and findings.
func sampleDiagnosis() diagnosis {
	facts := func(change func(f *node.Facts)) *node.Facts {
		f := &node.Facts{
			Server: "redis", Version: "7.0.15", RedisVersion: "7.0.15", UptimeS: 1_000_000, Role: "master", MaxMemoryPolicy: "noeviction",
			Persistence: node.Persistence{AppendOnly: "yes", AppendFsync: "always", NoFsyncOnRewrite: "no", Save: "no", LastSave: "ok"},
			RoundTripMS: 0.21, Clock: &node.ClockFacts{AheadMS: 0.3, WithinMS: 0.105},
		}
		change(f)
		return f
	}
	return diagnosis{
		Checked:  time.Date(2026, 1, 2, 3, 4, 5, 0, time.UTC),
		Software: json.RawMessage(`{"redlock_bench": "v0.1.0", "quorumlock": "v0.1.0", "go_redis": "v9.23.0"}`),
		Settings: doctorSettings{nodes: cli.NodeSet{Kind: cli.KindRemote}, clientSettings: clientSettings{Config: redlock.Config{
			MaxTTL: 30 * time.Second, NodeTimeout: 20 * time.Millisecond, KeyPrefix: "lock:", Fenced: true, DurableNodes: true,
		}}}.forReport(),
		Report: redlock.Report{
			Voters: 2, Quorum: 4,
			Nodes: []redlock.NodeReport{
				{Node: "10.0.0.1:6379", Votes: true, Run: "4770c3ef", Durable: "yes", ClockOffset: &node.ClockFacts{AheadMS: 0.1, WithinMS: 0.205}, Facts: facts(func(*node.Facts) {})},
				{Node: "10.0.0.2:6379", WhyNot: "does not answer: connection refused"},
				{Node: "10.0.0.3:6379", WhyNot: "is quarantined for 9s more: restarted 23s ago, MaxTTL 30s", QuarantinedS: 8.4, Run: "1286f598", Durable: "no",
					ClockOffset: &node.ClockFacts{AheadMS: -1200, WithinMS: 0.205}, Facts: facts(func(f *node.Facts) { f.UptimeS, f.Server, f.Version = 23, "valkey", "9.1.2" })},
				{Node: "/run/r.sock", Votes: true, Run: "b2e53ec7", Durable: "unknown", ClockOffset: &node.ClockFacts{AheadMS: 700, WithinMS: 50}, Facts: facts(func(f *node.Facts) {
					f.UptimeS, f.MaxMemory, f.MaxMemoryPolicy, f.RoundTripMS, f.Refused = 3700, 1<<30, "allkeys-lru", 45, []string{"client|kill", "config|get"}
				})},
				{Node: "10.0.0.5:6379", WhyNot: "is one of 6 nodes of a cluster", Run: "c0ffee00", Durable: "no", Facts: facts(func(f *node.Facts) {
					f.UptimeS, f.Cluster, f.ClusterNodes, f.Clock = 61, true, 6, nil
				})},
				{Node: "10.0.0.6:6379", WhyNot: "is quarantined for 31s more: restarted 1s ago, MaxTTL 30s", QuarantinedS: 31, Durable: "no", Facts: &node.Facts{Version: "\x1b[2Jevil"}},
			},
			Findings: []redlock.Finding{
				{Severity: redlock.Problem, Node: "10.0.0.2:6379", Text: "does not answer: connection refused\nsecond line: check that the server is running"},
				{Severity: redlock.Problem, Node: "10.0.0.3:6379", Text: "loses locks on restart"},
				{Severity: redlock.Problem, Node: "10.0.0.5:6379", Text: "loses locks on restart"},
				{Severity: redlock.Problem, Text: "2 of 6 nodes may vote and 4 are needed"},
				{Severity: redlock.Warning, Node: "/run/r.sock", Text: "evicts keys when its memory is full"},
				{Severity: redlock.Note, Text: "6 nodes tolerate no more failures than 5"},
				{Severity: redlock.Note, Node: "10.0.0.1:6379", Text: "is old"},
				{Severity: redlock.Note, Node: "10.0.0.2:6379", Text: "is old"},
				{Severity: redlock.Note, Node: "10.0.0.3:6379", Text: "is old"},
				{Severity: redlock.Note, Node: "/run/r.sock", Text: "is old"},
				{Severity: redlock.Note, Node: "10.0.0.5:6379", Text: "is old"},
				{Severity: redlock.Note, Node: "10.0.0.6:6379", Text: "is old"},
			},
		},
	}
}

// healthy returns a one-node diagnosis with a single finding of severity worst,
// or with no findings if worst is empty.
func healthy(worst redlock.Severity) diagnosis {
	d := sampleDiagnosis()
	d.Settings.Fenced, d.Settings.Durable = false, false
	d.Nodes, d.Voters, d.Quorum, d.QuorumMayVote, d.Findings = d.Nodes[:1], 1, 1, true, nil
	if worst != "" {
		d.Findings = []redlock.Finding{{Severity: worst, Node: d.Nodes[0].Node, Text: "is a " + string(worst)}}
	}
	return d
}

func TestDiagnosisAsText(t *testing.T) {
	texts := []string{sampleDiagnosis().text("redlock-bench v0.1.0")}
	for _, worst := range []redlock.Severity{redlock.Problem, redlock.Warning, redlock.Note, ""} {
		texts = append(texts, healthy(worst).text("redlock-bench v0.1.0"))
	}
	clitest.Golden(t, "doctor.txt", []byte(strings.Join(texts, "\n")))
}

func TestDiagnosisAsJSON(t *testing.T) {
	var b bytes.Buffer
	if err := cli.WriteJSON(&b, sampleDiagnosis()); err != nil {
		t.Fatal(err)
	}
	clitest.Golden(t, "doctor.json", b.Bytes())
}

func TestVerdictReportsTimeUntilQuorum(t *testing.T) {
	for _, test := range []struct {
		quarantined []float64
		voters      int
		want        string
	}{
		{[]float64{9, 0, 0}, 1, "NO QUORUM, 1 of 3 nodes may vote, 2 are needed; after quarantine, in 9s, there are enough"},
		{[]float64{9, 3.2, 6}, 0, "NO QUORUM, 0 of 3 nodes may vote, 2 are needed; after quarantine, in 6s, there are enough"},
		{[]float64{9, 0, 0}, 0, "NO QUORUM, 0 of 3 nodes may vote, 2 are needed"},
	} {
		var d diagnosis
		for _, s := range test.quarantined {
			d.Nodes = append(d.Nodes, redlock.NodeReport{QuarantinedS: s})
		}
		d.Quorum, d.Voters = 2, test.voters
		if got := d.verdict(); got != test.want {
			t.Errorf("%v: %s, want %s", test.quarantined, got, test.want)
		}
	}
}

func TestDoctorExitStatus(t *testing.T) {
	for _, test := range []struct {
		name        string
		d           diagnosis
		err         error
		interrupted bool
		want        int
	}{
		{"healthy", healthy(""), nil, false, 0},
		{"notes", healthy(redlock.Note), nil, false, 0},
		{"warnings", healthy(redlock.Warning), nil, false, 1},
		{"problems", healthy(redlock.Problem), nil, false, 3},
		{"no quorum", sampleDiagnosis(), nil, false, 3},
		{"audit failed", diagnosis{}, errors.New("no server"), false, 3},
		{"healthy, write failed", healthy(""), errors.New("disk full"), false, 3},
		{"rejected by the library", diagnosis{}, fmt.Errorf("%w: duplicate node", redlock.ErrInvalid), false, 2},
		{"interrupted", diagnosis{}, fmt.Errorf("audit: %w", context.Canceled), true, 130},
		{"interrupted after the audit", healthy(redlock.Problem), nil, true, 3},
	} {
		if got := doctorExitStatus(test.d, test.err, test.interrupted); got != test.want {
			t.Errorf("%s: %d, want %d", test.name, got, test.want)
		}
	}
}

func TestFormatUptimeUsesTwoUnits(t *testing.T) {
	for s, want := range map[int64]string{
		-3: "-3s", 0: "0s", 59: "59s", 60: "1m0s", 3599: "59m59s", 3600: "1h0m", 86399: "23h59m", 86400: "1d0h", 1_000_000: "11d13h",
	} {
		if got := formatUptime(s); got != want {
			t.Errorf("%d: %q, want %q", s, got, want)
		}
	}
}

// Correctly configured servers pass the audit, and their passwords never appear in the output.
func TestDoctorOnRealServers(t *testing.T) {
	const password = "hunter2 and: more/@"
	var urls []string
	for range 3 {
		p := redisproc.StartForTest(t, redisproc.Options{Args: []string{"--requirepass", password, "--appendonly", "yes", "--appendfsync", "always"}})
		urls = append(urls, "redis://default:hunter2%20and%3A%20more%2F%40@"+p.Addr()+"/1")
	}
	prog.Check(t, cli.ExitOK, "3 of 3 nodes vote now", "init", "-unused", "-prefix", "p:", "-nodes", patientNodes(urls...))
	file := t.TempDir() + "/out.json"
	// The long node timeout allows for a busy machine.
	args := []string{"doctor", "-durable", "-fenced", "-ttl", "30s", "-node-timeout", "7s", "-prefix", "p:", "-json", file, "-nodes"}
	text, errs, status := prog.Run(append(args, patientNodes(urls...))...)
	object, err := os.ReadFile(file)
	if err != nil {
		t.Fatal(err)
	}
	var d diagnosis
	if err := json.Unmarshal(object, &d); err != nil || status != cli.ExitOK || d.Voters != 3 || !strings.HasSuffix(text, "verdict: fine, 3 of 3 nodes may vote, 2 are needed\n") {
		t.Errorf("exit status %d, %v\n%s%s%s", status, err, text, errs, object)
	}
	if len(d.Findings) != 3 || !strings.Contains(text, "notes:\n  each node has no memory limit") {
		t.Errorf("want only a note about maxmemory:\n%s", text)
	}
	wrong := strings.ReplaceAll(patientNodes(urls...), "hunter2", "hunter3")
	if text, errs, status := prog.Run("doctor", "-nodes", wrong); status != cli.ExitProblems || strings.Contains(text+errs, "hunter") || !strings.Contains(text, "WRONGPASS") {
		t.Errorf("exit status %d\n%s%s", status, text, errs)
	}
	var open []string
	for _, u := range urls {
		_, addr, _ := strings.Cut(u, "@")
		open = append(open, "redis://"+addr)
	}
	report, _, status := prog.Run("doctor", "-nodes", patientNodes(open...))
	if text := strings.Join(strings.Fields(report), " "); status != cli.ExitProblems || strings.Contains(text, "node is running") || !strings.Contains(text, "configure the node's password") {
		t.Errorf("exit status %d\n%s", status, text)
	}
	if strings.Contains(text+errs+string(object), "hunter") {
		t.Errorf("output contains a password:\n%s%s%s", text, errs, object)
	}
}

func TestDoctorNotesFirstWaitOnUnusedPrefix(t *testing.T) {
	d, servers := newDeployment(t, 3, "app:", redisproc.Options{})
	doctor := func(status int, want, flags string) string {
		t.Helper()
		return prog.Check(t, status, want, append(strings.Fields("doctor -ttl 20s -node-timeout 5s -prefix app: "+flags), "-nodes", d.nodes)...)
	}
	text := doctor(cli.ExitOK, "verdict: fine, 3 of 3 nodes may vote after the first client's wait, 2 are needed", "")
	for _, want := range []string{"notes:", "each node has no valid marker key", "the first client with this key prefix will wait 32s"} {
		if strings.Count(text, want) != 1 {
			t.Errorf("want %q once in: %s", want, text)
		}
	}
	if strings.Contains(strings.ToLower(text), "strict") {
		t.Errorf("the report mentions a setting that is not used: %s", text)
	}
	doctor(cli.ExitOK, "will wait 1m0s", "-max-ttl 58s")
	doctor(cli.ExitProblems, "verdict: NO QUORUM, 0 of 3", "-max-ttl 59s")
	doctor(cli.ExitProblems, "verdict: NO QUORUM, 0 of 3", "-strict")
	doctor(cli.ExitOK, "verdict: fine, 3 of 3 nodes may vote,", "-best-effort")
	doctor(cli.ExitOK, "verdict: fine", "-fenced -fair")
	checkUnwritten(t, servers...)

	d.must(nil, servers[0].Kill())
	doctor(cli.ExitProblems, "verdict: PROBLEMS, 2 of 3 nodes may vote after the first client's wait", "")
	d.must(nil, servers[1].Kill())
	doctor(cli.ExitProblems, "verdict: NO QUORUM, 0 of 3", "")
}

// checkUnwritten checks that no command has changed a key of servers since they started.
func checkUnwritten(t *testing.T, servers ...*redisproc.TestServer) {
	t.Helper()
	for _, s := range servers {
		if info := s.Do("info", "persistence"); !strings.Contains(info, "rdb_changes_since_last_save:0\r") {
			t.Errorf("%s was written to:\n%s", s.Addr(), info)
		}
	}
}

func TestOneShardWarningNeedsClientsWithoutMarker(t *testing.T) {
	for _, test := range []struct {
		cfg   redlock.Config
		runID string
		warns bool
	}{
		{redlock.Config{}, "4770c3ef", false},
		{redlock.Config{AllowUnidentified: true}, "4770c3ef", false},
		{redlock.Config{AllowUnidentified: true, Strict: true}, "", false},
		{redlock.Config{AllowUnidentified: true}, "", true},
		{redlock.Config{BestEffort: true}, "4770c3ef", true},
	} {
		r := redlock.Report{Nodes: []redlock.NodeReport{{Facts: &node.Facts{RunID: test.runID, Cluster: true, ClusterNodes: 1}}}}
		clientSettings{Config: test.cfg}.addOneShardWarnings(&r)
		if warns := len(r.Findings) > 0; warns != test.warns {
			t.Errorf("%+v: got the findings %q", test, r.Findings)
		}
	}
}

func TestDoctorWithoutStartNodesRequiresAddresses(t *testing.T) {
	if _, err := (Doctor{}).parseFlags([]string{"-nodes", "spawn:3"}); err == nil || !strings.Contains(err.Error(), "want the addresses") {
		t.Errorf("got error %v, want a request for addresses", err)
	}
}

// localDoctor accepts embedded:N and spawn:N, but fails to start them.
var localDoctor = Doctor{StartNodes: func(context.Context, cli.NodeSet) ([]string, func() error, error) {
	return nil, nil, errors.ErrUnsupported
}}

func TestDoctorParsesFlags(t *testing.T) {
	defaults := doctorSettings{nodes: cli.NodeSet{Kind: cli.KindEmbedded, Count: 3}, clientSettings: clientSettings{Config: redlock.Config{MaxTTL: 30 * time.Second}}}
	for _, test := range []struct {
		args string
		want func(*doctorSettings)
	}{
		{"", func(*doctorSettings) {}},
		{"-durable", func(s *doctorSettings) { s.DurableNodes = true }},
		{"-fenced", func(s *doctorSettings) { s.Fenced = true }},
		{"-fair", func(s *doctorSettings) { s.Fair = true }},
		{"-prefix lock:", func(s *doctorSettings) { s.KeyPrefix = "lock:" }},
		{"-max-ttl 1m", func(s *doctorSettings) { s.MaxTTL = time.Minute }},
		{"-node-timeout 2.5s", func(s *doctorSettings) { s.NodeTimeout = 2500 * time.Millisecond }},
		{"-json x", func(s *doctorSettings) { s.json = "x" }},
		{"-nodes redis://h", func(s *doctorSettings) {
			s.nodes = cli.NodeSet{Kind: cli.KindRemote, Count: 1, URLs: []string{"redis://h"}}
		}},
	} {
		want := defaults
		test.want(&want)
		got, err := localDoctor.parseFlags(append([]string{"-nodes", "embedded:3"}, strings.Fields(test.args)...))
		if err != nil || !reflect.DeepEqual(got, want) {
			t.Errorf("%q: %+v, %v, want %+v", test.args, got, err, want)
		}
	}
}

func TestDoctorFlagErrorsNameValidValues(t *testing.T) {
	for args, want := range map[string]string{
		"":                             `flag -nodes: want the addresses of all your nodes`,
		"-max-ttl 30":                  `"30" for flag -max-ttl: want a duration from 20ms to 24h0m0s, such as 30s`,
		"-node-timeout 0s":             `"0s" for flag -node-timeout: want a duration from 1ms to 6h0m0s, such as 50ms`,
		"-ttl 10s -node-timeout 3s":    `3s for flag -node-timeout: want at most a quarter of -ttl 10s (2.5s)`,
		"-max-ttl 8s -node-timeout 3s": `3s for flag -node-timeout: want at most a quarter of -max-ttl 8s (2s)`,
		"-durable=perhaps":             `"perhaps" for -durable`,
		"-c 3":                         `flag provided but not defined: -c`,
		"-json":                        `flag needs an argument: -json`,
		"-nodes redis://h more":        `unexpected argument: flags must start with -`,
		"-nodes embedded:16":           `flag -nodes: "embedded:16": want embedded:N with N from 1 to 15`,
	} {
		_, err := localDoctor.parseFlags(strings.Fields(args))
		if err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%q: error %v, want …%s…", args, err, want)
		}
	}
}
