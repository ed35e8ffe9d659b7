package run

import (
	"context"
	"fmt"
	"math"
	"testing"
	"time"

	"github.com/redis/go-redis/v9/logging"

	"github.com/quorumlock/quorumlock/cmd/redlock-bench/internal/load"
	"github.com/quorumlock/quorumlock/cmd/redlock-bench/internal/peer"
	"github.com/quorumlock/quorumlock/cmd/redlock-bench/internal/peer/peertest"
	"github.com/quorumlock/quorumlock/internal/harness/bubble"
)

func TestMain(m *testing.M) {
	logging.Disable()
	m.Run()
}

// With -rate, a one-second stall adds latency to every cycle scheduled during
// it.
func TestFixedRateLatencyIncludesStall(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		began := time.Now()
		l := settings{workers: 2, ttl: 10 * time.Second, rate: 100}.phases()[0]
		l.Lockers = []peer.Locker{stalled{began.Add(time.Second), began.Add(2 * time.Second)}}
		c := l.Start(t.Context(), began)
		c.Sleep(4 * time.Second)
		c.Stop(time.Second)
		r := summarizePool(t, c, 0, 4*time.Second)
		if r.Due != 400 || r.OK < 400 || r.OK > 401 { // one more cycle may start at exactly 4s
			t.Errorf("completed %d of %d scheduled cycles, want 400", r.OK, r.Due)
		}
		if a := r.Took["acquire"]; a.Max < 0.97e6 || a.P99 < 0.9e6 || a.P50 > 10 {
			t.Errorf("acquire: %+v", a)
		}
	})
}

func TestPhaseReportsLongestGapAndFailedCalls(t *testing.T) {
	const s = time.Second
	log := load.WorkerLog{Cycles: []load.Cycle{
		{Due: 11 * s, Called: 11 * s, Acquired: 11 * s, Released: 11 * s, Ended: 11 * s},
		{Result: load.NoQuorum, Due: 11 * s, Called: 11 * s, Ended: 13 * s},
		{Result: load.NoQuorum, Due: 13 * s, Called: 13 * s, Acquired: 14 * s, Released: 15 * s, Ended: 16 * s},
		{Result: load.Interrupted, Due: 16 * s, Called: 16 * s, Ended: 20 * s},
	}}
	c := load.Replay(load.Config{}, log)
	// Time before the phase is not a gap, but time after its last grant is.
	p := summarizePool(t, c, 10*s, 20*s)
	if p.LongestGapS != 6 || *p.LongestGapFromS != 14 {
		t.Errorf("longest gap is %v s from %v s, want 6 s from 14 s", p.LongestGapS, *p.LongestGapFromS)
	}
	for step, want := range map[string]float64{"acquire": 2e6, "release": 1e6} {
		if got := p.FailedTook[step]; got == nil || math.Abs(got.Max/want-1) > 0.01 {
			t.Errorf("failed %s: latency %+v, want a maximum of %v µs", step, got, want)
		}
	}
	c = load.Replay(load.Config{Renew: true}, log)
	if p := summarizePool(t, c, 10*s, 20*s); p.LongestGapFromS != nil {
		t.Errorf("renewed leases have a gap of %v s, want none", p.LongestGapS)
	}
}

// stalled is a locker whose Acquire blocks during the given interval.
type stalled struct{ from, until time.Time }

func (s stalled) Acquire(context.Context, string) (peer.Lease, error) {
	if now := time.Now(); now.After(s.from) && now.Before(s.until) {
		time.Sleep(s.until.Sub(now))
	}
	return s, nil
}

func (stalled) Release(context.Context) error { return nil }

func (stalled) Close(context.Context) error { return nil }

func TestWorkersDoNotShareTheirOwnKeys(t *testing.T) {
	s := settings{workers: 100, keys: 3}
	p := s.phases()
	seen := make(map[string]bool)
	for w := range s.workers {
		for _, k := range p[0].Keys(w) {
			if seen[k] {
				t.Errorf("%s is assigned to two workers", k)
			}
			seen[k] = true
		}
	}
	if a, b := p[1].Keys(0), p[1].Keys(99); len(a) != 3 || a[0] != b[0] {
		t.Errorf("contended keys %v and %v", a, b)
	}
}

func TestSeedDeterminesKeySequence(t *testing.T) {
	keys := func(seed uint64) (drawn []string) {
		l := settings{workers: 1, cycles: 50, keys: 9, seed: seed, ttl: time.Second}.phases()[1]
		l.Lockers = []peer.Locker{&peertest.FakeLocker{}}
		c := l.Start(t.Context(), time.Now().Add(-time.Second))
		<-c.Done()
		for _, h := range c.History().Holds {
			drawn = append(drawn, h.Key)
		}
		return drawn
	}
	one, again, two := fmt.Sprint(keys(1)), fmt.Sprint(keys(1)), fmt.Sprint(keys(2))
	if one != again || one == two {
		t.Errorf("seed 1: %s\nagain:  %s\nseed 2: %s", one, again, two)
	}
}
