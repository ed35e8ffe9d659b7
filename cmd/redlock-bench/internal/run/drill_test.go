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

	"github.com/quorumlock/quorumlock/cmd/redlock-bench/internal/cluster"
	"github.com/quorumlock/quorumlock/cmd/redlock-bench/internal/rival"
	"github.com/quorumlock/quorumlock/cmd/redlock-bench/internal/rival/rivaltest"
	"github.com/quorumlock/quorumlock/internal/cli"
	"github.com/quorumlock/quorumlock/internal/nodes"
	"github.com/quorumlock/quorumlock/internal/redisproc"
	"github.com/quorumlock/quorumlock/redlock"
)

// testDrill is a drill whose text can be read. The lock has all the time that a busy
// machine may take.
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

// until ends a drill early, as Ctrl-C does, with the first lease that was asked for after a
// line with some words had come.
func stopAfter(t *testing.T, d *session, text io.Writer, words string) context.Context {
	t.Helper()
	ctx, cancel := context.WithTimeout(context.Background(), 30*time.Second)
	t.Cleanup(func() {
		if cancel(); errors.Is(ctx.Err(), context.DeadlineExceeded) {
			t.Errorf("%q never came, or no lease after it", words)
		}
	})
	var printed atomic.Bool
	dial := d.open
	*d = newDrill(d.settings, writerFunc(func(b []byte) (int, error) {
		if bytes.Contains(b, []byte(words)) {
			printed.Store(true)
		}
		return text.Write(b)
	}))
	d.open = func(urls []string, cfg redlock.Config) (rival.Locker, error) {
		l, err := dial(urls, cfg)
		return &endingLocker{Locker: l, printed: &printed, end: cancel}, err
	}
	return ctx
}

type writerFunc func([]byte) (int, error)

func (f writerFunc) Write(b []byte) (int, error) { return f(b) }

type endingLocker struct {
	rival.Locker
	printed *atomic.Bool
	end     func()
}

func (e *endingLocker) TryAcquire(ctx context.Context, key string) (rival.Lease, error) {
	printed := e.printed.Load()
	l, err := e.Locker.(rival.Trier).TryAcquire(ctx, key)
	if printed && err == nil {
		e.end()
	}
	return l, err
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

func TestGrantsGoOnWhileAMinorityIsDead(t *testing.T) {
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
		t.Errorf("the text ends otherwise:\n%s", text)
	}
}

func TestGrantsComeBackWithAMajority(t *testing.T) {
	redisproc.Require(t)
	d, text := testDrill(t, "-nodes", "spawn:3", "-durable", "-ttl", "1s", "-d", "1h", "-fault", "kill:majority@100ms,heal@1s")
	r, err := d.run(stopAfter(t, &d, text, ": PING is answered"))
	wantCleanDrill(t, r, err, text.String())
	if len(r.Outcome.Recoveries) != 1 || r.Outcome.Recoveries[0].FirstGrantS == nil {
		t.Fatalf("outcome %+v", r.Outcome)
	}
	if failed := r.Phases[0].Failed["no_quorum"]; failed == 0 {
		t.Errorf("nobody has noticed:\n%s", text)
	}
}

// Servers that have just started, or have just lost what they knew, are waited for.
func TestWipedMajorityIsInQuarantine(t *testing.T) {
	if testing.Short() {
		t.Skip("slow")
	}
	redisproc.Require(t)
	d, text := testDrill(t, "-nodes", "spawn:3", "-ttl", "500ms", "-d", "1h", "-fault", "wipe:majority@100ms")
	r, err := d.run(stopAfter(t, &d, text, "a key put there before is gone"))
	wantCleanDrill(t, r, err, text.String())
	if len(r.Outcome.Recoveries) != 1 || r.Outcome.Recoveries[0].FirstGrantS == nil {
		t.Fatalf("outcome %+v", r.Outcome)
	}
	if e := r.Phases[0].Errors["no_quorum"]; !strings.Contains(text.String(), "quarantine") || e == "" {
		t.Errorf("nobody was in quarantine: %q\n%s", e, text)
	}
}

func TestFaultsOnTheWayAreSeen(t *testing.T) {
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
		t.Errorf("played %s", got)
	}
}

func TestTwoHoldersAtOnceFailTheDrill(t *testing.T) {
	redisproc.Require(t)
	d, text := testDrill(t, "-nodes", "spawn:1", "-durable", "-keys", "1", "-hold", "5ms", "-d", "1h", "-fault", "restart:1@50ms")
	d.open = func([]string, redlock.Config) (rival.Locker, error) { return &rivaltest.FakeLocker{Broken: true}, nil }
	r, err := d.run(stopAfter(t, &d, text, "another run_id"))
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

// A lock that does not ask its nodes grants while they are dead.
func TestGrantWithoutAQuorumFailsTheDrill(t *testing.T) {
	redisproc.Require(t)
	d, text := testDrill(t, "-nodes", "spawn:1", "-durable", "-d", "1h", "-fault", "kill:1@50ms")
	all := &rivaltest.FakeLocker{}
	d.open = func([]string, redlock.Config) (rival.Locker, error) { return all, nil }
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

// Whoever says of nodes that forget that they are durable has locks granted twice.
func TestLieAboutDurabilityFailsTheDrill(t *testing.T) {
	redisproc.Require(t)
	d, text := testDrill(t, "-nodes", "spawn:3", "-ttl", "25s", "-d", "1h", "-fault", "wipe:majority@50ms")
	d.open = func(urls []string, cfg redlock.Config) (rival.Locker, error) {
		cfg.DurableNodes = true
		return rival.Dial(urls, cfg)
	}
	ctx := stopAfter(t, &d, text, "a key put there before is gone")
	d.start = func(ctx context.Context, set cli.NodeSet, _ bool) (*cluster.Cluster, error) {
		return cluster.Start(ctx, set, true) // the nodes report persistence, but the wipe deletes their files
	}
	r, err := d.run(ctx)
	if err != nil {
		t.Fatal(err)
	}
	if r.Check.Clean || r.status(nil, true) != cli.ExitFailure || !strings.Contains(text.String(), "FAULT: granted without a quorum: holder ") {
		t.Errorf("check %+v\n%s", r.Check, text)
	}
}

// What the drill takes for the quarantine is what the lock says of it.
func TestQuarantineIsTheLocks(t *testing.T) {
	redisproc.Require(t)
	c, err := cluster.Start(t.Context(), cli.NodeSet{Kind: cli.KindSpawn, Count: 1}, false)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { c.Close() })
	c.Durable = false
	for _, args := range []string{"-ttl 2s", "-ttl 2s -fenced", "-ttl 9.95s", "-ttl 9.85s -fenced"} {
		d, _ := testDrill(t, strings.Fields(args)...)
		cfg := d.config(c, "")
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
		want := fmt.Sprintf("has no vote for %v after one", d.quarantine())
		if !slices.ContainsFunc(r.Findings, func(f redlock.Finding) bool { return strings.Contains(f.Text, want) }) {
			t.Errorf("%s: no %q in %+v", args, want, r.Findings)
		}
	}
}

// unharmed is a server to which nothing can be done.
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

func TestFaultThatDidNotHappenFailsTheDrill(t *testing.T) {
	for _, test := range []struct {
		fault string
		err   error
		want  string
	}{
		{"kill:n1@1ms", nil, "it still answers"},
		{"restart:n1@1ms", nil, "it is still the same process"},
		{"stop:n1@1ms", errors.New("no such process"), "no such process"},
	} {
		d, text := testDrill(t, "-nodes", "spawn:1", "-durable", "-d", "1h", "-fault", test.fault)
		sound := &rivaltest.FakeLocker{} // with which nothing else is wrong
		d.open = func([]string, redlock.Config) (rival.Locker, error) { return sound, nil }
		ctx := stopAfter(t, &d, text, "DID NOT HAPPEN")
		d.start = func(ctx context.Context, _ cli.NodeSet, _ bool) (*cluster.Cluster, error) {
			c, err := cluster.Start(ctx, cli.NodeSet{Kind: cli.KindEmbedded, Count: 1}, false)
			c.Nodes = []*nodes.Node{nodes.Of(immuneServer{addr: strings.TrimPrefix(c.URLs[0], "redis://"), err: test.err})}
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

func TestDrillsFlagsAreRead(t *testing.T) {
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
		{"-d 2001ms", func(s *settings) { s.length = 2001 * time.Millisecond }},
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

func TestDrillWithoutAScheduleHasAPreset(t *testing.T) {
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

func TestBadFlagsOfADrillNameTheRightValue(t *testing.T) {
	for args, want := range map[string]string{
		"-fault kil:2@3s":                  `flag -fault: "kil:2@3s": unknown fault "kil"`,
		"-fault kill:4@3s,kill:2@4s":       `flag -fault: "kill:2@4s": 2 nodes wanted, and only 1 of 5 have no fault then`,
		"-fault kill:2@3s -d 3s":           `flag -fault: "kill:2@3s": at 3s the drill is over: want less than -d 3s`,
		"-fault kill:n4@1s -nodes spawn:3": `flag -fault: "kill:n4@1s": there is no n4: nodes are n1 to n3`,
		"-fault wipe:1@1s -durable":        `"wipe:1@1s": a wiped node forgets, and -durable says that none does: leave one of them out`,
		"-fault wipe:1@1s -nodes compose":  `"wipe:1@1s": nodes of -nodes compose cannot have that: want kill, restart, stop, unplug, cut, hole, mute, lag or heal`,
		"-fault unplug:1@1s":               `"unplug:1@1s": nodes of -nodes spawn cannot have that: want kill, restart, wipe, stop, cut, hole, mute, lag or heal`,
		"-fault heal@1s":                   `flag -fault: "heal@1s": no node has a fault then`,
		"-fault kill:1@1s -preset wipe":    `flags -fault and -preset: give one of them`,
		"-preset minor":                    `flag -preset: unknown preset "minor": want one of [majority minority`,
		"-preset minority -nodes spawn:2":  `flag -preset: "kill:minority@2s": of 2 nodes none may be missing`,
		"-preset majority -d 4s":           `flag -preset: "heal@5s": at 5s the drill is over: want less than -d 4s`,
		"-nodes embedded:3":                `flag -nodes: want spawn:N with N from 1 to 15, compose or compose:PROJECT: a drill harms its nodes`,
		"-nodes redis://h":                 `flag -nodes: want spawn:N`,
		"-nodes compose:":                  `flag -nodes: want spawn:N`,
		"-nodes spawn:16":                  `flag -nodes: want spawn:N with N from 1 to 15`,
		"-lockers 0":                       `"0" for flag -lockers: want a whole number from 1 to 64`,
		"-ttl 50ms":                        `"50ms" for flag -ttl: want a time with its unit from 100ms to 1h0m0s, such as 2s`,
		"-ttl 1s -hold 501ms":              `501ms for flag -hold: want at most half of -ttl 1s, 500ms`,
		"-ttl 1s -node-timeout 251ms":      `251ms for flag -node-timeout: want at most a quarter of -ttl 1s, 250ms`,
	} {
		_, err := parseDrill(strings.Fields(args))
		if err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%q: error %v, want …%s…", args, err, want)
		}
	}
}
