package compare

import (
	"testing"
	"time"

	"github.com/quorumlock/quorumlock/cmd/redlock-bench/internal/load"
)

// Calls that block for the entire fault must appear in its results.
func TestFaultResultsIncludeInFlightCalls(t *testing.T) {
	const ms = time.Millisecond
	c := load.Replay(load.Config{}, load.WorkerLog{Cycles: []load.Cycle{
		{Called: 900 * ms, Acquired: 1010 * ms, Released: 1010 * ms, Ended: 1030 * ms}, // began before the fault
		{Result: load.Other, Called: 1100 * ms, Ended: 1150 * ms},
		{Called: 2990 * ms, Acquired: 4000 * ms, Released: 4000 * ms, Ended: 4001 * ms}, // ended after the fault
	}})
	hanging := []load.Call{{Releasing: true, Began: 2300 * ms}, {Began: 0}, {Began: 1500 * ms}}
	x := part{}
	addExtremes(c, x, hanging, 1000*ms, 3000*ms)
	if x["longest_acquire_ms"] != 2000.0 || x["longest_release_ms"] != 700.0 || x["longest_call_ms"] != 2000.0 || x["unfinished"] != 2 {
		t.Errorf("%v", x)
	}
	s := summarizeInterval(c, 1000*ms, 3000*ms, hanging)
	if s.Cycles != 1 || s.Failed != 1 || s.Rate != 0.5 || s.Acquire == nil || s.Acquire.Max < 1.48e6 || s.Acquire.Max > 1.52e6 {
		t.Errorf("%+v, %+v", s, s.Acquire)
	}
}
