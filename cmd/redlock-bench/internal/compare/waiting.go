package compare

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/shirou/gopsutil/v4/process"

	"github.com/quorumlock/quorumlock/cmd/internal/cli"
	"github.com/quorumlock/quorumlock/cmd/redlock-bench/internal/load"
	"github.com/quorumlock/quorumlock/cmd/redlock-bench/internal/peer"
)

const (
	// waitingHold is how long each lease is held in the waiting mode.
	waitingHold = 5 * time.Millisecond
	// firstRoundLimit limits awaitFirstRound, because a library may starve a worker.
	firstRoundLimit = 2 * time.Second
	// hangSettleTime lets the calls that were in flight when nodes were suspended
	// time out before the measurement begins.
	hangSettleTime = time.Second
)

// waiting returns the scenarios in which clients take turns with one key. Those with one client are
// the reference for the others' utilization, the share of the time in which the key is held.
func (s compareSettings) waiting() (all []scenario) {
	const rtt = 2 * time.Millisecond
	for _, w := range []struct {
		lockers, each, stopped int
		rtt                    time.Duration
		quick                  bool // runs even with -quick
	}{
		{lockers: 1, each: 1, quick: true},
		{lockers: 2, each: 1, quick: true},
		{lockers: 8, each: 1, quick: true},
		{lockers: 32, each: 1, quick: true},
		{lockers: 8, each: 1, stopped: 2, quick: true},
		{lockers: 4, each: 8},
		{lockers: 1, each: 1, rtt: rtt},
		{lockers: 8, each: 1, rtt: rtt},
		{lockers: 4, each: 8, rtt: rtt},
	} {
		needsSpawn := w.stopped > 0 || w.rtt > 0
		if s.quick && !w.quick || needsSpawn && s.nodes.Kind != cli.KindSpawn || s.nodes.Count <= 2*w.stopped {
			continue
		}
		sc := scenario{
			Name: waitingName(w.lockers, w.lockers*w.each, w.stopped, w.rtt), Title: cli.Plural(w.lockers, "client"),
			Lockers: w.lockers, Workers: w.lockers * w.each, Hold: waitingHold, Stopped: w.stopped, rtt: w.rtt,
		}
		if w.each > 1 {
			sc.Title += fmt.Sprintf(" × %d", w.each)
		}
		if w.rtt > 0 {
			sc.Title += fmt.Sprintf(", +%v", w.rtt)
		}
		if w.stopped > 0 {
			sc.Title += fmt.Sprintf(", %d nodes hang", w.stopped)
			sc.subjects = s.selectLibraries(modeWaiting, func(l peer.Library) bool { return !l.Single })
		}
		all = append(all, sc)
	}
	return all
}

// waitingName returns the name of a scenario of the waiting mode, in which stopped is the number of suspended nodes.
func waitingName(lockers, workers, stopped int, rtt time.Duration) string {
	name := fmt.Sprintf("waiting lockers=%d c=%d", lockers, workers)
	if stopped > 0 {
		name += fmt.Sprintf(" stopped=%d", stopped)
	}
	if rtt > 0 {
		name += fmt.Sprintf(" rtt=%v", rtt)
	}
	return name
}

// awaitFirstRound waits until every worker has finished a cycle, or for firstRoundLimit. That keeps
// the first calls out of the measurement: they start together, so they have no order of arrival.
func awaitFirstRound(ctx context.Context, c *load.Pool) {
	for end := c.Now() + firstRoundLimit; c.Now() < end && ctx.Err() == nil; c.Sleep(20 * time.Millisecond) {
		served := make(map[int]bool)
		for worker := range c.Between(0, load.Forever) {
			served[worker] = true
		}
		if len(served) == c.Workers {
			return
		}
	}
}

// suspendNodes suspends the first t.Stopped nodes and returns a meter for the others.
// The caller must call resume, even if there is an error.
func (t task) suspendNodes(ctx context.Context, m meter) (running meter, resume func() error, err error) {
	t.Nodes = t.Stopped
	resume = func() error { return t.forEachTarget((*process.Process).Resume) }
	if err := t.forEachTarget((*process.Process).Suspend); err != nil {
		return m, resume, err
	}
	ctx, cancel := context.WithTimeout(ctx, hangSettleTime)
	defer cancel()
	time.Sleep(hangSettleTime / 2) // signals are delivered asynchronously
	err = load.Parallel(t.Stopped, func(i int) error {
		if m.servers[i].Ping(ctx).Err() == nil {
			return fmt.Errorf("node %d still replies after it was suspended", i+1)
		}
		return nil
	})
	return meter{servers: m.servers[t.Stopped:], pids: m.pids}, resume, err
}

// utilization returns the share of [from, to) in which a worker held the key: from the
// return of Acquire to the call of Release. c must have stopped.
func utilization(c *load.Pool, from, to time.Duration) float64 {
	var held time.Duration
	for _, x := range c.Between(from, load.Forever) {
		if x.Acquired != 0 {
			held += max(0, min(x.Released, to)-max(x.Acquired, from))
		}
	}
	return float64(held) / float64(to-from)
}

// maxOvertaken returns the largest number of times that one acquire was overtaken in
// [from, to), that is, the key was granted to an acquire that began later. It includes
// acquires that failed, and those in blocked, which never returned. c must have stopped.
func maxOvertaken(c *load.Pool, blocked []load.Call, from, to time.Duration) (most int) {
	type wait struct{ began, ended time.Duration }
	var waits, grants []wait
	for _, x := range c.Between(from, load.Forever) {
		w := wait{x.Called, cmp.Or(x.Acquired, x.Ended)}
		waits = append(waits, w)
		if x.Acquired != 0 && w.ended >= from && w.ended < to {
			grants = append(grants, w)
		}
	}
	for _, call := range blocked {
		if !call.Releasing {
			waits = append(waits, wait{call.Began, to})
		}
	}
	slices.SortFunc(grants, func(a, b wait) int { return cmp.Compare(a.ended, b.ended) })
	for _, w := range waits {
		i, _ := slices.BinarySearchFunc(grants, w.began, func(g wait, at time.Duration) int { return cmp.Compare(g.ended, at) })
		n := 0
		for ; i < len(grants) && grants[i].ended < w.ended; i++ {
			if grants[i].began > w.began {
				n++
			}
		}
		most = max(most, n)
	}
	return most
}
