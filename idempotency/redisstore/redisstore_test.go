package redisstore_test

import (
	"context"
	"errors"
	"fmt"
	"net"
	"os"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/quorumlock/quorumlock/idempotency"
	"github.com/quorumlock/quorumlock/idempotency/redisstore"
	"github.com/quorumlock/quorumlock/idempotency/storetest"
	"github.com/quorumlock/quorumlock/internal/harness/redisproc"
)

func TestStoreOnAServer(t *testing.T) {
	client := dial(t, serve(t).Addr())
	storetest.Run(t, storetest.Subject{
		Store: redisstore.New(client, redisstore.Config{}), Elapse: elapse(client), Forget: forget(client),
	})
}

func TestStoreOnAClusterMember(t *testing.T) {
	client := member(t)
	storetest.Run(t, storetest.Subject{
		Store: redisstore.New(client, redisstore.Config{}), Elapse: elapse(client), Forget: forget(client),
	})
}

// The codes and names returned by claim.lua are checked directly, independent
// of how Store parses them.
func TestClaimScriptReplies(t *testing.T) {
	client := dial(t, serve(t).Addr())
	s := redisstore.New(client, redisstore.Config{})
	source := redisstore.ClaimSource
	run := func(print, owner string) []any {
		t.Helper()
		answer, err := client.Eval(t.Context(), source, []string{"idem:orders:u1001:req-001"}, owner, 60000, 86400000, "host/1", "1", print).Slice()
		must(t, err)
		return answer
	}
	is := func(answer []any, code int64, name string) {
		t.Helper()
		if answer[0] != code || answer[1] != name {
			t.Errorf("%v, want %d %s", answer, code, name)
		}
	}
	is(run("v1:x", "a"), 0, "CREATED")
	is(run("v1:x", "b"), 1, "IN_PROGRESS")
	is(run("v1:y", "b"), 3, "FINGERPRINT_MISMATCH")
	must(t, s.MarkUnknown(t.Context(), idempotency.UnknownRequest{Key: order, Owner: "a", Pause: time.Minute, Retention: retention}))
	is(run("v1:x", "b"), 5, "UNKNOWN")
	must(t, elapse(client)(t.Context(), order, 2*time.Minute))
	is(run("v1:x", "b"), 4, "TAKEOVER")
	_, err := s.Complete(t.Context(), idempotency.CompleteRequest{Key: order, Owner: "b", Response: []byte(`{"orderId":"o1001"}`), Retention: retention})
	must(t, err)
	answer := run("v1:x", "c")
	is(answer, 2, "SUCCESS")
	if answer[len(answer)-1] != `{"orderId":"o1001"}` {
		t.Errorf("replayed: %v", answer)
	}
	left, err := client.PTTL(t.Context(), "idem:orders:u1001:req-001").Result()
	if err != nil || left > 24*time.Hour || left < 23*time.Hour {
		t.Errorf("PTTL = %v, %v, want about 24h", left, err)
	}
}

// Requests differ only in script arguments, so the script cache does not grow.
func TestScriptsAreFixed(t *testing.T) {
	client := dial(t, serve(t).Addr())
	g := guard(t, redisstore.New(client, redisstore.Config{}), idempotency.Config{})
	for i := range 300 {
		r := asked
		r.Key.Value = fmt.Sprint(i)
		if _, _, err := g.Do(t.Context(), r, answers(nil, "o1001")); err != nil {
			t.Fatal(err)
		}
	}
	if n := info(t, client, "memory", "number_of_cached_scripts"); n != "2" {
		t.Errorf("the server keeps %s scripts, want 2: claim and complete", n)
	}
}

func TestStoreReloadsFlushedScripts(t *testing.T) {
	client := dial(t, serve(t).Addr())
	s := redisstore.New(client, redisstore.Config{})
	flush := func() { must(t, client.ScriptFlush(t.Context()).Err()) }
	_, err := s.Claim(t.Context(), claim("a"))
	must(t, err)
	flush()
	must(t, s.Renew(t.Context(), idempotency.RenewRequest{Key: order, Owner: "a", Lease: lease, Retention: retention}))
	flush()
	c, err := s.Claim(t.Context(), claim("b"))
	if err != nil || c.Outcome != idempotency.InProgress {
		t.Errorf("%v, %v", c.Outcome, err)
	}
	flush()
	_, err = s.Complete(t.Context(), idempotency.CompleteRequest{Key: order, Owner: "a", Retention: retention})
	must(t, err)
}

// This test waits in real time instead of adjusting the record's timestamps.
func TestLeaseExpiresOnServerClock(t *testing.T) {
	client := dial(t, serve(t).Addr())
	s := redisstore.New(client, redisstore.Config{})
	ctx, cancel := context.WithTimeout(t.Context(), hang)
	defer cancel()
	short := claim("a")
	short.Lease = 30 * time.Millisecond
	_, err := s.Claim(ctx, short)
	must(t, err)
	tick := time.NewTicker(5 * time.Millisecond)
	defer tick.Stop()
	for {
		c, err := s.Claim(ctx, claim("b"))
		must(t, err)
		if c.Outcome == idempotency.Takeover {
			if c.Age < short.Lease {
				t.Errorf("taken over after %v, with a lease of %v", c.Age, short.Lease)
			}
			return
		}
		if c.Outcome != idempotency.InProgress || c.Left > short.Lease {
			t.Fatalf("%v, %v left", c.Outcome, c.Left)
		}
		<-tick.C
	}
}

func TestDuplicateCostsOneCommand(t *testing.T) {
	client := dial(t, serve(t).Addr())
	s := redisstore.New(client, redisstore.Config{})
	g := guard(t, s, idempotency.Config{})
	_, err := s.Claim(t.Context(), claim("a"))
	must(t, err)
	before := info(t, client, "commandstats", "cmdstat_evalsha")
	must(t, client.ConfigResetStat(t.Context()).Err())
	const duplicates = 200
	for range duplicates {
		_, _, err := g.Do(t.Context(), asked, answers(nil, ""))
		var busy *idempotency.InProgressError
		if !errors.As(err, &busy) || busy.RetryAfter < time.Second {
			t.Fatalf("%v", err)
		}
	}
	after := info(t, client, "commandstats", "cmdstat_evalsha")
	if calls, _, _ := strings.Cut(after, ","); calls != fmt.Sprint("calls=", duplicates) {
		t.Errorf("%d duplicates made %s (before: %s)", duplicates, calls, before)
	}
}

// A Redis key that holds anything other than a valid record is not overwritten.
func TestStoreKeepsForeignKey(t *testing.T) {
	client := dial(t, serve(t).Addr())
	s := redisstore.New(client, redisstore.Config{KeyPrefix: "app"})
	for name, put := range map[string]func(key string) error{
		"a string":          func(key string) error { return client.Set(t.Context(), key, "x", 0).Err() },
		"a list":            func(key string) error { return client.RPush(t.Context(), key, "x").Err() },
		"unrelated hash":    func(key string) error { return client.HSet(t.Context(), key, "x", "y").Err() },
		"incomplete record": func(key string) error { return client.HSet(t.Context(), key, "fp", "v1:x", "st", "P").Err() },
		"missing lease expiry": func(key string) error {
			return client.HSet(t.Context(), key, "fp", "v1:x", "st", "P", "att", 1, "sa", 1).Err()
		},
		"invalid state": func(key string) error {
			return client.HSet(t.Context(), key, "fp", "v1:x", "st", "X", "att", 1, "sa", 1, "lu", 1).Err()
		},
		"non-numeric attempt": func(key string) error {
			return client.HSet(t.Context(), key, "fp", "v1:x", "st", "P", "att", "one", "sa", 1, "lu", 1).Err()
		},
		"non-numeric start time": func(key string) error {
			return client.HSet(t.Context(), key, "fp", "v1:x", "st", "P", "att", 1, "sa", "now", "lu", 1).Err()
		},
	} {
		t.Run(name, func(t *testing.T) {
			r := claim("a")
			r.Key.Value = name
			key := "app:" + r.Key.String()
			must(t, put(key))
			before, err := client.Dump(t.Context(), key).Result()
			must(t, err)
			if c, err := s.Claim(t.Context(), r); err == nil {
				t.Errorf("Claim = %v, want an error", c.Outcome)
			}
			if _, err := s.Complete(t.Context(), idempotency.CompleteRequest{Key: r.Key, Owner: "a", Retention: retention}); err == nil {
				t.Error("Complete succeeded, want an error")
			}
			after, err := client.Dump(t.Context(), key).Result()
			if err != nil || after != before {
				t.Errorf("value changed (DUMP error: %v)", err)
			}
		})
	}
	// List must skip such keys without failing.
	_, err := s.Claim(t.Context(), claim("a"))
	must(t, err)
	var found []string
	for r, err := range s.List(t.Context(), idempotency.Filter{}) {
		must(t, err)
		found = append(found, r.Key.Value)
	}
	if !slices.Equal(found, []string{order.Value}) {
		t.Errorf("listed: %q", found)
	}
}

// An "unknown command" error from Redis echoes the arguments, which include the
// owner's token.
func TestErrorsOmitCommandArguments(t *testing.T) {
	s := redisstore.New(dial(t, serve(t, "--rename-command", "EVALSHA", "").Addr()), redisstore.Config{})
	_, err := s.Claim(t.Context(), claim("a-token"))
	if err == nil || strings.Contains(err.Error(), order.Value) || strings.Contains(err.Error(), "a-token") || !strings.Contains(err.Error(), "unknown command") {
		t.Errorf("got %v, want an unknown command error without the key or token", err)
	}
}

// After a lost reply, the Redis client or the Guard resends the call. The
// script must recognize that it was already applied.
func TestCallIsRetriedAfterLostReply(t *testing.T) {
	server := serve(t)
	for name, options := range map[string]*redis.Options{
		"the client tries again": {},
		"the guard tries again":  {MaxRetries: -1},
	} {
		for _, lost := range []int{1, 2} { // lose the claim's reply, or also the completion's
			t.Run(fmt.Sprint(name, ", ", lost), func(t *testing.T) {
				proxy := redisproc.ProxyForTest(t, server.Addr())
				options.Addr, options.ContextTimeoutEnabled = proxy.Addr(), true
				client := redis.NewClient(options)
				defer client.Close()
				g := guard(t, redisstore.New(client, redisstore.Config{}), idempotency.Config{})
				r := asked
				r.Key.Value = fmt.Sprint(name, lost)
				_, _, err := g.Do(t.Context(), idempotency.Request{Key: idempotency.Key{Operation: "warm", Principal: "up", Value: name + fmt.Sprint(lost)}, Fingerprint: printOfX}, answers(nil, ""))
				must(t, err)

				var runs atomic.Int32
				proxy.Lose(1, "evalsha")
				result, info, err := g.Do(t.Context(), r, func(ctx context.Context, ex *idempotency.Execution) (idempotency.Result, error) {
					proxy.Lose(lost-1, "evalsha")
					return answers(&runs, "o1001")(ctx, ex)
				})
				if err != nil || string(result.Response) != "o1001" || info.Outcome != idempotency.Created || !info.Stored {
					t.Errorf("%q, %+v, %v", result.Response, info, err)
				}
				if tally := proxy.Tally(); tally.Lost != lost {
					t.Errorf("%d replies were lost, want %d", tally.Lost, lost)
				}
				result, info, err = g.Do(t.Context(), r, answers(&runs, "again"))
				if err != nil || string(result.Response) != "o1001" || !info.Replayed || runs.Load() != 1 {
					t.Errorf("retry: %q, %+v, %v, %d runs", result.Response, info, err, runs.Load())
				}
			})
		}
	}
}

// An impatientConn times out as soon as the proxy withholds a reply, so that a test
// needs no timeout that a healthy call could miss.
type impatientConn struct {
	net.Conn
	proxy *redisproc.Proxy
	muted int // replies withheld before the connection was made
}

func (c impatientConn) Read(b []byte) (int, error) {
	for {
		c.SetReadDeadline(time.Now().Add(5 * time.Millisecond))
		if n, err := c.Conn.Read(b); !errors.Is(err, os.ErrDeadlineExceeded) || c.proxy.Tally().Muted > c.muted {
			return n, err
		}
	}
}

// A claim that never gets a reply is abandoned, so the key is usable as soon as
// the server is reachable again.
func TestClaimWithoutReplyDoesNotBlockKey(t *testing.T) {
	server := serve(t)
	proxy := redisproc.ProxyForTest(t, server.Addr())
	client := redis.NewClient(&redis.Options{
		Addr: proxy.Addr(), ContextTimeoutEnabled: true, MaxRetries: -1,
		Dialer: func(ctx context.Context, network, addr string) (net.Conn, error) {
			c, err := new(net.Dialer).DialContext(ctx, network, addr)
			if err != nil {
				return nil, err
			}
			return impatientConn{c, proxy, proxy.Tally().Muted}, nil
		},
	})
	t.Cleanup(func() { client.Close() })
	g := guard(t, redisstore.New(client, redisstore.Config{}), idempotency.Config{Lease: time.Hour, Retention: 3 * time.Hour})
	warm := asked
	warm.Key.Operation = "warm up" // loads the scripts into the server's cache
	_, _, err := g.Do(t.Context(), warm, answers(nil, ""))
	must(t, err)

	var runs atomic.Int32
	proxy.Mute(3, "evalsha")
	_, info, err := g.Do(t.Context(), asked, answers(&runs, "o1001"))
	if !errors.Is(err, idempotency.ErrStoreUnavailable) || runs.Load() != 0 {
		t.Errorf("%+v, %v, %d runs", info, err, runs.Load())
	}
	if n := proxy.Tally().Muted; n != 3 {
		t.Errorf("%d replies were withheld, want 3 (one per try)", n)
	}
	proxy.Heal()
	if _, info, err = g.Do(t.Context(), asked, answers(&runs, "o1001")); err != nil || runs.Load() != 1 {
		t.Errorf("later: %+v, %v, %d runs", info, err, runs.Load())
	}
}

// The server restarts with no data during an execution. Completing the
// execution recreates the record.
func TestRecordIsRestoredAfterDataLoss(t *testing.T) {
	server := serve(t)
	g := guard(t, redisstore.New(dial(t, server.Addr()), redisstore.Config{}), idempotency.Config{})
	ctx, cancel := context.WithTimeout(t.Context(), hang)
	defer cancel()
	var runs atomic.Int32
	_, info, err := g.Do(ctx, asked, func(run context.Context, ex *idempotency.Execution) (idempotency.Result, error) {
		must(t, server.Kill())
		must(t, server.Restart(ctx, redisproc.Wipe))
		return answers(&runs, "o1001")(run, ex)
	})
	if err != nil || !info.Stored {
		t.Errorf("%+v, %v", info, err)
	}
	r, info, err := g.Do(ctx, asked, answers(&runs, "again"))
	if err != nil || string(r.Response) != "o1001" || !info.Replayed || runs.Load() != 1 {
		t.Errorf("retry: %q, %+v, %v, %d runs", r.Response, info, err, runs.Load())
	}
}

// The server crashes during an execution, and Do still returns the result.
// After a restart with the data intact, a retry reconciles instead of executing
// again.
func TestRetryReconcilesAfterServerCrash(t *testing.T) {
	server := serve(t, "--appendonly", "yes", "--appendfsync", "always")
	// Without retries in the client, calls to the dead server fail long before the timeout.
	client := redis.NewClient(&redis.Options{Addr: server.Addr(), ContextTimeoutEnabled: true, MaxRetries: -1, DialerRetries: 1, PoolSize: 100})
	t.Cleanup(func() { client.Close() })
	s := redisstore.New(client, redisstore.Config{})
	orders := 0
	g := guard(t, s, idempotency.Config{Reconciler: func(context.Context, idempotency.Record) (idempotency.Verdict, error) {
		if orders > 0 {
			return idempotency.Happened(idempotency.Result{Response: []byte("o1001")}), nil
		}
		return idempotency.DidNotHappen(), nil
	}})
	ctx, cancel := context.WithTimeout(t.Context(), hang)
	defer cancel()
	order1 := func(context.Context, *idempotency.Execution) (idempotency.Result, error) {
		orders++
		return idempotency.Result{Response: []byte("o1001")}, server.Kill()
	}
	r, info, err := g.Do(ctx, asked, order1)
	if err != nil || string(r.Response) != "o1001" || info.Stored || !errors.Is(info.StoreErr, idempotency.ErrStoreUnavailable) {
		t.Errorf("%q, %+v, %v", r.Response, info, err)
	}
	if _, _, err := g.Do(ctx, asked, order1); !errors.Is(err, idempotency.ErrStoreUnavailable) {
		t.Errorf("while the server is down: %v", err)
	}
	must(t, server.Restart(ctx, redisproc.Keep))
	if _, _, err := g.Do(ctx, asked, order1); !errors.Is(err, idempotency.ErrInProgress) {
		t.Errorf("before lease expiry: %v", err)
	}
	must(t, elapse(client)(ctx, order, time.Minute))
	r, info, err = g.Do(ctx, asked, order1)
	if err != nil || string(r.Response) != "o1001" || info.Outcome != idempotency.Takeover || !info.Replayed || orders != 1 {
		t.Errorf("after lease expiry: %q, %+v, %v, %d orders", r.Response, info, err, orders)
	}
}

func TestDocumentedGuardsShareRecords(t *testing.T) {
	client := dial(t, serve(t, "--appendonly", "yes", "--appendfsync", "no").Addr())
	var runs atomic.Int32
	for range 2 {
		g, err := newRedisGuard(t.Context(), client, idempotency.RunAgain)
		must(t, err)
		result, _, err := g.Do(t.Context(), asked, answers(&runs, "order 1"))
		must(t, err)
		must(t, g.Wait(t.Context()))
		if string(result.Response) != "order 1" || runs.Load() != 1 {
			t.Fatalf("got %q after %d runs, want order 1 after one", result.Response, runs.Load())
		}
	}
}
