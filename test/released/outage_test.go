package released

import (
	"bufio"
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/quorumlock/quorumlock/internal/harness/redisproc"
	"github.com/quorumlock/quorumlock/test/released/past"
)

// outageFiles maps each optional file of the outage command to the format of the first
// release that has its calls.
var outageFiles = map[string]int{"try.go": 2, "once.go": 3, "ensure.go": 4}

// An outageReport is the output of the outage command, which documents its fields.
type outageReport struct {
	Stalled bool
	Results map[string]struct {
		Error   string
		Matches []string
	}
}

// An outageFault makes a server unavailable. It returns once that has taken effect.
type outageFault func(*redisproc.Server) error

// Programs choose their alerts and fallbacks with errors.Is. An error may come to match
// more sentinels, but must keep all that it matched in any release.
func TestOutageErrorsMatchReleasedSentinels(t *testing.T) {
	if testing.Short() {
		t.Skip("slow")
	}
	redisproc.Require(t)
	const current = "current"
	programs := map[string]string{current: build(t, "outage", "GOWORK=off")}
	for _, release := range past.Releases {
		programs[release.Name()] = buildOutage(t, release)
	}
	for name, fault := range map[string]outageFault{"hang": (*redisproc.Server).Stop, "refused": (*redisproc.Server).Kill} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			reports := collectOutageReports(t, programs, fault)
			t.Run(current, func(t *testing.T) { checkCallsFailed(t, reports[current]) })
			forEachRelease(t, func(t *testing.T, release past.Release) {
				checkCallsFailed(t, reports[release.Name()])
				checkSentinelsKept(t, reports[release.Name()], reports[current])
			})
		})
	}
}

// buildOutage builds the outage command against release, with the calls that it has.
func buildOutage(t *testing.T, release past.Release) string {
	t.Helper()
	dir := filepath.Join(past.Require(t, release), "outage")
	if err := os.CopyFS(dir, os.DirFS("outage")); err != nil {
		t.Fatal(err)
	}
	for file, format := range outageFiles {
		if release.Format >= format {
			continue
		}
		if err := os.Remove(filepath.Join(dir, file)); err != nil {
			t.Fatal(err)
		}
	}
	return build(t, dir, "GOWORK=off")
}

// collectOutageReports returns the report of each program. The programs run concurrently,
// because each waits for the quarantine of a new server.
func collectOutageReports(t *testing.T, programs map[string]string, fault outageFault) map[string]outageReport {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), 8*time.Minute)
	defer cancel()
	var mu sync.Mutex // guards reports
	reports := map[string]outageReport{}
	var all sync.WaitGroup
	for name, program := range programs {
		all.Go(func() {
			report, err := runOutage(ctx, program, fault)
			// Only the machine's speed causes a repeat, never the calls' results.
			for err == nil && report.Stalled {
				t.Logf("%s: discarding a run in which the process stalled", name)
				report, err = runOutage(ctx, program, fault)
			}
			if err != nil {
				t.Errorf("%s: %v", name, err)
			}
			mu.Lock()
			defer mu.Unlock()
			reports[name] = report
		})
	}
	all.Wait()
	if t.Failed() {
		t.FailNow()
	}
	return reports
}

// runOutage runs program on a new server, and applies fault once the program is ready.
func runOutage(ctx context.Context, program string, fault outageFault) (report outageReport, err error) {
	server, err := redisproc.Start(ctx, redisproc.Options{})
	if err != nil {
		return report, err
	}
	defer server.Close()
	var stderr bytes.Buffer
	cmd := exec.CommandContext(ctx, program, "redis://"+server.Addr())
	cmd.Stderr = &stderr
	stdin, err := cmd.StdinPipe()
	if err != nil {
		return report, err
	}
	stdout, err := cmd.StdoutPipe()
	if err != nil {
		return report, err
	}
	if err := cmd.Start(); err != nil {
		return report, err
	}
	output := bufio.NewReader(stdout)
	_, err = output.ReadString('\n')
	if err == nil {
		err = fault(server)
	}
	stdin.Close()
	if err == nil {
		err = json.NewDecoder(output).Decode(&report)
	}
	if err := errors.Join(err, cmd.Wait()); err != nil {
		return report, fmt.Errorf("%w\n%s", err, &stderr)
	}
	return report, nil
}

// checkCallsFailed logs the results in report, and checks that the fault reached every call.
func checkCallsFailed(t *testing.T, report outageReport) {
	t.Helper()
	if len(report.Results) == 0 {
		t.Error("the program made no calls")
	}
	for _, call := range slices.Sorted(maps.Keys(report.Results)) {
		result := report.Results[call]
		slices.Sort(result.Matches)
		t.Logf("%s matches %v: %s", call, result.Matches, result.Error)
		if len(result.Matches) == 0 {
			t.Errorf("%s returned %q, want an error that matches a sentinel", call, result.Error)
		}
	}
}

// checkSentinelsKept checks that each call matches in current all that it matches in released.
func checkSentinelsKept(t *testing.T, released, current outageReport) {
	t.Helper()
	for _, call := range slices.Sorted(maps.Keys(released.Results)) {
		got := current.Results[call]
		for _, sentinel := range released.Results[call].Matches {
			if !slices.Contains(got.Matches, sentinel) {
				t.Errorf("%s no longer matches %s: %s", call, sentinel, got.Error)
			}
		}
	}
}
