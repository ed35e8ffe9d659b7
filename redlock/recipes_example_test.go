package redlock_test

// This file holds the code of docs/recipes.md, which explains it. recipes_test.go
// tests it, and go test ./.ci checks that the page matches it.

import (
	"context"
	"errors"
	"fmt"
	"hash/fnv"
	"log"
	"time"

	"github.com/quorumlock/quorumlock/redlock"
)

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

func placeOrder(ctx context.Context, locker *redlock.Locker, place func(context.Context, redlock.Leases) error) error {
	return locker.DoAll(ctx, []string{"stock:42", "stock:7"}, place)
}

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

func doWhileMoving(ctx context.Context, from, to *redlock.Locker, key string, work func(context.Context, *redlock.Lease) error) error {
	if from == to {
		return from.Do(ctx, key, work)
	}
	return from.Do(ctx, key, func(ctx context.Context, _ *redlock.Lease) error { return to.Do(ctx, key, work) })
}
