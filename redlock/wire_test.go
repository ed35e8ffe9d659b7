package redlock

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/quorumlock/quorumlock/fence"
	"github.com/quorumlock/quorumlock/internal/bubble"
	"github.com/quorumlock/quorumlock/internal/harness/respfake"
	"github.com/quorumlock/quorumlock/internal/keyname"
	"github.com/quorumlock/quorumlock/quorum"
	"github.com/quorumlock/quorumlock/redlock/internal/flighttest"
	"github.com/quorumlock/quorumlock/redlock/internal/lane"
	"github.com/quorumlock/quorumlock/redlock/internal/redisnode"
)

// In particular, the lock never sends SETNX followed by EXPIRE. A crash between
// the two would leave a key that never expires.
func TestOnlyTheDocumentedCommandsAreSent(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		servers, nodes := respNodes(t, 3, respfake.Options{})
		cfg := Config{TTL: 1500 * time.Millisecond, KeyPrefix: "lock:"}
		l, rival := newLocker(t, nodes, cfg), newLocker(t, nodes, cfg)
		lease := acquire(t, l, "k")
		synctest.Wait() // let the acquire reach all nodes
		if _, err := rival.TryAcquire(t.Context(), "k"); !errors.Is(err, ErrHeld) {
			t.Errorf("got %v, want ErrHeld", err)
		}
		if _, err := l.Inspect(t.Context(), "k"); err != nil {
			t.Error(err)
		}
		if err := lease.Extend(t.Context(), 2*time.Second); err != nil {
			t.Error(err)
		}
		lease.KeepAlive()
		time.Sleep(5 * time.Second)
		if err := lease.Release(t.Context()); err != nil {
			t.Error(err)
		}
		time.Sleep(2 * lane.IdlePing)
		for _, l := range []*Locker{l, rival} {
			if err := l.Close(t.Context()); err != nil {
				t.Error(err)
			}
		}
		token := string(lease.Token())
		for i, s := range servers {
			handshake := []string{"client|id", "client|setinfo", "hello", "info"}
			want := slices.Concat(handshake, []string{"eval", "evalsha", "get", "pttl", "set"})
			if got := commandsIn(s.Log()); !slices.Equal(got, slices.Sorted(slices.Values(want))) {
				t.Errorf("node %d was sent %q, want %q", i+1, got, want)
			}
			for _, e := range s.Log("set") {
				if e.Args[1] != token { // sent by the other Locker
					e.Args[1] = token
				}
				if want := []string{"lock:k", token, "nx", "px", "1500", "get"}; !slices.Equal(e.Args, want) {
					t.Errorf("SET %q, want %q", e.Args, want)
				}
			}
			for _, e := range s.Log("evalsha") {
				switch e.Args[0] {
				case redisnode.Scripts[OpRelease].Sum:
					e.Args = append(e.Args, "")
				case redisnode.Scripts[OpExtend].Sum:
					if ttl := e.Args[4]; ttl != "2000" && ttl != "1500" {
						t.Errorf("extended by %s ms, want 2000 or 1500", ttl)
					}
				default:
					t.Errorf("unexpected script %s", e.Args[0])
				}
				if want := []string{"1", "lock:k", token}; !slices.Equal(e.Args[1:4], want) {
					t.Errorf("EVALSHA %q, want %q", e.Args[1:], want)
				}
			}
		}
	})
}

// A node loses its script cache on a restart, SCRIPT FLUSH or failover.
func TestFlushedScriptsAreReloaded(t *testing.T) {
	for name, o := range map[string]respfake.Options{"Redis 7": {}, "cluster": {Cluster: true}, "Redis 6.2": {Version: "6.2.14"}} {
		t.Run(name, func(t *testing.T) {
			bubble.Test(t, func(t *testing.T) {
				servers, nodes := respNodes(t, 3, o)
				var d traceRecorder
				l := newLocker(t, nodes, Config{TTL: 3 * time.Second, Trace: d.trace()})
				synctest.Wait()
				forget := func() { flushScripts(t, servers...) }
				forget()
				lease := acquire(t, l, "k")
				forget()
				if err := lease.Extend(t.Context(), 4*time.Second); err != nil {
					t.Error(err)
				}
				lease.KeepAlive()
				for range 10 { // renewals
					forget()
					time.Sleep(time.Second + 10*time.Millisecond)
				}
				other := acquire(t, l, "other")
				forget()
				// Release concurrently, so that script calls can share a
				// flight.
				go other.Release(context.WithoutCancel(t.Context()))
				if err := lease.Release(t.Context()); err != nil {
					t.Error(err)
				}
				synctest.Wait()
				if n, errs := d.read(); len(errs) > 0 || n < 14 {
					t.Errorf("got %d events with errors %v, want at least 14 and no errors", n, errs)
				}
				if left := leftoverKeys(servers); left != nil {
					t.Errorf("keys left: %v", left)
				}
				for i, s := range servers {
					if refused := slices.DeleteFunc(s.Log("evalsha"), func(e respfake.Entry) bool { return !strings.HasPrefix(e.Err, "NOSCRIPT") }); len(refused) < 5 {
						t.Errorf("test is ineffective: node %d replied NOSCRIPT %d times, want at least 5", i+1, len(refused))
					}
				}
			})
		})
	}
}

// Redis 6.2 rejects SET with both NX and GET. If INFO is denied, the client
// must detect that from the error reply.
func TestRedis62Works(t *testing.T) {
	for name, user := range map[string]respfake.User{"detected by INFO": {}, "detected by error reply": {Deny: []string{"info"}}} {
		t.Run(name, func(t *testing.T) {
			bubble.Test(t, func(t *testing.T) {
				servers, nodes := respNodes(t, 3, respfake.Options{Version: "6.2.14", Users: map[string]respfake.User{"default": user}})
				l, rival := newLocker(t, nodes, Config{AllowUnidentified: true, TTL: 2 * time.Second}), newLocker(t, nodes, Config{AllowUnidentified: true})
				for range 3 {
					checkLeaseLifecycle(t, l, rival, "k")
				}
				synctest.Wait()
				if left := leftoverKeys(servers); left != nil {
					t.Errorf("keys left: %v", left)
				}
				for i, s := range servers {
					refused := 0
					for _, e := range s.Log("set") {
						switch {
						case e.Err != "":
							refused++
						case slices.Contains(e.Args, "get"), !slices.Equal(e.Args[2:4], []string{"nx", "px"}):
							t.Errorf("SET %q, want NX PX without GET", e.Args)
						}
					}
					if infoDenied := user.Deny != nil; refused > 2 || refused > 0 != infoDenied { // once per connection
						t.Errorf("node %d rejected %d SETs", i+1, refused)
					}
				}
			})
		})
	}
}

// checkLeaseLifecycle acquires, extends and releases key with l. After each step, it
// checks the state of the lock through a second Locker.
func checkLeaseLifecycle(t testing.TB, l, rival *Locker, key string) {
	t.Helper()
	ctx := context.Background()
	lease, err := l.TryAcquire(ctx, key)
	if err != nil {
		t.Errorf("acquire: %v", err)
		return
	}
	if _, err := rival.TryAcquire(ctx, key); !errors.Is(err, ErrHeld) {
		t.Errorf("acquire by the second Locker: got %v, want ErrHeld", err)
	}
	if seen, err := rival.Inspect(ctx, key); err != nil || !seen.Held || seen.Holder != lease.Token().Digest() ||
		seen.Remaining <= 0 || seen.Remaining > l.ttl {
		t.Errorf("inspect: %+v, %v", seen, err)
	}
	if err := lease.Extend(ctx, l.ttl*3/2); err != nil {
		t.Errorf("extend: %v", err)
	}
	if seen, err := rival.Inspect(ctx, key); err != nil || seen.Remaining <= l.ttl {
		t.Errorf("inspect after extend: %+v, %v", seen, err)
	}
	if err := lease.Release(ctx); err != nil {
		t.Errorf("release: %v", err)
	}
	if seen, err := rival.Inspect(ctx, key); err != nil || seen.Held {
		t.Errorf("inspect after release: %+v, %v", seen, err)
	}
	next, err := rival.TryAcquire(ctx, key)
	if err != nil {
		t.Errorf("acquire after release: %v", err)
		return
	}
	if err := next.Release(ctx); err != nil {
		t.Errorf("release by the second Locker: %v", err)
	}
}

func TestLockWorksOnClusterMembers(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		servers, nodes := respNodes(t, 3, respfake.Options{Cluster: true})
		l, rival := newLocker(t, nodes, Config{TTL: 2 * time.Second}), newLocker(t, nodes, Config{})
		for _, key := range []string{"k", "{a}b", "a}b{", "{}", "}{x", "{a}c", "x{a}", "{a}{b}"} {
			checkLeaseLifecycle(t, l, rival, key)
		}
		synctest.Wait()
		if left := leftoverKeys(servers); left != nil {
			t.Errorf("keys left: %v", left)
		}
	})
}

// unusualKeys are valid keys that a formatter, the protocol encoder or Redis
// could misinterpret.
var unusualKeys = []string{
	" ", "two words", "tab\t", "ключ", "鍵", "\xff\xfe not UTF-8", "\x00", "a\x00b", "\r\n", "a\r\nSET x 1\r\n", "$-1\r\n",
	"{", "}", "{}", "{a}{b}", "*", "k*", "[a-z]", "?", "\\", "%d%s", `"quoted"`, "'", "0", "-1", "nil", "OK", "GET", "PX",
	strings.Repeat("k", maxKeyLen), strings.Repeat("\n", maxKeyLen),
}

func TestKeysAreNotInterpreted(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		servers, nodes := respNodes(t, 3, respfake.Options{})
		l, rival := newLocker(t, nodes, Config{TTL: 2 * time.Second}), newLocker(t, nodes, Config{})
		for _, key := range unusualKeys {
			lease := acquire(t, l, key)
			synctest.Wait()
			for i, s := range servers {
				if got := keysOn(s); !slices.Equal(got, []string{key}) || tokenOn(s, key) != lease.Token() {
					t.Errorf("%.40q: node %d holds %.40q", key, i+1, got)
				}
			}
			if err := lease.Release(t.Context()); err != nil {
				t.Error(err)
			}
			checkLeaseLifecycle(t, l, rival, key)
		}
		synctest.Wait()
		// Send all the keys in one flight.
		c := dialConn(t, nodes[0], connLimit)
		for _, kind := range []OpKind{OpAcquire, OpExtend, OpRelease} {
			var ops []Op
			for _, key := range unusualKeys {
				ops = append(ops, Op{Kind: kind, Key: key, Token: "t", TTL: time.Hour})
			}
			for _, op := range mustSend(t, c, ops...) {
				if op.Reply.Vote != quorum.Granted {
					t.Errorf("%v of %.40q: %s", kind, op.Key, formatReplies(flightOf(*op)))
				}
			}
		}
		synctest.Wait()
		if left := leftoverKeys(servers); left != nil {
			t.Errorf("keys left: %v", left)
		}
	})
}

const wrongType = "WRONGTYPE Operation against a key holding the wrong kind of value"

// A key that is not a string counts as held. It is never overwritten or
// deleted, and does not affect the other keys in its flight.
func TestWrongTypeKeyCountsAsHeld(t *testing.T) {
	for _, version := range []string{"7.0.15", "6.2.14"} {
		t.Run(version, func(t *testing.T) {
			bubble.Test(t, func(t *testing.T) {
				servers, nodes := respNodes(t, 3, respfake.Options{Version: version})
				for _, s := range servers {
					s.Do(0, func(tx *respfake.Tx) { tx.Push("list", "item") })
				}
				l := newLocker(t, nodes, Config{})
				if _, err := l.TryAcquire(t.Context(), "list"); !errors.Is(err, ErrHeld) {
					t.Errorf("got %v, want ErrHeld", err)
				}
				cycle(t, l, "k")
				c := dialConn(t, nodes[0], connLimit)
				flight := mustSend(t, c,
					acquireOp("a", "t", time.Minute), acquireOp("list", "t", time.Minute), acquireOp("b", "t", time.Minute),
					extendOp("a", "t", time.Hour), extendOp("list", "t", time.Hour), extendOp("b", "t", time.Hour),
					inspectOp("list"))
				if got, want := formatReplies(flight), "granted denied("+wrongType+") granted granted denied granted denied("+wrongType+")"; got != want {
					t.Errorf("got replies %s, want %s", got, want)
				}
				flight = mustSend(t, c, releaseOp("a", "t"), releaseOp("list", "t"), releaseOp("b", "t"))
				if got, want := formatReplies(flight), "granted denied granted"; got != want {
					t.Errorf("got replies %s, want %s", got, want)
				}
				synctest.Wait()
				for i, s := range servers {
					s.Do(0, func(tx *respfake.Tx) {
						if got := tx.Keys(); !slices.Equal(got, []string{"list"}) || tx.Type("list") != "list" || tx.PTTL("list") != -1 {
							t.Errorf("node %d holds %q", i+1, got)
						}
					})
				}
			})
		})
	}
}

// Inspect must explain why a key that is not a string cannot be locked.
func TestInspectReportsWrongTypeKey(t *testing.T) {
	t.Parallel()
	servers, nodes := startServers(t, 3)
	l := newServerLocker(t, nodes, realServerConfig())
	awaitVoters(t, l)
	for _, put := range [][]any{
		{"rpush", "k", "v"}, {"sadd", "k", "v"}, {"zadd", "k", 1, "v"}, {"hset", "k", "f", "v"}, {"xadd", "k", "*", "f", "v"},
	} {
		for _, s := range servers {
			s.do(t, put...)
		}
		seen, err := l.Inspect(t.Context(), "k")
		if err != nil || seen.Held || seen.Holder != "" {
			t.Errorf("after %s: %+v, %v", put[0], seen, err)
		}
		for _, v := range seen.Votes {
			if v.Vote != quorum.Denied || v.Err == nil || !strings.Contains(v.String(), wrongType) {
				t.Errorf("after %s: %v", put[0], v)
			}
		}
		if _, err := l.TryAcquire(t.Context(), "k"); !errors.Is(err, ErrHeld) {
			t.Errorf("after %s: got %v, want ErrHeld", put[0], err)
		}
		// A wrong type on one node must not hide the holder on the other nodes.
		for _, s := range servers[1:] {
			s.do(t, "set", "k", "t", "px", 1_000_000)
		}
		seen, err = l.Inspect(t.Context(), "k")
		if err != nil || !seen.Held || seen.Holder != Token("t").Digest() || seen.Votes[0].Err == nil || seen.Votes[1].Err != nil {
			t.Errorf("after %s on one node: %+v, %v", put[0], seen, err)
		}
		for _, s := range servers {
			s.do(t, "del", "k")
		}
	}
}

// Keys are not hierarchical or normalized, so similar keys are separate locks.
func TestSimilarKeysAreSeparateLocks(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		_, nodes := memNodes(3)
		l, rival := newLocker(t, nodes, Config{}), newLocker(t, nodes, Config{})
		acquire(t, l, "stock:42")
		began := time.Now()
		for _, other := range []string{"stock:43", "stock", "stock:", "stock:421", "STOCK:42", "stock:42 "} {
			acquire(t, rival, other)
		}
		if took := time.Since(began); took > 0 {
			t.Errorf("acquiring the other keys took %v, want no wait", took)
		}
		if _, err := rival.TryAcquire(t.Context(), "stock:42"); !errors.Is(err, ErrHeld) {
			t.Errorf("got %v, want ErrHeld", err)
		}
	})
}

func TestFencedLockWorksWithEveryEncoding(t *testing.T) {
	for name, kind := range flighttest.FakeKinds {
		t.Run(name, func(t *testing.T) {
			bubble.Test(t, func(t *testing.T) {
				var servers []*respfake.Server
				var nodes []Node
				for i := range 3 {
					s := newRespServer(t, kind.Server)
					o := respOptions(s, i)
					o.Protocol = kind.Protocol
					servers, nodes = append(servers, s), append(nodes, Redis(o))
				}
				cfg := Config{Fenced: true, AllowUnidentified: true, TTL: 2 * time.Second}
				l, rival := newLocker(t, nodes, cfg), newLocker(t, nodes, cfg)
				plain := newLocker(t, nodes, Config{AllowUnidentified: true})
				keys := append([]string{"k", "{a}b", "x{a}"}, slices.DeleteFunc(slices.Clone(unusualKeys), func(key string) bool {
					return fenceCounter.check(key) != nil
				})...)
				for _, key := range keys {
					checkLeaseLifecycle(t, l, rival, key)
					checkLeaseLifecycle(t, plain, l, key) // fenced and unfenced Lockers exclude each other
				}
				var wg sync.WaitGroup
				for w := range 32 {
					wg.Go(func() { checkLeaseLifecycle(t, l, rival, fmt.Sprint("k", w)) })
				}
				wg.Wait()
				synctest.Wait()
				for i, s := range servers {
					for _, key := range keysOn(s) {
						if !strings.Contains(key, keyname.CounterMark) {
							t.Errorf("key left on node %d: %.40q", i+1, key)
						}
					}
					if n := len(keysOn(s)); n != len(keys)+32 {
						t.Errorf("node %d has %d fence counters, want one per key", i+1, n)
					}
				}
			})
		})
	}
}

func TestInvalidFenceCounterOnMajorityFailsAcquire(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		servers, nodes := respNodes(t, 3, respfake.Options{})
		l := newLocker(t, nodes, Config{Fenced: true})
		for i, s := range servers {
			s.Do(0, func(tx *respfake.Tx) { tx.Set(keyname.Counter("k"), "five", respfake.SetOptions{}) })
			lease, err := l.TryAcquire(t.Context(), "k")
			switch {
			case i == 0 && err != nil:
				t.Errorf("invalid counter on 1 of 3 nodes: got %v, want nil", err)
			case i > 0 && (!errors.Is(err, ErrNoQuorum) || !strings.Contains(err.Error(), `invalid fence counter "k:fence:{k}": missing, not a number`)):
				t.Errorf("invalid counter on %d of 3 nodes: got %v, want ErrNoQuorum naming the counter", i+1, err)
			}
			if err == nil {
				lease.Release(t.Context())
			}
			synctest.Wait()
		}
		for i, s := range servers {
			if tokenOn(s, "k") != "" || tokenOn(s, keyname.Counter("k")) != "five" {
				t.Errorf("node %d: lock %q, counter %q", i+1, tokenOn(s, "k"), tokenOn(s, keyname.Counter("k")))
			}
		}
	})
}

func TestFencedCommandsAreAsDocumented(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		servers, nodes := respNodes(t, 3, respfake.Options{})
		var token, first string
		for range 2 {
			l := newLocker(t, nodes, Config{Fenced: true, TTL: 1500 * time.Millisecond, FenceTTL: 1000*time.Hour + 1, KeyPrefix: "lock:"})
			synctest.Wait() // connect to all nodes
			lease := acquire(t, l, "k")
			synctest.Wait()
			if err := lease.Extend(t.Context(), 2*time.Second); err != nil {
				t.Error(err)
			}
			synctest.Wait()
			if err := lease.Release(t.Context()); err != nil {
				t.Error(err)
			}
			synctest.Wait()
			if token == "" {
				token, first = string(lease.Token()), lease.Fence().String()
			}
		}
		const lock, counter, counterTTL = "lock:k", "lock:k:fence:{lock:k}", "3600000001"
		want := [][]string{
			{"eval", redisnode.Scripts[OpAcquire].Source, "2", lock, counter, token, "1500", first, counterTTL},
			{"evalsha", redisnode.Scripts[OpExtend].Sum, "2", lock, counter, token, "2000", counterTTL},
			{"evalsha", redisnode.Scripts[OpRelease].Sum, "1", lock, token},
		}
		for i, s := range servers {
			var got [][]string
			for _, e := range s.Log("eval", "evalsha", "set") {
				if e.Err == "" && len(got) < len(want) {
					got = append(got, append([]string{e.Name}, e.Args...))
				}
			}
			for j := range got {
				if got[j][0] == "eval" && got[j][1] != redisnode.Scripts[OpAcquire].Source { // resent after NOSCRIPT
					got[j][0], got[j][1] = "evalsha", redis.NewScript(got[j][1]).Hash()
				}
				if !slices.Equal(got[j], want[j]) {
					t.Errorf("node %d was sent %.80q, want %.80q", i+1, got[j], want[j])
				}
			}
			if n := commandCount(s, "set"); n != 0 {
				t.Errorf("node %d was sent %d SETs, want 0", i+1, n)
			}
			for _, e := range s.Log("evalsha") { // a resend after NOSCRIPT would run the acquire out of order
				if e.Args[0] == redisnode.Scripts[OpAcquire].Sum && e.Err != "" {
					t.Errorf("the first acquire was sent to node %d without its script: %s", i+1, e.Err)
				}
			}
		}
	})
}

// Flushing the script cache under load must not fail any attempt, and fencing
// tokens must keep increasing.
func TestFencingTokensIncreaseAcrossScriptFlushes(t *testing.T) {
	for name, o := range map[string]respfake.Options{"Redis 7": {}, "cluster": {Cluster: true}} {
		t.Run(name, func(t *testing.T) {
			bubble.Test(t, func(t *testing.T) {
				servers, nodes := respNodes(t, 3, o)
				l := newLocker(t, nodes, Config{Fenced: true})
				for _, s := range servers {
					s.Lag(time.Millisecond)
				}
				var wg sync.WaitGroup
				for w := range 16 {
					wg.Go(func() {
						ctx, cancel := context.WithTimeout(context.WithoutCancel(t.Context()), time.Minute)
						defer cancel()
						var last fence.Token
						for range 50 {
							lease, err := l.Acquire(ctx, fmt.Sprint("k", w))
							if err != nil {
								t.Error(err)
								return
							}
							if lease.Fence() <= last {
								t.Errorf("got fencing token %d, want greater than %d", lease.Fence(), last)
							}
							last = lease.Fence()
							if err := lease.Release(t.Context()); err != nil {
								t.Error(err)
							}
							if lease.attempts > 1 {
								t.Errorf("got %d attempts, want 1", lease.attempts)
							}
						}
					})
				}
				for range 40 {
					time.Sleep(2 * time.Millisecond)
					flushScripts(t, servers...)
				}
				wg.Wait()
				for i, s := range servers {
					if n := len(slices.DeleteFunc(s.Log("evalsha"), func(e respfake.Entry) bool { return !strings.HasPrefix(e.Err, "NOSCRIPT") })); n < 10 {
						t.Errorf("test is ineffective: node %d replied NOSCRIPT %d times, want at least 10", i+1, n)
					}
				}
			})
		})
	}
}
