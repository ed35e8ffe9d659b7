package main

import (
	"context"
	"errors"
	"path/filepath"
	"regexp"
	"time"

	"github.com/quorumlock/quorumlock/redlock"
	"github.com/quorumlock/quorumlock/redlock/jobs"
	"github.com/quorumlock/quorumlock/test/released/scene"
)

// kinds maps each kind of data that formats 3, 4, 7 and 10 add to the function that stores it.
var kinds = map[string]func(context.Context, *recording) error{
	"marker":      storeMarker,
	"readers":     storeReaders,
	"queue":       storeQueue,
	"reservation": storeReservation,
	"slots":       storeSlots,
	"hold":        storeHold,
	"job":         storeJob,
	"braces":      storeBracedKeys,
	"shards":      storeBracedKeys,
	"claim":       storeMarker,
	"submit":      storeSubmissions,
}

// guardKinds maps each fixture that formats 5 and 6 add to the function that writes it.
var guardKinds = map[string]func(ctx context.Context, file string) error{
	"tx.sql":        recordTx,
	"tx-sealed.sql": recordSealedTx,
	"tx-marked.sql": recordMarkedTx,
	"advisory.json": recordAdvisoryLock,
	"keyless.sql":   recordKeylessPostgres,
	"keyless.redis": recordKeylessRedis,
}

// storeMarker waits for the holder's handshakes, in which it writes its claim on a Cluster.
func storeMarker(ctx context.Context, r *recording) error { return r.holder.Ready(ctx) }

func storeReaders(ctx context.Context, r *recording) error {
	_, first := r.holder.AcquireShared(ctx, scene.Read)
	_, second := r.holder.AcquireShared(ctx, scene.Read)
	if err := errors.Join(first, second); err != nil {
		return err
	}
	return r.await(ctx, scene.Read, "(?s)"+scene.Holder+".*"+scene.Holder)
}

func storeQueue(ctx context.Context, r *recording) error {
	_, reader := r.holder.AcquireShared(ctx, scene.Read)
	lease, writer := r.holder.Acquire(ctx, scene.Queued)
	if err := errors.Join(reader, writer); err != nil {
		return err
	}
	err := errors.Join(r.await(ctx, scene.Read, "."), r.await(ctx, scene.Queued, "."), r.enqueue(ctx, scene.Read), r.enqueue(ctx, scene.Queued))
	if err != nil {
		return err
	}
	return saveLeases(map[string]*redlock.Lease{scene.Queued: lease}, filepath.Join(r.dir, "queue.json"))
}

func storeReservation(ctx context.Context, r *recording) error {
	lease, err := r.holder.Acquire(ctx, scene.Queued)
	if err != nil {
		return err
	}
	if err := errors.Join(r.await(ctx, scene.Queued, "."), r.enqueue(ctx, scene.Queued)); err != nil {
		return err
	}
	// Stop the waiter, which would replace the reservation at once.
	r.pause.Store(true)
	select {
	case <-r.paused:
	case <-ctx.Done():
		return ctx.Err()
	}
	// A reservation lasts only 300 ms, so check that it was saved with its TTL.
	r.expected = []*regexp.Regexp{regexp.MustCompile(`reserved"\n"PEXPIRE"`), regexp.MustCompile(` -ln .*\n"PEXPIRE"`)}
	if err := lease.Release(ctx); err != nil {
		return err
	}
	return r.await(ctx, scene.Queued, "reserved$|^$")
}

func storeSlots(ctx context.Context, r *recording) error {
	for range scene.Slots - 1 {
		lease, err := r.holder.TryAcquireSlot(ctx, scene.Semaphore, scene.Slots)
		if err != nil {
			return err
		}
		if err := r.await(ctx, lease.Key(), "."); err != nil {
			return err
		}
	}
	return nil
}

func storeHold(ctx context.Context, r *recording) error {
	if err := jobs.Once(ctx, r.holder, scene.Job, scene.TTL, func(ctx context.Context, _ *redlock.Lease) error {
		return r.await(ctx, scene.Job, ".")
	}); err != nil {
		return err
	}
	return errors.Join(r.await(ctx, scene.Job+":hold", "."), r.await(ctx, scene.Job, "^$"))
}

func storeJob(ctx context.Context, r *recording) error {
	job := func(context.Context, *redlock.Lease) error { time.Sleep(scene.JobTime); return nil }
	if err := jobs.Once(ctx, r.holder, scene.Daily, scene.Day, job); err != nil {
		return err
	}
	return errors.Join(r.awaitCount(ctx, 2, "^quorumlock:job"), r.await(ctx, scene.Daily, "^$"))
}

func storeBracedKeys(ctx context.Context, r *recording) error {
	for i, key := range scene.BracedKeys {
		err := r.holder.Do(ctx, key, func(ctx context.Context, _ *redlock.Lease) error { return r.awaitCount(ctx, i+1, `^\d{16}$`) })
		if err := errors.Join(err, r.awaitCount(ctx, i, scene.Holder)); err != nil {
			return err
		}
		_, err = r.holder.AcquireShared(ctx, key)
		if err := errors.Join(err, r.awaitCount(ctx, i+1, scene.Holder)); err != nil {
			return err
		}
		r.waiting.Go(func() { r.waiter.Acquire(ctx, key) })
	}
	return r.awaitCount(ctx, len(scene.BracedKeys), " -l- ")
}

func storeSubmissions(ctx context.Context, r *recording) error {
	for _, target := range scene.Submissions {
		r.waiting.Go(func() { scene.Submit(r.holder, target, func() { <-ctx.Done() }) })
	}
	return r.awaitCount(ctx, len(scene.Submissions), scene.Holder)
}
