package redlock_test

import (
	"context"
	"errors"
	"fmt"
	"net"
	"sync/atomic"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/quorumlock/quorumlock/internal/harness/poll"
	"github.com/quorumlock/quorumlock/internal/harness/redisproc"
	"github.com/quorumlock/quorumlock/redlock"
	"github.com/quorumlock/quorumlock/redlock/internal/batchtest"
	"github.com/quorumlock/quorumlock/redlock/jobs"
)

// A callUnderFault prepares a call that does not wait for a held key, injects a fault, and
// returns the result of the call.
type callUnderFault func(ctx context.Context, l *redlock.Locker, key string, inject func()) error

func succeed(context.Context, *redlock.Lease) error { return nil }

var callsThatDoNotWait = map[string]callUnderFault{
	"TryDo": func(ctx context.Context, l *redlock.Locker, key string, inject func()) error {
		inject()
		return l.TryDo(ctx, key, succeed)
	},
	"TryAcquireAll": func(ctx context.Context, l *redlock.Locker, key string, inject func()) error {
		inject()
		_, err := l.TryAcquireAll(ctx, []string{key + "1", key + "2", key + "3"})
		return err
	},
	"TryAcquireShared": func(ctx context.Context, l *redlock.Locker, key string, inject func()) error {
		inject()
		_, err := l.TryAcquireShared(ctx, key)
		return err
	},
	"TryAcquireSlot": func(ctx context.Context, l *redlock.Locker, key string, inject func()) error {
		inject()
		_, err := l.TryAcquireSlot(ctx, key, 1)
		return err
	},
	"Inspect": func(ctx context.Context, l *redlock.Locker, key string, inject func()) error {
		inject()
		_, err := l.Inspect(ctx, key)
		return err
	},
	"Once": func(ctx context.Context, l *redlock.Locker, key string, inject func()) error {
		inject()
		return jobs.Once(ctx, l, key, time.Minute, succeed)
	},
	"Extend": func(ctx context.Context, l *redlock.Locker, key string, inject func()) error {
		lease, err := l.TryAcquire(ctx, key)
		if err != nil {
			return err
		}
		inject()
		return lease.Extend(ctx, 20*time.Second)
	},
	"Release": func(ctx context.Context, l *redlock.Locker, key string, inject func()) error {
		lease, err := l.TryAcquire(ctx, key)
		if err != nil {
			return err
		}
		inject()
		return lease.Release(ctx)
	},
	"TakeOver": func(ctx context.Context, l *redlock.Locker, key string, inject func()) error {
		lease, err := l.TryAcquire(ctx, key)
		if err != nil {
			return err
		}
		token, err := lease.HandOver()
		if err != nil {
			return err
		}
		inject()
		_, err = l.TakeOver(ctx, key, token)
		return err
	},
}

// lockerBehindProxy returns a Locker that has used its connection to s, as a user who lacks
// the denied permissions.
func lockerBehindProxy(t *testing.T, s *redisproc.TestServer, cfg redlock.Config, denied ...any) (*redlock.Locker, *redisproc.Proxy) {
	t.Helper()
	s.Do(append([]any{"acl", "setuser", "locks", "on", ">secret", "~*", "+@all"}, denied...)...)
	p := redisproc.ProxyForTest(t, s.Addr())
	o := &redis.Options{Addr: p.Addr(), Username: "locks", Password: "secret", DialTimeout: batchtest.HangTimeout}
	nodes := []redlock.Node{redlock.Redis(o)}
	redlock.MarkUnused(t, nodes, cfg)
	l, err := redlock.New(nodes, cfg)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		ctx, cancel := context.WithCancel(context.Background())
		cancel() // an acquire that cannot be killed is released until its TTL has passed
		l.Close(ctx)
	})
	if err := l.TryDo(t.Context(), "first", succeed); err != nil {
		t.Fatal(err)
	}
	return l, p
}

func TestCallsSurviveDeadConnectionThatCannotBeKilled(t *testing.T) {
	for _, user := range []struct {
		denied []any
		cfg    redlock.Config
	}{
		{[]any{"-client"}, redlock.Config{}},
		{[]any{"-@dangerous", "+info"}, redlock.Config{Fenced: true}},
		{[]any{"-@dangerous"}, redlock.Config{AllowUnidentified: true}},
		{[]any{"-@dangerous", "+info"}, redlock.Config{BestEffort: true}},
	} {
		for _, fault := range []string{"reply lost", "dropped"} {
			t.Run(fmt.Sprint(user.denied, " ", fault), func(t *testing.T) {
				cfg := user.cfg
				cfg.TTL, cfg.NodeTimeout = 20*time.Second, 5*time.Second
				if fault == "dropped" {
					if testing.Short() {
						t.Skip("slow: waits for half of NodeTimeout")
					}
					cfg.NodeTimeout = 3 * time.Second
				}
				t.Parallel()
				s := redisproc.StartForTest(t, redisproc.Options{})
				for name, call := range callsThatDoNotWait {
					cfg.Fair = name == "TryAcquireShared"
					l, p := lockerBehindProxy(t, s, cfg, user.denied...)
					inject := p.Forget
					if fault == "reply lost" {
						inject = func() { p.Lose(1) }
					}
					before := s.Info("stats", "total_connections_received")
					err := call(t.Context(), l, name, inject)
					if name == "TakeOver" && fault == "reply lost" && errors.Is(err, redlock.ErrLost) {
						err = nil // undoing the swap has forfeited the lock
					}
					if err != nil {
						t.Errorf("%s: %v", name, err)
					} else if s.Info("stats", "total_connections_received") == before {
						t.Errorf("setup: %s kept its connection", name)
					}
				}
			})
		}
	}
}

func TestFirstCallAfterOutageConnects(t *testing.T) {
	s := redisproc.StartForTest(t, redisproc.Options{})
	var refused atomic.Int64
	dial := func(ctx context.Context, network, addr string) (net.Conn, error) {
		c, err := new(net.Dialer).DialContext(ctx, network, addr)
		if err != nil {
			refused.Add(1)
		}
		return c, err
	}
	n := redlock.Redis(&redis.Options{Addr: s.Addr(), Dialer: dial, DialTimeout: batchtest.HangTimeout})
	l, err := redlock.New([]redlock.Node{n}, redlock.Config{BestEffort: true, TTL: 20 * time.Second, NodeTimeout: 5 * time.Second})
	if err != nil {
		t.Fatal(err)
	}
	defer l.Close(context.Background())
	if err := l.TryDo(t.Context(), "k", succeed); err != nil {
		t.Fatal(err)
	}
	if err := s.Kill(); err != nil {
		t.Fatal(err)
	}
	poll.Equal(t, "attempts to reconnect have failed", true, func() bool { return refused.Load() >= 2 })
	if err := s.Restart(t.Context(), redisproc.Wipe); err != nil {
		t.Fatal(err)
	}
	if err := l.TryDo(t.Context(), "k", succeed); err != nil {
		t.Error(err)
	}
}
