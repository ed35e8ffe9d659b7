package clock

import (
	"fmt"
	"math"
	"sync"
	"time"
)

// Skewed is a [Clock] with controllable errors, for tests and simulations. It
// can run fast or slow, step its wall clock and simulate a suspend. By default
// it is driven by package time, so it follows the fake clock inside a
// [testing/synctest] bubble. It is safe for concurrent use.
type Skewed struct {
	now func() time.Time // underlying time source

	mu        sync.Mutex // guards the fields below
	rate      float64
	rateSince time.Time     // source time at which rate took effect
	elapsed   time.Duration // monotonic reading when rate took effect
	wall      time.Duration // total wall clock offset from steps and suspends
	suspended time.Duration // total time suspended
}

// epoch is the initial monotonic and wall clock reading of a Skewed clock.
var epoch = time.Date(2000, 1, 1, 0, 0, 0, 0, time.UTC)

// NewSkewed returns a clock that runs at rate times real time: 1 is accurate,
// and 1.01 is 1% fast. It panics if rate is not positive.
func NewSkewed(rate float64) *Skewed {
	return NewSkewedOn(time.Now, rate)
}

// NewSkewedOn is like [NewSkewed], but uses now as its time source, for
// simulations that keep their own time. The times returned by now must never
// decrease. Timers still use package time.
func NewSkewedOn(now func() time.Time, rate float64) *Skewed {
	c := &Skewed{now: now, rateSince: now()}
	c.setRate(rate)
	return c
}

// SetRate changes the speed of the clock. Running timers are not affected.
// SetRate panics if rate is not positive.
func (c *Skewed) SetRate(rate float64) {
	c.mu.Lock()
	defer c.mu.Unlock()
	now := c.now()
	c.elapsed += c.scale(now.Sub(c.rateSince))
	c.rateSince = now
	c.setRate(rate)
}

func (c *Skewed) setRate(rate float64) {
	if !(rate > 0) {
		panic(fmt.Sprintf("clock: rate %v is not positive", rate))
	}
	c.rate = rate
}

// Step moves the wall clock by d, which may be negative. No other clock moves.
func (c *Skewed) Step(d time.Duration) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.wall += d
}

// Suspend simulates a system suspend of duration d. It immediately advances the
// wall and boot clocks by d, but not the monotonic clock.
func (c *Skewed) Suspend(d time.Duration) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.wall += d
	c.suspended += d
}

// Now implements [Clock].
func (c *Skewed) Now() Instant {
	c.mu.Lock()
	defer c.mu.Unlock()
	elapsed := c.elapsed + c.scale(c.now().Sub(c.rateSince))
	return Instant{at: epoch.Add(elapsed), boot: elapsed + c.suspended, slip: c.wall}
}

// NewTimer implements [Clock]. The duration d is measured at the clock's
// current rate.
func (c *Skewed) NewTimer(d time.Duration) Timer {
	return skewedTimer{time.NewTimer(c.real(d)), c}
}

// scale converts a real duration to a duration on this clock. c.mu must be
// held.
func (c *Skewed) scale(real time.Duration) time.Duration {
	if c.rate == 1 {
		return real
	}
	return time.Duration(float64(real) * c.rate)
}

// real converts a duration on this clock to a real duration.
func (c *Skewed) real(d time.Duration) time.Duration {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.rate == 1 {
		return d
	}
	// Round up. If a timer fired early, the caller would reset it for the
	// remainder, and would loop forever if that remainder rounded to zero.
	return time.Duration(math.Ceil(float64(d) / c.rate))
}

type skewedTimer struct {
	t     *time.Timer
	clock *Skewed
}

func (t skewedTimer) C() <-chan time.Time   { return t.t.C }
func (t skewedTimer) Reset(d time.Duration) { t.t.Reset(t.clock.real(d)) }
func (t skewedTimer) Stop()                 { t.t.Stop() }
