package run

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"testing"
	"time"

	"github.com/quorumlock/quorumlock/cmd/internal/cli"
	"github.com/quorumlock/quorumlock/cmd/internal/cli/clitest"
	"github.com/quorumlock/quorumlock/cmd/redlock-bench/internal/cluster"
	"github.com/quorumlock/quorumlock/cmd/redlock-bench/internal/journal"
	"github.com/quorumlock/quorumlock/cmd/redlock-bench/internal/load"
	"github.com/quorumlock/quorumlock/cmd/redlock-bench/internal/output"
	"github.com/quorumlock/quorumlock/internal/harness/history"
	"github.com/quorumlock/quorumlock/internal/harness/nodes"
	"github.com/quorumlock/quorumlock/redlock"
)

const millisecond = time.Millisecond

// summarizePool drains c and reports it as a phase.
func summarizePool(t *testing.T, c *load.Pool, began, end time.Duration) reportPhase {
	t.Helper()
	rec := newRecording(io.Discard)
	defer rec.close()
	p, err := summarizePhase(rec.addPhase(c), began, end)
	if err != nil {
		t.Fatal(err)
	}
	return p
}

// sample builds a report from fixed data with the same code as a real run or
// drill, and writes its text form to text.
func sample(t *testing.T, s settings, text *bytes.Buffer) report {
	t.Helper()
	r := s.report([]cluster.NodeState{
		{URL: "redis://127.0.0.1:7001", Server: "redis 7.0.15"},
		{URL: "redis://user:xxxxx@10.0.0.2:7002/3", Server: "valkey 9.1.2"},
		{URL: "redis://127.0.0.1:7003", Err: errors.New("connection refused")},
	})
	r.Started = time.Date(2026, 1, 2, 3, 4, 5, 0, time.UTC)
	r.Machine = output.Machine{CPUs: 2, CPU: "Some CPU", GOMAXPROCS: 2, OS: "linux", Arch: "amd64", Kernel: "6.1", Go: "go1.26"}
	r.Software = output.Software{Bench: "v0.1.0", Library: "v0.1.0", GoRedis: "v9.23.0"}
	render(text, "head", struct {
		report
		Plan []nodes.Act
	}{r, s.plan})

	own := load.WorkerLog{Key: "own:0:1", Cycles: []load.Cycle{
		{Fence: 1001, Due: 400 * millisecond, Called: 400 * millisecond, Acquired: 401 * millisecond, Until: 2 * time.Second, Released: 406 * millisecond, Ended: 407 * millisecond},
		{Result: load.NoQuorum, Due: 500 * millisecond, Called: 500 * millisecond, Ended: 600 * millisecond},
		{Fence: 1002, Due: 1400 * millisecond, Called: 1400 * millisecond, Acquired: 1480 * millisecond, Until: 3 * time.Second, Released: 1500 * millisecond, Ended: 1501 * millisecond},
	}}
	own.FirstErrors[load.NoQuorum] = errors.New("acquire: no quorum")
	shared := load.WorkerLog{Key: "shared:1", Cycles: []load.Cycle{
		{Result: load.Interrupted, Called: 2400 * millisecond, Ended: 2500 * millisecond},
		{Fence: 1003, Due: 8100 * millisecond, Called: 8100 * millisecond, Acquired: 8101 * millisecond, Until: 9900 * millisecond, Released: 8106 * millisecond, Ended: 8110 * millisecond},
	}}
	var run history.Run
	for i, w := range []load.WorkerLog{own, shared} {
		cfg := s.phases()[i]
		cfg.FirstID = i
		c := load.Replay(cfg, w)
		run.Holds = append(run.Holds, c.History().Holds...)
		r.Phases = append(r.Phases, summarizePool(t, c, 0, 10*time.Second))
		render(text, "phase", r.Phases[i])
	}
	if s.isDrill() {
		var acts []nodes.Played
		for i, p := range []nodes.Played{
			{Began: 1000 * millisecond, Done: 1010 * millisecond, Seen: 1020 * millisecond, Proof: "PING is not answered"},
			{Began: 2000 * millisecond, Done: 2010 * millisecond, Seen: 2320 * millisecond, Proof: "PING is not answered"},
			{Began: 3000 * millisecond, Done: 3100 * millisecond, Seen: 3100 * millisecond, Proof: "PING is answered", Back: []time.Duration{3100 * millisecond, 3005 * millisecond}},
			{Began: 5000 * millisecond, Done: 5001 * millisecond, Seen: 5006 * millisecond, Err: errors.New("replies are not delayed: PING took 5ms\nsecond line")},
		} {
			p.Act = s.plan[i]
			acts = append(acts, p)
			text.WriteString(formatAct(p) + "\n")
		}
		run.Holds = append(run.Holds, history.Hold{
			Key: "shared:2", Holder: 2, Fence: 1000, Called: 2400 * millisecond, Acquired: 2500 * millisecond, Until: 4 * time.Second, Released: 2505 * millisecond,
		})
		holds := journal.New(nil)
		defer holds.Close()
		for _, h := range run.Holds {
			holds.Add(h)
		}
		if err := r.addFaults(acts, holds, s, 10*time.Second); err != nil {
			t.Fatal(err)
		}
		render(text, "outcome", r.Outcome)
	} else {
		run.Holds = append(run.Holds, history.Hold{Key: "shared:1", Holder: 2, Called: 8 * time.Second, Acquired: 8102 * millisecond, Until: 9 * time.Second})
	}
	r.judge(run.Judge(), []cluster.NodeState{{URL: "redis://127.0.0.1:7001", Keys: []string{"redlock-bench:{1}:shared:2"}}, {}, {URL: "redis://127.0.0.1:7003", Err: errors.New("connection refused")}},
		errors.New("context deadline exceeded\n127.0.0.1:7003: 1 keys may be left"))
	render(text, "foot", r)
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
		clitest.Golden(t, name+".txt", text.Bytes())
		var object bytes.Buffer
		if err := cli.WriteJSON(&object, r); err != nil {
			t.Fatal(err)
		}
		clitest.Golden(t, name+".json", object.Bytes())
	}
	text.Reset()
	good := report{Nodes: make([]reportNode, 2)}
	good.Interrupted = true
	good.judge(history.Run{Holds: []history.Hold{{Key: "own:0:1", Fence: 1000, Acquired: 1, Until: 9}}}.Judge(), make([]cluster.NodeState, 2), nil)
	render(&text, "foot", good)
	clitest.Golden(t, "clean.txt", text.Bytes())
}

func TestLostWriteFailsTheCheck(t *testing.T) {
	a := history.Append{Entry: history.Entry{Key: "k", Fence: 1001, Element: "0/1"}, Lease: 1, Called: 1, Returned: 2, Outcome: history.OK}
	if c := judged(history.Run{Appends: []history.Append{a}, Log: []history.Entry{a.Entry}}, true, make([]cluster.NodeState, 3), nil); !c.Clean || c.Appended != 1 || c.StoreFaults != 0 {
		t.Errorf("%+v", c)
	}
	if c := judged(history.Run{Appends: []history.Append{a}}, true, make([]cluster.NodeState, 3), nil); c.Clean || c.StoreFaults != 1 || len(c.Faults) != 1 {
		t.Errorf("%+v", c)
	}
}

func TestExitStatus(t *testing.T) {
	clean, dirty := report{Check: reportCheck{Clean: true}}, report{}
	for _, test := range []struct {
		name        string
		r           report
		err         error
		interrupted bool
		want        int
	}{
		{"clean", clean, nil, false, 0},
		{"not clean", dirty, nil, false, 1},
		{"clean, interrupted", clean, nil, true, 130},
		{"not clean, interrupted", dirty, nil, true, 1},
		{"setup failed", dirty, errors.New("no server"), false, 1},
		{"clean, but not written", clean, errors.New("disk full"), false, 1},
		{"rejected by the library", dirty, fmt.Errorf("%w: duplicate node", redlock.ErrInvalid), false, 2},
		{"interrupted during setup", dirty, fmt.Errorf("interrupted: %w", context.Canceled), true, 130},
	} {
		if got := test.r.status(test.err, test.interrupted); got != test.want {
			t.Errorf("%s: %d, want %d", test.name, got, test.want)
		}
	}
}
