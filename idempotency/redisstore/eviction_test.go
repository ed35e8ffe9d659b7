package redisstore_test

import (
	"errors"
	"fmt"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/quorumlock/quorumlock/idempotency"
	"github.com/quorumlock/quorumlock/idempotency/redisstore"
	"github.com/quorumlock/quorumlock/internal/harness/poll"
)

// evicting holds the arguments of a server that can evict keys.
var evicting = []string{"--maxmemory", "100mb", "--maxmemory-policy", "volatile-lru"}

// setEviction gives the server a memory limit and the policy.
func setEviction(t *testing.T, server *redis.Client, policy string) {
	t.Helper()
	must(t, server.ConfigSet(t.Context(), "maxmemory", "100mb").Err())
	must(t, server.ConfigSet(t.Context(), "maxmemory-policy", policy).Err())
}

// claimOf returns a claim of the key with the given number.
func claimOf(n int) idempotency.ClaimRequest {
	c := claim("a")
	c.Key.Value = fmt.Sprint(n)
	return c
}

// isRefused claims the key with the given number, and reports whether s refuses it because of eviction.
func isRefused(t *testing.T, s *redisstore.Store, n int) bool {
	t.Helper()
	_, err := s.Claim(t.Context(), claimOf(n))
	if err != nil && !strings.Contains(err.Error(), "can evict records") {
		t.Errorf("key %d: %v", n, err)
	}
	return err != nil
}

func TestEvictedRecordDoesNotRunTwice(t *testing.T) {
	client := dial(t, serve(t).Addr())
	g := guard(t, redisstore.New(client, redisstore.Config{}), idempotency.Config{})
	var runs atomic.Int32
	_, _, err := g.Do(t.Context(), asked, answers(&runs, "o1001"))
	must(t, err)

	setEviction(t, client, "volatile-lru")
	must(t, client.ConfigSet(t.Context(), "maxmemory", "1").Err())
	poll.Until(t, "the record's eviction", func() bool { return info(t, client, "stats", "evicted_keys") == "1" })
	setEviction(t, client, "volatile-lru")

	_, _, err = g.Do(t.Context(), asked, answers(&runs, "o1002"))
	if !errors.Is(err, idempotency.ErrStoreUnavailable) || runs.Load() != 1 {
		t.Fatalf("retry: got %v after %d runs, want ErrStoreUnavailable after one", err, runs.Load())
	}
	for _, want := range []string{"maxmemory-policy volatile-lru", "separate server", "noeviction", "rejects all writes", "AllowEviction"} {
		if !strings.Contains(err.Error(), want) {
			t.Errorf("the error %q does not mention %q", err, want)
		}
	}
}

func TestNewKeyIsRefusedOnlyIfServerCanEvict(t *testing.T) {
	client := dial(t, serve(t).Addr())
	s := redisstore.New(client, redisstore.Config{})
	for n, c := range []struct {
		limit, policy string
		refused       bool
	}{
		{"0", "noeviction", false},
		{"100mb", "allkeys-lru", true},
		{"0", "allkeys-lru", false},
		{"100mb", "volatile-ttl", true},
		{"100mb", "noeviction", false},
	} {
		must(t, client.ConfigSet(t.Context(), "maxmemory", c.limit).Err())
		must(t, client.ConfigSet(t.Context(), "maxmemory-policy", c.policy).Err())
		if got := isRefused(t, s, n); got != c.refused {
			t.Errorf("%+v: refused = %v", c, got)
		}
		if _, err := s.Get(t.Context(), claimOf(n).Key); errors.Is(err, idempotency.ErrNotFound) != c.refused {
			t.Errorf("%+v: Get returned %v", c, err)
		}
	}
}

func TestFirstBurstOnEvictingServerIsRefused(t *testing.T) {
	s := redisstore.New(dial(t, serve(t, evicting...).Addr()), redisstore.Config{})
	var claims sync.WaitGroup
	for n := range 100 {
		claims.Go(func() {
			if !isRefused(t, s, n) {
				t.Errorf("key %d was accepted", n)
			}
		})
	}
	claims.Wait()
}

func TestAllowEvictionAcceptsEvictingServer(t *testing.T) {
	client := dial(t, serve(t, append([]string{"--appendonly", "yes"}, evicting...)...).Addr())
	s := redisstore.New(client, redisstore.Config{AllowEviction: true})
	must(t, s.Check(t.Context()))
	if isRefused(t, s, 1) {
		t.Error("the key was refused")
	}
	err := redisstore.New(client, redisstore.Config{}).Check(t.Context())
	if !strings.Contains(fmt.Sprint(err), "AllowEviction") {
		t.Errorf("Check without AllowEviction: got %v, want an error that names it", err)
	}
}

func TestExistingRecordsWorkOnEvictingServer(t *testing.T) {
	client := dial(t, serve(t).Addr())
	s := redisstore.New(client, redisstore.Config{})
	g := guard(t, s, idempotency.Config{Reconciler: idempotency.RunAgain})
	_, _, err := g.Do(t.Context(), asked, answers(nil, "o1001"))
	must(t, err)
	interrupted := idempotency.Request{Key: claimOf(1).Key, Fingerprint: printOfX}
	_, err = s.Claim(t.Context(), claimOf(1))
	must(t, err)
	setEviction(t, client, "allkeys-lru")
	if !isRefused(t, s, 2) {
		t.Fatal("a new key was accepted")
	}

	if r, info, err := g.Do(t.Context(), asked, answers(nil, "again")); err != nil || !info.Replayed || string(r.Response) != "o1001" {
		t.Errorf("replay: %q, %+v, %v", r.Response, info, err)
	}
	if _, _, err := g.Do(t.Context(), interrupted, answers(nil, "")); !errors.Is(err, idempotency.ErrInProgress) {
		t.Errorf("duplicate: got %v, want ErrInProgress", err)
	}
	must(t, elapse(client)(t.Context(), interrupted.Key, 2*lease))
	if _, info, err := g.Do(t.Context(), interrupted, answers(nil, "")); err != nil || info.Outcome != idempotency.Takeover || !info.Stored {
		t.Errorf("takeover: %+v, %v", info, err)
	}
}

func TestRunDegradedRunsOnEvictingServer(t *testing.T) {
	g := guard(t, redisstore.New(dial(t, serve(t, evicting...).Addr()), redisstore.Config{}), idempotency.Config{})
	r := asked
	r.RunDegraded = true
	if _, info, err := g.Do(t.Context(), r, answers(nil, "o1001")); err != nil || !info.Degraded || !info.Stored {
		t.Errorf("%+v, %v", info, err)
	}
	if result, info, err := g.Do(t.Context(), r, answers(nil, "again")); err != nil || !info.Replayed || string(result.Response) != "o1001" {
		t.Errorf("retry: %q, %+v, %v", result.Response, info, err)
	}
}

func TestServerWithoutInfoGetsNewKeys(t *testing.T) {
	client := dial(t, serve(t, append([]string{"--rename-command", "INFO", "hidden"}, evicting...)...).Addr())
	if isRefused(t, redisstore.New(client, redisstore.Config{}), 1) {
		t.Error("the key was refused")
	}
}

func TestUserWithoutInfoGetsOnlyExistingKeys(t *testing.T) {
	client := dial(t, serve(t).Addr())
	canAsk := !strings.HasPrefix(info(t, client, "server", "redis_version"), "6.")
	must(t, client.ACLSetUser(t.Context(), "default", "-info").Err())
	_, err := redisstore.New(client, redisstore.Config{AllowEviction: true}).Claim(t.Context(), claimOf(1))
	must(t, err)
	s := redisstore.New(client, redisstore.Config{})
	_, err = s.Claim(t.Context(), claimOf(1))
	must(t, err)
	_, err = s.Claim(t.Context(), claimOf(2))
	if denials, err := client.Do(t.Context(), "ACL", "LOG").Slice(); err != nil || canAsk && len(denials) > 0 {
		t.Errorf("ACL LOG has %v, %v, want nothing", denials, err)
	}
	for _, text := range []string{fmt.Sprint(err), fmt.Sprint(s.Check(t.Context()))} {
		if !strings.Contains(text, "+info") || !strings.Contains(text, "AllowEviction") || strings.Contains(text, "noeviction") {
			t.Errorf("got %q, want an error that advises only +info and AllowEviction", text)
		}
	}
}

// A busy Store checks few of its claims, and still notices when eviction is enabled.
func TestBusyStoreSamplesEviction(t *testing.T) {
	client := dial(t, serve(t).Addr())
	s := redisstore.New(client, redisstore.Config{})
	must(t, client.ConfigResetStat(t.Context()).Err())
	begun := time.Now()
	n := 0
	for ; n < 500; n++ {
		if isRefused(t, s, n) {
			t.Fatalf("key %d was refused", n)
		}
	}
	seconds := int(time.Since(begun)/time.Second) + 1
	stats, _, _ := strings.Cut(info(t, client, "commandstats", "cmdstat_info"), ",")
	calls, err := strconv.Atoi(strings.TrimPrefix(stats, "calls="))
	if err != nil || calls > 32*seconds {
		t.Errorf("INFO has %q within %d s, want at most 32 a second", stats, seconds)
	}

	setEviction(t, client, "allkeys-lru")
	poll.Until(t, "a refusal", func() bool {
		n++
		return isRefused(t, s, n)
	})
}

func TestOnlyEvictingMasterRefusesNewKeys(t *testing.T) {
	clusterClient, masters := spreadCluster(t)
	ringClient, shards := ring(t)
	setEviction(t, masters[1], "allkeys-lru")
	setEviction(t, shards[1], "allkeys-lru")
	for name, c := range map[string]struct {
		client redis.UniversalClient
		evicts *redis.Client
	}{
		"cluster":         {clusterClient, masters[1]},
		"wrapped cluster": {struct{ redis.UniversalClient }{clusterClient}, masters[1]},
		"ring":            {ringClient, shards[1]},
	} {
		t.Run(name, func(t *testing.T) {
			s := redisstore.New(c.client, redisstore.Config{KeyPrefix: name})
			const keys = 300
			refused := 0
			for n := range keys {
				if isRefused(t, s, n) {
					refused++
				}
			}
			stored, err := c.evicts.DBSize(t.Context()).Result()
			if err != nil || stored > 0 || refused == 0 || refused == keys {
				t.Errorf("%d of %d keys were refused, and the evicting master has %d: %v", refused, keys, stored, err)
			}
		})
	}
}
