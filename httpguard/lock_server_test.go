package httpguard_test

import (
	"context"
	"errors"
	"net/http"
	"strconv"
	"sync/atomic"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/quorumlock/quorumlock/httpguard"
	"github.com/quorumlock/quorumlock/httpguard/internal/guardtest"
	"github.com/quorumlock/quorumlock/internal/harness/redisproc"
	"github.com/quorumlock/quorumlock/redlock"
)

// serverTTL replaces SubmitConfig's default TTL, which is too short for a NodeTimeout
// that allows for a busy machine.
const serverTTL = 20 * time.Second

var serverConfig = redlock.Config{TTL: 30 * time.Second, NodeTimeout: serverTTL / 4}

// quorumOf starts three Redis servers and returns them with a Locker that can use
// them at once.
func quorumOf(t *testing.T) ([]*redisproc.Server, *redlock.Locker) {
	t.Helper()
	var servers []*redisproc.Server
	var nodes []redlock.Node
	for range 3 {
		s := redisproc.StartForTest(t, redisproc.Options{}).Server
		servers = append(servers, s)
		nodes = append(nodes, redlock.Redis(&redis.Options{Addr: s.Addr(), DialTimeout: time.Minute}))
	}
	if err := redlock.InitUnused(t.Context(), nodes, serverConfig); err != nil {
		t.Fatal(err)
	}
	locker, err := redlock.New(nodes, serverConfig)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		ctx, cancel := context.WithTimeout(context.Background(), time.Second) // do not wait for releases on dead nodes
		defer cancel()
		locker.Close(ctx)
	})
	return servers, locker
}

func TestSubmitOnceOnTheQuorumLock(t *testing.T) {
	servers, locker := quorumOf(t)
	o := guardtest.NewOrder()
	s := guardtest.Serve(t, guardtest.SubmitOnceOn(t, httpguard.Quorum(locker), httpguard.SubmitConfig{TTL: serverTTL, RequireLock: true}, o), false)
	first := make(chan guardtest.Answer, 1)
	go func() { first <- guardtest.Send(t, s, "POST", "/orders", `{"skuId":1,"count":2}`) }()
	guardtest.Await(t, o.Begun)

	const key = "submit:u1:POST:/orders:a8ab397176bbd8ce"
	holding := 0 // the third node may not have received the command yet
	for _, server := range servers {
		client := redis.NewClient(&redis.Options{Addr: server.Addr()})
		ttl, err := client.PTTL(t.Context(), key).Result()
		if err != nil || ttl > serverTTL {
			t.Errorf("%s: PTTL %v, %v; want up to %v", server.Addr(), ttl, err, serverTTL)
		}
		if ttl > 0 {
			holding++
		}
		client.Close()
	}
	if holding < 2 {
		t.Errorf("%d of 3 nodes hold %s", holding, key)
	}
	again := guardtest.Send(t, s, "POST", "/orders", `{"skuId":1,"count":2}`)
	guardtest.WantProblem(t, again, http.StatusTooManyRequests, "submitted-twice")
	if after, _ := strconv.Atoi(again.Header.Get("Retry-After")); after < 1 || after > int(serverTTL.Seconds()) {
		t.Errorf("Retry-After %q, want 1s to %v", again.Header.Get("Retry-After"), serverTTL)
	}
	close(o.End)
	if a := guardtest.Await(t, first); a.Status != http.StatusCreated {
		t.Errorf("first: %d %s", a.Status, a.Body)
	}
	// Acquire waits for the release, which occurs well before the TTL expires.
	ctx, cancel := context.WithTimeout(t.Context(), serverTTL/2)
	defer cancel()
	lease, err := locker.Acquire(ctx, key)
	if err != nil {
		t.Fatal(err)
	}
	lease.Release(t.Context())
}

// A held lock and an unavailable lock produce different responses.
func TestNoQuorumIsNotTreatedAsDuplicate(t *testing.T) {
	servers, locker := quorumOf(t)
	o := guardtest.NewOrder()
	close(o.End)
	var last error
	decided := func(_ *http.Request, _ httpguard.Decision, err error) { last = err }
	h := guardtest.SubmitOnceOn(t, httpguard.Quorum(locker), httpguard.SubmitConfig{TTL: serverTTL, Decided: decided}, o)
	const key = "submit:u1:POST:/orders:44136fa355b3678a"
	steal := func(server *redisproc.Server) {
		t.Helper()
		client := redis.NewClient(&redis.Options{Addr: server.Addr()})
		defer client.Close()
		if err := client.Set(t.Context(), key, "somebody else", time.Minute).Err(); err != nil {
			t.Fatal(err)
		}
	}

	steal(servers[0])
	steal(servers[1])
	held := guardtest.Record(h, guardtest.Request("POST", "/orders", ""))
	guardtest.WantProblem(t, held, http.StatusTooManyRequests, "submitted-twice")
	if after, _ := strconv.Atoi(held.Header.Get("Retry-After")); after < 10 || after > 60 {
		t.Errorf("Retry-After %q, want 10 to 60", held.Header.Get("Retry-After"))
	}
	if !errors.Is(last, redlock.ErrHeld) {
		t.Errorf("two of three stolen: %v", last)
	}

	// One node rejects the attempt and two are down, so there is no quorum.
	for _, server := range servers[1:] {
		if err := server.Kill(); err != nil {
			t.Fatal(err)
		}
	}
	guardtest.WantProblem(t, guardtest.Record(h, guardtest.Request("POST", "/orders", "")), http.StatusServiceUnavailable, "guard-unavailable")
	if !errors.Is(last, redlock.ErrNoQuorum) {
		t.Errorf("one stolen, two dead: %v", last)
	}
}

func TestOnlyBestEffortProceedsWithoutQuorum(t *testing.T) {
	redisproc.Require(t)
	type custom struct{ httpguard.Locker }
	for name, c := range map[string]struct {
		bestEffort, requireLock, custom bool
		inQuarantine, inOutage          httpguard.Decision
	}{
		"default":                 {false, false, false, httpguard.Unavailable, httpguard.Unavailable},
		"BestEffort":              {true, false, false, httpguard.Admitted, httpguard.Bypassed},
		"BestEffort, RequireLock": {true, true, false, httpguard.Admitted, httpguard.Unavailable},
		"custom":                  {true, false, true, httpguard.Admitted, httpguard.Unavailable},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			server := redisproc.StartForTest(t, redisproc.Options{})
			lockConfig := serverConfig
			lockConfig.BestEffort, lockConfig.MaxTTL = c.bestEffort, time.Hour // the first quarantine outlasts the test
			locker, err := redlock.Dial([]string{server.Addr()}, lockConfig)
			if err != nil {
				t.Fatal(err)
			}
			t.Cleanup(func() { locker.Close(t.Context()) }) // the context is done, so Close does not wait for the dead node
			lock := httpguard.Quorum(locker)
			if c.custom {
				lock = custom{lock}
			}
			var decision httpguard.Decision
			var cause error
			h := guardtest.SubmitOnceOn(t, lock, httpguard.SubmitConfig{
				TTL: serverTTL, RequireLock: c.requireLock,
				Decided: func(_ *http.Request, d httpguard.Decision, err error) { decision, cause = d, err },
			}, http.HandlerFunc(guardtest.Created))
			submit := func(path string, want httpguard.Decision) {
				t.Helper()
				got := guardtest.Record(h, guardtest.Request("POST", path, "{}"))
				if decision != want || errors.Is(cause, redlock.ErrNoQuorum) == (want == httpguard.Admitted) {
					t.Errorf("%s: got %v because of %v, want %v", path, decision, cause, want)
				}
				if want == httpguard.Unavailable {
					guardtest.WantProblem(t, got, http.StatusServiceUnavailable, "guard-unavailable")
				} else {
					guardtest.IsOrder(t, got, false)
				}
			}
			submit("/quarantine", c.inQuarantine)
			if err := server.Kill(); err != nil {
				t.Fatal(err)
			}
			submit("/outage", c.inOutage)
		})
	}
}

func TestQuorumRejectsUnsupportedTTL(t *testing.T) {
	_, locker := quorumOf(t)
	_, err := httpguard.SubmitOnce(httpguard.Quorum(locker), httpguard.SubmitConfig{Principal: guardtest.UserHeader, TTL: time.Hour})
	if !errors.Is(err, redlock.ErrInvalid) {
		t.Errorf("TTL above MaxTTL: %v", err)
	}
}

// This test uses real servers behind proxies that add latency.
func TestBurstWithNetworkLatencyRunsOnce(t *testing.T) {
	servers, _ := quorumOf(t)
	for _, roundTrip := range []time.Duration{0, time.Millisecond, 5 * time.Millisecond} {
		var runs atomic.Int64
		var told guardtest.Decisions
		end := make(chan struct{})
		handler := http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) { runs.Add(1); <-end })
		var instances []http.Handler
		for range 3 {
			var nodes []redlock.Node
			for _, s := range servers {
				p := redisproc.ProxyForTest(t, s.Addr())
				p.Late(roundTrip / 2)
				p.Lag(roundTrip / 2)
				nodes = append(nodes, redlock.Redis(&redis.Options{Addr: p.Addr(), DialTimeout: time.Minute}))
			}
			locker, err := redlock.New(nodes, serverConfig)
			if err != nil {
				t.Fatal(err)
			}
			defer locker.Close(context.Background())
			instances = append(instances, guardtest.SubmitOnceOn(t, httpguard.Quorum(locker), httpguard.SubmitConfig{TTL: serverTTL, Renew: true, Decided: told.Count}, handler))
		}
		answered := make(chan int, 200)
		for n := range 200 {
			go func() { answered <- guardtest.Status(instances[n%3]) }()
		}
		for range 199 {
			guardtest.Await(t, answered)
		}
		close(end)
		guardtest.Await(t, answered)
		if runs.Load() != 1 {
			t.Errorf("round trip %v: %d runs, %d admitted, %d bypassed", roundTrip, runs.Load(), told[httpguard.Admitted].Load(), told[httpguard.Bypassed].Load())
		}
	}
}
