package main

import (
	"bytes"
	"errors"
	"flag"
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/quorumlock/quorumlock/internal/history"
	"github.com/quorumlock/quorumlock/internal/nodes"
)

var update = flag.Bool("update", false, "write what the tests got into testdata")

// Golden compares got with the named file in testdata. With -update, it rewrites the
// file first.
func Golden(t *testing.T, name string, got []byte) {
	t.Helper()
	file := filepath.Join("testdata", name)
	if *update {
		if err := os.WriteFile(file, got, 0o644); err != nil {
			t.Fatal(err)
		}
	}
	want, err := os.ReadFile(file)
	if err != nil {
		t.Fatal(err)
	}
	if !bytes.Equal(got, want) {
		t.Errorf("%s is otherwise; got:\n%s", file, got)
	}
}

const millisecond = time.Millisecond

// sample is a report with a bit of everything, made as a run or a drill makes it.
func sample(t *testing.T, s settings, text *bytes.Buffer) report {
	t.Helper()
	r := s.report([]NodeState{
		{URL: "redis://127.0.0.1:7001", Server: "redis 7.0.15"},
		{URL: "redis://user:xxxxx@10.0.0.2:7002/3", Server: "valkey 9.1.2"},
		{URL: "redis://127.0.0.1:7003", Err: errors.New("connection refused")},
	}, s.durable)
	r.Started = time.Date(2026, 1, 2, 3, 4, 5, 0, time.UTC)
	r.Machine = Machine{CPUs: 2, CPU: "Some CPU", GOMAXPROCS: 2, OS: "linux", Arch: "amd64", Kernel: "6.1", Go: "go1.26"}
	r.Software = Software{Bench: "v0.1.0", Library: "v0.1.0", GoRedis: "v9.23.0"}
	say(text, "head", struct {
		report
		Plan []nodes.Act
	}{r, s.plan})

	own := WorkerLog{Key: "own:0:1", Cycles: []Cycle{
		{Fence: 1001, Due: 400 * millisecond, Called: 400 * millisecond, Acquired: 401 * millisecond, Until: 2 * time.Second, Released: 406 * millisecond, Ended: 407 * millisecond},
		{Result: NoQuorum, Called: 500 * millisecond, Ended: 600 * millisecond},
		{Fence: 1002, Due: 1400 * millisecond, Called: 1400 * millisecond, Acquired: 1480 * millisecond, Until: 3 * time.Second, Released: 1500 * millisecond, Ended: 1501 * millisecond},
	}}
	own.FirstErrors[NoQuorum] = errors.New("acquire: no quorum")
	shared := WorkerLog{Key: "shared:1", Cycles: []Cycle{
		{Result: Interrupted, Called: 2400 * millisecond, Ended: 2500 * millisecond},
		{Fence: 1003, Due: 8100 * millisecond, Called: 8100 * millisecond, Acquired: 8101 * millisecond, Until: 9900 * millisecond, Released: 8106 * millisecond, Ended: 8110 * millisecond},
	}}
	var run history.Run
	for i, w := range []WorkerLog{own, shared} {
		cfg := s.phases()[i]
		cfg.FirstID = i
		c := Replay(cfg, w)
		run.Holds = append(run.Holds, c.History().Holds...)
		r.Phases = append(r.Phases, summarizePhase(c, 10*time.Second))
		say(text, "phase", r.Phases[i])
	}
	if s.harms() {
		var acts []nodes.Played
		for i, p := range []nodes.Played{
			{Began: 1000 * millisecond, Done: 1010 * millisecond, Seen: 1020 * millisecond, Proof: "PING is not answered"},
			{Began: 2000 * millisecond, Done: 2010 * millisecond, Seen: 2320 * millisecond, Proof: "PING is not answered"},
			{Began: 3000 * millisecond, Done: 3100 * millisecond, Seen: 3100 * millisecond, Proof: "PING is answered", Back: []time.Duration{3100 * millisecond, 3005 * millisecond}},
			{Began: 5000 * millisecond, Done: 5001 * millisecond, Seen: 5006 * millisecond, Err: errors.New("it is not late: PING took 5ms\nat all")},
		} {
			p.Act = s.plan[i]
			acts = append(acts, p)
			text.WriteString(lineOf(p) + "\n")
		}
		run.Holds = append(run.Holds, history.Hold{
			Key: "shared:2", Holder: 2, Fence: 1000, Called: 2400 * millisecond, Acquired: 2500 * millisecond, Until: 4 * time.Second, Released: 2505 * millisecond,
		})
		r.take(acts, run.Holds, s, 10*time.Second)
		say(text, "outcome", r.Outcome)
	} else {
		run.Holds = append(run.Holds, history.Hold{Key: "shared:1", Holder: 2, Called: 8 * time.Second, Acquired: 8102 * millisecond, Until: 9 * time.Second})
	}
	r.judge(run, []NodeState{{URL: "redis://127.0.0.1:7001", Keys: []string{"redlock-bench:{1}:shared:2"}}, {}, {URL: "redis://127.0.0.1:7003", Err: errors.New("connection refused")}},
		errors.New("context deadline exceeded\n127.0.0.1:7003: 1 keys may be left"))
	say(text, "foot", r)
	return r
}

func TestReportsAsTextAndJSON(t *testing.T) {
	var text bytes.Buffer
	run, err := parseRun([]string{"-nodes", "redis://127.0.0.1:7001", "-fenced", "-rate", "100", "-seed", "7"})
	if err != nil {
		t.Fatal(err)
	}
	drill, err := parseDrill([]string{"-nodes", "spawn:3", "-fenced", "-rtt", "1ms,2ms", "-fault", "kill:n1@1s,stop:n2@2s,heal@3s,lag:n1=80ms@5s"})
	if err != nil {
		t.Fatal(err)
	}
	for name, s := range map[string]settings{"run": run, "drill": drill} {
		text.Reset()
		r := sample(t, s, &text)
		Golden(t, name+".txt", text.Bytes())
		var object bytes.Buffer
		if err := WriteJSON(&object, r); err != nil {
			t.Fatal(err)
		}
		Golden(t, name+".json", object.Bytes())
	}
	text.Reset()
	good := report{Nodes: make([]reportNode, 2)}
	good.Interrupted = true
	good.judge(history.Run{Holds: []history.Hold{{Key: "own:0:1", Fence: 1000, Acquired: 1, Until: 9}}}, make([]NodeState, 2), nil)
	say(&text, "foot", good)
	Golden(t, "clean.txt", text.Bytes())
}

func TestWriteThatIsLostIsNotClean(t *testing.T) {
	a := history.Append{Entry: history.Entry{Key: "k", Fence: 1001, Element: "0/1"}, Lease: 1, Called: 1, Returned: 2, Outcome: history.OK}
	if c := judged(history.Run{Appends: []history.Append{a}, Log: []history.Entry{a.Entry}}, true, make([]NodeState, 3), nil); !c.Clean || c.Appended != 1 || c.StoreFaults != 0 {
		t.Errorf("%+v", c)
	}
	if c := judged(history.Run{Appends: []history.Append{a}}, true, make([]NodeState, 3), nil); c.Clean || c.StoreFaults != 1 || len(c.Faults) != 1 {
		t.Errorf("%+v", c)
	}
}

func TestTimesHaveThreeDigits(t *testing.T) {
	for n, want := range map[float64]string{
		0: "0 µs", 0.5: "0.50 µs", 9.994: "9.99 µs", 12.34: "12.3 µs", 866.4: "866 µs",
		1000: "1.00 ms", 45_600: "45.6 ms", 999_000: "999 ms", 1_000_000: "1.00 s", 61_500_000: "61.5 s",
	} {
		if got := FormatMicros(n); got != want {
			t.Errorf("%v: %q, want %q", n, got, want)
		}
	}
}
