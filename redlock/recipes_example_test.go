package redlock_test

// These are recipes to copy. The manual links to them, and recipes_test.go tests them.

import (
	"context"
	"errors"
	"fmt"
	"hash/fnv"
	"log"
	"time"

	"github.com/quorumlock/quorumlock/redlock"
)

// checkNodes logs the nodes' problems at startup. Locker.Ready needs only a quorum, so it misses
// one wrong address or password among several.
func checkNodes(ctx context.Context, locker *redlock.Locker) error {
	report, err := locker.Audit(ctx)
	if err != nil {
		return err
	}
	for _, finding := range report.Findings {
		if finding.Severity != redlock.Note {
			log.Print(finding)
		}
	}
	return nil
}

// outcome describes the error of Do, whose function can return the same errors as the lock.
func outcome(err error) string {
	switch ran := redlock.Ran(err); {
	case err == nil:
		return "done"
	case ran && (errors.Is(err, redlock.ErrLost) || errors.Is(err, redlock.ErrClosed)):
		return "lock ended early; check for partial work"
	case ran:
		return "work failed"
	case errors.Is(err, redlock.ErrHeld):
		return "not started: lock is held; retry later"
	case errors.Is(err, redlock.ErrNoQuorum), errors.Is(err, redlock.ErrTooSlow):
		return "not started: too few nodes replied in time"
	}
	return "not started: canceled, closed or invalid"
}

// isLocked reports whether key is locked. The answer may already be stale, so call TryDo to run work
// only if the key is free. An error does not mean that it is free.
func isLocked(ctx context.Context, locker *redlock.Locker, key string) (bool, error) {
	state, err := locker.Inspect(ctx, key)
	if err != nil {
		return false, err
	}
	return state.Held, nil
}

type cache interface {
	Get(ctx context.Context, key string) (string, bool)
	Set(ctx context.Context, key, value string)
}

// getOrBuild fills a cache without a stampede: on a miss, one process builds the value while the
// others wait. A Locker with BestEffort suits it.
//
//   - If Redis is down or hangs, a miss builds without the lock within 250 ms, unless it waits for
//     another builder. If the cache is in Redis too, give Get and Set short timeouts.
//   - If the lock is still held after 5 s, the caller gets ErrHeld. To avoid that wait, return a
//     stale value instead of calling Do.
//   - If the lock is lost, the value is still good. The recipe therefore builds with the caller's
//     context, and returns only build's own error.
func getOrBuild(ctx context.Context, locker *redlock.Locker, c cache, key string, build func(context.Context) (string, error)) (string, error) {
	value, found := c.Get(ctx, key)
	if found {
		return value, nil
	}
	var buildErr error
	fill := func(context.Context, *redlock.Lease) error {
		value, found = c.Get(ctx, key)
		if found { // another process built it meanwhile
			return nil
		}
		value, buildErr = build(ctx)
		if buildErr == nil {
			c.Set(ctx, key, value)
		}
		return buildErr
	}
	wait, cancel := context.WithCancel(context.WithoutCancel(ctx)) // a guarded handler may not lock with ctx
	defer cancel()
	defer context.AfterFunc(ctx, cancel)()
	err := locker.WithMaxWait(250*time.Millisecond).TryDo(wait, "build:"+key, fill)
	if !redlock.Ran(err) && errors.Is(err, redlock.ErrHeld) {
		err = locker.WithMaxWait(5*time.Second).Do(wait, "build:"+key, fill)
	}
	switch {
	case redlock.Ran(err):
		return value, buildErr
	case ctx.Err() != nil:
		return "", ctx.Err()
	case errors.Is(err, redlock.ErrNoQuorum), errors.Is(err, redlock.ErrTooSlow):
		err = fill(ctx, nil) // without the lock
	}
	return value, err
}

// placeOrder holds both keys or neither. A few free keys take about as long as one. Each has its own
// fencing token, leases[key].Fence().
func placeOrder(ctx context.Context, locker *redlock.Locker, place func(context.Context, redlock.Leases) error) error {
	return locker.DoAll(ctx, []string{"stock:42", "stock:7"}, place)
}

// takeOverJob continues a lock, with its fencing token, in a queue's worker. The producer puts the
// secret result of Lease.HandOver into the job. The lock is not renewed while the job waits, so the
// producer first calls Lease.Extend, with at most MaxTTL.
//
// A handover token works once, so a job that is delivered twice never has two holders. The second
// delivery still runs afterward, so work must check whether it is done.
func takeOverJob(ctx context.Context, locker *redlock.Locker, key, handoverToken string, work func(context.Context, *redlock.Lease) error) error {
	lease, err := locker.TakeOver(ctx, key, handoverToken)
	if errors.Is(err, redlock.ErrLost) { // expired or already used
		lease, err = locker.Acquire(ctx, key)
	}
	if err != nil {
		return err // let the queue redeliver the job
	}
	defer lease.Release(ctx)
	lease.KeepAlive()
	working, cancel := context.WithCancel(lease.Context())
	defer cancel()
	defer context.AfterFunc(ctx, cancel)()
	return errors.Join(work(working, lease), context.Cause(lease.Context()))
}

// lockerFor spreads keys over several sets of nodes. Add CPU and network capacity first. Give the sets
// permanent names, and hash keys identically in every process. DoAll cannot span sets. Adding a set
// to N moves one key in N+1, whose fencing tokens keep increasing if clocks are accurate.
func lockerFor(sets map[string]*redlock.Locker, key string) *redlock.Locker {
	var best string
	var highest uint64
	for name := range sets {
		h := fnv.New64a()
		fmt.Fprintf(h, "%s\x00%s", key, name)
		x := h.Sum64() // scrambled below, so that similar names get unrelated scores
		x = (x ^ x>>33) * 0xff51afd7ed558ccd
		x = (x ^ x>>33) * 0xc4ceb9fe1a85ec53
		x ^= x >> 33
		if x > highest || x == highest && name > best {
			best, highest = name, x
		}
	}
	return sets[best]
}

// doWhileMoving moves keys to other nodes without stopping the clients: to another set of lockerFor,
// or between one slot and three shards of a Cluster. Deploy each step everywhere before the next:
//
//  1. Lock with the old Locker.
//  2. Hold both locks through this function. A failover of the old node still ends leases.
//  3. Lock with the new Locker. After a move within a Cluster, delete the old marker last.
//
// It covers only exclusive locks without handovers or jobs. To move fenced keys between sets, adapt
// it to pass on the larger fencing token. Within a Cluster, stop the clients of fenced keys instead.
func doWhileMoving(ctx context.Context, from, to *redlock.Locker, key string, work func(context.Context, *redlock.Lease) error) error {
	if from == to {
		return from.Do(ctx, key, work)
	}
	return from.Do(ctx, key, func(ctx context.Context, _ *redlock.Lease) error { return to.Do(ctx, key, work) })
}
