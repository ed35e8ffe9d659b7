package compare

import (
	"context"
	"testing"
	"time"

	"github.com/quorumlock/quorumlock/cmd/redlock-bench/internal/peer"
	"github.com/quorumlock/quorumlock/internal/harness/bubble"
)

// A timedLocker grants a key after a fixed delay, even if it is held.
type timedLocker struct{ acquire, release time.Duration }

func (l timedLocker) Acquire(context.Context, string) (peer.Lease, error) {
	time.Sleep(l.acquire)
	return l, nil
}

func (l timedLocker) Release(context.Context) error {
	time.Sleep(l.release)
	return nil
}

func (timedLocker) Close(context.Context) error { return nil }

func TestWakeUpLagCountsFromTheCallOfRelease(t *testing.T) {
	const ms = time.Millisecond
	for _, test := range []struct {
		wait     time.Duration
		lagMS    float64
		overlaps int
	}{{1007 * ms, 7, 0}, {900 * ms, -100, 3}} {
		bubble.Test(t, func(t *testing.T) {
			in := task{scenario: scenario{Hold: time.Second, Length: 3 * time.Second}}
			f, err := in.measureWakeUp(t.Context(), []peer.Locker{timedLocker{ms, 3 * ms}, timedLocker{test.wait, ms}})
			got := f.metrics()
			if err != nil || got["lag_p50_ms"] != test.lagMS || f.Overlaps != test.overlaps || int(got["uncontended_cycle_ms"]+0.5) != 4 {
				t.Errorf("got %v and error %v, want a lag of %v ms, %d overlaps and a cycle of 4 ms", got, err, test.lagMS, test.overlaps)
			}
		})
	}
}
