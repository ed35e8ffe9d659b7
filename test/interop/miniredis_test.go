package interop

import (
	"context"
	"errors"
	"fmt"
	"net"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/alicebob/miniredis/v2"
	miniserver "github.com/alicebob/miniredis/v2/server"
	"github.com/redis/go-redis/v9"

	"github.com/quorumlock/quorumlock/internal/harness/bubble"
	"github.com/quorumlock/quorumlock/internal/harness/poll"
	"github.com/quorumlock/quorumlock/redlock"
)

// Services that already test with miniredis can use it as a lock node. It does
// not identify itself, so it requires BestEffort or AllowUnidentified, and its keys
// expire only on FastForward.
func TestLocksWorkOnMiniredis(t *testing.T) {
	t.Run("BestEffort", func(t *testing.T) { checkMiniredis(t, redlock.Config{BestEffort: true}) })
	t.Run("AllowUnidentified", func(t *testing.T) { checkMiniredis(t, redlock.Config{AllowUnidentified: true, Fenced: true}) })
}

func checkMiniredis(t *testing.T, cfg redlock.Config) {
	server := miniredis.RunT(t)
	cfg.TTL, cfg.NodeTimeout = ttl, nodeTimeout
	locker, err := redlock.Dial([]string{"redis://" + server.Addr()}, cfg)
	if err != nil {
		t.Fatal(err)
	}
	defer locker.Close(t.Context())
	lease, err := locker.TryAcquire(t.Context(), "stock:42")
	if err != nil {
		t.Fatal(err)
	}
	if err := errors.Join(lease.Extend(t.Context(), ttl), lease.Release(t.Context())); err != nil {
		t.Error(err)
	}

	server.Set("crashed", "token of a crashed process")
	server.SetTTL("crashed", time.Second)
	if _, err := locker.TryAcquire(t.Context(), "crashed"); !errors.Is(err, redlock.ErrHeld) {
		t.Errorf("TryAcquire before expiry: got %v, want ErrHeld", err)
	}
	server.FastForward(time.Second)
	if _, err := locker.TryAcquire(t.Context(), "crashed"); err != nil {
		t.Errorf("TryAcquire after expiry: %v", err)
	}
}

// Like a sharding proxy, miniredis reports no role. One script per key would be several times
// slower there.
func TestLocksShareScriptsOnMiniredis(t *testing.T) {
	server := miniredis.RunT(t)
	var batched atomic.Bool
	server.Server().SetPreHook(func(_ *miniserver.Peer, command string, args ...string) bool {
		if command == "EVALSHA" && args[1] != "1" {
			batched.Store(true)
		}
		return false
	})
	locker := newLocker(t, server)
	poll.Until(t, "a script with several locks", func() bool {
		err := locker.DoAll(t.Context(), strings.Split("abcdefgh", ""), func(context.Context, redlock.Leases) error { return nil })
		if err != nil {
			t.Fatal(err)
		}
		return batched.Load()
	})
}

// newLocker returns a Locker for a test. It uses no socket, so it also works in a synctest bubble.
func newLocker(t *testing.T, server *miniredis.Miniredis) *redlock.Locker {
	client := redis.NewClient(&redis.Options{
		Addr:   "127.0.0.1:0", // a Locker looks up a host name, which crashes Go's resolver in a second bubble
		Dialer: func(context.Context, string, string) (net.Conn, error) { return server.Dial() },
	})
	locker, err := redlock.Open(client, redlock.Config{KeyPrefix: "lock:", BestEffort: true})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		ctx, cancel := context.WithTimeout(context.Background(), time.Second) // t.Context is already canceled
		defer cancel()
		locker.Close(ctx)
		client.Close()
	})
	return locker
}

func TestSecondLockerAcquiresAfterFastForward(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		server := miniredis.NewMiniRedis()
		t.Cleanup(server.Close)
		first, second := newLocker(t, server), newLocker(t, server)
		acquire(t, first, "k")
		server.FastForward(ttl)
		_, err := first.TryAcquire(t.Context(), "k")
		wantError(t, err, redlock.ErrHeld)
		acquire(t, second, "k")
	})
}

// forEachClient runs test for each kind of client and mode that can use plain miniredis.
// open returns a new Locker on a server.
func forEachClient(t *testing.T, test func(t *testing.T, open func(*miniredis.Miniredis) *redlock.Locker)) {
	for name, c := range map[string]struct {
		cluster bool
		cfg     redlock.Config
	}{
		"plain":             {false, redlock.Config{BestEffort: true}},
		"AllowUnidentified": {false, redlock.Config{AllowUnidentified: true}},
		"shards":            {true, redlock.Config{BestEffort: true}},
		"one slot":          {true, redlock.Config{BestEffort: true, KeyPrefix: "{lock}:"}},
	} {
		t.Run(name, func(t *testing.T) {
			test(t, func(server *miniredis.Miniredis) *redlock.Locker {
				client := redis.NewUniversalClient(&redis.UniversalOptions{Addrs: []string{server.Addr()}, IsClusterMode: c.cluster})
				t.Cleanup(func() { client.Close() })
				nodes := []redlock.Node{redlock.FromClient(client)}
				if name == "shards" {
					nodes = redlock.FromShards(client)
				}
				locker, err := redlock.New(nodes, c.cfg)
				must(t, err)
				closeAtEnd(t, locker)
				return locker
			})
		})
	}
}

// The server starts to close just before it runs INFO. A failure is a panic in miniredis.
func TestMiniredisClosesUnderLocker(t *testing.T) {
	forEachClient(t, func(t *testing.T, open func(*miniredis.Miniredis) *redlock.Locker) {
		server := miniredis.RunT(t)
		closeServer := sync.OnceFunc(server.Close)
		reached, cancel := context.WithCancel(t.Context())
		server.Server().SetPreHook(func(_ *miniserver.Peer, name string, _ ...string) bool {
			if name != "INFO" {
				return false
			}
			go closeServer()
			poll.BecomesTrue(func() bool {
				server.Lock()
				defer server.Unlock()
				return server.Server() == nil
			})
			cancel()
			return false
		})
		locker := open(server)
		_, err := locker.WithMaxWait(time.Minute).Acquire(reached, "k")
		if reached.Err() == nil {
			t.Fatalf("the server did not close: %v", err)
		}
		locker.Close(reached)
		closeServer() // waits for the command
	})
}

// A lookup must neither let miniredis run CLUSTER SLOTS, nor need more than that would report.
func TestLookupOnMiniredisOnlyQueuesClusterSlots(t *testing.T) {
	forEachClient(t, func(t *testing.T, open func(*miniredis.Miniredis) *redlock.Locker) {
		server := miniredis.RunT(t)
		var latest sync.Map // the command of each connection
		// With a run_id, that client would need a marker, which miniredis cannot keep.
		identifies := !strings.HasSuffix(t.Name(), "/AllowUnidentified")
		server.Server().SetPreHook(func(peer *miniserver.Peer, name string, _ ...string) bool {
			previous, _ := latest.Swap(peer, name)
			if name == "CLUSTER" && previous != "MULTI" {
				t.Errorf("CLUSTER follows %s, want MULTI", previous)
			}
			answers := name == "INFO" && identifies
			if answers { // as a server that is not in cluster mode
				peer.WriteBulk("run_id:abc\r\nrole:master\r\nuptime_in_seconds:9999\r\n")
			}
			return answers
		})
		acquire(t, open(server), "k")
	})
}

// The hook fails one command, as a brief SetError would.
func TestLockingOnMiniredisResumesAfterFailedHandshake(t *testing.T) {
	forEachClient(t, func(t *testing.T, open func(*miniredis.Miniredis) *redlock.Locker) {
		for _, reply := range []string{"ERR injected", "LOADING injected"} {
			for _, command := range []string{"HELLO", "CLIENT", "INFO", "MULTI", "CLUSTER", "DISCARD"} {
				for _, failing := range []int32{1, 2} { // a lookup precedes a cluster client's connection
					server := miniredis.RunT(t)
					var calls atomic.Int32
					server.Server().SetPreHook(func(peer *miniserver.Peer, name string, _ ...string) bool {
						if name != command || calls.Add(1) != failing {
							return false
						}
						peer.WriteError(reply)
						return true
					})
					must(t, acquire(t, open(server), "k").Release(t.Context()))
				}
			}
		}
	})
}

// The hook reports a run_id without the fields of a process, as a proxy does. Neither refusal
// applies to a server without a run_id.
func TestMiniredisHookAnswersInfo(t *testing.T) {
	for lenient, refusal := range map[bool]string{false: "is behind a proxy", true: "may spread keys over several shards"} {
		server := miniredis.RunT(t)
		server.Server().SetPreHook(func(peer *miniserver.Peer, name string, sections ...string) bool {
			switch {
			case name == "INFO" && len(sections) == 0:
				peer.WriteBulk("run_id:" + strings.Repeat("a", 40) + "\r\nrole:master\r\nuptime_in_seconds:1\r\n")
			case name == "INFO" && lenient:
				peer.WriteBulk("role:master\r\n")
			default:
				return false
			}
			return true
		})
		locker, err := redlock.Dial([]string{server.Addr()}, redlock.Config{AllowUnidentified: lenient, MaxTTL: time.Hour})
		must(t, err)
		closeAtEnd(t, locker)
		poll.Until(t, "the hook's run_id causes a refusal", func() bool {
			_, err := locker.TryAcquire(t.Context(), "k")
			wantError(t, err, redlock.ErrNoQuorum)
			return strings.Contains(err.Error(), refusal)
		})
	}
}

func TestMiniredisHookAnswersClusterSlots(t *testing.T) {
	seed, master := miniredis.RunT(t), miniredis.RunT(t)
	slots := fmt.Sprintf("*1\r\n*3\r\n:0\r\n:16383\r\n*2\r\n+%s\r\n:%s\r\n", master.Host(), master.Port())
	hook := func(peer *miniserver.Peer, name string, _ ...string) bool {
		if name == "CLUSTER" {
			peer.WriteRaw(slots)
		}
		return name == "CLUSTER"
	}
	seed.Server().SetPreHook(hook)
	master.Server().SetPreHook(hook)
	acquire(t, newLocks(t, redis.NewClusterClient(&redis.ClusterOptions{Addrs: []string{seed.Addr()}})).Locker, "k")
	if keys := seed.Keys(); len(keys) > 0 {
		t.Errorf("the seed has the keys %q, want them on the master that its hook names", keys)
	}
}

// Applications test their handling of an outage with SetError, before or after connecting.
func TestErrorFromMiniredisDoesNotDelayClose(t *testing.T) {
	for _, connected := range []bool{true, false} {
		ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
		defer cancel()
		server := miniredis.RunT(t)
		if !connected {
			server.SetError("ERR starting")
		}
		locker, err := redlock.Dial([]string{server.Addr()}, redlock.Config{BestEffort: true, TTL: time.Hour, MaxTTL: time.Hour, NodeTimeout: nodeTimeout})
		must(t, err)
		must(t, locker.Ready(ctx))
		server.SetError("ERR injected")
		_, err = locker.TryAcquire(ctx, "k")
		wantError(t, err, redlock.ErrNoQuorum)
		must(t, errors.Join(locker.Close(ctx), ctx.Err()))
	}
}
