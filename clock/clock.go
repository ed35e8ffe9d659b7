// Package clock measures elapsed time and bounds the error of that measurement.
//
// Leases depend on elapsed time, which no single system clock measures
// reliably. Go's monotonic clock stops while the machine is suspended. The boot
// clock keeps running. Operators and time daemons can step the wall clock. All
// three may stop while a host pauses a virtual machine.
//
// An [Instant] therefore records all three clocks and provides two bounds on
// elapsed time. Use [Instant.Upper] when an underestimate is unsafe, for
// example to compute a lease's remaining validity or to decide whether it has
// expired. Use [Instant.Lower] when an overestimate is unsafe, for example to
// decide whether a key must have expired on an unreachable node.
package clock

import "time"

// A Clock provides the current time and timers. Implementations must be safe
// for concurrent use.
type Clock interface {
	// Now returns the current instant.
	Now() Instant
	// NewTimer returns a timer that fires once after d. The timer may fire
	// late, particularly if the machine is suspended. Use it only to wake up,
	// and then call Now to find out how much time has passed.
	NewTimer(d time.Duration) Timer
}

// A Timer is a single-shot timer created by a [Clock]. As with [time.Timer],
// its channel delivers no stale value after Stop or Reset returns.
type Timer interface {
	// C returns the channel that receives a value when the timer fires.
	C() <-chan time.Time
	// Reset changes the timer to fire after duration d.
	Reset(d time.Duration)
	// Stop prevents the timer from firing.
	Stop()
}

// An Instant is a reading of a machine's monotonic, boot and wall clocks.
// Instants from different machines or different Clocks cannot be compared. The
// zero value represents an unset time.
type Instant struct {
	at   time.Time     // wall clock and Go's monotonic reading
	boot time.Duration // boot clock, which includes suspended time; 0 if unavailable
	slip time.Duration // wall clock offset applied by a Skewed clock
}

// Upper returns an upper bound on the time elapsed between since and t: the
// longest interval measured by the monotonic, boot and wall clocks. Stepping
// the wall clock forward increases the result. Stepping it back cannot reduce
// the result below the intervals measured by the other two clocks.
func (t Instant) Upper(since Instant) time.Duration {
	wall := t.at.Round(0).Sub(since.at.Round(0)) + t.slip - since.slip
	return max(t.Lower(since), t.boot-since.boot, wall)
}

// Lower returns a lower bound on the time elapsed between since and t. It uses
// only the monotonic clock, so neither a wall clock step nor a suspend
// increases the result.
func (t Instant) Lower(since Instant) time.Duration {
	return t.at.Sub(since.at)
}

// Steady returns the time elapsed between since and t by the monotonic and boot
// clocks. It includes a suspend, where the system reports one, and ignores wall
// clock steps. Use it to detect steps of another machine's clock.
func (t Instant) Steady(since Instant) time.Duration {
	return max(t.Lower(since), t.boot-since.boot)
}

// Wall returns the wall clock time of t. Use it for display or to send to other
// processes, never to measure elapsed time.
func (t Instant) Wall() time.Time {
	return t.at.Round(0).Add(t.slip)
}

// IsZero reports whether t is the zero Instant.
func (t Instant) IsZero() bool {
	return t.at.IsZero()
}

// System is a [Clock] that reads the operating system's clocks. The zero value
// is ready to use.
//
// On Linux it also reads CLOCK_BOOTTIME, so a suspend counts as elapsed time
// even if the wall clock is later stepped back, provided that the step occurs
// more than 10 ms after resuming. On other systems, only the wall clock reveals
// a suspend. A pause that the kernel cannot observe, such as a host pausing a
// virtual machine, may go undetected.
//
// Use [Skewed] instead inside a [testing/synctest] bubble, which fakes the wall
// and monotonic clocks but not the boot clock.
type System struct{}

// Now implements [Clock].
func (System) Now() Instant {
	now := time.Now()
	return Instant{at: now, boot: boottime(now)}
}

// NewTimer implements [Clock].
func (System) NewTimer(d time.Duration) Timer {
	return stdTimer{time.NewTimer(d)}
}

type stdTimer struct{ t *time.Timer }

func (t stdTimer) C() <-chan time.Time   { return t.t.C }
func (t stdTimer) Reset(d time.Duration) { t.t.Reset(d) }
func (t stdTimer) Stop()                 { t.t.Stop() }
