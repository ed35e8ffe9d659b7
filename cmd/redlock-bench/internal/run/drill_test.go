package run

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"reflect"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/quorumlock/quorumlock/cmd/internal/cli"
	"github.com/quorumlock/quorumlock/cmd/redlock-bench/internal/cluster"
	"github.com/quorumlock/quorumlock/cmd/redlock-bench/internal/journal"
	"github.com/quorumlock/quorumlock/cmd/redlock-bench/internal/peer"
	"github.com/quorumlock/quorumlock/cmd/redlock-bench/internal/peer/peertest"
	"github.com/quorumlock/quorumlock/fence"
	"github.com/quorumlock/quorumlock/internal/harness/bubble"
	"github.com/quorumlock/quorumlock/internal/harness/history"
	"github.com/quorumlock/quorumlock/internal/harness/nodes"
	"github.com/quorumlock/quorumlock/internal/harness/redisproc"
	"github.com/quorumlock/quorumlock/redlock"
)

// testDrill returns a drill and the buffer that receives its text report. The
// node timeout is long enough for a busy machine.
func testDrill(t *testing.T, args ...string) (session, *bytes.Buffer) {
	t.Helper()
	s, err := parseDrill(append([]string{"-c", "8", "-keys", "2", "-hold", "1ms", "-lockers", "2"}, args...))
	if err != nil {
		t.Fatal(err)
	}
	var text bytes.Buffer
	d := newDrill(s, &text)
	d.open = patientLocker
	return d, &text
}

// stopAfter instruments d and returns a context that simulates Ctrl-C. Once d
// has printed words and a lease from a new TryAcquire has been released, the next
// TryAcquire cancels the context. The results then include a complete cycle.
func stopAfter(t *testing.T, d *session, text io.Writer, words string) context.Context {
	t.Helper()
	ctx, cancel := context.WithTimeout(context.Background(), 30*time.Second)
	t.Cleanup(func() {
		cancel()
		if errors.Is(ctx.Err(), context.DeadlineExceeded) {
			t.Errorf("timed out waiting for output %q followed by a grant", words)
		}
	})
	var printed, cycled atomic.Bool
	dial := d.open
	*d = newDrill(d.settings, writerFunc(func(b []byte) (int, error) {
		if bytes.Contains(b, []byte(words)) {
			printed.Store(true)
		}
		return text.Write(b)
	}))
	d.open = func(urls []string, cfg redlock.Config) (peer.Locker, error) {
		l, err := dial(urls, cfg)
		return &endingLocker{Locker: l, printed: &printed, cycled: &cycled, end: cancel}, err
	}
	return ctx
}

type writerFunc func([]byte) (int, error)

func (f writerFunc) Write(b []byte) (int, error) { return f(b) }

type endingLocker struct {
	peer.Locker
	printed, cycled *atomic.Bool
	end             func()
}

func (e *endingLocker) TryAcquire(ctx context.Context, key string) (peer.Lease, error) {
	if e.cycled.Load() {
		e.end()
	}
	printed := e.printed.Load()
	l, err := e.Locker.(peer.Trier).TryAcquire(ctx, key)
	if printed && err == nil {
		l = endingLease{l.(peer.RenewableLease), e.cycled}
	}
	return l, err
}

type endingLease struct {
	peer.RenewableLease
	cycled *atomic.Bool
}

func (l endingLease) Release(ctx context.Context) error {
	err := l.RenewableLease.Release(ctx)
	if err == nil {
		l.cycled.Store(true)
	}
	return err
}

func wantCleanDrill(t *testing.T, r report, err error, text string) {
	t.Helper()
	if err != nil {
		t.Fatal(err, text)
	}
	if !r.Check.Clean || r.Check.Asked != len(r.Nodes) || r.Outcome.Grants == 0 || r.Check.Holds != r.Outcome.Grants {
		t.Fatalf("not clean:\n%s", text)
	}
	for _, f := range r.Faults {
		if f.Proof == "" || f.Error != "" {
			t.Errorf("fault %+v", f)
		}
	}
}

func TestGrantsContinueDuringMinorityOutage(t *testing.T) {
	redisproc.Require(t)
	d, text := testDrill(t, "-durable", "-fenced", "-d", "1h", "-fault", "kill:minority@100ms")
	r, err := d.run(stopAfter(t, &d, text, ": PING is not answered"))
	wantCleanDrill(t, r, err, text.String())
	if r.Outcome.Minority.Grants == 0 || len(r.Outcome.Recoveries) != 0 {
		t.Errorf("outcome %+v", r.Outcome)
	}
	if len(r.Faults) != 2 || r.Faults[0].Kind != "kill" || len(r.Faults[0].Nodes) != 2 || r.Faults[1].Kind != "heal" {
		t.Errorf("faults %+v", r.Faults)
	}
	if r.Check.Fenced != r.Check.Holds || r.Check.Appended == 0 {
		t.Errorf("check %+v", r.Check)
	}
	if !r.Interrupted || r.status(err, true) != cli.ExitInterrupted || !strings.HasSuffix(text.String(), "verdict: clean, interrupted\n") {
		t.Errorf("want a clean, interrupted drill:\n%s", text)
	}
}

func TestGrantsResumeAfterMajorityOutage(t *testing.T) {
	redisproc.Require(t)
	d, text := testDrill(t, "-nodes", "spawn:3", "-durable", "-ttl", "1s", "-d", "1h", "-fault", "kill:majority@100ms,heal@200ms")
	// The outage lasts until a worker has run into it.
	var killed atomic.Int32
	outage, endOutage := context.WithTimeout(t.Context(), 30*time.Second)
	defer endOutage()
	d.open = func(urls []string, cfg redlock.Config) (peer.Locker, error) {
		l, err := patientLocker(urls, cfg)
		return outageSpy{l, &killed, endOutage}, err
	}
	ctx := stopAfter(t, &d, text, ": PING is answered")
	d.start = func(ctx context.Context, set cli.NodeSet, onDisk bool) (*cluster.Cluster, error) {
		c, err := cluster.Start(ctx, set, onDisk)
		if err == nil {
			for _, n := range c.Nodes {
				n.Server = gatedServer{n.Server, &killed, outage.Done()}
			}
		}
		return c, err
	}
	r, err := d.run(ctx)
	wantCleanDrill(t, r, err, text.String())
	if len(r.Outcome.Recoveries) != 1 || r.Outcome.Recoveries[0].FirstGrantS == nil {
		t.Fatalf("outcome %+v", r.Outcome)
	}
	if failed := r.Phases[0].Failed["no_quorum"]; failed == 0 {
		t.Errorf("the outage caused no no_quorum failures:\n%s", text)
	}
	if p := r.Phases[0]; p.LongestGapS == 0 || p.FailedTook["acquire"] == nil {
		t.Errorf("the outage is missing from the summary of the first workload:\n%s", text)
	}
}

func TestDrillReportsSlowHeal(t *testing.T) {
	for _, test := range []struct {
		name             string
		began, back, end time.Duration // in seconds
		wantNote         bool
	}{
		{"in time", 2, 3, 10, false},
		{"slow", 2, 11, 10, true},
		{"still quarantined", 2, 9, 10, true},
		{"unscheduled", 11, 12, 10, false},
		{"interrupted", 2, 11, 5, false},
	} {
		d, text := testDrill(t, "-d", "10s", "-fault", "kill:n1@1s,heal@2s")
		tl := timeline{out: text, fault: make([]nodes.Fault, 1)}
		tl.recordAct(nodes.Played{Act: d.plan[0], Began: time.Second, Done: time.Second, Seen: time.Second})
		heal := nodes.Played{Act: d.plan[1], Began: test.began * time.Second}
		tl.recordAct(heal)
		tl.recordInterval()
		heal.Done, heal.Seen = test.back*time.Second, test.back*time.Second
		tl.recordAct(heal)
		tl.recordInterval()
		if len(tl.intervals[0].AtFault) != 1 || len(tl.intervals[1].AtFault) != 0 {
			t.Errorf("%s: want n1 faulted until the heal is confirmed:\n%s", test.name, text)
		}

		found := make([]cluster.NodeState, 5)
		r := d.report(found)
		err := r.addFaults(tl.acts, journal.New(nil), d.settings, test.end*time.Second)
		r.judge(history.Verdict{}, found, nil)
		render(text, "foot", r)
		noted := strings.Contains(text.String(), "recovery not observed")
		if noted != test.wantNote || r.status(err, false) != cli.ExitOK {
			t.Errorf("%s: error %v:\n%s", test.name, err, text)
		}
	}
}

// A slowServer has no valid address while it is paused, and takes delay to resume.
type slowServer struct {
	immuneServer
	delay  time.Duration
	resume string // address after Resume
}

func (s *slowServer) Pause(context.Context) error {
	s.addr = "paused"
	return nil
}

func (s *slowServer) Resume(context.Context) error {
	time.Sleep(s.delay)
	s.addr = s.resume
	return nil
}

func TestDrillWaitsForSlowHeal(t *testing.T) {
	c, err := cluster.Start(t.Context(), cli.NodeSet{Kind: cli.KindEmbedded, Count: 1}, false)
	if err != nil {
		t.Fatal(err)
	}
	defer c.Close()
	for _, test := range []struct {
		args        string
		delay, want time.Duration // in seconds
		wantNote    bool
	}{
		{"-fault stop:1@3s,heal@6s", 9, 20, false},
		{"-fault stop:1@3s,heal@6s -d 11s", 9, 11, true},
		{"-fault stop:1@3s", 9, 8, false},
		{"-fault stop:1@1s,heal@2s,stop:1@3s,heal@4s,stop:1@5s,heal@6s", 25, 71, true},
	} {
		bubble.Test(t, func(t *testing.T) {
			d, text := testDrill(t, strings.Fields("-nodes spawn:1 -c 1 -hold 100ms "+test.args)...)
			server := &slowServer{delay: test.delay * time.Second, resume: strings.TrimPrefix(c.URLs[0], "redis://")}
			slow := &cluster.Cluster{URLs: c.URLs, Nodes: []*nodes.Node{{Server: server}}}
			on := testbed{Cluster: slow, lockers: []peer.Locker{&peertest.FakeLocker{}}, quarantines: new(quarantineFeed)}
			rec := newRecording(text)
			defer rec.close()
			r := d.report(make([]cluster.NodeState, 1))
			if err := d.runDrill(t.Context(), on, rec, &r, text); err != nil || r.Faults[1].Error != "" {
				t.Fatalf("%s: error %v:\n%s", test.args, err, text)
			}
			want := (test.want * time.Second).Seconds()
			noted := strings.Contains(r.Check.Advice, "recovery not observed")
			if r.Phases[0].Seconds != want || r.Settings.LengthS != want || noted != test.wantNote {
				t.Errorf("%s: want %vs of load, got length_s %v and advice %q:\n%s", test.args, want, r.Settings.LengthS, r.Check.Advice, text)
			}
		})
	}
}

// A gatedServer counts kills, and does not restart until gate is closed.
type gatedServer struct {
	nodes.Server
	killed *atomic.Int32
	gate   <-chan struct{}
}

func (s gatedServer) Kill(ctx context.Context) error {
	defer s.killed.Add(1)
	return s.Server.Kill(ctx)
}

func (s gatedServer) Restart(ctx context.Context, data redisproc.Data) error {
	<-s.gate
	return s.Server.Restart(ctx, data)
}

// An outageSpy calls noticed when TryAcquire finds no quorum after two kills.
type outageSpy struct {
	peer.Locker
	killed  *atomic.Int32
	noticed func()
}

func (s outageSpy) TryAcquire(ctx context.Context, key string) (peer.Lease, error) {
	down := s.killed.Load() >= 2
	l, err := s.Locker.(peer.Trier).TryAcquire(ctx, key)
	if down && errors.Is(err, redlock.ErrNoQuorum) {
		s.noticed()
	}
	return l, err
}

func TestDrillWithOneWorkerRunsItsSchedule(t *testing.T) {
	redisproc.Require(t)
	d, text := testDrill(t, "-nodes", "spawn:3", "-durable", "-c", "1", "-d", "1h", "-fault", "kill:1@100ms")
	r, err := d.run(stopAfter(t, &d, text, ": PING is not answered"))
	wantCleanDrill(t, r, err, text.String())
	if len(r.Faults) != 2 || len(r.Phases) != 2 || r.Phases[0].OK == 0 {
		t.Errorf("want a kill and a heal, and results for distinct and kept keys:\n%s", text)
	}
}

// Wiped nodes grant no locks until their quarantine ends.
func TestWipedMajorityIsInQuarantine(t *testing.T) {
	if testing.Short() {
		t.Skip("slow")
	}
	redisproc.Require(t)
	d, text := testDrill(t, "-nodes", "spawn:3", "-ttl", "500ms", "-d", "1h", "-fault", "wipe:majority@100ms")
	r, err := d.run(stopAfter(t, &d, text, "the canary key is gone"))
	wantCleanDrill(t, r, err, text.String())
	if len(r.Outcome.Recoveries) != 1 || r.Outcome.Recoveries[0].FirstGrantS == nil {
		t.Fatalf("outcome %+v", r.Outcome)
	}
	if e := r.Phases[0].Errors["no_quorum"]; !strings.Contains(text.String(), "quarantine") || e == "" {
		t.Errorf("no quarantine reported: %q\n%s", e, text)
	}
}

func TestDrillVerifiesNetworkFaults(t *testing.T) {
	if testing.Short() {
		t.Skip("slow")
	}
	redisproc.Require(t)
	d, text := testDrill(t, "-durable", "-d", "1h", "-nodes", "spawn:5", "-fault",
		"cut:n1@0s,hole:n2@0s,heal@1ms,mute:n3@2ms,stop:n4@2ms,heal@3ms,lag:n5=300ms@4ms,restart:n1@5ms,heal:n5@6ms")
	r, err := d.run(stopAfter(t, &d, text, "heal n5: PING is answered"))
	wantCleanDrill(t, r, err, text.String())
	var kinds []string
	for _, f := range r.Faults {
		kinds = append(kinds, f.Kind)
	}
	if got := strings.Join(kinds, " "); got != "cut hole heal mute stop heal lag restart heal" {
		t.Errorf("unexpected fault sequence: %s", got)
	}
}

func TestTwoHoldersAtOnceFailTheDrill(t *testing.T) {
	redisproc.Require(t)
	d, text := testDrill(t, "-nodes", "spawn:1", "-durable", "-keys", "1", "-hold", "5ms", "-d", "1h", "-fault", "restart:1@50ms")
	d.open = func([]string, redlock.Config) (peer.Locker, error) { return &peertest.FakeLocker{Broken: true}, nil }
	r, err := d.run(stopAfter(t, &d, text, "new run_id"))
	if err != nil {
		t.Fatal(err)
	}
	if r.Check.Clean || r.Check.Overlaps == 0 || r.status(nil, false) != cli.ExitFailure {
		t.Errorf("check %+v", r.Check)
	}
	if !strings.Contains(text.String(), "FAULT: two holders at once: holder ") || !strings.Contains(text.String(), "verdict: FAILED") {
		t.Errorf("text:\n%s", text)
	}
}

func TestReusedFencingTokenFailsTheDrill(t *testing.T) {
	redisproc.Require(t)
	d, text := testDrill(t, "-nodes", "spawn:3", "-durable", "-fenced", "-d", "1h", "-fault", "kill:1@59m")
	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	all := &peertest.FakeLocker{NextFence: func(n int64) fence.Token {
		if n == 200 { // more leases than keys
			cancel()
		}
		return 7
	}}
	d.open = func([]string, redlock.Config) (peer.Locker, error) { return all, nil }
	if r, err := d.run(ctx); err != nil || r.Check.Clean {
		t.Errorf("error %v, check %+v", err, r.Check)
	}
	wantText(t, text.String(), "FAULT: duplicate fencing token", "fencing tokens increased")
	wantText(t, text.String(), "reused the fencing token", "no write lost")
}

// The fake locker never contacts the nodes, so it keeps granting while they are
// down.
func TestGrantWithoutAQuorumFailsTheDrill(t *testing.T) {
	redisproc.Require(t)
	d, text := testDrill(t, "-nodes", "spawn:1", "-durable", "-d", "1h", "-fault", "kill:1@50ms")
	all := &peertest.FakeLocker{}
	d.open = func([]string, redlock.Config) (peer.Locker, error) { return all, nil }
	r, err := d.run(stopAfter(t, &d, text, "PING is not answered"))
	if err != nil {
		t.Fatal(err)
	}
	if r.Check.Clean || r.Check.Overlaps != 0 || r.status(nil, true) != cli.ExitFailure {
		t.Errorf("check %+v", r.Check)
	}
	if !strings.Contains(text.String(), "FAULT: granted without a quorum: holder ") {
		t.Errorf("text:\n%s", text)
	}
}

// The drill expects a quarantine, which these lockers skip.
func TestSkippedQuarantineFailsTheDrill(t *testing.T) {
	redisproc.Require(t)
	for _, fault := range []string{"wipe", "flush"} {
		d, text := testDrill(t, "-nodes", "spawn:3", "-ttl", "25s", "-d", "1h", "-fault", fault+":majority@50ms")
		d.open = func(urls []string, cfg redlock.Config) (peer.Locker, error) {
			cfg.BestEffort = true
			return peer.Dial(urls, cfg)
		}
		r, err := d.run(stopAfter(t, &d, text, "the canary key is gone"))
		if err != nil {
			t.Fatal(err)
		}
		if r.Check.Clean || r.status(nil, true) != cli.ExitFailure || !strings.Contains(text.String(), "FAULT: granted without a quorum: holder ") {
			t.Errorf("%s: check %+v\n%s", fault, r.Check, text)
		}
	}
}

// A quarantine would outlast the test.
func TestDurableDrillLocksAtOnceAndRightAfterRestart(t *testing.T) {
	redisproc.Require(t)
	d, text := testDrill(t, "-durable", "-fenced", "-nodes", "spawn:1", "-c", "1", "-d", "1h", "-ttl", "4m", "-fault", "restart:all@100ms")
	r, err := d.run(stopAfter(t, &d, text, "new run_id"))
	wantCleanDrill(t, r, err, text.String())
	if len(r.Quarantines) > 0 || r.Settings.QuarantineS != 0 || strings.Contains(text.String(), "waiting") {
		t.Errorf("want no quarantine:\n%s", text)
	}
}

// The drill computes the quarantine period itself and must agree with
// Locker.Audit.
func TestDrillQuarantineMatchesLibrary(t *testing.T) {
	redisproc.Require(t)
	c, err := cluster.Start(t.Context(), cli.NodeSet{Kind: cli.KindSpawn, Count: 1}, false)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { c.Close() })
	for _, args := range []string{"-ttl 2s", "-ttl 2s -fenced", "-ttl 9.95s", "-ttl 9.85s -fenced"} {
		d, _ := testDrill(t, strings.Fields(args)...)
		cfg := d.lockerConfig(c, "")
		l, err := redlock.Dial(c.URLs, cfg)
		if err != nil {
			t.Fatal(err)
		}
		r, err := l.Audit(t.Context())
		if err != nil {
			t.Fatal(err)
		}
		if err := l.Close(t.Context()); err != nil {
			t.Error(err)
		}
		want := fmt.Sprintf("cannot vote for %v after restarting", d.quarantine())
		if !slices.ContainsFunc(r.Findings, func(f redlock.Finding) bool { return strings.Contains(f.Text, want) }) {
			t.Errorf("%s: no %q in %+v", args, want, r.Findings)
		}
	}
}

// An immuneServer ignores all injected faults.
type immuneServer struct {
	nodes.Server
	addr string
	err  error
}

func (u immuneServer) Addr() string                                  { return u.addr }
func (u immuneServer) Kill(context.Context) error                    { return u.err }
func (u immuneServer) Pause(context.Context) error                   { return u.err }
func (u immuneServer) Resume(context.Context) error                  { return nil }
func (u immuneServer) Restart(context.Context, redisproc.Data) error { return u.err }
func (u immuneServer) Close(context.Context) error                   { return nil }

func TestIneffectiveFaultFailsTheDrill(t *testing.T) {
	for _, test := range []struct {
		fault string
		err   error
		want  string
	}{
		{"kill:n1@1ms", nil, "node still replies to PING"},
		{"restart:n1@1ms", nil, "node did not restart: run_id is unchanged"},
		{"stop:n1@1ms", errors.New("no such process"), "no such process"},
	} {
		d, text := testDrill(t, "-nodes", "spawn:1", "-durable", "-d", "1h", "-fault", test.fault)
		sound := &peertest.FakeLocker{} // shared, so that holds never overlap
		d.open = func([]string, redlock.Config) (peer.Locker, error) { return sound, nil }
		ctx := stopAfter(t, &d, text, "DID NOT TAKE EFFECT")
		d.start = func(ctx context.Context, _ cli.NodeSet, _ bool) (*cluster.Cluster, error) {
			c, err := cluster.Start(ctx, cli.NodeSet{Kind: cli.KindEmbedded, Count: 1}, false)
			c.Nodes = []*nodes.Node{nodes.Of(immuneServer{addr: strings.TrimPrefix(c.URLs[0], "redis://"), err: test.err})}
			c.Nodes[0].ProbeTimeout = time.Minute // a late reply must not pass for a fault
			return c, err
		}
		r, err := d.run(ctx)
		if err != nil {
			t.Fatal(err)
		}
		if r.Check.Clean || r.Check.Overlaps != 0 || r.status(nil, false) != cli.ExitFailure || len(r.Faults) == 0 || !strings.Contains(r.Faults[0].Error, test.want) {
			t.Errorf("%s: %+v", test.fault, r.Faults)
		}
		if !strings.Contains(text.String(), test.want) || !strings.Contains(text.String(), "verdict: FAILED") {
			t.Errorf("%s:\n%s", test.fault, text)
		}
	}
}

func TestParseDrillAcceptsValidFlags(t *testing.T) {
	const schedule = "kill:n1@2s"
	defaults := settings{
		nodes: cli.NodeSet{Kind: cli.KindSpawn, Count: 5}, schedule: schedule,
		plan:    []nodes.Act{{Text: schedule, Fault: nodes.Kill, Nodes: []int{0}, At: 2 * time.Second}},
		workers: 16, lockers: 3, length: 9 * time.Second, ttl: 2 * time.Second, keys: 4, hold: 5 * time.Millisecond, seed: 1,
	}
	for _, test := range []struct {
		args string
		want func(*settings)
	}{
		{"", func(*settings) {}},
		{"-nodes spawn:3", func(s *settings) { s.nodes.Count = 3 }},
		{"-nodes compose", func(s *settings) { s.nodes = cli.NodeSet{Kind: cli.KindCompose, Count: 5} }},
		{"-nodes compose:mine", func(s *settings) { s.nodes = cli.NodeSet{Kind: cli.KindCompose, Count: 5, Project: "mine"} }},
		{"-c 2 -lockers 1 -keys 1", func(s *settings) { s.workers, s.lockers, s.keys = 2, 1, 1 }},
		{"-d 2001ms", func(s *settings) { s.length, s.lengthGiven = 2001*time.Millisecond, true }},
		{"-fenced", func(s *settings) { s.fenced, s.length = true, 10*time.Second }},
		{"-durable", func(s *settings) { s.durable, s.length = true, 7*time.Second }},
		{"-ttl 4s -node-timeout 1s", func(s *settings) {
			s.ttl, s.nodeTimeout, s.length = 4*time.Second, time.Second, 11*time.Second
		}},
		{"-hold 0s -seed 0 -json -", func(s *settings) { s.hold, s.seed, s.json = 0, 0, "-" }},
	} {
		want := defaults
		test.want(&want)
		got, err := parseDrill(append([]string{"-fault", schedule}, strings.Fields(test.args)...))
		if err != nil || !reflect.DeepEqual(got, want) {
			t.Errorf("%q: %+v, %v, want %+v", test.args, got, err, want)
		}
	}
}

func TestParseDrillExpandsPresets(t *testing.T) {
	for args, want := range map[string]string{
		"":                                   "kill:minority@2s,heal@5s",
		"-preset majority":                   "kill:majority@2s,heal@5s",
		"-preset rolling -nodes spawn:3":     "restart:n1@2s,restart:n2@7s,restart:n3@12s",
		"-preset rolling -durable":           "restart:n1@2s,restart:n2@3s,restart:n3@4s,restart:n4@5s,restart:n5@6s",
		"-preset wipe -nodes spawn:1 -c 2":   "wipe:n1@2s,wipe:majority@7s",
		"-preset rolling -ttl 9s -c 3 -d 1h": "restart:n1@2s,restart:n2@14s,restart:n3@26s,restart:n4@38s,restart:n5@50s",
	} {
		s, err := parseDrill(strings.Fields(args))
		if err != nil || s.schedule != want {
			t.Errorf("%q: %q, %v, want %q", args, s.schedule, err, want)
		}
	}
}

func TestParseDrillExplainsInvalidFlags(t *testing.T) {
	for args, want := range map[string]string{
		"-fault kill:2@3s heal@6s":         `separate faults with commas`,
		"-fault kil:2@3s":                  `flag -fault: "kil:2@3s": unknown fault "kil"`,
		"-fault kill:4@3s,kill:2@4s":       `flag -fault: "kill:2@4s": cannot fault 2 nodes: only 1 of 5 healthy at that time`,
		"-fault kill:2@3s -d 3s":           `flag -fault: "kill:2@3s": time 3s must be less than -d 3s`,
		"-fault kill:n4@1s -nodes spawn:3": `flag -fault: "kill:n4@1s": unknown node n4: nodes are n1 to n3`,
		"-fault wipe:1@1s -durable":        `"wipe:1@1s": wipe deletes a node's data and cannot be combined with -durable`,
		"-fault wipe:1@1s -nodes compose":  `"wipe:1@1s": not supported with -nodes compose: want kill, restart, flush, stop, unplug, cut, hole, mute, lag or heal`,
		"-fault unplug:1@1s":               `"unplug:1@1s": not supported with -nodes spawn: want kill, restart, wipe, flush, stop, cut, hole, mute, lag or heal`,
		"-fault heal@1s":                   `flag -fault: "heal@1s": no node has a fault at that time`,
		"-fault kill:1@1s -preset wipe":    `flags -fault and -preset are mutually exclusive`,
		"-preset minor":                    `flag -preset: unknown preset "minor": want one of [majority minority`,
		"-preset minority -nodes spawn:2":  `flag -preset: "kill:minority@2s": a minority requires at least 3 nodes, got 2`,
		"-preset majority -d 4s":           `flag -preset: "heal@5s": time 5s must be less than -d 4s`,
		"-nodes embedded:3":                `flag -nodes: want spawn:N with N from 1 to 15, compose or compose:PROJECT: a drill cannot inject faults into other nodes`,
		"-nodes redis://h":                 `flag -nodes: want spawn:N`,
		"-nodes compose:":                  `flag -nodes: want spawn:N`,
		"-nodes spawn:16":                  `flag -nodes: want spawn:N with N from 1 to 15`,
		"-lockers 0":                       `"0" for flag -lockers: want a whole number from 1 to 64`,
		"-ttl 50ms":                        `"50ms" for flag -ttl: want a duration from 100ms to 1h0m0s, such as 2s`,
		"-ttl 1s -hold 501ms":              `501ms for flag -hold: want at most half of -ttl 1s (500ms)`,
		"-ttl 1s -node-timeout 251ms":      `251ms for flag -node-timeout: want at most a quarter of -ttl 1s (250ms)`,
	} {
		_, err := parseDrill(strings.Fields(args))
		if err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%q: error %v, want …%s…", args, err, want)
		}
	}
}
