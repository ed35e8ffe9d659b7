package linearizability

import (
	"errors"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/quorumlock/quorumlock/fence"
	"github.com/quorumlock/quorumlock/internal/harness/history"
)

// A hold is a client's record of one lease. A zero time means that the event
// did not occur.
type hold struct {
	client, lease int
	called, got   time.Duration
	until         time.Duration
	fence         fence.Token
	extended      time.Duration // end of validity after an extension
	lost          time.Duration
	release       time.Duration
	freed         time.Duration // release returned
	key           string
}

func (h hold) events() []history.Event {
	e := history.Event{Client: h.client, Lease: h.lease, Key: h.key}
	at := func(at time.Duration, op history.Op, o history.Outcome) history.Event {
		e := e
		e.At, e.Op, e.Outcome = at, op, o
		return e
	}
	got := at(h.got, history.OpAcquire, history.OK)
	got.Until, got.Fence = h.until, h.fence
	events := []history.Event{at(h.called, history.OpAcquire, ""), got}
	if h.extended != 0 {
		extended := at(h.got, history.OpExtend, history.OK)
		extended.Until = h.extended
		events = append(events, extended)
	}
	if h.lost != 0 {
		events = append(events, at(h.lost, history.OpLost, ""))
	}
	if h.release != 0 {
		events = append(events, at(h.release, history.OpRelease, ""))
	}
	if h.freed != 0 {
		events = append(events, at(h.freed, history.OpRelease, history.OK))
	}
	return events
}

// failed returns the events of an acquire that failed or has an unknown
// outcome.
func failed(client, lease int, called, got time.Duration, o history.Outcome) []history.Event {
	return []history.Event{
		{Client: client, Lease: lease, Key: "k", At: called, Op: history.OpAcquire},
		{Client: client, Lease: lease, Key: "k", At: got, Op: history.OpAcquire, Outcome: o},
	}
}

func record(holds ...hold) (events []history.Event) {
	for _, h := range holds {
		if h.key == "" {
			h.key = "k"
		}
		if h.lease == 0 {
			h.lease = 1
		}
		events = append(events, h.events()...)
	}
	return events
}

// exactly returns the verdict of package history on events.
func exactly(t *testing.T, events []history.Event, timingBroken bool) history.Verdict {
	t.Helper()
	run, err := history.Recorded(events)
	if err != nil {
		t.Fatal(err)
	}
	run.TimingBroken = timingBroken
	return run.Judge()
}

// both runs both checkers, fails the test if they disagree, and reports whether
// the history is valid.
func both(t *testing.T, events []history.Event, timingBroken bool) bool {
	t.Helper()
	v := exactly(t, events, timingBroken)
	ask := Leases
	if timingBroken {
		ask = Fences
	}
	err := ask(events, filepath.Join(t.TempDir(), "picture.html"))
	if err != nil && !errors.Is(err, ErrIllegal) {
		t.Fatal(err)
	}
	if v.Clean() != (err == nil) {
		t.Errorf("history reports %q, porcupine reports %v; events:\n%+v", v.Faults(), err, events)
	}
	return err == nil
}

func TestCheckersRejectInvalidHistories(t *testing.T) {
	for _, test := range []struct {
		name         string
		timingBroken bool
		events       []history.Event
	}{
		{"overlap", false, record(
			hold{client: 1, called: 1, got: 2, until: 99, release: 9, freed: 10},
			hold{client: 2, called: 3, got: 4, until: 99, release: 5, freed: 6})},
		{"overlap of 1ns", false, record(
			hold{client: 1, called: 1, got: 2, until: 99, release: 5, freed: 10},
			hold{client: 2, called: 3, got: 4, until: 99, release: 8, freed: 9})},
		{"same start", false, record(
			hold{client: 1, called: 1, got: 3, until: 99, release: 5, freed: 10},
			hold{client: 2, called: 1, got: 3, until: 99, release: 6, freed: 9})},
		{"overlap with a crashed client's lease", false, record(
			hold{client: 1, called: 1, got: 2, until: 9},
			hold{client: 2, called: 3, got: 8, until: 99, release: 10, freed: 11})},
		{"overlap with an extended lease", false, record(
			hold{client: 1, called: 1, got: 2, until: 9, extended: 20},
			hold{client: 2, called: 3, got: 15, until: 99, release: 16, freed: 17})},
		{"loss reported too late", false, record(
			hold{client: 1, called: 1, got: 2, until: 99, lost: 9},
			hold{client: 2, called: 3, got: 8, until: 99, release: 16, freed: 17})},
		{"the same client twice", false, record(
			hold{client: 1, called: 1, got: 2, until: 99, release: 9, freed: 10},
			hold{client: 1, lease: 2, called: 3, got: 4, until: 99, release: 5, freed: 6})},
		{"neither ever ends", false, record(
			hold{client: 1, called: 1, got: 2, until: 99},
			hold{client: 2, called: 3, got: 4, until: 99})},
		{"on the second of two keys", false, record(
			hold{client: 1, called: 1, got: 2, until: 99, release: 9, freed: 10, key: "a"},
			hold{client: 2, called: 1, got: 2, until: 99, release: 9, freed: 10, key: "b"},
			hold{client: 3, called: 1, got: 5, until: 99, release: 7, freed: 8, key: "b"})},
		{"overlap and an acquire with unknown outcome", false, append(failed(3, 1, 1, 2, history.Unknown), record(
			hold{client: 1, called: 1, got: 2, until: 99, release: 9, freed: 10},
			hold{client: 2, called: 3, got: 4, until: 99, release: 5, freed: 6})...)},
		{"token decreases for a waiter", false, record(
			hold{client: 1, called: 1, got: 2, until: 99, release: 3, freed: 10, fence: 6},
			hold{client: 2, called: 1, got: 4, until: 99, release: 5, freed: 6, fence: 5})},
		{"token decreases across an unfenced lease", false, record(
			hold{client: 1, called: 1, got: 2, until: 99, release: 3, freed: 10, fence: 6},
			hold{client: 2, called: 1, got: 4, until: 99, release: 5, freed: 6},
			hold{client: 3, called: 1, got: 7, until: 99, release: 8, freed: 9, fence: 5})},
		{"duplicate token", true, record(
			hold{client: 1, called: 1, got: 4, until: 99, fence: 5},
			hold{client: 2, called: 1, got: 4, until: 99, fence: 5})},
		{"nonadjacent duplicate token", true, record(
			hold{client: 1, called: 1, got: 4, until: 99, fence: 5},
			hold{client: 2, called: 1, got: 4, until: 99, fence: 6},
			hold{client: 3, called: 5, got: 6, until: 99, fence: 5})},
		{"token decreases for a later call", true, record(
			hold{client: 1, called: 1, got: 2, until: 99, fence: 6},
			hold{client: 2, called: 3, got: 4, until: 99, fence: 5})},
		{"token decreases after the lease ended", true, record(
			hold{client: 1, called: 1, got: 2, until: 99, release: 3, freed: 4, fence: 6},
			hold{client: 2, called: 5, got: 6, until: 99, fence: 5})},
		{"token of an expired lease decreases", true, record(
			hold{client: 1, called: 1, got: 2, until: 99, fence: 6},
			hold{client: 2, called: 5, got: 9, until: 8, fence: 5})},
	} {
		t.Run(test.name, func(t *testing.T) {
			if both(t, test.events, test.timingBroken) {
				t.Error("invalid history was accepted")
			}
		})
	}
}

func TestCheckersAcceptValidHistories(t *testing.T) {
	for _, test := range []struct {
		name         string
		timingBroken bool
		events       []history.Event
	}{
		{"empty", false, nil},
		{"one after the other", false, record(
			hold{client: 1, called: 1, got: 2, until: 99, release: 3, freed: 4, fence: 5},
			hold{client: 2, called: 5, got: 6, until: 99, release: 7, freed: 8, fence: 6})},
		{"acquired during a release", false, record(
			hold{client: 1, called: 1, got: 2, until: 99, release: 3, freed: 10, fence: 5},
			hold{client: 2, called: 2, got: 4, until: 99, release: 7, freed: 8, fence: 6})},
		{"acquired after a release with unknown outcome", false, record(
			hold{client: 1, called: 1, got: 2, until: 99, release: 3, fence: 5},
			hold{client: 2, called: 2, got: 4, until: 99, release: 7, freed: 8, fence: 6})},
		{"acquired at the instant of expiry", false, record(
			hold{client: 1, called: 1, got: 2, until: 9},
			hold{client: 2, called: 2, got: 9, until: 99, release: 10, freed: 11})},
		{"released long after expiry", false, record(
			hold{client: 1, called: 1, got: 2, until: 9, release: 50, freed: 51},
			hold{client: 2, called: 2, got: 20, until: 99, release: 22, freed: 23})},
		{"lost lease", false, record(
			hold{client: 1, called: 1, got: 2, until: 99, lost: 5, release: 50, freed: 51},
			hold{client: 2, called: 2, got: 20, until: 99, release: 22, freed: 23})},
		{"failed and unknown acquires", false, append(append(failed(3, 1, 1, 2, history.Unknown), failed(4, 1, 1, 2, history.Fail)...), record(
			hold{client: 1, called: 1, got: 2, until: 99, release: 3, freed: 10},
			hold{client: 2, called: 3, got: 4, until: 99, release: 5, freed: 6})...)},
		{"expired before acquire returned", false, record(
			hold{client: 1, called: 1, got: 20, until: 9, fence: 5},
			hold{client: 2, called: 2, got: 10, until: 99, release: 30, freed: 31, fence: 6})},
		{"different keys", false, record(
			hold{client: 1, called: 1, got: 2, until: 99, key: "a", fence: 5},
			hold{client: 2, called: 1, got: 2, until: 99, key: "b", fence: 5})},
		{"tokens not in return order, timing broken", true, record(
			hold{client: 1, called: 1, got: 4, until: 99, fence: 6},
			hold{client: 2, called: 1, got: 5, until: 99, fence: 5})},
		{"no tokens, timing broken", true, record(
			hold{client: 1, called: 1, got: 4, until: 99},
			hold{client: 2, called: 5, got: 6, until: 99})},
	} {
		t.Run(test.name, func(t *testing.T) {
			if !both(t, test.events, test.timingBroken) {
				t.Error("valid history was rejected")
			}
		})
	}
}

// The package comment explains these differences.
func TestCheckersDifferOnZeroLengthLeases(t *testing.T) {
	for name, events := range map[string][]history.Event{
		"zero-length lease at the start of another": record(
			hold{client: 1, called: 1, got: 5, until: 99, release: 5, freed: 6},
			hold{client: 2, called: 1, got: 5, until: 99, release: 9, freed: 10}),
		"expired during acquire, with a larger token than the next lease": record(
			hold{client: 1, called: 1, got: 5, until: 4, fence: 6},
			hold{client: 2, called: 1, got: 8, until: 99, release: 9, freed: 10, fence: 5}),
	} {
		if v := exactly(t, events, false); v.Clean() {
			t.Errorf("%s: package history found no violation", name)
		}
		if err := Leases(events, filepath.Join(t.TempDir(), "picture.html")); err != nil {
			t.Errorf("%s: %v", name, err)
		}
	}
}

func TestVisualizationShowsViolation(t *testing.T) {
	picture := filepath.Join(t.TempDir(), "picture.html")
	events := append(record(
		hold{client: 1, called: 1, got: 2, until: 99, release: 9, freed: 10, key: "fine"},
		hold{client: 1, lease: 2, called: 1, got: 2, until: 99, release: 9, freed: 10, fence: 4},
		hold{client: 2, called: 3, got: 4, until: 9, fence: 5},
	), failed(7, 1, 3, 4, history.Unknown)...)
	err := Leases(events, picture)
	if err == nil || !strings.Contains(err.Error(), `leases of "k": history is not linearizable: see `+picture) {
		t.Fatalf("error %v", err)
	}
	page, err := os.ReadFile(picture)
	if err != nil {
		t.Fatal(err)
	}
	for _, want := range []string{
		"client 1, lease 2: acquire → 4", "client 1, lease 2: release", "client 2, lease 1: expired", "client 7, lease 1: acquire, unknown",
	} {
		if !strings.Contains(string(page), want) {
			t.Errorf("visualization does not contain %q", want)
		}
	}
	if strings.Contains(string(page), "client 1, lease 1") {
		t.Error("visualization includes a key without violations")
	}
}

func TestVisualizationWriteErrorIsReturned(t *testing.T) {
	err := Fences(record(
		hold{client: 1, called: 1, got: 2, until: 99, fence: 5},
		hold{client: 2, called: 3, got: 4, until: 99, fence: 5},
	), filepath.Join(t.TempDir(), "no", "such", "picture.html"))
	if !errors.Is(err, ErrIllegal) || !errors.Is(err, os.ErrNotExist) {
		t.Errorf("error %v", err)
	}
}
