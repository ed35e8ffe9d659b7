package main

import (
	"context"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"regexp"
	"sync"
	"sync/atomic"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/quorumlock/quorumlock/internal/harness/redisproc"
	"github.com/quorumlock/quorumlock/redlock"
	"github.com/quorumlock/quorumlock/test/released/scene"
)

// A recording is three new nodes, and the Lockers that store one kind of data on them.
type recording struct {
	dir            string
	urls           []string
	clients        []*redis.Client // one for each server
	config         redlock.Config  // the holder's
	holder, waiter *redlock.Locker
	servers        []io.Closer

	waiting  sync.WaitGroup // the waiter's calls
	pause    atomic.Bool    // makes the waiter block in its next backoff
	paused   chan struct{}  // receives when it does
	expected []*regexp.Regexp
}

// recordKind calls store, and saves the nodes to the files KIND1.redis to KIND3.redis.
// The nodes of the kinds "shards" and "claim" have one server, and so one file.
func recordKind(ctx context.Context, dir, kind string, store func(context.Context, *recording) error) (err error) {
	r := &recording{dir: dir, config: scene.LockConfig(scene.Holder), paused: make(chan struct{}, 1)}
	r.config.Fenced = kind == "braces" || kind == "shards"
	defer r.close()
	if err := r.start(ctx, kind); err != nil {
		return err
	}
	if err := scene.Mark(ctx, r.urls, scene.Prefix); err != nil {
		return err
	}
	running, stop := context.WithCancel(ctx)
	defer stop()
	if r.holder, err = redlock.Dial(r.urls, r.config); err != nil {
		return err
	}
	defer r.holder.Close(ctx)
	cfg := r.config
	cfg.Name = scene.Waiter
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

// start starts the servers for a kind of data.
func (r *recording) start(ctx context.Context, kind string) error {
	if url := scene.ClusterURLs[kind]; url != nil {
		cluster, err := scene.StartCluster(ctx)
		if err == nil {
			r.add(cluster, cluster.Addrs()[0], url(cluster.Addrs()[0]))
		}
		return err
	}
	for range 3 {
		server, err := redisproc.Start(ctx, redisproc.Options{})
		if err != nil {
			return err
		}
		r.add(server, server.Addr(), scene.PlainURL(server.Addr()))
	}
	return nil
}

func (r *recording) add(server io.Closer, addr, url string) {
	r.servers, r.urls = append(r.servers, server), append(r.urls, url)
	r.clients = append(r.clients, redis.NewClient(&redis.Options{Addr: addr}))
}

func (r *recording) close() {
	for i, server := range r.servers {
		r.clients[i].Close()
		server.Close()
	}
}

// awaitCount waits until each node has n keys whose values match pattern.
func (r *recording) awaitCount(ctx context.Context, n int, pattern string) error {
	want := regexp.MustCompile(pattern)
	for ; ctx.Err() == nil; time.Sleep(time.Millisecond) {
		found := 0
		for _, client := range r.clients {
			for _, key := range client.Keys(ctx, "*").Val() {
				if want.MatchString(client.Get(ctx, key).Val()) {
					found++
				}
			}
		}
		if found == 3*n {
			return nil
		}
	}
	return fmt.Errorf("waiting for %d keys to match %s: %w", n, want, ctx.Err())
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
