package redisstore_test

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/quorumlock/quorumlock/idempotency"
	"github.com/quorumlock/quorumlock/idempotency/redisstore"
	"github.com/quorumlock/quorumlock/idempotency/storetest"
	"github.com/quorumlock/quorumlock/internal/redisproc"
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

// The script that claims answers with these codes and words, whatever the store
// makes of them.
func TestScriptAnswers(t *testing.T) {
	client := dial(t, serve(t).Addr())
	s := redisstore.New(client, redisstore.Config{})
	source := redisstore.ClaimSource
	run := func(print, owner string) []any {
		t.Helper()
		answer, err := client.Eval(t.Context(), source, []string{"idem:orders:u1001:req-001"}, owner, 60000, 86400000, "host/1", print).Slice()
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
		t.Errorf("it lives for %v, %v: want a day", left, err)
	}
}

// Every claim runs the same script, and what differs is in its arguments.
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

func TestForgottenScriptsAreNoError(t *testing.T) {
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

// Time of this test's own, not moved: a lease of the server's ends by itself.
func TestALeaseEndsByItself(t *testing.T) {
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

func TestADuplicateCostsOneCommand(t *testing.T) {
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

// What is under the name of a record and is none is not overwritten.
func TestAnothersKeyIsLeftAlone(t *testing.T) {
	client := dial(t, serve(t).Addr())
	s := redisstore.New(client, redisstore.Config{KeyPrefix: "app"})
	for name, put := range map[string]func(key string) error{
		"a string":      func(key string) error { return client.Set(t.Context(), key, "x", 0).Err() },
		"a list":        func(key string) error { return client.RPush(t.Context(), key, "x").Err() },
		"another hash":  func(key string) error { return client.HSet(t.Context(), key, "x", "y").Err() },
		"half a record": func(key string) error { return client.HSet(t.Context(), key, "fp", "v1:x", "st", "P").Err() },
		"without a life": func(key string) error {
			return client.HSet(t.Context(), key, "fp", "v1:x", "st", "P", "att", 1, "sa", 1).Err()
		},
		"in another state": func(key string) error {
			return client.HSet(t.Context(), key, "fp", "v1:x", "st", "X", "att", 1, "sa", 1, "lu", 1).Err()
		},
		"counted in words": func(key string) error {
			return client.HSet(t.Context(), key, "fp", "v1:x", "st", "P", "att", "one", "sa", 1, "lu", 1).Err()
		},
		"begun in words": func(key string) error {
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
				t.Errorf("it was claimed: %v", c.Outcome)
			}
			if _, err := s.Complete(t.Context(), idempotency.CompleteRequest{Key: r.Key, Owner: "a", Retention: retention}); err == nil {
				t.Error("it was completed")
			}
			after, err := client.Dump(t.Context(), key).Result()
			if err != nil || after != before {
				t.Errorf("it was changed, %v", err)
			}
		})
	}
	// Neither does it end a list.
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

// A server repeats the words of a command that it does not know, the owner's token among them.
func TestErrorsShowNoWordsOfCommands(t *testing.T) {
	s := redisstore.New(dial(t, serve(t, "--rename-command", "EVALSHA", "").Addr()), redisstore.Config{})
	_, err := s.Claim(t.Context(), claim("a-token"))
	if err == nil || strings.Contains(err.Error(), order.Value) || strings.Contains(err.Error(), "a-token") || !strings.Contains(err.Error(), "unknown command") {
		t.Errorf("it says %v", err)
	}
}

// A call that a server has carried out and not answered is carried out again, by
// the client or by the guard, and finds its own work.
func TestALostAnswerIsAskedForAgain(t *testing.T) {
	server := serve(t)
	for name, options := range map[string]*redis.Options{
		"the client tries again": {},
		"the guard tries again":  {MaxRetries: -1},
	} {
		for _, lost := range []int{1, 2} { // of the claim, of claim and completion
			t.Run(fmt.Sprint(name, ", ", lost), func(t *testing.T) {
				proxy, err := redisproc.NewProxy(server.Addr())
				must(t, err)
				defer proxy.Close()
				options.Addr, options.ContextTimeoutEnabled = proxy.Addr(), true
				client := redis.NewClient(options)
				defer client.Close()
				g := guard(t, redisstore.New(client, redisstore.Config{}), idempotency.Config{})
				r := asked
				r.Key.Value = fmt.Sprint(name, lost)
				_, _, err = g.Do(t.Context(), idempotency.Request{Key: idempotency.Key{Operation: "warm", Principal: "up", Value: name + fmt.Sprint(lost)}, Fingerprint: printOfX}, answers(nil, ""))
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
					t.Errorf("%d answers were lost, want %d", tally.Lost, lost)
				}
				result, info, err = g.Do(t.Context(), r, answers(&runs, "again"))
				if err != nil || string(result.Response) != "o1001" || !info.Replayed || runs.Load() != 1 {
					t.Errorf("retry: %q, %+v, %v, %d runs", result.Response, info, err, runs.Load())
				}
			})
		}
	}
}

// A claim that gets no answer at all is given up, and does not block the key for
// a lease when the server is back.
func TestAClaimWithoutAnAnswerBlocksNobody(t *testing.T) {
	server := serve(t)
	proxy, err := redisproc.NewProxy(server.Addr())
	must(t, err)
	t.Cleanup(proxy.Close)
	client := redis.NewClient(&redis.Options{Addr: proxy.Addr(), ContextTimeoutEnabled: true, MaxRetries: -1})
	t.Cleanup(func() { client.Close() })
	g := guard(t, redisstore.New(client, redisstore.Config{}), idempotency.Config{Lease: time.Hour, Retention: 3 * time.Hour, StoreTimeout: 500 * time.Millisecond})
	warm := asked
	warm.Key.Operation = "warm up" // the server knows the script from then on
	_, _, err = g.Do(t.Context(), warm, answers(nil, ""))
	must(t, err)

	var runs atomic.Int32
	proxy.Mute(3, "evalsha")
	_, info, err := g.Do(t.Context(), asked, answers(&runs, "o1001"))
	if !errors.Is(err, idempotency.ErrStoreUnavailable) || runs.Load() != 0 {
		t.Errorf("%+v, %v, %d runs", info, err, runs.Load())
	}
	if n := proxy.Tally().Muted; n != 3 {
		t.Errorf("%d answers were held back, want those to the three tries", n)
	}
	proxy.Heal()
	if _, info, err = g.Do(t.Context(), asked, answers(&runs, "o1001")); err != nil || runs.Load() != 1 {
		t.Errorf("later: %+v, %v, %d runs", info, err, runs.Load())
	}
}

// The server is killed in the middle of a run and comes back with nothing: the
// run puts its record back.
func TestAServerThatForgetsIsToldWhatWasDone(t *testing.T) {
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

// It is killed and stays away. The answer is given all the same; when the server
// is back with what it had, nothing runs before somebody has been asked.
func TestAServerThatDiesInARunLeavesAQuestion(t *testing.T) {
	server := serve(t, "--appendonly", "yes", "--appendfsync", "always")
	client := dial(t, server.Addr())
	s := redisstore.New(client, redisstore.Config{})
	orders := 0
	g := guard(t, s, idempotency.Config{StoreTimeout: 200 * time.Millisecond, Reconciler: func(context.Context, idempotency.Record) (idempotency.Verdict, error) {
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
		t.Errorf("while it is away: %v", err)
	}
	must(t, server.Restart(ctx, redisproc.Keep))
	if _, _, err := g.Do(ctx, asked, order1); !errors.Is(err, idempotency.ErrInProgress) {
		t.Errorf("before the lease has ended: %v", err)
	}
	must(t, elapse(client)(ctx, order, time.Minute))
	r, info, err = g.Do(ctx, asked, order1)
	if err != nil || string(r.Response) != "o1001" || info.Outcome != idempotency.Takeover || !info.Replayed || orders != 1 {
		t.Errorf("after it: %q, %+v, %v, %d orders", r.Response, info, err, orders)
	}
}
