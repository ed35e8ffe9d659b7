package interop

// These tests follow the advice in docs/redsync.md.

import (
	"context"
	"errors"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/bsm/redislock"
	"github.com/go-redsync/redsync/v4"
	"github.com/go-redsync/redsync/v4/redis/goredis/v9"
	"github.com/redis/go-redis/v9"

	"github.com/quorumlock/quorumlock/clock"
	"github.com/quorumlock/quorumlock/internal/harness/bubble"
	"github.com/quorumlock/quorumlock/internal/harness/redisproc"
	"github.com/quorumlock/quorumlock/redlock"
	"github.com/quorumlock/quorumlock/redlocktest"
)

const oldTTL = 5 * time.Minute // above the default MaxTTL

// A peerLock tries once to take another library's lock for oldTTL.
type peerLock = func(context.Context) (unlock func(), err error)

func redislockOn(t *testing.T, client redis.Scripter, key string, options *redislock.Options) peerLock {
	return func(ctx context.Context) (func(), error) {
		lock, err := redislock.Obtain(ctx, client, key, oldTTL, options)
		return func() { must(t, lock.Release(t.Context())) }, err
	}
}

// forEachPeer runs test with each library's lock on key.
func forEachPeer(t *testing.T, client redis.UniversalClient, key string, test func(*testing.T, peerLock)) {
	for name, options := range map[string]*redislock.Options{"redislock": nil, "redislock with metadata": {Metadata: "host 1"}} {
		t.Run(name, func(t *testing.T) { test(t, redislockOn(t, client, key, options)) })
	}
	t.Run("redsync", func(t *testing.T) {
		test(t, func(ctx context.Context) (func(), error) {
			m := redsync.New(goredis.NewPool(client)).NewMutex(key, redsync.WithExpiry(oldTTL))
			unlock := func() {
				_, err := m.Unlock()
				must(t, err)
			}
			return unlock, m.TryLockContext(ctx)
		})
	})
}

func wantPeerExcluded(t *testing.T, lockOld peerLock) {
	t.Helper()
	_, err := lockOld(t.Context())
	if !errors.Is(err, redislock.ErrNotObtained) && !errors.As(err, new(*redsync.ErrTaken)) {
		t.Fatalf("the other library got %v, want its error for a held lock", err)
	}
}

// wantMutualExclusion checks that lockOld and the key "k" of locks are the same lock.
func wantMutualExclusion(t *testing.T, locks Locks, lockOld peerLock) {
	t.Helper()
	unlockOld, err := lockOld(t.Context())
	must(t, err)
	_, err = locks.Lock(t.Context(), "k", ttl, 0)
	wantError(t, err, redlock.ErrHeld)
	unlockOld()

	ctx, cancel := context.WithCancel(t.Context())
	unlock, err := locks.Lock(ctx, "k", ttl, 0)
	cancel()
	must(t, err)
	wantPeerExcluded(t, lockOld)
	must(t, unlock())
	wantError(t, unlock(), redlock.ErrReleased)
}

// startServer returns a client and the URL of database 3 on a new server.
func startServer(t *testing.T) (*redis.Client, string) {
	url := startNodes(t, 1)[0] + "/3"
	options, err := redis.ParseURL(url)
	must(t, err)
	client := redis.NewClient(options)
	t.Cleanup(func() { client.Close() })
	return client, url
}

// newLocks returns the wrapper on client, and closes both when the test ends.
func newLocks(t *testing.T, client redis.UniversalClient) Locks {
	t.Cleanup(func() { client.Close() })
	locks, err := NewLocks(client)
	must(t, err)
	closeAtEnd(t, locks.Locker)
	return locks
}

func TestWrapperExcludesPeers(t *testing.T) {
	client, _ := startServer(t)
	locks := newLocks(t, client)
	forEachPeer(t, client, "k", func(t *testing.T, lockOld peerLock) { wantMutualExclusion(t, locks, lockOld) })
}

func TestDialWithDatabaseAndPrefixExcludesPeers(t *testing.T) {
	client, url := startServer(t)
	locks := Locks{dial(t, []string{url}, redlock.Config{KeyPrefix: "app:", Fenced: true})}
	forEachPeer(t, client, "app:k", func(t *testing.T, lockOld peerLock) { wantMutualExclusion(t, locks, lockOld) })
}

func TestWrapperKeepsLongTTL(t *testing.T) {
	client, _ := startServer(t)
	_, err := newLocks(t, client).Lock(t.Context(), "k", time.Hour, 0)
	must(t, err)
	if left := client.PTTL(t.Context(), "k").Val(); left < time.Hour/2 {
		t.Errorf("the key expires in %v, want about an hour", left)
	}
}

func TestWrapperTakesFreeKeyWithShortWait(t *testing.T) {
	direct, _ := startServer(t)
	proxy := redisproc.ProxyForTest(t, direct.Options().Addr)
	proxy.Away(40 * time.Millisecond) // connecting takes several round trips
	_, err := newLocks(t, redis.NewClient(&redis.Options{Addr: proxy.Addr()})).Lock(t.Context(), "k", ttl, 100*time.Millisecond)
	must(t, err)
}

func TestWrapperRetries(t *testing.T) {
	const ms = time.Millisecond
	for _, test := range []struct {
		fault       string
		lasts, wait time.Duration
		want        error
		within      time.Duration
	}{
		{"outage", 300 * ms, 0, redlock.ErrNoQuorum, 100 * ms},
		{"outage", 300 * ms, 900 * ms, nil, 900 * ms},
		{"outage", 300 * ms, 5000 * ms, nil, 900 * ms},
		{"suspend", 20 * ms, 900 * ms, nil, 900 * ms},
		{"holder", 300 * ms, 900 * ms, nil, 900 * ms},
		{"holder", ttl, 900 * ms, redlock.ErrHeld, 900 * ms},
		{"holder", ttl, 50 * ms, redlock.ErrHeld, 50 * ms},
		{"hang", ttl, 100 * ms, redlock.ErrNoQuorum, 5000 * ms},
	} {
		bubble.Test(t, func(t *testing.T) {
			nodes, skewed := redlocktest.NewNodes(1), clock.NewSkewed(1)
			locks := Locks{nodes.Locker(t, redlock.Config{Clock: skewed})}
			must(t, locks.Locker.Ready(t.Context()))
			nodes[0].Slow(40 * ms)
			end := nodes[0].Up
			switch test.fault {
			case "outage":
				nodes[0].Down()
			case "suspend": // causes ErrTooSlow
				end = func() { skewed.Suspend(ttl) }
			case "holder":
				lease := acquire(t, nodes.Locker(t, redlock.Config{}), "k")
				end = func() { lease.Release(t.Context()) }
			case "hang":
				nodes[0].Slow(ttl)
			}
			defer time.AfterFunc(test.lasts, end).Stop()
			start := time.Now()
			_, err := locks.Lock(t.Context(), "k", ttl, test.wait)
			if took := time.Since(start); !errors.Is(err, test.want) || took > test.within {
				t.Errorf("%s, wait %v: got %v after %v, want %v within %v", test.fault, test.wait, err, took, test.want, test.within)
			}
		})
	}
}

func TestWrapperServesLongWaitsInOrder(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		nodes := redlocktest.NewNodes(1)
		nodes[0].Slow(time.Millisecond)
		locks := Locks{nodes.Locker(t, redlock.Config{})}
		var wg sync.WaitGroup
		for range 3 {
			wg.Go(func() {
				for range 30 { // longer than the others can wait
					unlock, err := locks.Lock(t.Context(), "k", ttl, time.Second)
					if err != nil {
						t.Error(err)
						return
					}
					time.Sleep(100 * time.Millisecond)
					unlock()
				}
			})
		}
		wg.Wait()
	})
}

func TestOnlyInspectNoticesDeletedKey(t *testing.T) {
	client, _ := startServer(t)
	locker := newLocks(t, client).Locker
	lease := acquire(t, locker, "k")
	for _, want := range []bool{true, false} {
		state, err := locker.Inspect(t.Context(), "k")
		must(t, err)
		if got := state.Holder == lease.Token().Digest(); got != want {
			t.Errorf("Inspect names the lease: %v, want %v", got, want)
		}
		must(t, lease.Context().Err())
		must(t, client.Del(t.Context(), "k").Err())
	}
}

func TestDebounceOutlastsCloseOnlyWithHandOver(t *testing.T) {
	client, _ := startServer(t)
	locker := newLocks(t, client).Locker
	acquire(t, locker, "left")
	_, err := acquire(t, locker, "handed over").HandOver()
	must(t, err)
	_, err = locker.TryAcquire(t.Context(), "handed over")
	wantError(t, err, redlock.ErrHeld)
	must(t, locker.Close(t.Context()))
	if keys := client.Keys(t.Context(), "*").Val(); len(keys) != 1 || keys[0] != "handed over" {
		t.Errorf("got keys %q, want only the one that was handed over", keys)
	}
}

func doNothing(context.Context, *redlock.Lease) error { return nil }

func TestBothLocksOnOneServerBlockEachOther(t *testing.T) {
	client, _ := startServer(t)
	locker := newLocks(t, client).Locker.WithMaxWait(0)
	forEachPeer(t, client, "k", func(t *testing.T, lockOld peerLock) {
		wantError(t, doWithBoth(t.Context(), lockOld, oldTTL, locker, "k", doNothing), redlock.ErrHeld)
	})
}

// wantTwoHolders checks that locker can take "k" while lockOld holds it.
func wantTwoHolders(t *testing.T, locker *redlock.Locker, lockOld peerLock) {
	t.Helper()
	unlockOld, err := lockOld(t.Context())
	must(t, err)
	must(t, acquire(t, locker, "k").Release(t.Context()))
	unlockOld()
}

// wantBothExcluded checks that a process that takes lockOld and between's lock excludes
// both an old process, which calls rival, and one that has only the new lock.
func wantBothExcluded(t *testing.T, client redis.Cmdable, between *redlock.Locker, final Locks, lockOld, rival peerLock) {
	t.Helper()
	must(t, doWithBoth(t.Context(), lockOld, oldTTL, between, "k", func(ctx context.Context, _ *redlock.Lease) error {
		wantPeerExcluded(t, rival)
		_, err := final.Lock(t.Context(), "k", ttl, 0)
		wantError(t, err, redlock.ErrHeld)
		expiry := time.Now().Add(client.PTTL(ctx, "k").Val())
		if deadline, ok := ctx.Deadline(); !ok || deadline.After(expiry) {
			t.Errorf("the work's deadline is %v, but the old lock expires at %v", deadline, expiry)
		}
		return nil
	}))
}

func TestMigrationFromRing(t *testing.T) {
	urls, shards := startNodes(t, 3), map[string]string{}
	for _, url := range urls {
		shards[url] = strings.TrimPrefix(url, "redis://")
	}
	ring := redis.NewRing(&redis.RingOptions{Addrs: shards})
	defer ring.Close()
	lockOld := redislockOn(t, ring, "k", nil)
	sameKeys := dial(t, urls, redlock.Config{})
	wantTwoHolders(t, sameKeys, lockOld)
	must(t, sameKeys.Close(t.Context())) // waits for the release on the Ring's shard

	renamed := redlock.Config{KeyPrefix: "lock:"}
	wantBothExcluded(t, ring, dial(t, urls, renamed), Locks{dial(t, urls, renamed)}, lockOld, lockOld)
}

func TestMigrationFromShortToken(t *testing.T) {
	client, url := startServer(t)
	withToken := func(token string) peerLock { return redislockOn(t, client, "k", &redislock.Options{Token: token}) }
	// intrude calls redislock with the first character of lease's lock token.
	intrude := func(lease *redlock.Lease) {
		unlockOld, err := withToken(string(lease.Token())[:1])(t.Context())
		must(t, err)
		unlockOld()
	}
	sameKey := acquire(t, newLocks(t, client).Locker, "k")
	intrude(sameKey)
	wantError(t, sameKey.Release(t.Context()), redlock.ErrLost)

	renamed := redlock.Config{KeyPrefix: "lock:"}
	between, final := dial(t, []string{url}, renamed), Locks{dial(t, []string{url}, renamed)}
	newKey := acquire(t, final.Locker, "k")
	intrude(newKey)
	must(t, newKey.Release(t.Context()))
	wantBothExcluded(t, client, between, final, withToken("1"), withToken("2"))
}

func TestMigrationOnCluster(t *testing.T) {
	if testing.Short() {
		t.Skip("slow")
	}
	redisproc.Require(t)
	cluster, err := redisproc.StartCluster(t.Context(), redisproc.ClusterOptions{Replicas: -1, NodeTimeout: time.Minute})
	must(t, err)
	t.Cleanup(func() { cluster.Close() })
	client := redis.NewClusterClient(&redis.ClusterOptions{Addrs: cluster.Addrs()})
	between, final := newLocks(t, client).Locker, newLocks(t, client)

	forEachPeer(t, client, "k", func(t *testing.T, lockOld peerLock) {
		wantTwoHolders(t, final.Locker, lockOld)
		wantBothExcluded(t, client, between, final, lockOld, lockOld)
	})

	tagged, err := redlock.Open(client, redlock.Config{BestEffort: true, KeyPrefix: "{app}:"})
	must(t, err)
	closeAtEnd(t, tagged)
	forEachPeer(t, client, "{app}:k", func(t *testing.T, lockOld peerLock) { wantMutualExclusion(t, Locks{tagged}, lockOld) })
}
