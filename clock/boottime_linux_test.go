package clock

import (
	"testing"
	"time"
)

func TestBootSampleIsReusedOnlyWhileAwake(t *testing.T) {
	const ms = time.Millisecond
	for _, c := range []struct {
		name       string
		mono, wall time.Duration
		want       bool
	}{
		{"awake", 9 * ms, 9 * ms, true},
		{"wall clock slewed", 9 * ms, 9*ms + 500*time.Microsecond, true},
		{"too old", bootAge, bootAge, false},
		{"before the sample", -1, -1, false},
		{"suspended", ms, time.Hour, false},
		{"suspended for a moment", ms, 3 * ms, false},
		{"wall clock stepped back", ms, -time.Hour, false},
	} {
		if got := canExtrapolate(c.mono, c.wall); got != c.want {
			t.Errorf("%s: %v, want %v", c.name, got, c.want)
		}
	}
}

func TestBootClockTracksMonotonicClock(t *testing.T) {
	var last Instant
	var beforeLast time.Time
	for range 100000 { // long enough to span several samples
		before := time.Now()
		now := System{}.Now()
		if now.boot == 0 {
			t.Fatal("no CLOCK_BOOTTIME")
		}
		// Now reads its clocks in turn, so a stall can separate Upper from Lower.
		if elapsed := time.Since(beforeLast); !last.IsZero() && now.Upper(last) > elapsed+time.Second {
			t.Fatalf("Upper = %v after at most %v; want them within 1s without a suspend", now.Upper(last), elapsed)
		}
		last, beforeLast = now, before
	}
}
