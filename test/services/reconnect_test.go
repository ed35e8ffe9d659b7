package services

import (
	"context"
	"errors"
	"sync/atomic"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/quorumlock/quorumlock/internal/harness/poll"
	"github.com/quorumlock/quorumlock/redlock"
)

// loginPause is how long a connection waits before it asks its provider again.
const loginPause = time.Second

const noAuth = "NOAUTH Authentication required."

// A provider supplies the credentials of the user "old", and once rotated those of "new".
type provider struct {
	rotated atomic.Bool
	calls   atomic.Int64
}

func (p *provider) credentials() (user, password string) {
	p.calls.Add(1)
	if p.rotated.Load() {
		return "new", "secret"
	}
	return "old", "secret"
}

// nodes creates the users on s, and returns a node that logs in through p.
func (p *provider) nodes(s *service, withContext bool) []redlock.Node {
	for _, user := range []string{"old", "new"} {
		s.shard(0).Do("acl", "setuser", user, "on", ">secret", "~*", "+@all")
	}
	opts := &redis.Options{Addr: s.addr(), DialTimeout: patience}
	if withContext {
		opts.CredentialsProviderContext = func(context.Context) (string, string, error) {
			user, password := p.credentials()
			return user, password, nil
		}
	} else {
		opts.CredentialsProvider = p.credentials
	}
	return []redlock.Node{redlock.Redis(opts)}
}

func TestBusyLockerReplacesDeadLogin(t *testing.T) {
	t.Parallel()
	for name, expire := range map[string]func(*service){
		"NOPERM": func(s *service) { s.shard(0).Do("acl", "setuser", "old", "reset") },
		"NOAUTH": func(s *service) { s.rejectOpenConnections(noAuth) },
	} {
		for _, features := range []string{"Fenced", "Strict", "BestEffort"} {
			t.Run(name+" "+features, func(t *testing.T) {
				t.Parallel()
				ctx, s, cfg := t.Context(), startService(t, plainRedis), config(features)
				check(t, s.provision(t, cfg))
				var p provider
				l := newLocker(t, p.nodes(s, name == "NOAUTH"), cfg)
				held, err := l.TryAcquire(ctx, "held")
				check(t, err)
				time.Sleep(loginPause)
				p.rotated.Store(true)
				expire(s)
				if cfg.Strict { // the marker's probe ends the connection, and fails its batch
					poll.Until(t, "a renewal", func() bool { return held.Extend(ctx, time.Hour) == nil })
				}
				inParallel(t, func(_ int, key string) error {
					return l.TryDo(ctx, key, func(context.Context, *redlock.Lease) error { return nil })
				})
				check(t, held.Extend(ctx, time.Hour))
				check(t, held.Release(ctx))
			})
		}
	}
}

func TestReleaseReportsLossAfterNewLogin(t *testing.T) {
	t.Parallel()
	var p provider
	s := startService(t, plainRedis)
	lease, err := tryAcquire(t, p.nodes(s, false), config(""), "key")
	check(t, err)
	time.Sleep(loginPause)
	s.rejectOpenConnections(noAuth)
	s.shard(0).Do("flushall")
	if err := lease.Release(t.Context()); !errors.Is(err, redlock.ErrLost) {
		t.Errorf("got %v, want ErrLost", err)
	}
}

// The user may no longer acquire, but can still renew and release. The next one could not.
func TestConnectionIsKeptWhileItCanRenew(t *testing.T) {
	t.Parallel()
	var p provider
	s := startService(t, plainRedis)
	l := newLocker(t, p.nodes(s, false), config(""))
	held, err := l.TryAcquire(t.Context(), "held")
	check(t, err)
	time.Sleep(loginPause)
	p.rotated.Store(true)
	s.shard(0).Do("acl", "setuser", "new", "-@all")
	s.shard(0).Do("acl", "setuser", "old", "-set")
	_, err = l.TryAcquire(t.Context(), "key")
	wantText(t, err, "NOPERM")
	check(t, held.Extend(t.Context(), time.Hour))
	check(t, held.Release(t.Context()))
	if n := p.calls.Load(); n != 1 {
		t.Errorf("got %d logins, want 1", n)
	}
}

func TestFailingLoginIsPacedAndLeavesNothingToRelease(t *testing.T) {
	t.Parallel()
	var p provider
	s := startService(t, plainRedis)
	l := newLocker(t, p.nodes(s, false), config(""))
	check(t, l.Ready(t.Context()))
	time.Sleep(loginPause)
	s.shard(0).Do("acl", "setuser", "old", "reset")
	start := time.Now()
	poll.Until(t, "two further logins", func() bool {
		_, err := l.TryAcquire(t.Context(), "key")
		wantText(t, err, "WRONGPASS")
		return p.calls.Load() >= 3
	})
	if took := time.Since(start); took < loginPause {
		t.Errorf("logged in twice within %v", took)
	}
	ctx, cancel := context.WithTimeout(t.Context(), patience)
	defer cancel()
	check(t, l.Close(ctx))
}

func TestServerThatKeepsRejectingLoginsGetsOneASecond(t *testing.T) {
	t.Parallel()
	var p provider
	s := startService(t, profile{info: plainRedis.info, blocked: map[string]string{"SET": noAuth, "EVALSHA": noAuth}})
	start := time.Now()
	l := newLocker(t, p.nodes(s, false), config(""))
	poll.Until(t, "a third login", func() bool {
		_, err := l.TryAcquire(t.Context(), "key")
		wantText(t, err, "NOAUTH")
		return p.calls.Load() >= 3
	})
	if took := time.Since(start); took < 2*loginPause {
		t.Errorf("logged in three times within %v", took)
	}
}

func TestNarrowACLKeepsLogin(t *testing.T) {
	t.Parallel()
	var p provider
	s, cfg := startService(t, plainRedis), config("Fair")
	nodes := p.nodes(s, false)
	s.shard(0).Do("acl", "setuser", "old", "resetkeys", "~Fair:key??", "-client", "-config", "-publish", "-time", "-exists")
	l := newLocker(t, nodes, cfg)
	check(t, l.Ready(t.Context()))
	time.Sleep(loginPause)
	inParallel(t, func(_ int, key string) error {
		_, err := l.TryAcquire(t.Context(), "denied"+key)
		wantText(t, err, "NOPERM")
		_, err = l.Inspect(t.Context(), key) // its queue is denied
		return errors.Join(err, l.TryDo(t.Context(), key, func(ctx context.Context, lease *redlock.Lease) error { return lease.Extend(ctx, time.Hour) }))
	})
	if n := p.calls.Load(); n != 1 {
		t.Errorf("got %d logins, want 1", n)
	}
}

func TestBestEffortLeavesMasterThatRedirects(t *testing.T) {
	t.Parallel()
	s := startService(t, plainRedis)
	l := newLocker(t, s.nodes(), config("BestEffort"))
	lease, err := l.TryAcquire(t.Context(), "key")
	check(t, err)
	s.rejectOpenConnections("REDIRECT 127.0.0.1:6380")
	_, err = l.TryAcquire(t.Context(), "other")
	check(t, err)

	s.rejectOpenConnections("REDIRECT 127.0.0.1:6379")
	s.shard(0).Do("flushall")
	if err := lease.Release(t.Context()); !errors.Is(err, redlock.ErrLost) {
		t.Errorf("Release of a key that the new master lacks: got %v, want ErrLost", err)
	}
}
