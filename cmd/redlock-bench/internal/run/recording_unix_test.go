//go:build unix

package run

import (
	"context"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/quorumlock/quorumlock/internal/harness/history"
)

// limitFileSize imitates a full disk: until the test ends, no file can exceed 4 MiB.
func limitFileSize(t *testing.T) {
	var old syscall.Rlimit
	if err := syscall.Getrlimit(syscall.RLIMIT_FSIZE, &old); err != nil {
		t.Fatal(err)
	}
	if err := syscall.Setrlimit(syscall.RLIMIT_FSIZE, &syscall.Rlimit{Cur: 4 << 20, Max: old.Max}); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { syscall.Setrlimit(syscall.RLIMIT_FSIZE, &old) })
}

func TestRunSurvivesFullDisk(t *testing.T) {
	const holds = 80_000 // only the first chunk fits
	limitFileSize(t)
	s, text := testSession(t, "embedded:1")
	s.load = func(_ context.Context, _ testbed, rec *recording, _ *report) error {
		for i := range time.Duration(holds) {
			at := (i + 1) * time.Second
			rec.holds.Add(history.Hold{Key: "k", Called: at, Acquired: at, Released: at + 1, Until: at + 2})
		}
		return nil
	}
	r, err := s.run(t.Context())
	warnings := strings.Count(text.String(), "warning: keeping the history in memory")
	if err != nil || !r.Check.Clean || r.Check.Holds != holds || warnings != 1 {
		t.Errorf("got error %v, want %d clean holds and one warning:\n%s", err, holds, text)
	}
}
