package main

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"sync"
	"sync/atomic"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/quorumlock/quorumlock/internal/harness/redisproc"
	"github.com/quorumlock/quorumlock/redlock"
	"github.com/quorumlock/quorumlock/redlock/jobs"
	"github.com/quorumlock/quorumlock/test/released/scene"
)

// kinds maps each kind of data that format 3 adds to the function that stores it.
var kinds = map[string]func(context.Context, *recording) error{
	"marker":      storeMarker,
	"readers":     storeReaders,
	"queue":       storeQueue,
	"reservation": storeReservation,
	"slots":       storeSlots,
	"hold":        storeHold,
}

// A recording is three new nodes, and the Lockers that store one kind of data on them.
type recording struct {
	dir            string
	urls           []string
	clients        []*redis.Client
	holder, waiter *redlock.Locker

	waiting  sync.WaitGroup // the waiter's calls
	pause    atomic.Bool    // makes the waiter block in its next backoff
	paused   chan struct{}  // receives when it does
	expected []*regexp.Regexp
}

// recordKind calls store, and saves the nodes to the files KIND1.redis to KIND3.redis.
func recordKind(ctx context.Context, dir, kind string, store func(context.Context, *recording) error) (err error) {
	r := &recording{dir: dir, paused: make(chan struct{}, 1)}
	for range 3 {
		server, err := redisproc.Start(ctx, redisproc.Options{})
		if err != nil {
			return err
		}
		defer server.Close()
		client := redis.NewClient(&redis.Options{Addr: server.Addr()})
		defer client.Close()
		r.urls, r.clients = append(r.urls, "redis://"+server.Addr()), append(r.clients, client)
	}
	running, stop := context.WithCancel(ctx)
	defer stop()
	if r.holder, err = redlock.Dial(r.urls, scene.LockConfig(scene.Holder)); err != nil {
		return err
	}
	defer r.holder.Close(ctx)
	cfg := scene.LockConfig(scene.Waiter)
	cfg.Backoff = func(int) time.Duration {
		if r.pause.CompareAndSwap(true, false) {
			r.paused <- struct{}{}
			<-running.Done()
		}
		return 50 * time.Millisecond
	}
	if r.waiter, err = redlock.Dial(r.urls, cfg); err != nil {
		return err
	}
	defer r.waiter.Close(ctx)
	defer func() { stop(); r.waiting.Wait() }()

	if err := store(running, r); err != nil {
		return err
	}
	for i, client := range r.clients {
		file := filepath.Join(dir, fmt.Sprintf("%s%d.redis", kind, i+1))
		if err := scene.Save(ctx, client, file); err != nil {
			return err
		}
		text, err := os.ReadFile(file)
		if err != nil {
			return err
		}
		for _, want := range r.expected {
			if !want.Match(text) {
				return fmt.Errorf("%s does not match %s: a key may have expired; record again", file, want)
			}
		}
	}
	return nil
}

// await waits until the value of key matches pattern on every node. A call returns
// once a quorum has replied, so the other nodes may lag.
func (r *recording) await(ctx context.Context, key, pattern string) error {
	want := regexp.MustCompile(pattern)
	for _, client := range r.clients {
		for ; !want.MatchString(client.Get(ctx, scene.Prefix+key).Val()); time.Sleep(time.Millisecond) {
			if ctx.Err() != nil {
				return fmt.Errorf("waiting for %q to match %s: %w", key, want, ctx.Err())
			}
		}
	}
	return nil
}

// enqueue makes the waiter wait for key, until every node lists it as subscribed.
func (r *recording) enqueue(ctx context.Context, key string) error {
	r.waiting.Go(func() { r.waiter.Acquire(ctx, key) })
	return r.await(ctx, key+":queue:{"+scene.Prefix+key+"}", " -l- ")
}

func storeMarker(ctx context.Context, r *recording) error {
	nodes, err := redlock.ParseNodes(r.urls...)
	if err != nil {
		return err
	}
	return redlock.Init(ctx, nodes, scene.LockConfig(scene.Holder))
}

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
