package run

import (
	"context"
	"io"
	"path/filepath"
	"runtime"
	"strings"
	"testing"
	"time"

	"github.com/quorumlock/quorumlock/cmd/redlock-bench/internal/load"
	"github.com/quorumlock/quorumlock/cmd/redlock-bench/internal/peer"
	"github.com/quorumlock/quorumlock/internal/harness/bubble"
)

func liveHeap() int64 {
	runtime.GC()
	var stats runtime.MemStats
	runtime.ReadMemStats(&stats)
	return int64(stats.HeapAlloc)
}

// peakHeap runs cycles on one key in virtual time. It returns the larger of the live heap
// at the end of the load and during the check.
func peakHeap(t *testing.T, cycles int) (peak int64) {
	bubble.Test(t, func(t *testing.T) {
		rec := newRecording(io.Discard)
		defer rec.close()
		l := load.Config{Workers: 1, Cycles: cycles, Rate: 5000, Keys: load.SingleKey, Lockers: []peer.Locker{stalled{}}}
		tl := timeline{out: io.Discard, epoch: time.Now().Add(-time.Second), feed: new(quarantineFeed)}
		p := rec.addPhase(l.Start(t.Context(), tl.epoch))
		tl.phases = []*phase{p}
		end := tl.follow(t.Context(), 0, nil, func() { peak = liveHeap() })
		if _, err := summarizePhase(p, 0, end); err != nil {
			t.Fatal(err)
		}
		for part := range rec.holds.Parts() {
			peak = max(peak, liveHeap())
			runtime.KeepAlive(part)
			break
		}
		if v, err := rec.judge(); err != nil || v.Holds != cycles {
			t.Errorf("checked %d of %d holds, error %v", v.Holds, cycles, err)
		}
	})
	return peak
}

func TestMemoryDoesNotGrowWithCycles(t *testing.T) {
	const few, many = 30_000, 300_000
	before := peakHeap(t, few)
	growth := peakHeap(t, many) - before
	if perCycle := growth / (many - few); perCycle >= 4 {
		t.Errorf("the heap grew by %d bytes per cycle", perCycle)
	}
}

func TestRunNeedsNoTempDir(t *testing.T) {
	missing := filepath.Join(t.TempDir(), "missing")
	t.Setenv("TMPDIR", missing)
	t.Setenv("TMP", missing)
	s, text := testSession(t, "embedded:1")
	r, err := s.run(t.Context())
	wantClean(t, r, err, text.String(), 80)

	s, text = testSession(t, "embedded:1", "-n", "1000000")
	s.load = func(context.Context, testbed, *recording, *report) error { return nil }
	if _, err := s.run(t.Context()); err != nil || !strings.Contains(text.String(), missing) {
		t.Errorf("got error %v, want a long run to warn before its load:\n%s", err, text)
	}
}
