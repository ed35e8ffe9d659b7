package jobcall

import (
	"fmt"
	"testing"
	"time"

	"github.com/quorumlock/quorumlock/clock"
)

func TestRetriesLastForHoldOrTenMinutes(t *testing.T) {
	for hold, window := range map[time.Duration]time.Duration{time.Second: time.Second, time.Hour: 10 * time.Minute} {
		var now time.Time
		var r Retries
		c := clock.NewSkewedOn(func() time.Time { return now }, 1)
		for i := range 100 {
			key := fmt.Sprint(i)
			first := r.Begin(key, c.Now())
			now = now.Add(1)
			r.Fail(key, first, hold, c.Now())
			r.Fail(key, New(c.Now()), hold, c.Now())
			r.Fail("never retried "+key, first, hold, c.Now())
			now = now.Add(window - 1)
			if r.Begin(key, c.Now()) != first {
				t.Fatalf("hold %v: a retry began a new call", hold)
			}
			now = now.Add(1)
			if r.Begin(key, c.Now()) == first {
				t.Fatalf("hold %v: a new tick counted as a retry", hold)
			}
		}
		if len(r.failures) > 4 {
			t.Errorf("%d old failures are kept", len(r.failures))
		}
	}
}

func TestJoinAllOutlastsAnyPause(t *testing.T) {
	var now time.Time
	var r Retries
	c := clock.NewSkewedOn(func() time.Time { return now }, 1)
	r.JoinAll(c.Now())
	first := r.Begin("job", c.Now())
	r.Fail("job", first, time.Second, c.Now())
	now = now.Add(time.Hour)
	if r.Begin("job", c.Now()) != first {
		t.Error("a call after a pause counts as a new tick")
	}
}
