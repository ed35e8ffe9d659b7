package load

import (
	"context"
	"errors"
	"iter"
	"time"

	"github.com/HdrHistogram/hdrhistogram-go"

	"github.com/quorumlock/quorumlock/fence"
	"github.com/quorumlock/quorumlock/internal/harness/history"
	"github.com/quorumlock/quorumlock/redlock"
)

// Cycle records one acquire and its outcome, as seen by the worker. The time of an
// event that did not occur is zero. Cycle has no pointers, so that the garbage
// collector does not scan millions of them during a measurement.
type Cycle struct {
	key    int32       // index into the worker's keys
	Result Result      // how the cycle ended
	Fence  fence.Token // fencing token, or zero if there is none

	Due      time.Duration // when the cycle was to start: as scheduled by Config.Rate, or else at once
	Called   time.Duration // when acquire was called
	Acquired time.Duration // when acquire succeeded
	Until    time.Duration // end of the lease's validity, if known
	Lost     time.Duration // when the worker noticed that the lease was lost
	Released time.Duration // when Release was called
	Ended    time.Duration // when the cycle's last call returned
}

// Result says how a cycle ended: in success, by interruption, or with which kind of failure.
type Result uint8

// Results of a cycle. Held and all later values are failures.
const (
	OK          Result = iota // acquire, hold and release all succeeded
	Interrupted               // the workload ended during the cycle
	Held                      // another client held the lock
	NoQuorum                  // too few nodes were available
	TooSlow                   // acquiring used up the lease's validity
	Lost                      // the lease was lost before it was released
	TimedOut                  // a call timed out or was canceled
	Closed                    // the locker was closed
	Other                     // any other error
	numResults
)

// FailureNames are the names of the failures in text and JSON, indexed by Result minus Held.
var FailureNames = [numResults - Held]string{"held", "no_quorum", "too_slow", "lost", "timeout", "closed", "other"}

// Reasons for a cycle to end early.
var (
	errStopped     = errors.New("workload stopped")
	errWaitTimeout = errors.New("timed out waiting for the lock")
	errLost        = errors.New("lease lost while held")
)

// classify maps err to a Result. It checks context errors last, because a failed attempt wraps
// per-node errors and a node timeout must not count as a caller timeout.
func classify(err error) Result {
	if err == nil {
		return OK
	}
	for _, c := range []struct {
		cause error
		is    Result
	}{
		{errLost, Lost},
		{errStopped, Interrupted},
		{errWaitTimeout, TimedOut},
		{redlock.ErrClosed, Closed},
		{redlock.ErrLost, Lost},
		{redlock.ErrHeld, Held},
		{redlock.ErrTooSlow, TooSlow},
		{redlock.ErrNoQuorum, NoQuorum},
		{context.DeadlineExceeded, TimedOut},
		{context.Canceled, TimedOut},
	} {
		if errors.Is(err, c.cause) {
			return c.is
		}
	}
	return Other
}

// Between yields the cycles that ended in [from, to), each with the index of its
// worker. Each worker's cycles are yielded newest first.
func (c *Pool) Between(from, to time.Duration) iter.Seq2[int, Cycle] {
	return func(yield func(int, Cycle) bool) {
		for _, w := range c.workers {
			w.mu.Lock()
			own := w.cycles // append-only, so safe to read after unlocking
			w.mu.Unlock()
			for i := len(own) - 1; i >= 0 && own[i].Ended >= from; i-- {
				if own[i].Ended < to && !yield(w.index, own[i]) {
					return
				}
			}
		}
	}
}

// Forever is a time after the end of every cycle.
const Forever = time.Duration(1<<63 - 1)

// Drain removes the cycles that ended before the given time, and calls use for each with
// the index of its worker. Between and History no longer report them.
func (c *Pool) Drain(before time.Duration, use func(worker int, x Cycle)) {
	for _, w := range c.workers {
		for _, x := range w.takeCycles(before) {
			use(w.index, x)
		}
	}
}

// takeCycles removes and returns the cycles that ended before the given time.
func (w *worker) takeCycles(before time.Duration) []Cycle {
	w.mu.Lock()
	defer w.mu.Unlock()
	all := w.cycles
	n := len(all)
	for n > 0 && all[n-1].Ended >= before {
		n--
	}
	// Allocate for a similar number of cycles, so that the worker need not grow the slice again.
	w.cycles = make([]Cycle, 0, len(all)+len(all)/8)
	w.cycles = append(w.cycles, all[n:]...)
	return all[:n]
}

// HoldOf returns the lease that the worker with the given index acquired in cycle x.
func (c *Pool) HoldOf(worker int, x Cycle) history.Hold {
	w := c.workers[worker]
	return history.Hold{
		Key: w.names[x.key], Holder: w.id, Fence: x.Fence,
		Called: x.Called, Acquired: x.Acquired, Until: x.Until, Released: x.Released, Lost: x.Lost,
	}
}

// History returns the recorded leases for the history checker.
func (c *Pool) History() (run history.Run) {
	for i, x := range c.Between(0, Forever) {
		if x.Acquired != 0 {
			run.Holds = append(run.Holds, c.HoldOf(i, x))
		}
	}
	return run
}

// Count returns the number of cycles that ended with result r.
func (c *Pool) Count(r Result) (n int64) {
	for _, w := range c.workers {
		w.mu.Lock()
		n += w.counts[r]
		w.mu.Unlock()
	}
	return n
}

// FirstErrors returns the first error of each kind of failure, keyed by its name.
func (c *Pool) FirstErrors() map[string]string {
	errs := make(map[string]string)
	for _, w := range c.workers {
		w.mu.Lock()
		for i, name := range FailureNames {
			if err := w.firstError[Held+Result(i)]; err != nil && errs[name] == "" {
				errs[name] = err.Error()
			}
		}
		w.mu.Unlock()
	}
	return errs
}

// Range of the latency histograms. They keep two significant digits (about 1%),
// which is finer than the variation between runs.
const (
	histogramMin = time.Microsecond
	histogramMax = 10 * time.Minute
)

// Durations is a histogram of durations.
type Durations struct{ *hdrhistogram.Histogram }

// NewDurations returns an empty histogram.
func NewDurations() Durations {
	return Durations{hdrhistogram.New(int64(histogramMin), int64(histogramMax), 2)}
}

// Add records d, clamped to the range of the histogram.
func (t Durations) Add(d time.Duration) { t.RecordValue(int64(min(max(d, 0), histogramMax))) } // never out of range

// Latency holds percentiles in microseconds, accurate to about 1%.
type Latency struct {
	P50  float64 `json:"p50_us"`   // median, in microseconds
	P99  float64 `json:"p99_us"`   // 99th percentile, in microseconds
	P999 float64 `json:"p99_9_us"` // 99.9th percentile, in microseconds
	Max  float64 `json:"max_us"`   // maximum, in microseconds
}

// Latency returns the percentiles, or nil if the histogram is empty.
func (t Durations) Latency() *Latency {
	if t.TotalCount() == 0 {
		return nil
	}
	at := func(p float64) float64 { return micros(time.Duration(t.ValueAtPercentile(p))) }
	return &Latency{P50: at(50), P99: at(99), P999: at(99.9), Max: micros(time.Duration(t.Max()))}
}

// micros returns d in microseconds.
func micros(d time.Duration) float64 { return float64(d) / float64(time.Microsecond) }

// A Summary counts a set of cycles by result, and keeps histograms of their durations.
type Summary struct {
	OK, Interrupted, Failed int64            // numbers of cycles that succeeded, were stopped early, and failed
	Failures                map[string]int64 // failed cycles by kind; has an entry for each of FailureNames
	// Durations of successful cycles. Acquire and Cycle count from the scheduled start.
	Acquire, Hold, Release, Cycle Durations
	// Durations of the last call of failed cycles. FailedAcquire counts from the scheduled start.
	FailedAcquire, FailedRelease Durations
}

// NewSummary returns a summary of no cycles.
func NewSummary() Summary {
	t := Summary{Failures: make(map[string]int64), Acquire: NewDurations(), Hold: NewDurations(), Release: NewDurations(), Cycle: NewDurations()}
	t.FailedAcquire, t.FailedRelease = NewDurations(), NewDurations()
	for _, name := range FailureNames {
		t.Failures[name] = 0
	}
	return t
}

// Summarize returns a summary of cycles.
func Summarize(cycles iter.Seq2[int, Cycle]) Summary {
	t := NewSummary()
	for _, c := range cycles {
		t.Add(c)
	}
	return t
}

// Add counts c by its result and, unless it was interrupted, collects its durations.
func (t *Summary) Add(c Cycle) {
	switch c.Result {
	case OK:
		t.OK++
		t.Acquire.Add(c.Acquired - c.Due)
		t.Hold.Add(c.Released - c.Acquired)
		t.Release.Add(c.Ended - c.Released)
		t.Cycle.Add(c.Ended - c.Due)
	case Interrupted:
		t.Interrupted++
	default:
		t.Failed++
		t.Failures[FailureNames[c.Result-Held]]++
		if c.Acquired == 0 {
			t.FailedAcquire.Add(c.Ended - c.Due)
		} else {
			t.FailedRelease.Add(c.Ended - c.Released)
		}
	}
}

// WorkerLog holds made-up results of one worker, from which Replay builds a Pool for testing reports.
type WorkerLog struct {
	Key         string            // the lock key of all the worker's cycles
	Cycles      []Cycle           // the worker's finished cycles, oldest first
	FirstErrors [numResults]error // the first error of each kind, indexed by Result
}

// Replay returns a Pool with fixed results, for testing code that reports them. The
// pool does not run and supports only Between, Drain, HoldOf, History and FirstErrors.
func Replay(cfg Config, logs ...WorkerLog) *Pool {
	c := &Pool{Config: cfg}
	c.Workers = len(logs)
	for i, log := range logs {
		c.workers = append(c.workers, &worker{
			id: cfg.FirstID + i, index: i, names: []string{log.Key}, cycles: log.Cycles, firstError: log.FirstErrors,
		})
	}
	return c
}
