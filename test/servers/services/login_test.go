package services

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/quorumlock/quorumlock/internal/harness/poll"
	"github.com/quorumlock/quorumlock/redlock"
	"github.com/quorumlock/quorumlock/redlock/node"
)

const noAuth = "NOAUTH Authentication required."

// A rotation is a service with the users "old" and "new", and a provider that names one of them.
type rotation struct {
	*service
	answer atomic.Pointer[credentialsFunc]
	asked  atomic.Int64 // calls of the provider
}

type credentialsFunc func() (user, password string, err error)

func as(user string) credentialsFunc {
	return func() (string, string, error) { return user, "secret", nil }
}

// startRotation starts a rotation whose provider names "old". Both users have all rights.
func startRotation(t *testing.T) *rotation {
	r := &rotation{service: startService(t, plainRedis)}
	r.restore("old")
	r.restore("new")
	r.provide(as("old"))
	return r
}

func (r *rotation) provide(answer credentialsFunc) { r.answer.Store(&answer) }

func (r *rotation) credentials(context.Context) (user, password string, err error) {
	r.asked.Add(1)
	return (*r.answer.Load())()
}

func (r *rotation) setUser(user string, rules ...any) {
	r.shard(0).Do(append([]any{"acl", "setuser", user}, rules...)...)
}

func (r *rotation) restore(user string) { r.setUser(user, "reset", "on", ">secret", "~*", "+@all") }

// node returns a node that logs in through the provider.
func (r *rotation) node() redlock.Node {
	return redlock.Redis(&redis.Options{Addr: r.addr(), DialTimeout: patience, CredentialsProviderContext: r.credentials})
}

// hookedNode returns a node that logs in through OnConnect, as the user that the provider names.
func (r *rotation) hookedNode() redlock.Node {
	return redlock.Redis(&redis.Options{Addr: r.addr(), DialTimeout: patience, OnConnect: func(ctx context.Context, conn *redis.Conn) error {
		user, password, _ := r.credentials(ctx)
		return conn.AuthACL(ctx, user, password).Err()
	}})
}

// lock returns a Locker on r.node, and a lease that it has acquired as the current user.
func (r *rotation) lock(t *testing.T, features string) (*redlock.Locker, *redlock.Lease) {
	t.Helper()
	l := newLocker(t, []redlock.Node{r.node()}, r.provisioned(t, features))
	held, err := l.TryAcquire(t.Context(), "held")
	check(t, err)
	return l, held
}

// stat returns a field of the server's INFO.
func (r *rotation) stat(name string) string {
	value, _ := infoField(r.shard(0).Do("info", "all"), name)
	return value
}

func nothing(context.Context, *redlock.Lease) error { return nil }

// revocations end the login of the user "old" without closing its connections.
var revocations = map[string]func(*rotation){
	"reset":      func(r *rotation) { r.setUser("old", "reset") },
	"no keys":    func(r *rotation) { r.setUser("old", "resetkeys") },
	"no writes":  func(r *rotation) { r.setUser("old", "-@write") },
	"no scripts": func(r *rotation) { r.setUser("old", "-@scripting") },
	"no PTTL":    func(r *rotation) { r.setUser("old", "-pttl") },
	"expired":    func(r *rotation) { r.rejectOpenConnections(noAuth) },
}

func TestRotationFailsNoCall(t *testing.T) {
	t.Parallel()
	for name, revoke := range revocations {
		for _, features := range []string{"Fenced", "Fair", "BestEffort"} {
			t.Run(name+" "+features, func(t *testing.T) {
				t.Parallel()
				ctx, r := t.Context(), startRotation(t)
				l, held := r.lock(t, features)
				r.provide(as("new"))
				revoke(r)
				inParallel(t, func(_ int, key string) error {
					return l.TryDo(ctx, key, func(ctx context.Context, lease *redlock.Lease) error { return lease.Extend(ctx, time.Hour) })
				})
				check(t, held.Extend(ctx, time.Hour))
				check(t, held.Release(ctx))
				wantText(t, r.shard(0).Do("client", "list"), "user=new")
			})
		}
	}
}

func TestEachCallRenewsLoginOnItsConnection(t *testing.T) {
	t.Parallel()
	ctx := t.Context()
	for name, call := range map[string]func(*redlock.Locker, *redlock.Lease) error{
		"acquire": func(l *redlock.Locker, _ *redlock.Lease) error { _, err := l.TryAcquire(ctx, "key"); return err },
		"inspect": func(l *redlock.Locker, _ *redlock.Lease) error { _, err := l.Inspect(ctx, "key"); return err },
		"extend":  func(_ *redlock.Locker, held *redlock.Lease) error { return held.Extend(ctx, time.Hour) },
		"release": func(_ *redlock.Locker, held *redlock.Lease) error { return held.Release(ctx) },
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			r := startRotation(t)
			l, held := r.lock(t, "")
			r.provide(as("new"))
			r.setUser("old", "resetkeys")
			before := r.stat("cmdstat_hello")
			check(t, call(l, held))
			if after := r.stat("cmdstat_hello"); after != before || after == "" {
				t.Errorf("the statistics of HELLO went from %q to %q, want no new handshake", before, after)
			}
		})
	}
}

// A provider without a context may also name no user.
func TestLockerFollowsProviderToDefaultUser(t *testing.T) {
	t.Parallel()
	r := startRotation(t)
	provider := func() (user, password string) {
		user, password, _ = r.credentials(t.Context())
		return user, password
	}
	l := newLocker(t, []redlock.Node{redlock.Redis(&redis.Options{Addr: r.addr(), DialTimeout: patience, CredentialsProvider: provider})}, r.provisioned(t, ""))
	check(t, l.TryDo(t.Context(), "key", nothing))
	r.provide(func() (string, string, error) { return "", "", nil })
	r.setUser("old", "reset")
	check(t, l.TryDo(t.Context(), "key", nothing))
}

func TestReleaseReportsLossAfterNewLogin(t *testing.T) {
	t.Parallel()
	r := startRotation(t)
	_, held := r.lock(t, "")
	r.rejectOpenConnections(noAuth)
	r.shard(0).Do("flushall")
	if err := held.Release(t.Context()); !errors.Is(err, redlock.ErrLost) {
		t.Errorf("got %v, want ErrLost", err)
	}
}

// The user may no longer acquire, but can still renew and release.
func TestLoginIsKeptIfProviderHasNoValidOne(t *testing.T) {
	t.Parallel()
	for name, answer := range map[string]credentialsFunc{
		"error":          func() (string, string, error) { return "", "", errors.New("vault is sealed") },
		"wrong password": func() (string, string, error) { return "new", "wrong", nil },
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			r := startRotation(t)
			l, held := r.lock(t, "")
			r.provide(answer)
			r.setUser("old", "-set")
			wantText(t, l.TryDo(t.Context(), "key", nothing), "NOPERM")
			check(t, held.Extend(t.Context(), time.Hour))
			check(t, held.Release(t.Context()))
		})
	}
}

func TestDeniedCallsAreResentOnceAndAskOnceASecond(t *testing.T) {
	t.Parallel()
	r := startRotation(t)
	l, _ := r.lock(t, "")
	r.setUser("old", "-set")
	start, calls := time.Now(), 0
	poll.Until(t, "two further calls of the provider", func() bool {
		calls++
		wantText(t, l.TryDo(t.Context(), "key", nothing), "NOPERM")
		return r.asked.Load() >= 3
	})
	if took := time.Since(start); took < time.Second {
		t.Errorf("asked the provider twice within %v", took)
	}
	wantText(t, r.stat("cmdstat_set"), fmt.Sprintf("rejected_calls=%d,", 2*calls))
}

func TestLockerLeavesFaultyUserAfterCorrection(t *testing.T) {
	t.Parallel()
	for _, rule := range []string{"resetkeys", "-@write"} {
		t.Run(rule, func(t *testing.T) {
			t.Parallel()
			ctx, r := t.Context(), startRotation(t)
			_, held := r.lock(t, "")
			r.setUser("new", rule)
			r.provide(as("new"))
			r.setUser("old", "reset")
			wantText(t, held.Extend(ctx, time.Hour), "no quorum")
			wantText(t, r.shard(0).Do("acl", "log"), "user=new")
			r.restore("old")
			r.provide(as("old"))
			poll.Until(t, "a renewal", func() bool { return held.Extend(ctx, time.Hour) == nil })
			check(t, held.Release(ctx))
		})
	}
}

func TestDenialRepeatsOnConnectOnceASecond(t *testing.T) {
	t.Parallel()
	ctx, r := t.Context(), startRotation(t)
	r.setUser("new", "resetkeys", "~*marker")
	r.provide(as("new"))
	cfg, start := r.provisioned(t, ""), time.Now()
	l := newLocker(t, []redlock.Node{r.hookedNode()}, cfg)
	poll.Until(t, "a second login", func() bool {
		wantText(t, l.TryDo(ctx, "key", nothing), "no quorum")
		return r.asked.Load() > 1
	})
	if logins, took := r.asked.Load(), time.Since(start); logins > 1+int64(took/time.Second) {
		t.Errorf("logged in %d times within %v", logins, took)
	}
	r.provide(as("old"))
	time.Sleep(time.Second) // the least time between two logins
	check(t, l.TryDo(ctx, "key", nothing))
}

func TestSlowProviderDelaysNoCallAndHelpsLaterOnes(t *testing.T) {
	t.Parallel()
	r := startRotation(t)
	cfg := r.provisioned(t, "")
	cfg.NodeTimeout = 0
	l := newLocker(t, []redlock.Node{r.node()}, cfg)
	check(t, l.Ready(t.Context()))
	waiting, answer := context.WithCancel(t.Context())
	r.provide(func() (string, string, error) {
		<-waiting.Done()
		return as("new")()
	})
	r.setUser("old", "resetkeys")
	wantText(t, l.TryDo(t.Context(), "key", nothing), "NOPERM")
	answer()
	poll.Until(t, "a lock", func() bool { return l.TryDo(t.Context(), "key", nothing) == nil })
}

func TestHungCallOfProviderBlocksNoLaterOne(t *testing.T) {
	t.Parallel()
	r := startRotation(t)
	cfg := r.provisioned(t, "")
	cfg.NodeTimeout = 0
	l := newLocker(t, []redlock.Node{r.node()}, cfg)
	check(t, l.Ready(t.Context()))
	var hasHung atomic.Bool
	r.provide(func() (string, string, error) {
		if !hasHung.Swap(true) {
			<-t.Context().Done()
		}
		return as("new")()
	})
	r.setUser("old", "resetkeys")
	poll.Until(t, "a lock", func() bool { return l.TryDo(t.Context(), "key", nothing) == nil })
}

// Without INFO, the health check is a PING, whose denial alone does not end the connection.
func TestIdleLockerAsksProviderIfPingIsDenied(t *testing.T) {
	if testing.Short() {
		t.Skip("slow")
	}
	t.Parallel()
	r := startRotation(t)
	r.setUser("old", "-info")
	r.lock(t, "BestEffort")
	r.provide(as("new"))
	r.setUser("old", "reset")
	poll.Until(t, "a call of the provider", func() bool { return r.asked.Load() > 1 })
}

// The old user's SET is granted, but the marker cannot be read after it.
func TestGrantBeforeDeniedProbeNeedsAnotherProbe(t *testing.T) {
	t.Parallel()
	for want, meanwhile := range map[string][]any{"no quorum": {"acl", "setuser", "new", "-pttl"}, "lost its data": {"flushall"}} {
		t.Run(want, func(t *testing.T) {
			t.Parallel()
			r := startRotation(t)
			l, _ := r.lock(t, "")
			r.provide(func() (string, string, error) {
				if r.asked.Load() == 2 { // not for the reconnect, which may outlast the test
					r.shard(0).Do(meanwhile...)
				}
				return as("new")()
			})
			r.setUser("old", "-pttl")
			err := l.TryDo(t.Context(), "key", nothing)
			if !errors.Is(err, redlock.ErrNoQuorum) || !strings.Contains(err.Error(), want) {
				t.Errorf("got %v, want ErrNoQuorum with %q", err, want)
			}
		})
	}
}

// The old user may set the lock, but not its fence counter.
func TestResentAcquireGetsNewFencingToken(t *testing.T) {
	t.Parallel()
	r := startRotation(t)
	l, first := r.lock(t, "Fenced")
	check(t, first.Release(t.Context()))
	r.provide(as("new"))
	r.setUser("old", "-@write", "(+set ~Fenced:held)")
	second, err := l.TryAcquire(t.Context(), "held")
	check(t, err)
	if second.Fence() <= first.Fence() || r.asked.Load() != 2 {
		t.Errorf("got fencing token %d after %d with %d logins, want a higher one with 2", second.Fence(), first.Fence(), r.asked.Load())
	}
}

// The script sets the first lock, and is denied EXISTS for the second one's missing counter. The
// node rejects the resend without running it. A Locker releases a key unless its reply has Nothing.
func TestDeniedFencedBatchLeavesItsKeysToBeReleased(t *testing.T) {
	t.Parallel()
	r := startRotation(t)
	conn, err := r.node().Connect(t.Context(), patience)
	check(t, err)
	defer conn.Close()
	r.shard(0).Do("set", "first:fence", "1")
	r.setUser("old", "-exists")
	r.provide(func() (string, string, error) {
		r.rejectOpenConnections("LOADING Redis is loading the dataset in memory")
		return as("new")()
	})
	var batch []*node.Op
	for _, key := range []string{"first", "second"} {
		batch = append(batch, &node.Op{Kind: node.OpAcquire, Key: key, Token: "token", TTL: time.Hour, Counter: key + ":fence", CounterTTL: time.Hour, Fence: 2})
	}
	check(t, conn.Send(t.Context(), batch))
	wantText(t, batch[0].Reply.Err, "LOADING")
	if r.shard(0).Do("exists", "first") != "1" {
		t.Fatal("the denied script set no key")
	}
	if batch[0].Reply.Nothing {
		t.Error("the reply says that the key needs no release")
	}
}

func TestDeniedAcquireIsNotResentAfterItsRelease(t *testing.T) {
	t.Parallel()
	r := startRotation(t)
	conn, err := r.node().Connect(t.Context(), patience)
	check(t, err)
	defer conn.Close()
	r.provide(as("new"))
	r.setUser("old", "-set")
	acquire := &node.Op{Kind: node.OpAcquire, Key: "key", Token: "token", TTL: time.Hour}
	check(t, conn.Send(t.Context(), []*node.Op{acquire, {Kind: node.OpRelease, Key: "key", Token: "token"}}))
	wantText(t, acquire.Reply.Err, "NOPERM")
	if r.shard(0).Do("exists", "key") != "0" {
		t.Error("the key was left behind")
	}
}

// Without INFO, the health check is a PING.
func TestIdleLockerRepeatsOnConnectIfPingIsDenied(t *testing.T) {
	if testing.Short() {
		t.Skip("slow")
	}
	t.Parallel()
	r := startRotation(t)
	r.setUser("old", "-info")
	held, err := tryAcquire(t, []redlock.Node{r.hookedNode()}, config("BestEffort"), "held")
	check(t, err)
	r.provide(as("new"))
	r.setUser("old", "reset")
	poll.Until(t, "a new login", func() bool { return r.asked.Load() > 1 })
	poll.Until(t, "a renewal", func() bool { return held.Extend(t.Context(), time.Hour) == nil })
}
