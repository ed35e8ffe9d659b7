// Command outage reports which sentinel errors the library's calls match while their only
// server is unavailable. Tests build the command against both the current and a released
// version of the library. Calls that some releases lack are in the other files, which
// tests omit for those releases.
//
//	outage URL
//
// It gives each call its own Locker with the default Config, and a lease. It then prints
// "ready", and waits for the end of its standard input, which means that the outage has
// begun. It makes the calls concurrently, with a deadline of one second, and prints a
// report in JSON.
package main

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os"
	"sync"
	"time"

	"github.com/quorumlock/quorumlock/redlock"
)

const (
	deadline = time.Second

	// maxStall is half of the time between older releases' NodeTimeout and the
	// deadline. A longer stall could change which of the two ends a call.
	maxStall = 250 * time.Millisecond

	// maxSetup leaves the leases enough validity to outlast the calls.
	maxSetup = 3 * time.Second
)

// A client is the state of one call before the outage.
type client struct {
	locker *redlock.Locker
	lease  *redlock.Lease
	key    string // free, and not the lease's
}

var calls = map[string]func(context.Context, client) error{
	"TryAcquire": func(ctx context.Context, c client) error {
		_, err := c.locker.TryAcquire(ctx, c.key)
		return err
	},
	"Acquire": func(ctx context.Context, c client) error {
		_, err := c.locker.Acquire(ctx, c.key)
		return err
	},
	"Do":      func(ctx context.Context, c client) error { return c.locker.Do(ctx, c.key, succeed) },
	"Extend":  func(ctx context.Context, c client) error { return c.lease.Extend(ctx, 10*time.Second) },
	"Release": func(ctx context.Context, c client) error { return c.lease.Release(ctx) },
}

var sentinels = map[string]error{
	"ErrHeld":          redlock.ErrHeld,
	"ErrNoQuorum":      redlock.ErrNoQuorum,
	"ErrTooSlow":       redlock.ErrTooSlow,
	"ErrLost":          redlock.ErrLost,
	"ErrReleased":      redlock.ErrReleased,
	"ErrClosed":        redlock.ErrClosed,
	"ErrInvalid":       redlock.ErrInvalid,
	"Canceled":         context.Canceled,
	"DeadlineExceeded": context.DeadlineExceeded,
}

func succeed(context.Context, *redlock.Lease) error { return nil }

// A report is the command's output.
type report struct {
	Stalled bool // the machine was too slow for the results to be meaningful
	Results map[string]result
}

// A result describes the error of a call.
type result struct {
	Error   string // empty if the call succeeded
	Matches []string
}

func main() {
	if err := run(os.Args[1]); err != nil {
		fmt.Fprintln(os.Stderr, "outage:", err)
		os.Exit(1)
	}
}

func run(url string) error {
	ctx, cancel := context.WithTimeout(context.Background(), 5*time.Minute)
	defer cancel()
	lockers, err := dialAll(ctx, url)
	if err != nil {
		return err
	}
	start := time.Now()
	clients := map[string]client{}
	for name, locker := range lockers {
		lease, err := locker.Acquire(ctx, "held:"+name)
		if err != nil {
			return err
		}
		clients[name] = client{locker, lease, "free:" + name}
	}
	fmt.Println("ready")
	if _, err := io.Copy(io.Discard, os.Stdin); err != nil {
		return err
	}
	setup := time.Since(start)

	var r report
	stall := measureStall(func() { r.Results = callAll(clients) })
	r.Stalled = setup > maxSetup || stall > maxStall
	return json.NewEncoder(os.Stdout).Encode(r)
}

// dialAll returns a Locker for each call, once the new server's quarantine has ended for
// all of them.
func dialAll(ctx context.Context, url string) (map[string]*redlock.Locker, error) {
	lockers := map[string]*redlock.Locker{}
	for name := range calls {
		locker, err := redlock.Dial([]string{url}, redlock.Config{})
		if err != nil {
			return nil, err
		}
		lockers[name] = locker
	}
	for name, locker := range lockers {
		if _, err := locker.Acquire(ctx, "first:"+name); err != nil {
			return nil, err
		}
	}
	return lockers, nil
}

// callAll makes all calls concurrently.
func callAll(clients map[string]client) map[string]result {
	var mu sync.Mutex // guards results
	results := map[string]result{}
	var all sync.WaitGroup
	for name, call := range calls {
		all.Go(func() {
			ctx, cancel := context.WithTimeout(context.Background(), deadline)
			defer cancel()
			err := call(ctx, clients[name])
			mu.Lock()
			defer mu.Unlock()
			results[name] = describe(err)
		})
	}
	all.Wait()
	return results
}

func describe(err error) result {
	if err == nil {
		return result{}
	}
	r := result{Error: err.Error()}
	for name, sentinel := range sentinels {
		if errors.Is(err, sentinel) {
			r.Matches = append(r.Matches, name)
		}
	}
	return r
}

// measureStall calls f, and returns the longest time for which the process did not run
// meanwhile.
func measureStall(f func()) (longest time.Duration) {
	ticker := time.NewTicker(10 * time.Millisecond)
	defer ticker.Stop()
	last := time.Now()
	done := make(chan struct{})
	go func() {
		defer close(done)
		f()
	}()
	for running := true; running; {
		select {
		case <-ticker.C:
		case <-done:
			running = false
		}
		now := time.Now()
		longest = max(longest, now.Sub(last))
		last = now
	}
	return longest
}
