package run

import (
	"cmp"
	"fmt"
	"io"
	"sync"
	"time"

	"github.com/quorumlock/quorumlock/cmd/redlock-bench/internal/journal"
	"github.com/quorumlock/quorumlock/cmd/redlock-bench/internal/load"
	"github.com/quorumlock/quorumlock/cmd/redlock-bench/internal/spool"
	"github.com/quorumlock/quorumlock/internal/harness/history"
)

// A recording holds the history of a session, mostly in temporary files.
type recording struct {
	holds  *journal.Journal // the leases of all phases
	store  *journal.Store   // the fenced store that holders write to; only in a drill with -fenced
	phases []*phase         // all phases started so far
	warn   func(error)      // reports the first failure to write a temporary file
}

// newRecording returns an empty recording that warns on text. The caller must close it.
func newRecording(text io.Writer) *recording {
	var once sync.Once
	warn := func(err error) {
		once.Do(func() { fmt.Fprintf(text, "\nwarning: keeping the history in memory: %v\n", err) })
	}
	return &recording{holds: journal.New(warn), store: journal.NewStore(), warn: warn}
}

// checkTempDir returns an error if the session is long and the temporary directory is unusable, so
// that the user is warned early. A short session may not need it, and otherwise soon finds out.
func (s settings) checkTempDir() error {
	if s.length < 30*time.Second && s.cycles < 100_000 {
		return nil
	}
	return spool.CheckDir()
}

// recordingError explains an error from a temporary file. It returns nil if err is nil.
func recordingError(err error) error {
	if err == nil {
		return nil
	}
	return fmt.Errorf("record the history: %w", err)
}

// addPhase returns a phase that collects the cycles of pool into rec.
func (rec *recording) addPhase(pool *load.Pool) *phase {
	p := &phase{Pool: pool, summary: load.NewSummary(), grants: journal.NewGrants(rec.warn), holds: rec.holds}
	rec.phases = append(rec.phases, p)
	return p
}

// judge checks the recorded holds and writes.
func (rec *recording) judge() (history.Verdict, error) {
	v, err := rec.holds.Judge()
	v.Appended, v.Misplaced = rec.store.Judge()
	return v, recordingError(err)
}

// close deletes the temporary files.
func (rec *recording) close() {
	rec.holds.Close()
	for _, p := range rec.phases {
		p.grants.Close()
	}
}

// A phase is a workload and the results collected from it so far.
type phase struct {
	*load.Pool
	summary load.Summary     // counts and latencies of the collected cycles
	grants  journal.Grants   // when each lease was acquired
	holds   *journal.Journal // the recording's journal, shared by all phases
	last    load.Cycle       // the cycle whose lease expires last, to tell whether a leak would still be visible
}

// collect moves the cycles that ended before the given time from the pool to the results,
// and calls observe for each.
func (p *phase) collect(before time.Duration, observe func(load.Cycle)) {
	p.Drain(before, func(worker int, c load.Cycle) {
		observe(c)
		p.summary.Add(c)
		if c.Until > p.last.Until {
			p.last = c
		}
		if c.Acquired != 0 {
			p.grants.Add(c.Acquired)
			p.holds.Add(p.HoldOf(worker, c))
		}
	})
}

// err returns an error if the results are incomplete because a temporary file failed.
func (p *phase) err() error {
	return recordingError(cmp.Or(p.holds.Err(), p.grants.Err()))
}
