package peer

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/bsm/redislock"
	"github.com/go-redsync/redsync/v4"
	pool "github.com/go-redsync/redsync/v4/redis/goredis/v9"
	"github.com/redis/go-redis/v9"
	"github.com/redis/rueidis"
	"github.com/redis/rueidis/rueidislock"

	"github.com/quorumlock/quorumlock/internal/harness/redisproc"
	"github.com/quorumlock/quorumlock/redlock"
)

const (
	outageWait     = time.Second      // how long a caller is willing to wait
	outageTTL      = 6 * time.Second  // also MaxTTL, which sets the quarantine
	outagePatience = 40 * time.Second // how long the test waits for what must happen
)

// An outageClient uses one library to lock one key on one server.
type outageClient struct {
	// wait tries to get the lock, and gives up after outageWait or a number of tries.
	wait func(context.Context) error
	// hold gets the lock. If the library signals its loss, hold returns that context.
	// Otherwise, it returns the function with which the holder must renew the lock.
	hold func(context.Context) (lost context.Context, renew func(context.Context) error, err error)
}

// TestOneServerOutage backs the manual's comparison of what each library does when its
// only server is down, hangs, or restarts without its data. Run it with -v to see the errors.
func TestOneServerOutage(t *testing.T) {
	if testing.Short() {
		t.Skip("slow: waits for locks to expire")
	}
	redisproc.Require(t)
	const safe = "quorumlock"
	libraries := []struct {
		name string
		open func(t *testing.T, addr string, ttl time.Duration) outageClient
		// What a waiting caller gets, in the terms of describeOutcome.
		held, down, hung, restarted string
		// signals reports whether the holder's context is canceled, and onDisconnect
		// whether a closed connection cancels it without waiting for a renewal.
		signals, onDisconnect bool
	}{
		{"quorumlock BestEffort", quorumlockClient(redlock.Config{BestEffort: true}), "ErrHeld", "ErrNoQuorum refused", "ErrNoQuorum timeout", "granted", true, false},
		{safe, quorumlockClient(redlock.Config{}), "ErrHeld", "ErrNoQuorum refused", "ErrNoQuorum timeout", "ErrNoQuorum quarantined", true, false},
		// redsync reports the cause only if it runs out of tries before the deadline.
		{"redsync deadline", redsyncClient(0), "ErrFailed", "ErrFailed", "ErrFailed", "granted", false, false},
		{"redsync WithTries", redsyncClient(2), "ErrTaken", "RedisError refused", "RedisError timeout", "granted", false, false},
		{"redislock", redislockClient, "ErrNotObtained timeout", "refused", "timeout", "granted", false, false},
		// rueidislock reports the cause only to a caller that does not wait.
		{"rueidislock WithContext", rueidisClient(rueidislock.Locker.WithContext), "timeout", "timeout", "timeout", "granted", true, true},
		{"rueidislock TryWithContext", rueidisClient(rueidislock.Locker.TryWithContext), "ErrNotLocked", "refused", "timeout", "granted", true, true},
	}

	// The subtests mostly wait, so run them all at once instead of -parallel at a time.
	var all sync.WaitGroup
	defer all.Wait()
	for _, l := range libraries {
		for fault, want := range map[string]string{"down": l.down, "hung": l.hung, "restarted": l.restarted} {
			test := func(t *testing.T) {
				ctx, cancel := context.WithCancel(t.Context())
				defer cancel()
				server := redisproc.StartForTest(t, redisproc.Options{})
				defer server.Kill() // before the clients close, which a hung server would delay
				if l.name == safe {
					nodes := []redlock.Node{redlock.FromClient(newGoRedis(t, server.Addr()))}
					mustSucceed(t, redlock.InitUnused(ctx, nodes, redlock.Config{MaxTTL: outageTTL}))
				}
				// Use a short TTL only where the test must see the lock expire or be renewed.
				ttl := time.Hour
				if l.signals && (!l.onDisconnect || fault == "hung") {
					ttl = outageTTL
				}
				first, second := l.open(t, server.Addr(), ttl), l.open(t, server.Addr(), ttl)
				lost, renew, err := first.hold(ctx)
				mustSucceed(t, err)
				expectOutcome(t, "held", second, l.held)
				if (lost != nil) != l.signals || l.signals && lost.Err() != nil {
					t.Fatalf("holder's context before the fault is %v, want a live one: %t", lost, l.signals)
				}

				switch fault {
				case "down":
					mustSucceed(t, server.Kill())
				case "hung":
					mustSucceed(t, server.Stop())
				case "restarted":
					mustSucceed(t, server.Restart(ctx, redisproc.Wipe))
				}
				expectOutcome(t, fault, second, want)

				if !l.signals {
					short, stop := context.WithTimeout(ctx, outageWait)
					defer stop()
					if err = renew(short); err == nil {
						t.Error("holder renewed its lock")
					}
					t.Logf("holder's own renewal: %v", err)
					return
				}
				if l.name == safe && fault == "restarted" {
					_, _, err := second.hold(ctx)
					mustSucceed(t, err)
					if lost.Err() == nil {
						t.Error("second holder got in before the first was told to stop")
					}
				}
				select {
				case <-lost.Done():
					t.Logf("holder's context: %v", context.Cause(lost))
				case <-time.After(outagePatience):
					t.Error("holder was not told to stop")
				}
			}
			all.Go(func() { t.Run(l.name+"/"+fault, test) })
		}
	}
}

// expectOutcome checks that c.wait returns, with the given outcome. It allows three calls,
// because a stall of this machine can turn any outcome into a timeout, and the first call
// after a fault may find a dead connection. A grant is never retried.
func expectOutcome(t *testing.T, state string, c outageClient, want string) {
	t.Helper()
	var got string
	for range 3 {
		began, done := time.Now(), make(chan error, 1)
		go func() { done <- c.wait(t.Context()) }()
		select {
		case err := <-done:
			got = describeOutcome(err)
			t.Logf("%s: %s after %v: %q", state, got, time.Since(began).Round(time.Millisecond), fmt.Sprint(err))
		case <-time.After(outagePatience):
			t.Fatalf("%s: caller's limit did not end the call", state)
		}
		if got == want {
			return
		}
		if got == "granted" {
			break
		}
	}
	t.Fatalf("%s: got %q, want %q", state, got, want)
}

// describeOutcome lists the libraries' errors that err matches, and the causes that its text names.
func describeOutcome(err error) string {
	if err == nil {
		return "granted"
	}
	says := func(text string) bool { return strings.Contains(err.Error(), text) }
	var names []string
	for _, trait := range []struct {
		name    string
		present bool
	}{
		{"ErrHeld", errors.Is(err, redlock.ErrHeld)},
		{"ErrNoQuorum", errors.Is(err, redlock.ErrNoQuorum)},
		{"ErrFailed", errors.Is(err, redsync.ErrFailed)},
		{"ErrTaken", errors.As(err, new(*redsync.ErrTaken))},
		{"RedisError", errors.As(err, new(*redsync.RedisError))},
		{"ErrNotObtained", errors.Is(err, redislock.ErrNotObtained)},
		{"ErrNotLocked", errors.Is(err, rueidislock.ErrNotLocked)},
		{"refused", says("connection refused")},
		{"timeout", says("timeout") || says("deadline exceeded") || says("no reply")},
		{"quarantined", says("quarantined")},
	} {
		if trait.present {
			names = append(names, trait.name)
		}
	}
	return strings.Join(names, " ")
}

func mustSucceed(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// newGoRedis returns a client that obeys deadlines and reports a refused connection at once.
// Its read timeout is so long that only the caller's limit can end a call to a hung server.
func newGoRedis(t *testing.T, addr string) *redis.Client {
	c := redis.NewClient(&redis.Options{Addr: addr, ContextTimeoutEnabled: true, DialerRetries: 1, ReadTimeout: time.Hour})
	t.Cleanup(func() { c.Close() })
	return c
}

// withDeadline limits f to outageWait.
func withDeadline(f func(context.Context) error) func(context.Context) error {
	return func(ctx context.Context) error {
		ctx, cancel := context.WithTimeout(ctx, outageWait)
		defer cancel()
		return f(ctx)
	}
}

func quorumlockClient(cfg redlock.Config) func(*testing.T, string, time.Duration) outageClient {
	return func(t *testing.T, addr string, ttl time.Duration) outageClient {
		cfg := cfg
		cfg.TTL, cfg.MaxTTL = ttl, ttl
		locker, err := redlock.Open(newGoRedis(t, addr), cfg)
		mustSucceed(t, err)
		t.Cleanup(func() { locker.Close(t.Context()) }) // canceled by then: the server is gone
		return outageClient{
			wait: func(ctx context.Context) error {
				_, err := locker.WithMaxWait(outageWait).Acquire(ctx, "k")
				return err
			},
			hold: func(ctx context.Context) (context.Context, func(context.Context) error, error) {
				lease, err := locker.WithMaxWait(outagePatience).Acquire(ctx, "k")
				lease.KeepAlive()
				return lease.Context(), nil, err
			},
		}
	}
}

// redsyncClient limits the wait by the number of tries or, if that is zero, by a deadline.
func redsyncClient(tries int) func(*testing.T, string, time.Duration) outageClient {
	return func(t *testing.T, addr string, ttl time.Duration) outageClient {
		locks := redsync.New(pool.NewPool(newGoRedis(t, addr)))
		wait := withDeadline(locks.NewMutex("k", redsync.WithExpiry(ttl)).LockContext)
		if tries > 0 {
			perRequest := redsync.WithTimeoutFactor(float64(outageWait) / float64(ttl))
			wait = locks.NewMutex("k", redsync.WithExpiry(ttl), redsync.WithTries(tries), perRequest).LockContext
		}
		holder := locks.NewMutex("k", redsync.WithExpiry(ttl))
		return outageClient{
			wait: wait,
			hold: func(ctx context.Context) (context.Context, func(context.Context) error, error) {
				return nil, func(ctx context.Context) error {
					_, err := holder.ExtendContext(ctx)
					return err
				}, holder.LockContext(ctx)
			},
		}
	}
}

func redislockClient(t *testing.T, addr string, ttl time.Duration) outageClient {
	locks := redislock.New(newGoRedis(t, addr))
	// No attempt starts near the deadline, where it would time out and look like a hang.
	options := &redislock.Options{RetryStrategy: redislock.LinearBackoff(outageWait * 6 / 10)}
	return outageClient{
		wait: withDeadline(func(ctx context.Context) error {
			_, err := locks.Obtain(ctx, "k", ttl, options)
			return err
		}),
		hold: func(ctx context.Context) (context.Context, func(context.Context) error, error) {
			lock, err := locks.Obtain(ctx, "k", ttl, nil)
			return nil, func(ctx context.Context) error { return lock.Refresh(ctx, ttl, nil) }, err
		},
	}
}

func rueidisClient(acquire func(rueidislock.Locker, context.Context, string) (context.Context, context.CancelFunc, error)) func(*testing.T, string, time.Duration) outageClient {
	return func(t *testing.T, addr string, ttl time.Duration) outageClient {
		o := rueidisTuned
		o.KeyValidity, o.TryNextAfter, o.FallbackSETPX = ttl, outagePatience, true
		// Retries would hide a refused connection from callers and holders.
		o.ClientOption = rueidis.ClientOption{InitAddress: []string{addr}, DisableRetry: true, ConnWriteTimeout: time.Hour}
		locker, err := rueidislock.NewLocker(o)
		mustSucceed(t, err)
		t.Cleanup(locker.Close)
		return outageClient{
			wait: withDeadline(func(ctx context.Context) error {
				_, _, err := acquire(locker, ctx, "k")
				if errors.Is(err, context.Canceled) { // rueidislock's own timer races with the deadline
					return fmt.Errorf("%w (timeout)", err)
				}
				return err
			}),
			hold: func(ctx context.Context) (context.Context, func(context.Context) error, error) {
				lost, _, err := locker.TryWithContext(ctx, "k")
				return lost, nil, err
			},
		}
	}
}
