package compare

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/quorumlock/quorumlock/cmd/internal/cli"
	"github.com/quorumlock/quorumlock/cmd/redlock-bench/internal/cluster"
	"github.com/quorumlock/quorumlock/cmd/redlock-bench/internal/load"
	"github.com/quorumlock/quorumlock/cmd/redlock-bench/internal/peer"
)

// referenceCycles is the number of uncontended cycles that the wakeup mode times.
const referenceCycles = 200

// referenceLimit limits the time for the referenceCycles, each of which may wait for a hung node.
const referenceLimit = 10 * time.Second

// wakeUp returns the scenario in which one client waits for another. The hold is long enough for a
// client that polls to reach its longest interval between polls.
func (s compareSettings) wakeUp() []scenario {
	hold := time.Second
	if s.quick {
		hold = 300 * time.Millisecond
	}
	return []scenario{{
		Name: modeWakeUp, Title: fmt.Sprintf("one waiter, %v hold", hold), Workers: 2, Lockers: 2, Hold: hold, Length: max(3*s.length, 3*hold),
	}}
}

// measureWakeUp measures the delay from one locker's release to the other's grant, as many times as fit into
// t.Length. It first times uncontended cycles, as a reference for that delay.
func (t task) measureWakeUp(ctx context.Context, lockers []peer.Locker) (f figures, err error) {
	if err := load.WarmUp(ctx, lockers, cluster.ConnectTimeout); err != nil {
		return f, err
	}
	c := load.Config{Lockers: lockers, Workers: 1, Cycles: referenceCycles, Keys: load.DistinctKeys}.Start(ctx, time.Now())
	select {
	case <-c.Done():
	case <-time.After(referenceLimit):
	}
	c.Stop(stopTimeout)
	cycle := load.Summarize(c.Between(0, load.Forever)).Cycle.Latency()
	if cycle == nil {
		return f, errors.Join(fmt.Errorf("no uncontended cycle succeeded: %v", c.FirstErrors()), ctx.Err())
	}
	began := time.Now()
	var lags []float64
	for range t.Length / t.Hold {
		lag, err := wakeUpLag(ctx, lockers[0], lockers[1], t.Hold)
		if err != nil {
			return f, err
		}
		if lag < 0 {
			f.Overlaps++
		}
		lags = append(lags, cli.Millis(lag))
	}
	f.Seconds, f.Cycles = time.Since(began).Seconds(), int64(len(lags))
	f.Rate = float64(f.Cycles) / f.Seconds
	f.WakeUp = part{"lags_ms": lags, "lag_p50_ms": *medianOf(lags), "lag_max_ms": slices.Max(lags), "uncontended_cycle_ms": cycle.P50 / 1000}
	return f, nil
}

// wakeUpLag has holder keep a key for hold while waiter waits for it. It returns the
// time from the call of Release to the return of the waiter's Acquire, which is
// negative if both held the key at once.
func wakeUpLag(ctx context.Context, holder, waiter peer.Locker, hold time.Duration) (time.Duration, error) {
	const key = "shared"
	lease, err := holder.Acquire(ctx, key)
	if err != nil {
		return 0, err
	}
	var released, acquired time.Time
	err = load.Parallel(2, func(i int) error {
		if i == 0 {
			select {
			case <-time.After(hold):
			case <-ctx.Done():
			}
			released = time.Now()
			return lease.Release(context.WithoutCancel(ctx))
		}
		next, err := waiter.Acquire(ctx, key)
		if err != nil {
			return err
		}
		acquired = time.Now()
		return next.Release(context.WithoutCancel(ctx))
	})
	return acquired.Sub(released), errors.Join(err, ctx.Err())
}
