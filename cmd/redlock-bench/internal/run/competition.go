package run

import (
	"context"
	"errors"
	"slices"
	"time"

	"github.com/quorumlock/quorumlock/cmd/redlock-bench/internal/cluster"
	"github.com/quorumlock/quorumlock/cmd/redlock-bench/internal/load"
	"github.com/quorumlock/quorumlock/internal/harness/history"
)

// Settings of the competition between separate lockers that ends a run. A locker queues its own
// goroutines, so the phases, which share one, would pass even if the nodes granted every request.
const (
	competitionTime    = time.Second          // includes connecting
	competitionLockers = 3                    // the largest number of lockers
	competitionWorkers = 12                   // the largest number of workers, for all lockers together
	competitionHold    = 5 * time.Millisecond // the usual time for which a key is held
)

// reportCompetition holds the result of a competition. No other count includes its leases.
type reportCompetition struct {
	Clients     int `json:"clients"`      // lockers that contended for a key; 0 if exclusion was not tested
	Holds       int `json:"holds"`        // number of leases granted
	Overlaps    int `json:"overlaps"`     // times that a key had two holders at once
	FenceFaults int `json:"fence_faults"` // duplicate or decreasing fencing tokens
	Left        int `json:"left"`         // locks that a majority still had after Close

	NotCleaned []string `json:"not_cleaned,omitempty"` // errors from deleting the keys
}

// competition returns the workload of the competition, for nodes that reply within roundTrip.
func (s settings) competition(roundTrip time.Duration) load.Config {
	l := load.Config{
		Workers: min(max(s.workers, 2), competitionWorkers), Seed: s.seed + 2, FirstID: s.workers,
		Try: true, Hold: competitionHold, Backoff: time.Millisecond,
	}
	keys := max(1, l.Workers/competitionLockers)

	// If attempts are rare or slow, lockers contend only if a hold lasts until the next attempt.
	if s.rate > 0 {
		l.Rate = max(s.rate, 2)
		l.Hold = max(l.Hold, 2*time.Second/time.Duration(l.Rate))
	}
	if l.Hold > competitionHold {
		keys = 1
	}
	l.Hold = max(l.Hold, 2*roundTrip)
	l.Hold = min(l.Hold, s.ttl/2)

	names := load.NumberedKeys("clients:", keys)
	l.Keys = func(int) []string { return names }
	return l
}

// compete runs the competition on new lockers, deletes its keys, and adds the result to r. found is the
// latest inspection of the nodes. Failed acquires do not fail the check, because new lockers may be
// unable to connect, or find the nodes in quarantine. The error is from opening or closing them.
func (s session) compete(ctx context.Context, on testbed, found []cluster.NodeState, r *report) error {
	var roundTrip time.Duration
	if release := r.Phases[len(r.Phases)-1].Took["release"]; release != nil {
		roundTrip = time.Duration(release.P50) * time.Microsecond
	}
	if roundTrip > s.competeFor/4 || ctx.Err() != nil {
		return nil // no locker would connect and acquire in time
	}
	l := s.competition(roundTrip)
	for range min(l.Workers, competitionLockers) {
		locker, err := s.open(on.URLs, s.lockerConfig(on.Cluster, on.prefix))
		if err != nil {
			return errors.Join(err, load.CloseAll(ctx, l.Lockers))
		}
		l.Lockers = append(l.Lockers, locker)
	}
	pool := l.Start(ctx, time.Now())
	pool.Sleep(s.competeFor)
	pool.Stop(load.StopTimeout)
	err := load.CloseAll(ctx, l.Lockers)
	held, failures := on.DeleteLocks(context.WithoutCancel(ctx), found, on.prefix, l.Keys(0))

	v := pool.History().Judge()
	r.Competition = &reportCompetition{
		Clients: countCompetingLockers(pool), Holds: v.Holds, Overlaps: len(v.Overlaps), FenceFaults: len(v.Misordered),
	}
	r.Check.Faults = append(r.Check.Faults, v.Faults()...)
	for _, err := range failures {
		r.Competition.NotCleaned = append(r.Competition.NotCleaned, err.Error())
	}
	if err != nil {
		return err // after a failed Close, leftover keys do not prove a leak
	}
	// Close need not wait for a minority, so only a lock that is left on a majority is a leak.
	r.Competition.Left = len(held)
	for _, key := range held {
		r.Check.addViolation("key %q was left on a majority of the nodes by competing clients", key)
	}
	return nil
}

// countCompetingLockers returns the number of lockers that contended for a key: one's acquire
// returned while another held that key. Only then can a wrong grant appear in the history.
func countCompetingLockers(pool *load.Pool) int {
	lockerOf := func(h history.Hold) int { return (h.Holder - pool.FirstID) % len(pool.Lockers) }
	holds := pool.History().Holds
	met := map[int]bool{}
	for worker, c := range pool.Between(0, load.Forever) {
		attempt := pool.HoldOf(worker, c)
		answered := c.Acquired // zero after a failure
		if c.Result == load.Held {
			answered = c.Ended
		}
		i := slices.IndexFunc(holds, func(h history.Hold) bool {
			held := h.Acquired <= answered && answered < min(h.Released, h.Until)
			return held && h.Key == attempt.Key && lockerOf(h) != lockerOf(attempt)
		})
		if i >= 0 {
			met[lockerOf(attempt)] = true
			met[lockerOf(holds[i])] = true
		}
		if len(met) == len(pool.Lockers) {
			break
		}
	}
	return len(met)
}
