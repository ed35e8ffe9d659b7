package run

import (
	"strings"
	"testing"
	"time"

	"github.com/quorumlock/quorumlock/cmd/internal/cli"
	"github.com/quorumlock/quorumlock/internal/harness/redisproc"
)

func TestBestEffortRejectsContradictingFlags(t *testing.T) {
	for name, parse := range map[string]func([]string) (settings, error){"run": parseRun, "drill": parseDrill} {
		for _, other := range []string{"-strict", "-fenced", "-durable"} {
			_, err := parse([]string{"-best-effort", other})
			if err == nil || !strings.Contains(err.Error(), "flags -best-effort and "+other+" cannot be combined") {
				t.Errorf("%s %s: got error %v", name, other, err)
			}
		}
	}
}

func TestBestEffortDrillPlansNoQuarantine(t *testing.T) {
	s, err := parseDrill(strings.Fields("-best-effort -nodes spawn:2 -preset rolling -ttl 10s"))
	if err != nil {
		t.Fatal(err)
	}
	if s.quarantine() != 0 || s.schedule != "restart:n1@2s,restart:n2@3s" || s.length != 16*time.Second {
		t.Errorf("got quarantine %v, schedule %q and length %v", s.quarantine(), s.schedule, s.length)
	}
}

func TestBestEffortRunIsReported(t *testing.T) {
	s, text := testSession(t, "embedded:3", "-best-effort")
	r, err := s.run(t.Context())
	wantClean(t, r, err, text.String(), 80)
	if !r.Settings.BestEffort || r.Settings.Durable || r.Check.Advice != "" || !strings.Contains(text.String(), ", best effort") {
		t.Errorf("got settings %+v:\n%s", r.Settings, text)
	}
}

func TestBestEffortRunUsesNewEvictingAndUnidentifiedNodes(t *testing.T) {
	t.Parallel()
	clients, urls := redisproc.StartRedis(t)
	for i, command := range [][]any{
		{"config", "set", "maxmemory-policy", "volatile-lru"}, {"acl", "setuser", "default", "-info"},
	} {
		if err := clients[i].Do(t.Context(), command...).Err(); err != nil {
			t.Fatal(err)
		}
	}
	if err := clients[0].ConfigSet(t.Context(), "maxmemory", "1gb").Err(); err != nil {
		t.Fatal(err)
	}
	// A quorum needs both nodes.
	s, text := testSession(t, urls[0]+","+urls[1], "-best-effort")
	r, err := s.run(t.Context())
	wantClean(t, r, err, text.String(), 80)
	if len(r.Quarantines) > 0 || strings.Contains(text.String(), "waiting") || !strings.Contains(text.String(), "no node is quarantined") {
		t.Errorf("want no quarantine:\n%s", text)
	}
	if keys := clients[0].Keys(t.Context(), "*").Val(); len(keys) > 0 {
		t.Errorf("keys left: %q", keys)
	}

	for flag, suggested := range map[string]bool{"-fair": true, "-fenced": false} {
		s, _ := testSession(t, urls[1], flag)
		_, err := s.run(t.Context())
		if err == nil || !strings.Contains(err.Error(), "-allow-unidentified") ||
			strings.Contains(err.Error(), "if a rare second holder does no harm, pass -best-effort") != suggested {
			t.Errorf("%s: got error %v", flag, err)
		}
	}
}

func TestBestEffortDrillFailsOnTwoHolders(t *testing.T) {
	t.Parallel()
	redisproc.Require(t)
	d, text := testDrill(t, "-best-effort", "-nodes", "spawn:1", "-keys", "1", "-d", "1h", "-ttl", "4m", "-hold", "2m",
		"-fault", "flush:all@200ms,flush:all@3s,flush:all@10s")
	r := runUntilOverlap(t, d)
	if r.Check.Overlaps == 0 || r.status(nil, true) != cli.ExitFailure || !strings.Contains(text.String(), "note: ") ||
		!strings.Contains(r.Check.Advice, "-best-effort") || strings.Contains(text.String(), "waiting for a quorum") {
		t.Errorf("want no wait, two holders and advice:\n%s", text)
	}
}

// The quarantine would outlast the test.
func TestBestEffortDrillLocksRightAfterRestart(t *testing.T) {
	t.Parallel()
	redisproc.Require(t)
	d, text := testDrill(t, "-best-effort", "-nodes", "spawn:1", "-c", "1", "-d", "1h", "-ttl", "4m", "-fault", "restart:all@100ms")
	r, err := d.run(stopAfter(t, &d, text, "new run_id"))
	wantCleanDrill(t, r, err, text.String())
	if len(r.Quarantines) > 0 || r.Settings.QuarantineS != 0 || !strings.Contains(r.Check.Advice, "this time") {
		t.Errorf("want advice and no quarantine:\n%s", text)
	}
}

func TestBestEffortAdviceBlamesOnlyLostKeys(t *testing.T) {
	for _, test := range []struct {
		nodes    string
		fault    reportAct
		overlaps int
		want     string
	}{
		{cli.KindSpawn, reportAct{Kind: "kill"}, 1, "expected cost"},
		{cli.KindCompose, reportAct{Kind: "flush"}, 1, "expected cost"},
		{cli.KindSpawn, reportAct{Kind: "wipe"}, 0, "no key had two holders this time"},
		{cli.KindRemote, reportAct{}, 1, "eviction or failover"},
		{cli.KindSpawn, reportAct{Kind: "stop"}, 1, "does not explain"},
		{cli.KindCompose, reportAct{Kind: "restart"}, 1, "does not explain"},
		{cli.KindSpawn, reportAct{Kind: "flush", Error: "timeout"}, 0, ""},
		{cli.KindSpawn, reportAct{Kind: "cut"}, 0, ""},
	} {
		r := report{Settings: reportSettings{Nodes: test.nodes}, Faults: []reportAct{test.fault}, Check: reportCheck{Overlaps: test.overlaps}}
		if got := r.bestEffortAdvice(); !strings.Contains(got, test.want) || test.want == "" && got != "" {
			t.Errorf("%+v: got %q", test, got)
		}
	}
}
