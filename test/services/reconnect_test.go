package services

import (
	"context"
	"errors"
	"net"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/quorumlock/quorumlock/internal/harness/poll"
	"github.com/quorumlock/quorumlock/redlock"
	"github.com/quorumlock/quorumlock/redlock/node"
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
				_, err = l.TryAcquire(ctx, "first") // other calls may fail while this one tries the new login
				check(t, err)
				inParallel(t, func(_ int, key string) error {
					return l.TryDo(ctx, key, func(context.Context, *redlock.Lease) error { return nil })
				})
				check(t, held.Extend(ctx, time.Hour))
				check(t, held.Release(ctx))
			})
		}
	}
}

// Without INFO, the health check is a PING, whose denial alone does not end the connection.
func TestIdleLockerReplacesDeadLogin(t *testing.T) {
	if testing.Short() {
		t.Skip("slow")
	}
	t.Parallel()
	var p provider
	s := startService(t, plainRedis)
	nodes := p.nodes(s, false)
	s.shard(0).Do("acl", "setuser", "old", "-info")
	l := newLocker(t, nodes, config("BestEffort"))
	check(t, l.Ready(t.Context()))
	p.rotated.Store(true)
	s.shard(0).Do("acl", "setuser", "old", "reset")
	poll.Until(t, "a new login", func() bool { return p.calls.Load() > 1 })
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

// The user may no longer acquire, but can still renew and release.
func TestConnectionIsKeptWhileItCanRenew(t *testing.T) {
	t.Parallel()
	var p provider
	s := startService(t, plainRedis)
	l := newLocker(t, p.nodes(s, false), config(""))
	held, err := l.TryAcquire(t.Context(), "held")
	check(t, err)
	time.Sleep(loginPause)
	p.rotated.Store(true)
	s.shard(0).Do("acl", "setuser", "old", "-set")
	_, err = l.TryAcquire(t.Context(), "key")
	wantText(t, err, "NOPERM")
	check(t, held.Extend(t.Context(), time.Hour))
	check(t, held.Release(t.Context()))
	if n := p.calls.Load(); n != 1 {
		t.Errorf("got %d logins, want 1", n)
	}
}

func TestConnectionIsKeptUntilNewLoginWorks(t *testing.T) {
	t.Parallel()
	for _, rule := range []string{"reset", "-@all"} {
		t.Run(rule, func(t *testing.T) {
			t.Parallel()
			var p provider
			s, start := startService(t, plainRedis), time.Now()
			l := newLocker(t, p.nodes(s, false), config(""))
			held, err := l.TryAcquire(t.Context(), "held")
			check(t, err)
			s.shard(0).Do("acl", "setuser", "old", rule)
			poll.Until(t, "a third login", func() bool {
				_, err := l.TryAcquire(t.Context(), "key")
				wantText(t, err, "NOPERM")
				return p.calls.Load() >= 3
			})
			if took := time.Since(start); took < 2*loginPause {
				t.Errorf("logged in three times within %v", took)
			}
			s.shard(0).Do("acl", "setuser", "old", "resetpass", "~*", "+@all")
			check(t, held.Release(t.Context()))
		})
	}
}

// If an acquire might still run on a connection that cannot be killed, Close waits for its TTL.
func TestNewLoginLeavesNoAcquireUncertain(t *testing.T) {
	t.Parallel()
	var p provider
	s := startService(t, profile{info: plainRedis.info, blocked: unknown("CLIENT KILL")})
	l := newLocker(t, p.nodes(s, false), config(""))
	check(t, l.Ready(t.Context()))
	time.Sleep(loginPause)
	s.rejectOpenConnections(noAuth)
	ctx, cancel := context.WithTimeout(t.Context(), patience)
	defer cancel()
	inParallel(t, func(_ int, key string) error {
		return l.Do(ctx, key, func(context.Context, *redlock.Lease) error { return nil })
	})
	check(t, l.Close(ctx))
	if ctx.Err() != nil {
		t.Error("Close waited until its deadline")
	}
}

// A hookedConn calls beforeRead at each Read.
type hookedConn struct {
	net.Conn
	beforeRead func()
}

func (c hookedConn) Read(b []byte) (int, error) {
	c.beforeRead()
	return c.Conn.Read(b)
}

func TestNewLoginAwaitsOutstandingReplies(t *testing.T) {
	t.Parallel()
	ctx, s := t.Context(), startService(t, plainRedis)
	release := func(key string) []*node.Op { return []*node.Op{{Kind: node.OpRelease, Key: key, Token: "token"}} }
	late, reading := release("late"), make(chan struct{})
	var conn node.Conn
	var delay atomic.Bool
	var sender sync.WaitGroup
	dial := func(_ context.Context, network, addr string) (net.Conn, error) {
		if conn != nil { // the new login is being tried
			delay.Store(true)
			sender.Go(func() { conn.Send(ctx, late) })
			<-reading
		}
		socket, err := net.Dial(network, addr)
		return hookedConn{socket, func() {
			if delay.Swap(false) {
				close(reading)
				time.Sleep(200 * time.Millisecond)
			}
		}}, err
	}
	defaultUser := func() (user, password string) { return "", "" }
	opts := &redis.Options{Addr: s.addr(), DialTimeout: patience, Dialer: dial, CredentialsProvider: defaultUser}
	conn, err := redlock.Redis(opts).Connect(ctx, patience)
	check(t, err)
	defer conn.Close()
	time.Sleep(loginPause)
	s.rejectOpenConnections(noAuth)
	wantText(t, conn.Send(ctx, release("first")), noAuth)
	sender.Wait()
	wantText(t, late[0].Reply.Err, noAuth)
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

func TestHungProviderDelaysNoCall(t *testing.T) {
	t.Parallel()
	s, cfg := startService(t, plainRedis), config("")
	cfg.NodeTimeout = 0
	var hung atomic.Bool
	credentials := func() (user, password string) {
		if hung.Load() {
			<-t.Context().Done()
		}
		return "", ""
	}
	n := redlock.Redis(&redis.Options{Addr: s.addr(), DialTimeout: patience, CredentialsProvider: credentials})
	l := newLocker(t, []redlock.Node{n}, cfg)
	check(t, l.Ready(t.Context()))
	time.Sleep(loginPause)
	hung.Store(true)
	s.rejectOpenConnections(noAuth)
	_, err := l.TryAcquire(t.Context(), "key")
	wantText(t, err, noAuth)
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
