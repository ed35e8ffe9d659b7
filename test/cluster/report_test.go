package cluster

import (
	"encoding/json"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/quorumlock/quorumlock/internal/harness/history"
	"github.com/quorumlock/quorumlock/test/cluster/client"
)

// A report summarizes one run of a scenario.
type report struct {
	Scenario, Backend, Server string
	Seed                      uint64 `json:",omitempty"`
	Clients                   int
	Took                      time.Duration
	Faults                    []string // descriptions of the faults that occurred

	Acquisitions int
	Lost         int // leases that expired or were lost before release
	Steps        int // steps of client wall clocks
	Down         int // node connections that were lost or could not be established
	Appended     int
	Refused      int // appends rejected for a stale fencing token

	// LongestWithout is the longest interval with no acquisition. LongestWait
	// is the longest time that a client waited for a free key.
	LongestWithout, LongestWait time.Duration

	// Back is the time from the recovery of a majority to the first
	// acquisition.
	Back time.Duration `json:",omitempty"`

	Overlaps int      // overlapping leases; allowed only if the scenario breaks the lock's assumptions
	Wrong    []string // violations; empty if the run passed
}

func (r *report) setStats(run history.Run, began, took time.Duration, sums []client.Summary) {
	r.Took = took
	r.Acquisitions, r.Appended = len(run.Holds), len(run.Log)
	for _, h := range run.Holds {
		if h.Lost != 0 {
			r.Lost++
		}
	}
	for _, a := range run.Appends {
		if a.Outcome == history.Fail {
			r.Refused++
		}
	}
	for _, s := range sums {
		r.Down += s.Down
		r.Steps += s.Steps
	}
	from, to := history.LongestGap(run.Holds, began, began+took)
	r.LongestWithout = to - from
	for _, waited := range history.Waits(slices.Clone(run.Holds)) {
		r.LongestWait = max(r.LongestWait, waited)
	}
}

func (r *report) verdict(v history.Verdict) {
	r.Overlaps = len(v.Overlaps)
	r.Wrong = v.Faults()
	if r.Acquisitions == 0 || len(r.Faults) == 0 {
		r.Wrong = append(r.Wrong, "inconclusive run: no acquisitions or no faults")
	}
}

func (r *report) String() string {
	verdict := "clean"
	if len(r.Wrong) > 0 {
		verdict = fmt.Sprintf("%d violations", len(r.Wrong))
	}
	back := ""
	if r.Back != 0 {
		back = fmt.Sprintf("; first grant %v after a majority recovered", ms(r.Back))
	}
	return fmt.Sprintf("%s on %s (%s): %d clients, %d acquisitions in %v, %d lost; %d appended, %d rejected as stale; "+
		"faults: %s; longest interval without a grant %v, longest wait for a free key %v%s; %s",
		r.Scenario, r.Backend, r.Server, r.Clients, r.Acquisitions, ms(r.Took), r.Lost, r.Appended, r.Refused,
		strings.Join(r.Faults, ", "), ms(r.LongestWithout), ms(r.LongestWait), back, verdict)
}

func ms(d time.Duration) time.Duration { return d.Round(time.Millisecond) }

// save logs the report and writes it to report.json in the test's artifact
// directory.
func (r *report) save(t *testing.T) {
	t.Helper()
	t.Log(r)
	text, err := json.MarshalIndent(r, "", "\t")
	if err == nil {
		err = os.WriteFile(filepath.Join(t.ArtifactDir(), "report.json"), append(text, '\n'), 0o644)
	}
	if err != nil {
		t.Fatal(err)
	}
}
