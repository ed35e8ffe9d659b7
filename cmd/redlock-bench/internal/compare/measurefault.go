package compare

import (
	"runtime"
	"time"

	"github.com/shirou/gopsutil/v4/process"

	"github.com/quorumlock/quorumlock/cmd/internal/cli"
	"github.com/quorumlock/quorumlock/cmd/redlock-bench/internal/load"
	"github.com/quorumlock/quorumlock/internal/harness/nodes"
)

// throughFault kills or suspends nodes while c is running and measures the effect, using [from,
// healthy) as the baseline. Suspended nodes are resumed after t.Faulty.
func (t task) throughFault(c *load.Pool, from, healthy time.Duration) (part, error) {
	before := summarizeInterval(c, from, healthy, nil)
	x := part{"healthy": before}
	goroutines := runtime.NumGoroutine()
	x["goroutines_before"], x["heap_before_mb"] = goroutines, heapBytes()/(1<<20)
	act := (*process.Process).Kill
	if t.Act == nodes.Stop {
		act = (*process.Process).Suspend
	}
	if err := t.forEachTarget(act); err != nil {
		return nil, err
	}
	began := c.Now()
	c.Sleep(t.Faulty)
	over, hanging := c.Now(), c.InFlight()
	x["goroutines_at_end_of_fault"], x["heap_at_end_of_fault_mb"] = runtime.NumGoroutine(), heapBytes()/(1<<20)
	x["goroutines_more"] = runtime.NumGoroutine() - goroutines
	var undone error
	if t.Act == nodes.Stop {
		undone = t.forEachTarget((*process.Process).Resume)
		c.Sleep(t.After)
		x["after"] = summarizeInterval(c, over, c.Now(), nil)
	}
	x["fault_began_s"], x["fault_ended_s"] = (began - from).Seconds(), (over - from).Seconds()
	during := summarizeInterval(c, began, over, hanging)
	x["faulty"] = during
	if before.Rate > 0 {
		x["faulty_over_healthy_rate"] = during.Rate / before.Rate
	}
	if before.Acquire != nil && during.Acquire != nil {
		x["faulty_over_healthy_acquire_p99"] = during.Acquire.P99 / max(before.Acquire.P99, 1)
	}
	addExtremes(c, x, hanging, began, over)
	const tenth = time.Second / 10
	var timeline []part
	for at := from; at+tenth <= c.Now(); at += tenth {
		s := summarizeInterval(c, at, at+tenth, nil)
		moment := part{"at_s": (at - from).Seconds(), "cycles_per_s": s.Rate, "failed": s.Failed}
		if s.Acquire != nil {
			moment["acquire_p99_us"] = s.Acquire.P99
		}
		timeline = append(timeline, moment)
	}
	x["timeline"] = timeline
	return x, undone
}

// forEachTarget calls do in parallel on the server processes to kill, suspend or resume: the first t.Nodes.
func (t task) forEachTarget(do func(*process.Process) error) error {
	return load.Parallel(min(t.Nodes, len(t.PIDs)), func(i int) error {
		p, err := process.NewProcess(int32(t.PIDs[i]))
		if err != nil {
			return err
		}
		return do(p)
	})
}

// An interval summarizes the cycles that ended in one period before, during or after a fault in the fault mode.
type interval struct {
	Seconds float64       `json:"seconds"`           // length of the interval
	Cycles  int64         `json:"cycles"`            // successful cycles that ended in the interval
	Rate    float64       `json:"cycles_per_s"`      // successful cycles per second
	Failed  int64         `json:"failed"`            // failed cycles
	Acquire *load.Latency `json:"acquire,omitempty"` // latency of the acquires
}

// summarizeInterval summarizes the cycles that ended in [from, to). The acquires in hanging, which
// are still in flight, count with their duration so far if they began in the interval.
func summarizeInterval(c *load.Pool, from, to time.Duration, hanging []load.Call) interval {
	x := load.Summarize(c.Between(from, to))
	for _, h := range hanging {
		if !h.Releasing && h.Began >= from {
			x.Acquire.Add(to - h.Began)
		}
	}
	took := (to - from).Seconds()
	return interval{Seconds: took, Cycles: x.OK, Rate: float64(x.OK) / took, Failed: x.Failed, Acquire: x.Acquire.Latency()}
}

// addExtremes records in x, the figures of a fault in the period [from, to), how long the slowest acquire and
// release blocked during the fault. That includes the calls in hanging, which were still in flight at its end. It
// also records, as "unfinished", how many of those had by then been in flight for at least a second.
func addExtremes(c *load.Pool, x part, hanging []load.Call, from, to time.Duration) {
	acquire, release, unfinished := time.Duration(0), time.Duration(0), 0
	for _, y := range c.Between(from, to) {
		if y.Acquired == 0 { // the acquire failed
			y.Acquired, y.Released = y.Ended, y.Ended
		}
		acquire, release = max(acquire, y.Acquired-max(y.Called, from)), max(release, y.Ended-max(y.Released, from))
	}
	for _, h := range hanging {
		if age := to - max(h.Began, from); h.Releasing {
			release = max(release, age)
		} else {
			acquire = max(acquire, age)
		}
		if to-h.Began >= time.Second {
			unfinished++
		}
	}
	x["longest_acquire_ms"], x["longest_release_ms"], x["longest_call_ms"] = cli.Millis(acquire), cli.Millis(release), cli.Millis(max(acquire, release))
	x["unfinished"] = unfinished
}
