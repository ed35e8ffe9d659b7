package fence_test

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/quorumlock/quorumlock/fence"
	"github.com/quorumlock/quorumlock/internal/harness/poll"
	"github.com/quorumlock/quorumlock/internal/harness/redisproc"
)

const (
	stock      = "{stock:42}"
	stockFence = "{stock:42}:fence"
	set        = "return redis.call('SET', KEYS[2], ARGV[2])"
)

// guarded starts a Redis server for the test and returns a client and a guard
// for it.
func guarded(t *testing.T, args ...string) (*redis.Client, fence.Redis) {
	t.Helper()
	redisproc.Require(t)
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	server, err := redisproc.Start(ctx, redisproc.Options{Args: args})
	if err != nil {
		t.Fatal(err)
	}
	client := redis.NewClient(&redis.Options{Addr: server.Addr()})
	t.Cleanup(func() {
		if err := errors.Join(client.Close(), server.Close()); err != nil {
			t.Error(err)
		}
	})
	return client, guardOn(client)
}

func guardOn(client redis.Scripter) fence.Redis {
	return func(ctx context.Context, script string, keys []string, args ...any) (any, error) {
		return redis.NewScript(script).Run(ctx, client, keys, args...).Result()
	}
}

func holds(t *testing.T, client *redis.Client, key, want string) {
	t.Helper()
	got, err := client.Get(t.Context(), key).Result()
	if errors.Is(err, redis.Nil) {
		got, err = "", nil
	}
	if err != nil || got != want {
		t.Errorf("%s holds %q, %v; want %q", key, got, err, want)
	}
}

func TestRedisRejectsStaleToken(t *testing.T) {
	client, guard := guarded(t)
	for _, step := range []struct {
		token fence.Token
		write string
		want  error
		then  string
	}{
		{41, "by 41", nil, "by 41"},
		{42, "by 42", nil, "by 42"},
		{41, "late", fence.ErrStale, "by 42"},
		{42, "by 42 again", nil, "by 42 again"},
	} {
		_, err := guard.Run(t.Context(), stockFence, step.token, set, []string{stock}, step.write)
		if !errors.Is(err, step.want) {
			t.Errorf("%s writes %q: %v, want %v", step.token, step.write, err, step.want)
		}
		holds(t, client, stock, step.then)
	}
	holds(t, client, stockFence, "42")
}

func do(t *testing.T, client *redis.Client, command ...any) {
	t.Helper()
	if err := client.Do(t.Context(), command...).Err(); err != nil {
		t.Fatal(err)
	}
}

// isEvictionError reports whether err refuses a write to stockFence because that key may have been evicted.
func isEvictionError(err error) bool {
	return redis.HasErrorPrefix(err, "NOFENCE") && !errors.Is(err, fence.ErrStale) &&
		strings.Contains(err.Error(), stockFence) && strings.Contains(err.Error(), "separate small server")
}

// withPolicyLine returns a guard whose scripts find line in INFO, in place of the server's policy.
func withPolicyLine(guard fence.Redis, line string) fence.Redis {
	prelude := fmt.Sprintf(`local function info(...) return (redis.pcall(...):gsub('maxmemory_policy:%%S+', %q)) end
		local redis = setmetatable({pcall = info}, {__index = redis}) `, line)
	return func(ctx context.Context, script string, keys []string, args ...any) (any, error) {
		return guard(ctx, prelude+script, keys, args...)
	}
}

func TestRedisRejectsStaleTokenAfterEviction(t *testing.T) {
	client, guard := guarded(t, "--maxmemory-policy", "allkeys-lru")
	if err := guard.Claim(t.Context(), stockFence, 42); err != nil {
		t.Fatal(err)
	}
	do(t, client, "config", "set", "maxmemory", "1")
	poll.Until(t, "the eviction of the token", func() bool {
		return strings.Contains(client.Info(t.Context(), "stats").Val(), "evicted_keys:1\r")
	})
	do(t, client, "config", "set", "maxmemory", "100mb")

	dragonfly := withPolicyLine(guard, "maxmemory_policy:eviction") // in its cache mode
	for policy, guard := range map[string]fence.Redis{"allkeys-lru": guard, "eviction": dragonfly} {
		_, err := guard.Run(t.Context(), stockFence, 41, set, []string{stock}, "late")
		if !isEvictionError(err) || !strings.Contains(err.Error(), "(maxmemory-policy "+policy+")") {
			t.Errorf("%s: token 41 after 42: got %v, want an error that names the key, the policy and the fix", policy, err)
		}
	}
	holds(t, client, stock, "")
	holds(t, client, stockFence, "")
}

func TestRedisNeedsTokenKeyOnlyIfServerCanEvictIt(t *testing.T) {
	client, guard := guarded(t)
	for _, test := range []struct {
		policy, limit string
		evicts        bool
	}{
		{"noeviction", "100mb", false},
		{"volatile-lru", "100mb", false}, // the key has no TTL
		{"allkeys-lru", "0", false},
		{"allkeys-lru", "100mb", true},
		{"allkeys-lfu", "100mb", true},
		{"allkeys-random", "100mb", true},
	} {
		do(t, client, "config", "set", "maxmemory-policy", test.policy)
		do(t, client, "config", "set", "maxmemory", test.limit)
		do(t, client, "del", stockFence)
		if err := guard.Claim(t.Context(), stockFence, 41); isEvictionError(err) != test.evicts || (err != nil) != test.evicts {
			t.Errorf("%+v, without the key: got %v", test, err)
		}
		do(t, client, "set", stockFence, 41)
		if err := guard.Claim(t.Context(), stockFence, 42); err != nil {
			t.Errorf("%+v, with the key: %v", test, err)
		}
	}
}

// A script that is replicated as text may not write after INFO. Redis 7 has no such scripts.
func TestRedisWritesAfterReadingPolicy(t *testing.T) {
	client, guard := guarded(t)
	if redisproc.IsBefore(t, 7) {
		do(t, client, "debug", "lua-always-replicate-commands", 0)
	}
	if _, err := guard.Run(t.Context(), stockFence, 42, set, []string{stock}, "first"); err != nil {
		t.Error(err)
	}
	holds(t, client, stock, "first")
}

func TestRedisWorksWithoutInfo(t *testing.T) {
	t.Run("denied", func(t *testing.T) {
		client, guard := guarded(t)
		do(t, client, "acl", "setuser", "default", "-info")
		if err := guard.Claim(t.Context(), stockFence, 42); err != nil {
			t.Error(err)
		}
		denials, err := client.Do(t.Context(), "acl", "log").Slice()
		canAsk := !redisproc.IsBefore(t, 7)
		if err != nil || canAsk && len(denials) > 0 {
			t.Errorf("ACL LOG = %v, %v; want no denial", denials, err)
		}
	})
	t.Run("no policy", func(t *testing.T) {
		_, guard := guarded(t, "--maxmemory", "100mb")
		if err := withPolicyLine(guard, "").Claim(t.Context(), stockFence, 42); err != nil {
			t.Error(err)
		}
	})
	t.Run("removed", func(t *testing.T) {
		client, guard := guarded(t, "--rename-command", "info", "")
		if err := guard.Claim(t.Context(), stockFence, 42); err != nil {
			t.Error(err)
		}
		holds(t, client, stockFence, "42")
	})
}

func TestRedisChecksPolicyOnCluster(t *testing.T) {
	if testing.Short() {
		t.Skip("slow")
	}
	redisproc.Require(t)
	cluster, err := redisproc.StartCluster(t.Context(), redisproc.ClusterOptions{
		Replicas: -1, NodeTimeout: time.Minute, Args: []string{"--maxmemory", "100mb"},
	})
	if err != nil {
		t.Fatal(err)
	}
	defer cluster.Close()
	client := redis.NewClusterClient(&redis.ClusterOptions{Addrs: cluster.Addrs()})
	defer client.Close()
	guard := guardOn(client)
	if _, err := guard.Run(t.Context(), stockFence, 42, set, []string{stock}, "first"); err != nil {
		t.Fatal(err)
	}
	master, err := client.MasterForKey(t.Context(), stockFence)
	if err != nil {
		t.Fatal(err)
	}
	do(t, master, "config", "set", "maxmemory-policy", "allkeys-lru")
	do(t, master, "del", stockFence)
	if err := guard.Claim(t.Context(), stockFence, 41); !isEvictionError(err) {
		t.Errorf("got %v, want an error about eviction", err)
	}
}

// The stale holder writes between the new holder's read and write. The stale
// write is rejected only if the new holder claimed the resource before reading.
func TestRedisClaimBeforeReadPreventsLostUpdate(t *testing.T) {
	for _, c := range []struct {
		name  string
		claim bool
		late  error
		sold  int
	}{
		{"no claim: an update is lost", false, nil, 2},
		{"claim before read", true, fence.ErrStale, 1},
	} {
		t.Run(c.name, func(t *testing.T) {
			client, guard := guarded(t)
			if err := client.Set(t.Context(), stock, "10", 0).Err(); err != nil {
				t.Fatal(err)
			}
			if c.claim {
				if err := guard.Claim(t.Context(), stockFence, 42); err != nil {
					t.Fatal(err)
				}
			}
			holds(t, client, stock, "10") // both holders read 10 and compute 9
			sold := 0
			sell := func(token fence.Token, want error) {
				_, err := guard.Run(t.Context(), stockFence, token, set, []string{stock}, "9")
				if !errors.Is(err, want) {
					t.Errorf("%s writes: %v, want %v", token, err, want)
				}
				if err == nil {
					sold++
				}
			}
			sell(41, c.late)
			sell(42, nil)
			holds(t, client, stock, "9") // the stock drops by one even if two items were sold
			if sold != c.sold {
				t.Errorf("%d were sold, want %d", sold, c.sold)
			}
			if err := guard.Claim(t.Context(), stockFence, 41); !errors.Is(err, fence.ErrStale) {
				t.Errorf("Claim with token 41: got %v, want ErrStale", err)
			}
		})
	}
}

func TestRedisComparesLargeTokensExactly(t *testing.T) {
	for _, last := range []fence.Token{
		2, 10, // a string comparison would order "10" before "9"
		1_800_000_000_000_000, 1_800_000_000_000_001,
		1<<53 - 2, 1<<53 - 1,
	} {
		client, guard := guarded(t)
		if err := guard.Claim(t.Context(), stockFence, last); err != nil {
			t.Errorf("%s: %v", last, err)
		}
		if err := guard.Claim(t.Context(), stockFence, last-1); !errors.Is(err, fence.ErrStale) {
			t.Errorf("%s after %s: %v", last-1, last, err)
		}
		if err := guard.Claim(t.Context(), stockFence, last); err != nil {
			t.Errorf("%s again: %v", last, err)
		}
		holds(t, client, stockFence, last.String())
		if next := last + 1; next.Valid() {
			if err := guard.Claim(t.Context(), stockFence, next); err != nil {
				t.Errorf("%s after %s: %v", next, last, err)
			}
		}
	}
}

func TestRedisRejectsInvalidTokens(t *testing.T) {
	client, guard := guarded(t)
	for _, other := range []string{"", "gone", "nan", "inf", "-1", "0x29", "4e1", "41.5", " 41", "9007199254740992", "99999999999999999999"} {
		if err := client.Set(t.Context(), stockFence, other, 0).Err(); err != nil {
			t.Fatal(err)
		}
		_, err := guard.Run(t.Context(), stockFence, 42, set, []string{stock}, "written")
		if err == nil || errors.Is(err, fence.ErrStale) || !strings.Contains(err.Error(), "NOFENCE") {
			t.Errorf("the key holds %q: %v", other, err)
		}
		holds(t, client, stockFence, other)
		holds(t, client, stock, "")
	}

	if err := client.Del(t.Context(), stockFence).Err(); err != nil {
		t.Fatal(err)
	}
	if err := client.RPush(t.Context(), stockFence, "41").Err(); err != nil {
		t.Fatal(err)
	}
	if err := guard.Claim(t.Context(), stockFence, 42); err == nil || errors.Is(err, fence.ErrStale) {
		t.Errorf("the key holds a list: %v", err)
	}

	for _, token := range []fence.Token{-1, 0, 1 << 53} {
		if err := guard.Claim(t.Context(), "other", token); err == nil || errors.Is(err, fence.ErrStale) {
			t.Errorf("token %s: got %v, want a validation error", token, err)
		}
	}
	holds(t, client, "other", "")
}

// The script validates the token itself because clients in other languages may
// run it directly.
func TestGuardScriptRejectsInvalidArguments(t *testing.T) {
	client, guard := guarded(t)
	var script string
	capture := fence.Redis(func(ctx context.Context, s string, keys []string, args ...any) (any, error) {
		script = s
		return guard(ctx, s, keys, args...)
	})
	if err := capture.Claim(t.Context(), stockFence, 41); err != nil {
		t.Fatal(err)
	}
	for _, args := range [][]any{nil, {""}, {"0"}, {"nan"}, {"1.8e+15"}, {"-42"}, {"0x2a"}, {"42 "}, {"9007199254740992"}} {
		_, err := guard(t.Context(), script, []string{stockFence}, args...)
		if err == nil || !strings.Contains(err.Error(), "NOFENCE") {
			t.Errorf("arguments %q: %v", args, err)
		}
	}
	holds(t, client, stockFence, "41")
}

func TestRedisRunReturnsScriptResult(t *testing.T) {
	_, guard := guarded(t)
	reply, err := guard.Run(t.Context(), stockFence, 42, "return {KEYS[2], ARGV[2], ARGV[3]}", []string{stock}, "a", 7)
	if got, ok := reply.([]any); err != nil || !ok || len(got) != 3 || got[0] != stock || got[1] != "a" || got[2] != "7" {
		t.Errorf("%v, %v", reply, err)
	}
	_, err = guard.Run(t.Context(), stockFence, 42, "return redis.error_reply('SOLDOUT')", nil)
	if err == nil || errors.Is(err, fence.ErrStale) || !strings.Contains(err.Error(), "SOLDOUT") {
		t.Errorf("got %v, want the script's SOLDOUT error", err)
	}
}

func TestRedisTellsScriptErrorsFromRefusals(t *testing.T) {
	client, plain := guarded(t)
	var last error // the wrapper's latest error
	guard := fence.Redis(func(ctx context.Context, script string, keys []string, args ...any) (any, error) {
		reply, err := plain(ctx, script, keys, args...)
		if err != nil {
			last = fmt.Errorf("eval %s with %v: %v: giving up", script, args, err)
			return nil, last
		}
		return reply, nil
	})
	if err := guard.Claim(t.Context(), stockFence, 42); err != nil {
		t.Fatal(err)
	}
	refusal := guard.Claim(t.Context(), stockFence, 41)
	if !errors.Is(refusal, fence.ErrStale) || !strings.Contains(refusal.Error(), "STALEFENCE 42") {
		t.Fatalf("got %v, want ErrStale with the highest token", refusal)
	}
	for _, fail := range []string{"error(ARGV[2])", "return redis.error_reply(ARGV[2])"} {
		for _, text := range []string{"STALEFENCE", "STALEFENCE 43", "NOFENCE reason", refusal.Error()} {
			do(t, client, "del", stock)
			_, err := guard.Run(t.Context(), stockFence, 42, "redis.call('SET', KEYS[2], 'written') "+fail, []string{stock}, text)
			if err != last {
				t.Errorf("%s with %.20q: got %.60v, want the script's own error", fail, text, err)
			}
			holds(t, client, stock, "written")
		}
	}
	do(t, client, "set", stockFence, "gone")
	if err := guard.Claim(t.Context(), stockFence, 42); !errors.Is(err, last) || errors.Is(err, fence.ErrStale) {
		t.Errorf("without a valid highest token: got %.60v, want the server's error", err)
	}
}

func TestRedisOrdersConcurrentWrites(t *testing.T) {
	client, guard := guarded(t)
	const holders = 50
	var (
		start = make(chan struct{})
		group sync.WaitGroup
	)
	for n := range holders {
		group.Go(func() {
			<-start
			token := 1_800_000_000_000_000 + fence.Token(n)
			_, err := guard.Run(t.Context(), stockFence, token, "return redis.call('RPUSH', KEYS[2], ARGV[1])", []string{stock})
			if err != nil && (!errors.Is(err, fence.ErrStale) || n == holders-1) {
				t.Errorf("%s: %v", token, err)
			}
		})
	}
	close(start)
	group.Wait()
	accepted, err := client.LRange(t.Context(), stock, 0, -1).Result()
	if err != nil {
		t.Fatal(err)
	}
	for i := 1; i < len(accepted); i++ {
		if accepted[i] <= accepted[i-1] { // equal lengths, so string order is numeric order
			t.Errorf("%s was accepted after %s", accepted[i], accepted[i-1])
		}
	}
	if len(accepted) == 0 {
		t.Error("nothing was accepted")
	}
}

// Shebang lines require Redis 7. Older servers reject them with or without the
// guard.
func TestRedisRunsScriptsWithShebang(t *testing.T) {
	client, guard := guarded(t)
	alone := client.Eval(t.Context(), "#!lua\nreturn 1", nil).Err()
	for _, head := range []string{"#!lua", "#!lua flags=allow-oom", "#!lua flags=no-writes,allow-oom", "#!lua flags=no-writes", "#!lua\r"} {
		for token, want := range map[fence.Token]error{42: nil, 41: fence.ErrStale} {
			if token == 41 && alone == nil {
				if err := guard.Claim(t.Context(), stockFence, 42); err != nil {
					t.Fatal(err)
				}
			}
			got, err := guard.Run(t.Context(), stockFence, token, head+"\nreturn redis.call('GET', KEYS[2]) or ARGV[2]", []string{stock}, "x")
			switch {
			case alone != nil:
				if err == nil || errors.Is(err, fence.ErrStale) {
					t.Errorf("%q: %v, want the server's %v", head, err, alone)
				}
			case !errors.Is(err, want), want == nil && got != "x":
				t.Errorf("%q with token %v: got %v, %v; want %v", head, token, got, err, want)
			}
		}
	}
	if _, err := guard.Run(t.Context(), stockFence, 42, "#!js\n1", nil); err == nil || !strings.Contains(err.Error(), "#!js") {
		t.Errorf("got %v, want an error that mentions #!js", err)
	}
}
