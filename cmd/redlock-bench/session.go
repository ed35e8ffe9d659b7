package main

import (
	"bufio"
	"context"
	"crypto/rand"
	"encoding/hex"
	"errors"
	"fmt"
	"io"
	"os"
	"slices"
	"sync"
	"time"

	"github.com/quorumlock/quorumlock/cmd/redlock-bench/internal/rival"
	"github.com/quorumlock/quorumlock/internal/history"
	"github.com/quorumlock/quorumlock/internal/nodes"
	"github.com/quorumlock/quorumlock/redlock"
)

// session is a run or a drill: load on nodes, and a verdict on what came of it.
type session struct {
	settings
	text io.Writer
	up   func(ctx context.Context, set NodeSet, onDisk bool) (*Cluster, error) // what it is on
	open func(urls []string, cfg redlock.Config) (rival.Locker, error)         // what is measured

	// load puts the load on, adds what it did to the report, and returns what was held.
	load func(ctx context.Context, on stage, r *report) (history.Run, error)
}

// stage is where the load of a session runs.
type stage struct {
	*Cluster
	lockers []rival.Locker // with -busy the last is to hold the key
}

// run starts the nodes, puts the load on them, and judges what happened. When ctx ends it
// stops early and judges what there is. An error means that there is nothing to judge.
func (s session) run(ctx context.Context) (r report, err error) {
	// Made now, so that a long run does not end with a name that is wrong.
	written, err := createHistory(s.history)
	if err != nil {
		return r, err
	}
	defer written.Close()
	c, err := s.up(ctx, s.nodes, s.durable)
	if err != nil {
		return r, err
	}
	defer func() { err = errors.Join(err, c.Close()) }()
	c.Durable = s.durable || c.Durable && !s.harms()
	if s.relayed() {
		if err := c.AddProxies(s.rtt); err != nil {
			return r, err
		}
	}
	prefix := NewKeyPrefix()
	found := c.Inspect(ctx, prefix)
	if ctx.Err() != nil {
		return r, fmt.Errorf("interrupted before it began: %w", ctx.Err())
	}
	if err := CheckUsable(found); err != nil {
		return r, err
	}
	r = s.report(found, c.Durable)
	say(s.text, "head", struct {
		report
		Plan []nodes.Act
	}{r, s.plan})

	on := stage{Cluster: c}
	for range s.lockers + min(1, s.busy) {
		l, err := s.open(c.URLs, s.config(c, prefix))
		if err != nil {
			return r, errors.Join(err, CloseAll(ctx, on.lockers))
		}
		on.lockers = append(on.lockers, l)
	}
	run, err := s.load(ctx, on, &r)
	if err != nil {
		return r, errors.Join(err, CloseAll(ctx, on.lockers))
	}
	r.Interrupted = ctx.Err() != nil

	// An interrupt ends the load, not the cleaning up after it.
	closing := CloseAll(ctx, on.lockers)
	found = c.Inspect(context.WithoutCancel(ctx), prefix)
	r.judge(run, found, closing)
	after, cancel := context.WithTimeout(context.WithoutCancel(ctx), CloseTimeout)
	defer cancel()
	c.DeleteCounters(after, found)
	say(s.text, "foot", r)
	return r, writeHistory(written, run.Holds)
}

// maxTTL is the largest TTL of any client.
func (s settings) maxTTL() time.Duration {
	if s.harms() {
		return s.ttl // so that nodes that restart vote soon
	}
	return max(s.ttl, 30*time.Second)
}

func (s settings) config(c *Cluster, prefix string) redlock.Config {
	return redlock.Config{
		TTL: s.ttl, MaxTTL: s.maxTTL(), NodeTimeout: s.nodeTimeout, Fenced: s.fenced,
		FenceTTL:     max(10*s.maxTTL(), time.Minute), // the least there may be: nobody needs these fences afterwards
		DurableNodes: c.Durable,
		Drift:        rival.Drift(c.ClockLead),
		KeyPrefix:    prefix,
	}
}

// CloseAll closes lockers concurrently, which releases their leases. It does so even if
// ctx is canceled.
func CloseAll(ctx context.Context, lockers []rival.Locker) error {
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), CloseTimeout)
	defer cancel()
	return Parallel(len(lockers), func(i int) error { return lockers[i].Close(ctx) })
}

// Parallel calls do(0) through do(n-1) concurrently, waits for all calls and joins
// their errors.
func Parallel(n int, do func(i int) error) error {
	errs := make([]error, n)
	var group sync.WaitGroup
	for i := range n {
		group.Go(func() { errs[i] = do(i) })
	}
	group.Wait()
	return errors.Join(errs...)
}

// WarmUp acquires and releases a lock with each locker, to establish connections before
// a measurement.
func WarmUp(ctx context.Context, lockers []rival.Locker, timeout time.Duration) error {
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	return Parallel(len(lockers), func(i int) error {
		lease, err := lockers[i].Acquire(ctx, fmt.Sprint("warm-up:", i))
		if err == nil {
			lease.Release(ctx) // or it runs out
		}
		return err
	})
}

// NewKeyPrefix returns a unique prefix for the keys of one run. Its hash tag keeps the
// keys in one slot on a node in cluster mode.
func NewKeyPrefix() string {
	b := make([]byte, 8)
	rand.Read(b) // never fails
	return "redlock-bench:{" + hex.EncodeToString(b) + "}:"
}

// harms says whether faults are made.
func (s settings) harms() bool { return len(s.plan) > 0 }

// relayed says whether nodes are reached through proxies: where they are to be far, or
// something is to happen on the way.
func (s settings) relayed() bool {
	return len(s.rtt) > 0 || slices.ContainsFunc(s.plan, func(a nodes.Act) bool { return a.Fault.OnTheWay() })
}

// createHistory makes the file for writeHistory; without a name there is none.
func createHistory(name string) (*os.File, error) {
	if name == "" {
		return nil, nil
	}
	return CreateFile("history", name)
}

// writeHistory writes the events of all leases to a file, if there is one, and
// closes it. An acquire that came to nothing is not among them.
func writeHistory(file *os.File, holds []history.Hold) (err error) {
	if file == nil {
		return nil
	}
	w := bufio.NewWriter(file)
	for i, h := range holds {
		for _, e := range h.Events(i + 1) {
			err = errors.Join(err, history.Write(w, e))
		}
	}
	return errors.Join(err, w.Flush(), file.Close())
}
