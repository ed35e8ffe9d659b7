package markers

import (
	"context"
	"fmt"
	"sync"
	"testing"
	"time"

	"github.com/quorumlock/quorumlock/internal/harness/redisproc"
	"github.com/quorumlock/quorumlock/redlock"
	"github.com/quorumlock/quorumlock/redlock/node"
)

// delay is well above the 100 ms by which a node's clock may jump.
const delay = 300 * time.Millisecond

// busyScript keeps a server busy for ARGV[1] microseconds.
const busyScript = `
local function now() local t = redis.call('TIME') return t[1] * 1000000 + t[2] end
local start = now()
for i = 1, 10000000 do
  if now() - start > tonumber(ARGV[1]) then break end
end`

func TestDelayNeverQuarantines(t *testing.T) {
	slow(t)
	parallel(t)
	type setting struct {
		*testing.T
		s    *server
		link *redisproc.Proxy
		c    *client
	}
	// stall stops the server until a call has timed out.
	stall := func(x setting, meanwhile func()) {
		check(x.T, x.s.Stop())
		meanwhile()
		ctx, cancel := context.WithTimeout(x.Context(), 4*delay)
		defer cancel()
		if _, err := x.c.TryAcquire(ctx, "stalled"); err == nil {
			x.Error("a stopped server granted a lock")
		}
		<-ctx.Done()
		check(x.T, x.s.Cont())
	}
	// cycleSlowly alternates fast and slow readings of the marker, and then reconnects.
	cycleSlowly := func(x setting, slowDown func(time.Duration)) {
		for range 2 {
			slowDown(delay)
			x.c.acquire(fmt.Sprint("slow ", x.link.Tally()))
			x.link.Heal()
			x.c.cycle(lockKey)
		}
		x.link.Reset()
		slowDown(delay / 2)
		x.c.acquire("reconnected")
		x.link.Heal()
		if tally := x.link.Tally(); tally.Late+tally.Lagged == 0 || tally.Cut == 0 {
			x.Errorf("the proxy had no effect: %+v", tally)
		}
	}
	for name, disturb := range map[string]func(setting){
		"stopped server":           func(x setting) { stall(x, func() {}) },
		"stopped during handshake": func(x setting) { stall(x, x.link.Reset) },
		"late requests":            func(x setting) { cycleSlowly(x, x.link.Late) },
		"late replies":             func(x setting) { cycleSlowly(x, x.link.Lag) },
		"heavy load and busy server": func(x setting) {
			var workers sync.WaitGroup
			for i := range 64 {
				workers.Go(func() {
					for range 50 {
						if err := x.c.Do(x.Context(), fmt.Sprint(i), func(context.Context, *redlock.Lease) error { return nil }); err != nil {
							x.Error(err)
							return
						}
					}
				})
			}
			x.s.Do("eval", busyScript, 0, delay.Microseconds())
			workers.Wait()
		},
	} {
		for _, distance := range []time.Duration{0, 2 * time.Millisecond} { // batches overlap on a distant node
			t.Run(fmt.Sprint(name, "/", distance), func(t *testing.T) {
				t.Parallel()
				s := startServer(t, redisproc.Options{})
				provision(t, long, s)
				link := redisproc.ProxyForTest(t, s.Addr())
				link.Away(distance)
				c := newClient(t, []redlock.Node{nodeAt(link.Addr())}, long)
				c.cycle(lockKey)
				disturb(setting{t, s, link, c})
				c.cycle(lockKey)
				c.wantUndisturbed()
			})
		}
	}
}

// A client can tell a step of 150 ms from a delay only if the readings before and
// after it take less than 50 ms, so a slower run that misses the step is skipped.
// Beside the parallel tests, most runs would be.
func TestSmallClockStepQuarantines(t *testing.T) {
	const step = 150 * time.Millisecond
	for name, reconnect := range map[string]bool{"same connection": false, "across connections": true} {
		t.Run(name, func(t *testing.T) {
			s := startServer(t, redisproc.Options{SkewedClock: true})
			provision(t, long, s)
			c := newClient(t, nodesOf(s), long)
			c.waitConnected(s)
			start := time.Now()
			c.acquire("before")
			s.stepClock(step)
			if reconnect {
				s.Do("client", "kill", "type", "normal")
			}
			_, err := c.TryAcquire(t.Context(), "after")
			switch took := time.Since(start); {
			case err == nil && took < 40*time.Millisecond:
				t.Fatalf("the step was missed, although both acquires took only %v", took)
			case err == nil:
				t.Skipf("inconclusive: the acquires took %v", took)
			}
			c.wantQuarantined("after", node.CauseClockJump)
		})
	}
}

func TestHarmlessClockStepIsIgnored(t *testing.T) {
	parallel(t)
	for _, step := range []time.Duration{50 * time.Millisecond, -time.Minute} {
		t.Run(step.String(), func(t *testing.T) {
			t.Parallel()
			s := startServer(t, redisproc.Options{SkewedClock: true})
			provision(t, long, s)
			c := newClient(t, nodesOf(s), long)
			c.cycle(lockKey)
			s.stepClock(step)
			c.cycle(lockKey)
			c.cycle(lockKey)
			c.wantUndisturbed()
		})
	}
}

// Otherwise one client with a bad clock could stop all the others.
func TestClockJumpIsNotWrittenToMarker(t *testing.T) {
	parallel(t)
	s := startServer(t, redisproc.Options{SkewedClock: true})
	provision(t, long, s)
	before, c := s.marker(), newClient(t, nodesOf(s), long)
	c.cycle(lockKey)
	s.stepClock(10 * time.Minute)
	c.wantQuarantined(lockKey, node.CauseClockJump)
	if got := s.marker(); got != before {
		t.Errorf("the marker changed from %v to %v", before, got)
	}
}
