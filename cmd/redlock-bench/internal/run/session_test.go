package run

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"reflect"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/quorumlock/quorumlock/cmd/internal/cli"
	"github.com/quorumlock/quorumlock/cmd/redlock-bench/internal/cluster"
	"github.com/quorumlock/quorumlock/cmd/redlock-bench/internal/output"
	"github.com/quorumlock/quorumlock/cmd/redlock-bench/internal/peer"
	"github.com/quorumlock/quorumlock/cmd/redlock-bench/internal/peer/peertest"
	"github.com/quorumlock/quorumlock/fence"
	"github.com/quorumlock/quorumlock/internal/harness/history"
	"github.com/quorumlock/quorumlock/internal/harness/nodes"
	"github.com/quorumlock/quorumlock/internal/harness/redisproc"
	"github.com/quorumlock/quorumlock/internal/redisaddr"
	"github.com/quorumlock/quorumlock/redlock"
)

// testSession returns a short run and the buffer that receives its text report.
func testSession(t *testing.T, nodes string, args ...string) (session, *bytes.Buffer) {
	t.Helper()
	s, err := parseRun(append([]string{"-nodes", nodes, "-c", "8", "-n", "80", "-keys", "2", "-hold", "0.2ms", "-ttl", "1m"}, args...))
	if err != nil {
		t.Fatal(err)
	}
	var text bytes.Buffer
	run := newRun(s, &text)
	run.open = patientLocker
	run.competeFor = 0 // see runCompetition
	return run, &text
}

// patientLocker dials a locker with a node timeout long enough for a busy
// machine.
func patientLocker(urls []string, cfg redlock.Config) (peer.Locker, error) {
	cfg.NodeTimeout = cfg.TTL / 4
	return peer.Dial(urls, cfg)
}

func wantClean(t *testing.T, r report, err error, text string, cycles int64) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
	if !r.Check.Clean || r.Check.Asked != len(r.Nodes) || len(r.Phases) != 2 {
		t.Fatalf("not clean:\n%s", text)
	}
	for _, p := range r.Phases {
		if p.OK != cycles {
			t.Errorf("%s: %d of %d cycles succeeded, %v failed: %v", p.Name, p.OK, cycles, p.Failed, p.Errors)
		}
	}
	if int64(r.Check.Holds) != 2*cycles {
		t.Errorf("%d holds were checked, want %d", r.Check.Holds, 2*cycles)
	}
	if !strings.HasSuffix(text, "verdict: clean\n") {
		t.Errorf("unexpected verdict line:\n%s", text)
	}
}

func TestRunOnEmbeddedServersIsClean(t *testing.T) {
	for _, nodes := range []string{"embedded:1", "embedded:3", "embedded:5"} {
		s, text := testSession(t, nodes)
		r, err := s.run(t.Context())
		wantClean(t, r, err, text.String(), 80)
		if got := strings.Count(text.String(), output.EmbeddedNote); got != 1 {
			t.Errorf("embedded note appears %d times, want 1:\n%s", got, text)
		}
	}
}

func TestRunOnSpawnedServersIsClean(t *testing.T) {
	redisproc.Require(t)
	s, text := testSession(t, "spawn:3")
	r, err := s.run(t.Context())
	wantClean(t, r, err, text.String(), 80)
	if strings.Contains(text.String(), "embedded") {
		t.Errorf("real servers are reported as embedded:\n%s", text)
	}
	for _, n := range r.Nodes {
		if !strings.HasPrefix(n.Server, "redis ") && !strings.HasPrefix(n.Server, "valkey ") {
			t.Errorf("server %q", n.Server)
		}
	}
}

// An outage barely affects the failure rate and the latency of successful
// cycles, so the summary must report it separately.
func TestRunReportsMajorityOutage(t *testing.T) {
	redisproc.Require(t)
	const timeout = 500 * time.Millisecond
	s, text := testSession(t, "spawn:3", "-c", "1", "-n", "20")
	var majority []*nodes.Node
	s.start = func(ctx context.Context, set cli.NodeSet, onDisk bool) (*cluster.Cluster, error) {
		c, err := cluster.Start(ctx, set, onDisk)
		if err == nil {
			majority = c.Nodes[:2]
		}
		return c, err
	}
	s.open = func(urls []string, cfg redlock.Config) (peer.Locker, error) {
		cfg.NodeTimeout = timeout
		l, err := peer.Dial(urls, cfg)
		return &pausingLocker{Locker: l, t: t, nodes: majority, pauseAt: 10}, err
	}
	r, err := s.run(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	object, err := json.Marshal(r.Phases[0])
	if err != nil {
		t.Fatal(err)
	}
	var got struct {
		Gap    float64 `json:"longest_gap_s"`
		Failed map[string]struct {
			Max float64 `json:"max_us"`
		} `json:"failed_latency"`
	}
	if err := json.Unmarshal(object, &got); err != nil {
		t.Fatal(err)
	}
	if least := 0.98 * timeout.Seconds(); got.Gap < least || got.Failed["acquire"].Max < least*1e6 {
		t.Errorf("want a gap and a failed acquire of at least %v:\n%s", timeout, object)
	}
	for _, want := range []string{"longest time without a grant: " + seconds(got.Gap), "failed acquire"} {
		if !strings.Contains(text.String(), want) {
			t.Errorf("text does not contain %q:\n%s", want, text)
		}
	}
}

// A pausingLocker pauses nodes for the duration of one TryAcquire call. It
// supports only one worker.
type pausingLocker struct {
	peer.Locker
	t              *testing.T
	nodes          []*nodes.Node
	calls, pauseAt int
}

func (p *pausingLocker) TryAcquire(ctx context.Context, key string) (peer.Lease, error) {
	p.calls++
	if p.calls == p.pauseAt {
		for _, n := range p.nodes {
			if err := n.Pause(ctx); err != nil {
				p.t.Error(err)
			}
			defer n.Resume(ctx)
		}
	}
	return p.Locker.(peer.Trier).TryAcquire(ctx, key)
}

// A run on remote servers authenticates, never prints the password, and
// preserves existing keys.
func TestRunOnRemoteServersIsClean(t *testing.T) {
	const password = "hunter2 and: more/@"
	var urls []string
	for range 3 {
		p := redisproc.StartForTest(t, redisproc.Options{Args: []string{"--requirepass", password}})
		u := "redis://default:hunter2%20and%3A%20more%2F%40@" + p.Addr() + "/1"
		urls = append(urls, u)
		client, err := cluster.NewClient(u, redisaddr.Certificates{})
		if err != nil {
			t.Fatal(err)
		}
		if err := client.Set(t.Context(), "theirs", "v", 0).Err(); err != nil {
			t.Fatal(err)
		}
		client.Close()
	}
	s, text := testSession(t, strings.Join(urls, ","))
	r, err := s.run(t.Context())
	wantClean(t, r, err, text.String(), 80)
	var object bytes.Buffer
	if err := cli.WriteJSON(&object, r); err != nil {
		t.Fatal(err)
	}
	for _, out := range []string{text.String(), object.String()} {
		if strings.Contains(out, "hunter2") || !strings.Contains(out, "redis://default:xxxxx@127.0.0.1:") {
			t.Errorf("node URLs are missing or not redacted:\n%s", out)
		}
	}
	for i, n := range (&cluster.Cluster{URLs: urls}).Inspect(t.Context(), "") {
		if n.Err != nil || len(n.Keys) != 1 || n.Keys[0] != "theirs" {
			t.Errorf("node %d has %q (%v)", i, n.Keys, n.Err)
		}
	}
}

func TestTwoHoldersAtOnceFailTheRun(t *testing.T) {
	s, text := testSession(t, "embedded:1", "-keys", "1", "-hold", "5ms")
	s.open = func([]string, redlock.Config) (peer.Locker, error) { return &peertest.FakeLocker{Broken: true}, nil }
	r, err := s.run(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	if r.Check.Clean || r.Check.Overlaps == 0 || r.status(nil, false) != cli.ExitFailure {
		t.Errorf("check %+v", r.Check)
	}
	for _, want := range []string{"FAULT: two holders at once: holder ", `"shared:0"`, "verdict: FAILED\n"} {
		if !strings.Contains(text.String(), want) {
			t.Errorf("no %q in:\n%s", want, text)
		}
	}
}

func TestRunAwaitsLateRelease(t *testing.T) {
	s, text := testSession(t, "embedded:1")
	s.load = func(ctx context.Context, on testbed, _ *recording, _ *report) error {
		client := nodes.Client(strings.TrimPrefix(on.URLs[0], "redis://"))
		t.Cleanup(func() { client.Close() })
		err := client.Set(ctx, on.prefix+"late", "token", 0).Err()
		time.AfterFunc(100*time.Millisecond, func() { client.Del(ctx, on.prefix+"late") })
		return err
	}
	if r, err := s.run(t.Context()); err != nil || !r.Check.Clean {
		t.Errorf("error %v:\n%s", err, text)
	}
}

func TestCleanupDoesNotWaitForLeakToExpire(t *testing.T) {
	s, text := testSession(t, "embedded:1")
	s.load = func(ctx context.Context, on testbed, _ *recording, _ *report) error {
		client := nodes.Client(strings.TrimPrefix(on.URLs[0], "redis://"))
		defer client.Close()
		err := client.Set(ctx, on.prefix+"leak", "token", time.Minute).Err()
		s.awaitCleanup(ctx, on, time.Hour, time.Hour)
		if client.Del(ctx, on.prefix+"leak").Val() != 1 {
			t.Error("the leak expired during the wait")
		}
		return err
	}
	if _, err := s.run(t.Context()); err != nil {
		t.Errorf("error %v:\n%s", err, text)
	}
}

func TestKeyLeftOnANodeFailsTheRun(t *testing.T) {
	s, text := testSession(t, "embedded:3", "-ttl", "1s")
	if wait := s.cleanupTime(); wait > s.ttl/4 {
		t.Errorf("a leaked lock can expire during a wait of %v", wait)
	}
	s.open = func(urls []string, cfg redlock.Config) (peer.Locker, error) {
		return &peertest.FakeLocker{OnRelease: func(ctx context.Context, key string) {
			client, err := cluster.NewClient(urls[1], redisaddr.Certificates{})
			if err == nil {
				err = client.Set(ctx, cfg.KeyPrefix+key, "token", time.Minute).Err()
				client.Close()
			}
			if err != nil {
				t.Error(err)
			}
		}}, nil
	}
	r, err := s.run(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	if r.Check.Clean || r.Check.Left == 0 || r.Check.Overlaps != 0 || r.status(nil, false) != cli.ExitFailure {
		t.Errorf("check %+v", r.Check)
	}
	if want := "was left on " + r.Nodes[1].URL; !strings.Contains(text.String(), want) {
		t.Errorf("no %q in:\n%s", want, text)
	}
}

// An interrupted run still releases its locks and checks the history.
func TestInterruptedRunIsChecked(t *testing.T) {
	s, text := testSession(t, "embedded:3")
	s = newRun(func() settings { s := s.settings; s.cycles, s.length = 0, time.Hour; return s }(), text)
	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	s.open = func(urls []string, cfg redlock.Config) (peer.Locker, error) {
		l, err := patientLocker(urls, cfg)
		return &interrupting{Locker: l, cancel: cancel}, err
	}
	r, err := s.run(ctx)
	if err != nil {
		t.Fatal(err)
	}
	if !r.Interrupted || !r.Check.Clean || len(r.Phases) != 1 || r.Phases[0].OK == 0 || r.Check.Holds == 0 {
		t.Errorf("report %+v", r)
	}
	if got := r.status(nil, true); got != cli.ExitInterrupted {
		t.Errorf("exit status %d", got)
	}
	if !strings.HasSuffix(text.String(), "verdict: clean, interrupted\n") {
		t.Errorf("unexpected verdict line:\n%s", text)
	}
}

// interrupting is a locker that simulates Ctrl-C on its 100th TryAcquire.
type interrupting struct {
	peer.Locker
	cancel func()
	n      atomic.Int64
}

func (i *interrupting) TryAcquire(ctx context.Context, key string) (peer.Lease, error) {
	if i.n.Add(1) == 100 {
		i.cancel()
	}
	return i.Locker.(peer.Trier).TryAcquire(ctx, key)
}

func judged(run history.Run, fenced bool, found []cluster.NodeState, closing error) reportCheck {
	r := report{Settings: reportSettings{Fenced: fenced}}
	r.judge(run.Judge(), found, closing)
	return r.Check
}

// Nodes that are down at the end are listed. The check passes if a majority was
// scanned.
func TestCheckToleratesUnreachableMinority(t *testing.T) {
	down := cluster.NodeState{URL: "redis://c", Err: errors.New("connection refused")}
	if c := judged(history.Run{}, false, []cluster.NodeState{{}, {}, down}, nil); !c.Clean || c.Asked != 2 || len(c.NotAsked) != 1 {
		t.Errorf("one of three down: %+v", c)
	}
	if c := judged(history.Run{}, false, []cluster.NodeState{{}, down, down}, nil); c.Clean || c.Asked != 1 || len(c.Faults) != 1 {
		t.Errorf("two of three down: %+v", c)
	}
	if c := judged(history.Run{}, false, []cluster.NodeState{{}, {Keys: []string{"k"}, Err: errors.New("cut off")}, {}}, nil); c.Clean || c.Left != 1 {
		t.Errorf("a key left on a node that was then cut off: %+v", c)
	}
	if c := judged(history.Run{}, false, []cluster.NodeState{{}}, errors.New("slow")); !c.Clean || c.Close != "slow" {
		t.Errorf("error from Close: %+v", c)
	}
}

func TestJSONParses(t *testing.T) {
	s, _ := testSession(t, "embedded:1")
	r, err := s.run(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	var b bytes.Buffer
	if err := cli.WriteJSON(&b, r); err != nil {
		t.Fatal(err)
	}
	var back report
	d := json.NewDecoder(&b)
	d.DisallowUnknownFields()
	if err := d.Decode(&back); err != nil {
		t.Fatal(err)
	}
	if back.Phases[0].OK != r.Phases[0].OK || back.Check.Holds != r.Check.Holds || !back.Started.Equal(r.Started) {
		t.Errorf("read back %+v, want %+v", back, r)
	}
}

// runWithTokens runs a session against a fake locker whose nth lease has the
// fencing token of(n).
func runWithTokens(t *testing.T, of func(n int64) fence.Token, args ...string) (report, string) {
	t.Helper()
	s, text := testSession(t, "embedded:1", args...)
	s.open = func([]string, redlock.Config) (peer.Locker, error) { return &peertest.FakeLocker{NextFence: of}, nil }
	r, err := s.run(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	return r, text.String()
}

func TestBadFencingTokensFailTheRun(t *testing.T) {
	for _, test := range []struct {
		name  string
		of    func(n int64) fence.Token
		fault string
	}{
		{"one duplicate", func(n int64) fence.Token { return fence.Token(n - n/100) }, "duplicate fencing token: 99 for "},
		{"constant", func(int64) fence.Token { return 7 }, "duplicate fencing token: 7 for "},
		{"decreasing", func(n int64) fence.Token { return fence.Token(1000 - n) }, "fencing token decreased: holder "},
		{"one missing", func(n int64) fence.Token { return fence.Token(n * (n % 100)) }, "leases without a fencing token: 1\n"},
		{"all missing", func(int64) fence.Token { return 0 }, "leases without a fencing token: 160\n"},
		{"out of range", func(n int64) fence.Token { return fence.Token(1<<53 + n) }, "invalid fencing token "},
	} {
		// One key, so that any two leases can be compared.
		r, text := runWithTokens(t, test.of, "-fenced", "-keys", "1", "-c", "1")
		if r.Check.Clean || r.Check.Overlaps != 0 || r.status(nil, false) != cli.ExitFailure {
			t.Errorf("%s: check %+v", test.name, r.Check)
		}
		for _, want := range []string{"FAULT: ", test.fault, "verdict: FAILED\n"} {
			if !strings.Contains(text, want) {
				t.Errorf("%s: no %q in:\n%s", test.name, want, text)
			}
		}
	}
}

func TestRunReportsNumberOfFencingTokensChecked(t *testing.T) {
	rising := func(n int64) fence.Token { return fence.Token(n) }
	r, text := runWithTokens(t, rising, "-fenced")
	if !r.Check.Clean || r.Check.Fenced != 160 || r.Check.FenceFaults != 0 || !strings.Contains(text, "\n  fencing tokens increased: 160 checked\n") {
		t.Errorf("check %+v\n%s", r.Check, text)
	}
	r, text = runWithTokens(t, nil)
	if !r.Check.Clean || r.Check.Fenced != 0 || strings.Contains(text, "fenc") { // "fence" or "fencing"
		t.Errorf("without -fenced: check %+v\n%s", r.Check, text)
	}
}

func TestFencedRunIsClean(t *testing.T) {
	for _, nodes := range []string{"embedded:3", "spawn:3"} {
		t.Run(nodes, func(t *testing.T) {
			if nodes == "spawn:3" {
				redisproc.Require(t)
			}
			s, text := testSession(t, nodes, "-fenced")
			r, err := s.run(t.Context())
			wantClean(t, r, err, text.String(), 80)
			if r.Check.Fenced != r.Check.Holds || r.Check.FenceFaults != 0 {
				t.Errorf("check %+v", r.Check)
			}
		})
	}
}

// External checkers must see the same holds as the built-in check.
func TestHistoryFileRoundTrips(t *testing.T) {
	holds := []history.Hold{
		{Key: "a", Holder: 0, Fence: 7, Called: 1, Acquired: 2, Until: 9, Released: 3},
		{Key: "a", Holder: 1, Called: 2, Acquired: 4, Until: 12, Lost: 5, Released: 6},
		{Key: "b", Holder: 0, Fence: 1, Called: 7, Acquired: 8, Until: 20},
	}
	name := filepath.Join(t.TempDir(), "history")
	file, err := createHistory(name)
	if err != nil {
		t.Fatal(err)
	}
	if err := writeHistory(file, slices.Values(holds)); err != nil {
		t.Fatal(err)
	}
	text, err := os.ReadFile(name)
	if err != nil {
		t.Fatal(err)
	}
	events, err := history.Read(bytes.NewReader(text))
	if err != nil {
		t.Fatal(err)
	}
	run, err := history.Recorded(events)
	if err != nil {
		t.Fatal(err)
	}
	if !reflect.DeepEqual(run.Holds, holds) {
		t.Errorf("got  %+v\nwant %+v", run.Holds, holds)
	}
}

func TestFailingHistoryFileGivesOneError(t *testing.T) {
	file, err := createHistory(filepath.Join(t.TempDir(), "history"))
	if err != nil {
		t.Fatal(err)
	}
	file.Close()
	holds := slices.Repeat([]history.Hold{{Key: "a", Called: 1, Acquired: 2, Until: 3}}, 100)
	err = writeHistory(file, slices.Values(holds))
	if !errors.Is(err, fs.ErrClosed) || strings.Contains(err.Error(), "\n") {
		t.Errorf("got %v, want one error for a closed file", err)
	}
}

func TestHistoryFileErrorsAreReported(t *testing.T) {
	if _, err := createHistory(filepath.Join(t.TempDir(), "no", "such")); !errors.Is(err, fs.ErrNotExist) {
		t.Errorf("error %v", err)
	}
	file, err := createHistory(filepath.Join(t.TempDir(), "history"))
	if err != nil {
		t.Fatal(err)
	}
	impossible := []history.Hold{{Key: "a", Called: 1, Acquired: 2}} // has no end time
	if err := writeHistory(file, slices.Values(impossible)); err == nil {
		t.Error("writeHistory accepted an invalid hold")
	}
}
