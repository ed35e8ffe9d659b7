package redlock

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/quorumlock/quorumlock/internal/bubble"
	"github.com/quorumlock/quorumlock/internal/harness/nodetest"
)

var ticks = flag.Int("zones.ticks", 20, "number of ticks in each case of TestSimultaneousCallersHaveOneWinner")

// zonedLockers returns a Locker for each host. Host i connects directly to
// server i%len(servers), and has a round-trip time of 2 ms to the others.
func zonedLockers(t *testing.T, servers []*realServer, hosts int, cfg Config) []*Locker {
	var remote []Node
	for _, s := range servers {
		proxy := proxyTo(t, s)
		proxy.Away(2 * time.Millisecond)
		remote = append(remote, Redis(&redis.Options{Addr: proxy.Addr(), DialTimeout: hangTimeout}))
	}
	var lockers []*Locker
	for host := range hosts {
		nodes, zone := slices.Clone(remote), host%len(servers)
		nodes[zone] = servers[zone].node()
		l := newLocker(t, nodes, cfg)
		if _, err := l.Inspect(t.Context(), "connected"); err != nil {
			t.Fatal(err)
		}
		lockers = append(lockers, l)
	}
	return lockers
}

// countWinners calls try on all lockers concurrently and returns how many
// acquired the lock. A winner must call hold, which blocks until every other
// call has won or returned.
func countWinners(t *testing.T, lockers []*Locker, try func(l *Locker, hold func()) error) int {
	var decided, returned sync.WaitGroup
	var winners atomic.Int32
	start := make(chan struct{})
	decided.Add(len(lockers))
	for _, l := range lockers {
		returned.Go(func() {
			done := sync.OnceFunc(decided.Done)
			defer done()
			<-start
			err := try(l, func() {
				winners.Add(1)
				done()
				decided.Wait()
			})
			if err != nil && !errors.Is(err, ErrHeld) {
				t.Errorf("got %v, want nil or ErrHeld", err)
			}
		})
	}
	close(start)
	returned.Wait()
	return int(winners.Load())
}

func TestSimultaneousCallersHaveOneWinner(t *testing.T) {
	for _, test := range []struct {
		hosts, nodes, down, keys int
		fenced                   bool
	}{
		{hosts: 3, nodes: 3, keys: 1},
		{hosts: 10, nodes: 3, keys: 1, fenced: true},
		{hosts: 10, nodes: 5, keys: 1},
		{hosts: 4, nodes: 4, keys: 1},
		{hosts: 3, nodes: 3, keys: 1, down: 1},
		{hosts: 3, nodes: 3, keys: 3},
		{hosts: 10, nodes: 5, keys: 3, fenced: true},
	} {
		t.Run(fmt.Sprintf("%+v", test), func(t *testing.T) {
			servers, _ := startServers(t, test.nodes)
			for _, s := range servers[:test.down] {
				if err := s.Kill(); err != nil {
					t.Fatal(err)
				}
			}
			var retried atomic.Int32
			cfg := realServerConfig()
			if *ticks >= 1000 { // a long run needs an idle machine, and uses the default timeouts
				cfg.TTL, cfg.NodeTimeout = 0, 0
			}
			cfg.Fenced = test.fenced
			cfg.Trace = &Trace{Acquired: func(e AcquireEvent) {
				if e.Attempts > 1 {
					retried.Add(1)
				}
			}}
			lockers := zonedLockers(t, servers, test.hosts, cfg)
			good, tick := 0, 0
			// On a busy machine the calls overlap less often, so continue until a vote has split.
			for ; tick < *ticks || retried.Load() == 0 && tick == good && tick < 2000; tick++ {
				var keys []string
				for i := range test.keys {
					keys = append(keys, fmt.Sprint(tick, ":", i))
				}
				winners := countWinners(t, lockers, func(l *Locker, hold func()) error {
					if len(keys) == 1 {
						return l.TryDo(t.Context(), keys[0], func(context.Context, *Lease) error { hold(); return nil })
					}
					leases, err := l.TryAcquireAll(t.Context(), keys)
					if err != nil {
						return err
					}
					hold()
					return leases.Release(t.Context())
				})
				if winners == 1 {
					good++
				}
			}
			t.Logf("%d of %d ticks had one winner; %d calls retried", good, tick, retried.Load())
			if good != tick || retried.Load() == 0 {
				t.Error("want exactly one winner per tick, and at least one split vote")
			}
		})
	}
}

func TestTryAcquireDoesNotRetryHeldKey(t *testing.T) {
	for n := 1; n <= 5; n++ {
		bubble.Test(t, func(t *testing.T) {
			mem, nodes := memNodes(n)
			l := newLocker(t, nodes, Config{})
			synctest.Wait()
			for i, m := range mem {
				m.Put("k", "holder", time.Minute)
				m.Set(func(b *nodetest.Behaviour) { b.Lag = time.Duration(i+1) * time.Millisecond })
			}
			_, err := l.TryAcquire(t.Context(), "k")
			failure, _ := errors.AsType[*AttemptError](err)
			if want := time.Duration(n/2+1) * time.Millisecond; !errors.Is(err, ErrHeld) || failure.Attempts != 1 || failure.Elapsed != want {
				t.Errorf("%d nodes: got %#v, want ErrHeld after one attempt and %v", n, failure, want)
			}
		})
	}
}

func TestTryAcquireWithPartlyHeldKey(t *testing.T) {
	const timeout = 500 * time.Millisecond
	for _, test := range []struct {
		name    string
		holders []string      // lock tokens stored on the first nodes
		ttl     time.Duration // TTL of those keys
		lag     time.Duration // reply delay of the third node
		want    error
	}{
		{"temporary split", []string{"a", "b"}, timeout / 2, 0, nil},
		{"persistent split", []string{"a", "b"}, time.Minute, 0, ErrHeld},
		{"split with a hung node", []string{"a"}, timeout / 16, 2 * timeout, nil},
		{"stale key with a slow node", []string{"a"}, time.Minute, timeout * 2 / 5, nil},
		{"stale key with a hung node", []string{"a"}, time.Minute, 2 * timeout, ErrNoQuorum},
	} {
		bubble.Test(t, func(t *testing.T) {
			mem, nodes := memNodes(3)
			// Backoff is for Acquire, and must not keep TryAcquire from retrying.
			l := newLocker(t, nodes, Config{Backoff: func(int) time.Duration { return time.Hour }})
			synctest.Wait()
			for i, holder := range test.holders {
				mem[i].Put("k", holder, test.ttl)
			}
			mem[2].Set(func(b *nodetest.Behaviour) { b.Lag = test.lag })
			start := time.Now()
			if _, err := l.TryAcquire(t.Context(), "k"); !errors.Is(err, test.want) || time.Since(start) > timeout {
				t.Errorf("%s: got %v after %v, want %v within %v", test.name, err, time.Since(start), test.want, timeout)
			}
		})
	}
}

func TestStaleTokenDoesNotOutvoteDistantNode(t *testing.T) {
	for _, lag := range []time.Duration{60 * time.Millisecond, 450 * time.Millisecond} {
		for _, keys := range [][]string{{"a"}, {"a", "b", "c"}} {
			bubble.Test(t, func(t *testing.T) {
				mem, nodes := memNodes(3)
				delayReplies(mem[2:], lag)
				l := newLocker(t, nodes, Config{})
				time.Sleep(2 * time.Second)
				for _, key := range keys {
					mem[0].Put(key, "stale "+key, time.Minute)
				}
				start := time.Now()
				if _, err := l.TryAcquireAll(t.Context(), keys); err != nil || time.Since(start) != lag {
					t.Errorf("%d keys: got %v after %v, want success after %v", len(keys), err, time.Since(start), lag)
				}
			})
		}
	}
}

func TestOverlappingTriesDoNotShareStaleResult(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		mem, nodes := memNodes(3)
		l := newLocker(t, nodes, Config{})
		synctest.Wait()
		putForeignLock(mem)
		delayReplies(mem, 20*time.Millisecond)
		time.AfterFunc(200*time.Millisecond, func() { delayReplies(mem, 600*time.Millisecond) })
		var calls sync.WaitGroup
		for i := range 200 {
			calls.Go(func() {
				if _, err := l.TryAcquire(t.Context(), "k"); i > 100 && !errors.Is(err, ErrNoQuorum) {
					t.Errorf("call %d: got %v, want ErrNoQuorum", i, err)
				}
			})
			time.Sleep(11 * time.Millisecond)
		}
		calls.Wait()
	})
}
