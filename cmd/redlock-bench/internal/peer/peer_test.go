package peer

import (
	"context"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/quorumlock/quorumlock/internal/harness/redisproc"
	"github.com/quorumlock/quorumlock/internal/stored"
	"github.com/quorumlock/quorumlock/redlock"
)

// Each library must store the key on the expected nodes, exclude a second
// client, and let that client acquire the key after a release.
func TestEveryLockLocks(t *testing.T) {
	redisproc.Require(t)
	for _, l := range All {
		t.Run(l.Name, func(t *testing.T) {
			site := Site{URLs: startNodes(t, 3), Prefix: "test:", NodeTimeout: quorumlockTTL / 4}
			mine, theirs := open(t, l, site), open(t, l, site)
			ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
			defer cancel()
			lease, err := mine.Acquire(ctx, "k")
			if hung(t, ctx, l) {
				return
			}
			if err != nil {
				t.Fatal(err)
			}
			if on := holders(t, site.URLs); l.Single && !slices.Equal(on, []int{0}) || !l.Single && len(on) < 2 {
				t.Errorf("key is on nodes %v, want only node 0 if Single, otherwise a majority", on)
			}
			short, stop := context.WithTimeout(ctx, 100*time.Millisecond)
			defer stop()
			if _, err := theirs.Acquire(short, "k"); err == nil {
				t.Error("a second client acquired a held lock")
			}
			if err := lease.Release(ctx); err != nil && !hung(t, ctx, l) {
				t.Error(err)
			}
			again, err := theirs.Acquire(ctx, "k")
			if hung(t, ctx, l) {
				return
			}
			if err != nil {
				t.Fatal(err)
			}
			if err := again.Release(ctx); err != nil && !hung(t, ctx, l) {
				t.Error(err)
			}
			if _, renews := lease.(RenewableLease); renews != l.Renews {
				t.Errorf("lease implements RenewableLease = %v, but Renews = %v", renews, l.Renews)
			}
		})
	}
}

// Third-party defaults cannot be queried, so compare the reported TTL and number
// of keys with what the node stores.
func TestSetupMatchesStoredKeys(t *testing.T) {
	redisproc.Require(t)
	urls := startNodes(t, 1)
	node := redis.NewClient(&redis.Options{Addr: strings.TrimPrefix(urls[0], "redis://")})
	defer node.Close()
	reportedTTL := regexp.MustCompile(`(?:TTL|expiry|validity) (\d+s)`)
	for name, majority := range map[string]int{"quorumlock": 1, "redsync": 1, "redislock": 1, "rueidislock": 1, "rueidislock-default": 2} {
		t.Run(name, func(t *testing.T) {
			l, _ := Named(name)
			match := reportedTTL.FindStringSubmatch(l.Setup)
			if match == nil {
				t.Fatalf("no TTL in %q", l.Setup)
			}
			ttl, _ := time.ParseDuration(match[1])
			ctx, cancel := context.WithTimeout(t.Context(), 20*time.Second)
			defer cancel()
			locker := open(t, l, Site{URLs: urls, Prefix: name + ":"})
			began := time.Now()
			_, err := locker.Acquire(ctx, "k")
			if hung(t, ctx, l) {
				return
			}
			if err != nil {
				t.Fatal(err)
			}
			keys, err := node.Keys(t.Context(), name+":*").Result()
			keys = slices.DeleteFunc(keys, func(key string) bool { return strings.HasSuffix(key, stored.Marker) })
			if err != nil || len(keys) < majority || len(keys) > 2*majority-1 {
				t.Fatalf("got keys %q and error %v, want a majority of %d keys", keys, err, 2*majority-1)
			}
			var left time.Duration
			for _, key := range keys {
				left = max(left, node.PTTL(t.Context(), key).Val())
			}
			const rounding = 5 * time.Millisecond
			if left > ttl+rounding || left < ttl-time.Since(began)-rounding {
				t.Errorf("key expires in %v, but the reported TTL is %v", left, ttl)
			}
		})
	}
}

// hung reports whether l is a third-party library and ctx has expired. A hang
// in such a library is logged and does not fail the test.
func hung(t *testing.T, ctx context.Context, l Library) bool {
	t.Helper()
	if ctx.Err() == nil || strings.HasPrefix(l.Name, "quorumlock") {
		return false
	}
	t.Logf("%s hung", l.Title)
	return true
}

// holders returns the indexes of the nodes that store at least one key besides a marker.
func holders(t *testing.T, urls []string) (on []int) {
	t.Helper()
	for i, u := range urls {
		opts, err := redis.ParseURL(u)
		if err != nil {
			t.Fatal(err)
		}
		c := redis.NewClient(opts)
		defer c.Close()
		keys, err := c.Keys(t.Context(), "*").Result()
		if err != nil {
			t.Fatal(err)
		}
		if slices.ContainsFunc(keys, func(key string) bool { return !strings.HasSuffix(key, "quorumlock:marker") }) {
			on = append(on, i)
		}
	}
	return on
}

// startNodes starts n servers and returns their URLs.
func startNodes(t *testing.T, n int) (urls []string) {
	t.Helper()
	for range n {
		urls = append(urls, "redis://"+redisproc.StartForTest(t, redisproc.Options{}).Addr())
	}
	return urls
}

// open opens l on s, whose nodes then vote at once.
func open(t testing.TB, l Library, s Site) Locker {
	t.Helper()
	if l.IsQuorumlock() {
		nodes, err := redlock.ParseNodes(l.Uses(s.URLs)...)
		if err == nil {
			err = redlock.InitUnused(t.Context(), nodes, s.QuorumConfig())
		}
		if err != nil {
			t.Fatal(err)
		}
	}
	locker, err := l.Open(s)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { locker.Close(context.Background()) })
	return locker
}

func TestEveryLockHasMetadata(t *testing.T) {
	seen := make(map[string]bool)
	for _, l := range All {
		if l.Name == "" || l.Title == "" || l.Setup == "" || len(l.Does) == 0 || len(l.DoesNot) == 0 || seen[l.Name] {
			t.Errorf("incomplete or duplicate entry: %+v", l)
		}
		seen[l.Name] = true
		if l.Single != strings.Contains(l.Title+l.Setup, "one node") {
			t.Errorf("%s: title or setup must mention one node if and only if Single is true", l.Title)
		}
		if got, known := Named(l.Name); !known || got.Title != l.Title {
			t.Errorf("Named(%q) did not return the library", l.Name)
		}
	}
	if _, known := Named("none"); known {
		t.Error("Named accepted an unknown name")
	}
}
