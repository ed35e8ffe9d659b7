package redlock

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/quorumlock/quorumlock/internal/harness/bubble"
	"github.com/quorumlock/quorumlock/internal/harness/nodetest"
	"github.com/quorumlock/quorumlock/internal/harness/redisproc"
)

const slowReply = 800 * time.Millisecond

func TestDefaultNodeTimeoutIsLongerForOneNode(t *testing.T) {
	for _, test := range []struct {
		nodes int
		cfg   Config
		want  time.Duration
	}{
		{3, Config{}, 500 * time.Millisecond},
		{2, Config{}, 500 * time.Millisecond},
		{1, Config{}, 2500 * time.Millisecond},
		{1, Config{TTL: time.Second}, 250 * time.Millisecond},
		{1, Config{TTL: 30 * time.Second}, 5 * time.Second},
		{1, Config{Notice: 5 * time.Second}, 1632666666},
		{1, Config{NodeTimeout: 100 * time.Millisecond}, 100 * time.Millisecond},
	} {
		bubble.Test(t, func(t *testing.T) {
			mem, nodes := memNodes(test.nodes)
			l := newLocker(t, nodes, test.cfg)
			derived, err := l.WithTTL(l.ttl)
			if err != nil || derived.nodeTimeout != l.nodeTimeout {
				t.Errorf("WithTTL changes the timeout, or fails: %v", err)
			}
			<-l.ready
			for _, n := range mem {
				defer n.Stop()()
			}
			began := time.Now()
			_, err = l.TryAcquire(t.Context(), "k")
			if took := time.Since(began); !errors.Is(err, ErrNoQuorum) || took != test.want {
				t.Errorf("%d hung nodes, %+v: %v after %v, want ErrNoQuorum after %v", test.nodes, test.cfg, err, took, test.want)
			}
		})
	}
}

// useSlowNode runs overlapping calls on l, so that requests also wait for earlier replies.
// Each function runs for hold.
func useSlowNode(t *testing.T, l *Locker, hold time.Duration) {
	ctx, cancel := context.WithTimeout(t.Context(), hangTimeout+hold)
	defer cancel()
	var calls sync.WaitGroup
	for i, do := range []func(context.Context, string, func(context.Context, *Lease) error) error{l.Do, l.TryDo, l.Do} {
		calls.Go(func() {
			time.Sleep(time.Duration(i) * slowReply / 3)
			err := do(ctx, fmt.Sprint("k", i), func(ctx context.Context, _ *Lease) error {
				select {
				case <-ctx.Done():
					return context.Cause(ctx)
				case <-time.After(hold):
					return nil
				}
			})
			if err != nil {
				t.Error(err)
			}
		})
	}
	calls.Wait()
}

func TestOnlyNodeMayBeSlow(t *testing.T) {
	for name, cfg := range map[string]Config{
		"defaults":    {},
		"best effort": {BestEffort: true},
		"everything":  {Fenced: true, Fair: true},
		"leader":      {TTL: 15 * time.Second, Notice: 5 * time.Second},
	} {
		t.Run(name, func(t *testing.T) {
			bubble.Test(t, func(t *testing.T) {
				mem, nodes := memNodes(1)
				l := newLocker(t, nodes, cfg)
				time.Sleep(time.Minute) // wait out the quarantine of a new marker
				mem[0].Set(func(b *nodetest.Behaviour) { b.Lag = slowReply })
				useSlowNode(t, l, time.Minute)
			})
		})
	}
}

// A semaphore's gate has a short TTL, which must cover the slow replies too.
func TestSlotIsAwaitedOnSlowOnlyNode(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		mem, nodes := memNodes(1)
		holder, waiter := newLocker(t, nodes, Config{}), newLocker(t, nodes, Config{})
		if ttl := waiter.gateLocker().ttl; ttl != gateTTL {
			t.Errorf("a waiter that crashes blocks the gate for %v, want %v", ttl, gateTTL)
		}
		mem[0].Set(func(b *nodetest.Behaviour) { b.Lag = slowReply })
		ctx, cancel := context.WithTimeout(t.Context(), 20*time.Second)
		defer cancel()
		held, err := holder.AcquireSlot(ctx, "k", 1)
		if err != nil {
			t.Fatal(err)
		}
		time.AfterFunc(5*time.Second, func() { held.Release(ctx) })
		if _, err := waiter.AcquireSlot(ctx, "k", 1); err != nil {
			t.Error(err)
		}
	})
}

// The handshake of a Locker that starts while the server is slow outlasts its dial timeout.
func TestOnlyServerMayBeSlow(t *testing.T) {
	if testing.Short() {
		t.Skip("slow")
	}
	for name, start := range map[string]func(t *testing.T, p *redisproc.Proxy) *Locker{
		"running Locker": func(t *testing.T, p *redisproc.Proxy) *Locker {
			l := newServerLocker(t, []Node{Redis(&redis.Options{Addr: p.Addr()})}, Config{})
			if err := l.Do(t.Context(), "warm", func(context.Context, *Lease) error { return nil }); err != nil {
				t.Fatal(err)
			}
			p.Lag(slowReply)
			return l
		},
		"new Locker with BestEffort": func(t *testing.T, p *redisproc.Proxy) *Locker {
			p.Lag(slowReply)
			return newServerLocker(t, []Node{Redis(&redis.Options{Addr: p.Addr()})}, Config{BestEffort: true})
		},
		"new Locker from a client": func(t *testing.T, p *redisproc.Proxy) *Locker {
			client := redis.NewClient(&redis.Options{Addr: p.Addr(), DialTimeout: 2 * slowReply})
			t.Cleanup(func() { client.Close() })
			nodes, cfg := []Node{FromClient(client)}, Config{Fenced: true}
			if err := InitUnused(t.Context(), nodes, cfg); err != nil {
				t.Fatal(err)
			}
			p.Lag(slowReply)
			return newUnmarkedLocker(t, nodes, cfg)
		},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			l := start(t, proxyTo(t, startServer(t, redisproc.Options{})))
			useSlowNode(t, l, l.ttl+time.Second)
			if took := l.nodes.RoundTrip(); took < slowReply {
				t.Errorf("setup: the latest reply took only %v", took)
			}
		})
	}
}
