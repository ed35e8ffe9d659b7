package redlock

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"net"
	"slices"
	"strconv"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/quorumlock/quorumlock/fence"
	"github.com/quorumlock/quorumlock/internal/bubble"
	"github.com/quorumlock/quorumlock/internal/harness/nodetest"
	"github.com/quorumlock/quorumlock/internal/harness/respfake"
	"github.com/quorumlock/quorumlock/quorum"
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

// Redis takes TTLs in whole milliseconds. Rounding down could expire a key
// earlier than the client expects, and a TTL of 0 would delete it.
func TestSendRoundsTTLUpToMilliseconds(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		s := newRespServer(t, respfake.Options{})
		c := dialConn(t, Redis(respOptions(s, 0)), connLimit)
		for i, test := range []struct {
			ttl  time.Duration
			want string
		}{
			{1, "1"},
			{999 * time.Microsecond, "1"},
			{time.Millisecond, "1"},
			{time.Millisecond + 1, "2"},
			{1500 * time.Microsecond, "2"},
			{10*time.Second - 1, "10000"},
			{10 * time.Second, "10000"},
			{maxTTLLimit, "31536000000"},
		} {
			key := fmt.Sprint(i)
			mustSend(t, c, acquireOp(key, "a", test.ttl), extendOp(key, "a", test.ttl))
			sets, calls := s.Log("set"), s.Log("evalsha")
			if args := sets[len(sets)-1].Args; !slices.Equal(args, []string{key, "a", "nx", "px", test.want, "get"}) {
				t.Errorf("%v: SET %q", test.ttl, args)
			}
			if args := calls[len(calls)-1].Args; args[len(args)-1] != test.want {
				t.Errorf("%v: extended by %s", test.ttl, args[len(args)-1])
			}
		}
	})
}

// A Redis connection must return the same replies as nodetest.Node, which
// replaces Redis in other tests. Sending many flights also checks that reused
// buffers carry no state from one flight to the next.
func TestFlightRepliesMatchModelNode(t *testing.T) {
	for name, test := range map[string]struct {
		server respfake.Options
		proto  int
	}{
		"Redis 7":        {},
		"Redis 7, RESP3": {proto: 3},
		"Redis 8":        {server: respfake.Options{Version: "8.0.2"}},
		"Redis 6.2":      {server: respfake.Options{Version: "6.2.14"}},
		"cluster":        {server: respfake.Options{Cluster: true}},
		"no HELLO":       {server: respfake.Options{NoHello: true}},
	} {
		t.Run(name, func(t *testing.T) {
			bubble.Test(t, func(t *testing.T) {
				s := newRespServer(t, test.server)
				o := respOptions(s, 0)
				o.Protocol = test.proto
				c := dialConn(t, Redis(o), connLimit)
				// Load the scripts first, because a resend after NOSCRIPT runs
				// out of order.
				mustSend(t, c, extendOp("scripts", "t", time.Hour), releaseOp("scripts", "t"))
				mustSend(t, c, fencedOp(acquireOp("scripts", "t", time.Hour), 1), stampOp("scripts", "t", 2))
				mustSend(t, c, releaseOp("scripts", "t"))
				model := dialConn(t, nodetest.New("model"), connLimit)
				rng := rand.New(rand.NewPCG(1, 2))
				sizes := []int{1, 1, 2, 3, 40, lane.MaxFlight}
				for n := range 150 {
					flight := randomFlight(rng, sizes[rng.IntN(len(sizes))])
					same := make([]Op, len(flight))
					for i, op := range flight {
						same[i] = *op
					}
					want := mustSend(t, model, same...)
					if err := c.Send(t.Context(), flight); err != nil {
						t.Fatal(err)
					}
					for i, op := range flight {
						if op.Reply != want[i].Reply {
							t.Fatalf("flight %d, %v of %q by %q: %+v, want %+v", n, op.Kind, op.Key, string(op.Token), op.Reply, want[i].Reply)
						}
					}
					time.Sleep(time.Duration(rng.IntN(1500)) * time.Millisecond)
				}
			})
		})
	}
}

// randomFlight returns a random flight that a lane could send. It uses only
// three lock tokens, so that some operations match the key's holder.
func randomFlight(rng *rand.Rand, size int) []*Op {
	acquired, released := make(map[string]bool), make(map[string]bool)
	flight := make([]*Op, 0, size)
	fenced := rng.IntN(2) == 0
	for len(flight) < size {
		op := Op{
			Kind:  OpKind(rng.IntN(5)),
			Key:   fmt.Sprint("k", rng.IntN(2*size)),
			Token: Token(fmt.Sprint("t", rng.IntN(3))),
			TTL:   time.Duration(1 + rng.Int64N(int64(4*time.Second))),
		}
		if fenced {
			op.Key = "f" + op.Key
			op.Counter, op.CounterTTL = counterKey(op.Key), time.Hour
			op.Fence = fence.Token(time.Now().UnixMicro() + rng.Int64N(4e6) - 2e6)
		} else if op.Kind == OpStamp {
			continue
		}
		if released[op.Key] || op.Kind == OpAcquire && acquired[op.Key] {
			continue
		}
		acquired[op.Key] = acquired[op.Key] || op.Kind == OpAcquire
		released[op.Key] = op.Kind == OpRelease
		flight = append(flight, &op)
	}
	slices.SortStableFunc(flight, func(a, b *Op) int { return int(a.Kind) - int(b.Kind) })
	return flight
}

// If the connection fails partway through a flight, the replies already
// received remain valid. The rest must be Unknown, and must not be left over
// from the previous flight.
func TestMissingFlightRepliesAreUnknown(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		s := newRespServer(t, respfake.Options{})
		o := respOptions(s, 0)
		var socket *shortConn
		o.Dialer = func(ctx context.Context, network, addr string) (net.Conn, error) {
			c, err := s.Dialer()(ctx, network, addr)
			socket = &shortConn{c, -1}
			return socket, err
		}
		for received := range 10 {
			c := dialConn(t, Redis(o), connLimit)
			var before, after []Op
			for i := range 10 {
				before = append(before, acquireOp(fmt.Sprint("a", received, "/", i), "t", time.Hour))
				after = append(after, acquireOp(fmt.Sprint("b", received, "/", i), "t", time.Hour))
			}
			mustSend(t, c, before...)
			socket.left = received*len("$-1\r\n") + 2
			flight := flightOf(after...)
			err := c.Send(t.Context(), flight)
			if !errors.Is(err, net.ErrClosed) {
				t.Fatalf("got %v, want net.ErrClosed", err)
			}
			for i, op := range flight {
				switch r := op.Reply; {
				case i < received && r != Reply{Vote: quorum.Granted}:
					t.Errorf("connection closed after %d replies: reply %d is %+v, want Granted", received, i, r)
				case i >= received && (r.Vote != quorum.Unknown || !errors.Is(r.Err, net.ErrClosed)):
					t.Errorf("connection closed after %d replies: reply %d is %+v, want Unknown with net.ErrClosed", received, i, r)
				}
				if tokenOn(s, op.Key) != "t" {
					t.Errorf("test is ineffective: the node did not set %q", op.Key)
				}
			}
		}
	})
}

// A request whose reply is lost may have been executed, so only the lane may
// decide to resend it. The connection must not retry as go-redis does by
// default.
func TestSendDoesNotRetryAfterLostReply(t *testing.T) {
	for name, fault := range map[string]func(s *respfake.Server, command string){
		"lost":  func(s *respfake.Server, command string) { s.Lose(1, command) },
		"muted": func(s *respfake.Server, command string) { s.Mute(1, command) },
	} {
		for _, op := range []Op{acquireOp("k", "t", time.Minute), extendOp("k", "t", time.Minute), inspectOp("k"), releaseOp("k", "t")} {
			t.Run(fmt.Sprintf("%s %s", op.Kind, name), func(t *testing.T) {
				bubble.Test(t, func(t *testing.T) {
					s := newRespServer(t, respfake.Options{})
					n := Redis(respOptions(s, 0))
					warm := dialConn(t, n, connLimit)
					mustSend(t, warm, acquireOp("k", "t", time.Minute), extendOp("w", "t", time.Minute), releaseOp("w", "t")) // loads the scripts
					warm.Close()

					command := map[OpKind]string{OpAcquire: "set", OpInspect: "pttl"}[op.Kind]
					if command == "" {
						command = "evalsha"
					}
					c := dialConn(t, n, 300*time.Millisecond)
					before := commandCount(s, command)
					fault(s, command)
					flight := flightOf(op)
					start := time.Now()
					if err := c.Send(t.Context(), flight); err == nil {
						t.Error("Send returned nil, want a connection error")
					}
					if took := time.Since(start); took > 300*time.Millisecond {
						t.Errorf("Send took %v, want at most 300ms", took)
					}
					if r := flight[0].Reply; r.Vote != quorum.Unknown || r.Err == nil {
						t.Errorf("got reply %+v, want Unknown with an error", r)
					}
					time.Sleep(time.Minute)
					if n := commandCount(s, command) - before; n != 1 {
						t.Errorf("%s was sent %d times, want 1", command, n)
					}
					if s.Accepted() != 2 {
						t.Errorf("%d connections, want 2", s.Accepted())
					}
				})
			})
		}
	}
}

// A flight uses one script call for all its releases and one for all its
// extensions.
func TestFlightHasOneCallPerScript(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		s := newRespServer(t, respfake.Options{})
		c := dialConn(t, Redis(respOptions(s, 0)), connLimit)
		mustSend(t, c, extendOp("w", "t", time.Minute), releaseOp("w", "t"))
		var ops []Op
		for _, kind := range []OpKind{OpAcquire, OpExtend, OpRelease} {
			for i := range lane.MaxFlight / 3 {
				ops = append(ops, Op{Kind: kind, Key: fmt.Sprint(kind, i), Token: "t", TTL: time.Minute})
			}
		}
		before := len(s.Log())
		mustSend(t, c, ops...)
		if got := len(s.Log()) - before; got != lane.MaxFlight/3+2 {
			t.Errorf("got %d requests, want one per acquire plus two script calls", got)
		}
	})
}

func TestFlightRunsOperationsOnOneKeyInOrder(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		s := newRespServer(t, respfake.Options{})
		c := dialConn(t, Redis(respOptions(s, 0)), connLimit)
		mustSend(t, c, extendOp("w", "t", time.Second), releaseOp("w", "t")) // loads the scripts
		flight := mustSend(t, c,
			acquireOp("k", "a", time.Second), acquireOp("k", "b", time.Second), acquireOp("k", "a", time.Second),
			extendOp("k", "a", 2*time.Second), extendOp("k", "b", time.Hour), extendOp("k", "a", 5*time.Second), extendOp("k", "a", time.Second),
			inspectOp("k"),
			releaseOp("k", "b"), releaseOp("k", "a"))
		want := "granted denied(a) granted" + " granted denied(a) granted granted" + " granted(a)" + " denied(a) granted"
		if got := formatReplies(flight); got != want {
			t.Errorf("got replies %s, want %s", got, want)
		}
		if left := flight[7].Reply.Remaining; left != 5*time.Second {
			t.Errorf("got TTL %v after the extensions, want 5s", left)
		}
		if left := keysOn(s); left != nil {
			t.Errorf("keys left: %q", left)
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

// An acquire that is rejected for its syntax is normally resent after the rest
// of its flight. If the flight also contains its release, resending it would
// leave the key set.
func TestRejectedAcquireIsNotResentAfterItsRelease(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		infoDenied := map[string]respfake.User{"default": {Deny: []string{"info"}}}
		s := newRespServer(t, respfake.Options{Version: "6.2.14", Users: infoDenied})
		c := dialConn(t, Redis(respOptions(s, 0)), connLimit)
		flight := mustSend(t, c, acquireOp("gone", "t", time.Hour), acquireOp("stays", "t", time.Hour), releaseOp("gone", "t"))
		if flight[0].Reply.Vote != quorum.Unknown || flight[1].Reply.Vote != quorum.Granted {
			t.Errorf("got replies %s, want the first unknown and the second granted", formatReplies(flight))
		}
		if got := keysOn(s); !slices.Equal(got, []string{"stays"}) {
			t.Errorf("the node holds %q", got)
		}
	})
}

// A release that is resent after NOSCRIPT can run after the next acquire of its
// key. That must neither leave the old token behind nor delete the new one.
func TestReleaseResentAfterNoScriptDeletesOnlyOldToken(t *testing.T) {
	plain := func(token Token) Op { return acquireOp("k", token, time.Hour) }
	counted := func(token Token) Op { return fencedOp(plain(token), 0) }
	for name, test := range map[string]struct {
		forget  bool
		acquire func(Token) Op
		want    string
		holder  Token
	}{
		"cached":          {false, plain, "granted granted", "new"},
		"cached, fenced":  {false, counted, "granted granted", "new"},
		"flushed":         {true, plain, "granted denied(old)", ""},
		"flushed, fenced": {true, counted, "granted granted", "new"}, // both are sent again
	} {
		t.Run(name, func(t *testing.T) {
			bubble.Test(t, func(t *testing.T) {
				s := newRespServer(t, respfake.Options{})
				c := dialConn(t, Redis(respOptions(s, 0)), connLimit)
				mustSend(t, c, test.acquire("older"))
				mustSend(t, c, releaseOp("k", "older"))
				mustSend(t, c, test.acquire("old"))
				if test.forget {
					flushScripts(t, s)
				}
				if got := formatReplies(mustSend(t, c, releaseOp("k", "old"), test.acquire("new"))); got != test.want {
					t.Errorf("got replies %s, want %s", got, test.want)
				}
				if got := tokenOn(s, "k"); got != test.holder {
					t.Errorf("the node holds %q, want %q", got, test.holder)
				}
			})
		})
	}
}

// In cluster mode, each script call covers only one lock.
func TestClusterMemberWorks(t *testing.T) {
	keys := []string{"k", "{a}b", "a}b{", "{}", "}{x", "{a}c", "x{a}", "{a}{b}"}
	for name, user := range map[string]respfake.User{"detected by INFO": {}, "detected by error reply": {Deny: []string{"info"}}} {
		t.Run(name, func(t *testing.T) {
			bubble.Test(t, func(t *testing.T) {
				s := newRespServer(t, respfake.Options{Cluster: true, Users: map[string]respfake.User{"default": user}})
				c := dialConn(t, Redis(respOptions(s, 0)), connLimit)
				for range 3 {
					var acquires, extends, releases []Op
					for _, key := range keys {
						acquires = append(acquires, acquireOp(key, "t", time.Second))
						extends = append(extends, extendOp(key, "t", time.Minute))
						releases = append(releases, releaseOp(key, "t"))
					}
					all := mustSend(t, c, slices.Concat(acquires, extends)...)
					all = append(all, mustSend(t, c, releases...)...)
					for _, op := range all {
						if op.Reply.Vote != quorum.Granted {
							t.Errorf("%v of %q: %s", op.Kind, op.Key, formatReplies(flightOf(*op)))
						}
					}
				}
				if left := keysOn(s); left != nil {
					t.Errorf("keys left: %q", left)
				}
				crossed := slices.DeleteFunc(s.Log(), func(e respfake.Entry) bool { return !strings.HasPrefix(e.Err, "CROSSSLOT") })
				// Without INFO, the first batch of extensions fails with
				// CROSSSLOT. The connection must then switch to one call per
				// key.
				if want := min(1, len(user.Deny)); len(crossed) != want {
					t.Errorf("got %d CROSSSLOT errors, want %d: %v", len(crossed), want, crossed)
				}
			})
		})
	}
	t.Run("whole cycle", func(t *testing.T) {
		bubble.Test(t, func(t *testing.T) {
			servers, nodes := respNodes(t, 3, respfake.Options{Cluster: true})
			l, rival := newLocker(t, nodes, Config{TTL: 2 * time.Second}), newLocker(t, nodes, Config{})
			for _, key := range keys {
				checkLeaseLifecycle(t, l, rival, key)
			}
			synctest.Wait()
			if left := leftoverKeys(servers); left != nil {
				t.Errorf("keys left: %v", left)
			}
		})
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

// A key's value is an opaque lock token, even if it resembles a Redis reply.
func TestKeyValuesAreNotInterpreted(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		s := newRespServer(t, respfake.Options{})
		c := dialConn(t, Redis(respOptions(s, 0)), connLimit)
		for _, held := range []string{"1", "0", "OK", "nil", "-1", "", " t", "t ", "T", "t\x00", "\r\n+OK\r\n", "-ERR no\r\n", "{}", strings.Repeat("x", 1<<20)} {
			s.Do(0, func(tx *respfake.Tx) { tx.Set("k", held, respfake.SetOptions{}) })
			flight := mustSend(t, c,
				acquireOp("k", "t", time.Second), extendOp("k", "t", time.Second), inspectOp("k"), releaseOp("k", "t"))
			for _, op := range flight {
				want := Reply{Vote: quorum.Denied, Holder: Token(held)}
				if op.Kind == OpInspect {
					want.Vote = quorum.Granted
				}
				if op.Reply != want {
					t.Errorf("%v of a key that holds %.40q: %s", op.Kind, held, formatReplies(flightOf(*op)))
				}
			}
			if tokenOn(s, "k") != Token(held) {
				t.Errorf("%.40q was overwritten", held)
			}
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

// errorReplies are errors that a node may return instead of running a command.
var errorReplies = []string{
	"READONLY You can't write against a read only replica.",
	"OOM command not allowed when used memory > 'maxmemory'.",
	"LOADING Redis is loading the dataset in memory",
	"BUSY Redis is busy running a script. You can only call SCRIPT KILL or SHUTDOWN NOSAVE.",
	"NOREPLICAS Not enough good replicas to write.",
	"NOAUTH Authentication required.",
	"NOPERM this user has no permissions to run the command",
	"MISCONF Redis is configured to save RDB snapshots, but it's currently unable to persist to disk.",
	"MASTERDOWN Link with MASTER is down and replica-serve-stale-data is set to 'no'.",
	"MOVED 3999 127.0.0.1:7009",
	"ASK 3999 127.0.0.1:7009",
	"TRYAGAIN Multiple keys request during rehashing of slot",
	"CLUSTERDOWN Hash slot not served",
	"EXECABORT Transaction discarded because of previous errors.",
	"ERR max number of clients reached",
	"ERR unrecognized error",
}

// An error reply leaves the key's state unknown and does not affect the
// flight's other operations. The command is not resent, except that a batch
// rejected with NOPERM is retried one key at a time.
func TestErrorReplyIsUnknownAndKeepsMessage(t *testing.T) {
	for _, text := range errorReplies {
		word, _, _ := strings.Cut(text, " ")
		for command, failing := range map[string][]OpKind{
			"set":     {OpAcquire},
			"evalsha": {OpExtend, OpRelease},
			"get":     {OpInspect},
			"*":       {OpAcquire, OpExtend, OpInspect, OpRelease},
		} {
			t.Run(word+" to "+command, func(t *testing.T) {
				bubble.Test(t, func(t *testing.T) {
					s := newRespServer(t, respfake.Options{})
					c := dialConn(t, Redis(respOptions(s, 0)), connLimit)
					mustSend(t, c, acquireOp("held", "t", time.Hour), extendOp("held", "t", time.Hour), releaseOp("w", "t"))
					s.Reply(command, text)
					before := len(s.Log())
					flight := flightOf(acquireOp("a", "t", time.Hour), acquireOp("b", "t", time.Hour),
						extendOp("held", "t", time.Hour), inspectOp("held"), releaseOp("c", "t"), releaseOp("d", "t"))
					err := c.Send(t.Context(), flight)
					// Send closes the connection after these errors.
					ends := slices.Contains([]string{"READONLY", "MOVED"}, word)
					if !ends && err != nil {
						t.Errorf("Send returned %v, want the connection to stay open", err)
					}
					for _, op := range flight {
						r := op.Reply
						if fails := slices.Contains(failing, op.Kind); fails && (r.Vote != quorum.Unknown || r.Err == nil || !strings.Contains(r.Err.Error(), text)) ||
							!fails && (r.Vote == quorum.Unknown || r.Err != nil) {
							t.Errorf("%v: %s", op.Kind, formatReplies(flightOf(*op)))
						}
					}
					want := 6 // GET and PTTL for one inspect, one script for two releases
					if word == "NOPERM" && slices.Contains(failing, OpRelease) {
						want = 8 // each release is retried alone, since the ACL may deny only one key
					}
					if n := len(s.Log()) - before; n != want {
						t.Errorf("got %d requests, want %d", n, want)
					}
					s.Reply(command, "")
					if err == nil {
						mustSend(t, c, acquireOp("after", "t", time.Hour))
					}
					if s.Accepted() != 1 {
						t.Errorf("got %d connections, want 1", s.Accepted())
					}
				})
			})
		}
	}
}

func TestMalformedScriptReplyIsUnknown(t *testing.T) {
	for name, reply := range map[string]any{
		"too many":        []any{1, 1, 1},
		"too few":         []any{1},
		"empty array":     []any{},
		"wrong count":     3,
		"null":            nil,
		"negative":        []any{-1, -1},
		"array of nulls":  []any{nil, nil},
		"nested arrays":   []any{[]any{1}, []any{1}},
		"error":           errors.New("ERR no"),
		"array of errors": []any{errors.New("ERR no"), errors.New("ERR no")},
	} {
		t.Run(name, func(t *testing.T) {
			bubble.Test(t, func(t *testing.T) {
				s := newRespServer(t, respfake.Options{})
				malformed := func(*respfake.Tx, []string, []string) any { return reply }
				s.Script(redisnode.Scripts[OpRelease].Source, malformed)
				s.Script(redisnode.Scripts[OpExtend].Source, malformed)
				c := dialConn(t, Redis(respOptions(s, 0)), connLimit)
				flight := mustSend(t, c, extendOp("a", "t", time.Hour), extendOp("b", "t", time.Hour), releaseOp("a", "t"), releaseOp("b", "t"))
				for _, op := range flight {
					if r := op.Reply; r.Vote != quorum.Unknown || r.Err == nil {
						t.Errorf("%v: got %+v, want Unknown with an error", op.Kind, r)
					}
				}
			})
		})
	}
}

// respKinds lists fake server configurations that differ in how commands or
// replies are encoded.
var respKinds = map[string]struct {
	server respfake.Options
	proto  int
}{
	"Redis 7":                {},
	"Redis 7, RESP3":         {proto: 3},
	"Redis 6.2":              {server: respfake.Options{Version: "6.2.14"}},
	"cluster":                {server: respfake.Options{Cluster: true}},
	"cluster, INFO denied":   {server: respfake.Options{Cluster: true, Users: map[string]respfake.User{"default": {Deny: []string{"info"}}}}},
	"Redis 6.2, INFO denied": {server: respfake.Options{Version: "6.2.14", Users: map[string]respfake.User{"default": {Deny: []string{"info"}}}}},
}

// fencedOp returns op with a fence counter and the fencing token f.
func fencedOp(op Op, f fence.Token) Op {
	op.Counter, op.CounterTTL, op.Fence = counterKey(op.Key), time.Hour, f
	return op
}

func stampOp(key string, token Token, f fence.Token) Op {
	return fencedOp(Op{Kind: OpStamp, Key: key, Token: token}, f)
}

func TestFencedLockWorksWithEveryEncoding(t *testing.T) {
	for name, kind := range respKinds {
		t.Run(name, func(t *testing.T) {
			bubble.Test(t, func(t *testing.T) {
				var servers []*respfake.Server
				var nodes []Node
				for i := range 3 {
					s := newRespServer(t, kind.server)
					o := respOptions(s, i)
					o.Protocol = kind.proto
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
						if !strings.Contains(key, fenceMark) {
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

// Except in cluster mode, a flight uses one call per script for any number of
// locks.
func TestFencedFlightBatchesScriptCalls(t *testing.T) {
	for name, kind := range respKinds {
		t.Run(name, func(t *testing.T) {
			bubble.Test(t, func(t *testing.T) {
				s := newRespServer(t, kind.server)
				o := respOptions(s, 0)
				o.Protocol = kind.proto
				checkFencedFlights(t, dialConn(t, Redis(o), connLimit), func(key string) string { return string(tokenOn(s, key)) })
				n := commandCount(s, "eval", "evalsha")
				switch {
				case !kind.server.Cluster && n != 2*4+3: // three scripts are resent after NOSCRIPT
					t.Errorf("got %d script calls, want one per flight plus three resends", n)
				case kind.server.Cluster && n < 2*4*lane.MaxFlight:
					t.Errorf("got %d script calls, want at least one per operation", n)
				}
			})
		})
	}
}

// checkFencedFlights sends full flights of fenced acquires, stamps, extensions and
// releases on c, and checks the replies and fence counters. held returns a
// key's value on the server.
func checkFencedFlights(t *testing.T, c Conn, held func(key string) string) {
	t.Helper()
	now := nowAsFencingToken()
	for round := range 2 {
		var acquires, stamps, extends, releases []Op
		for i := range lane.MaxFlight {
			key := fmt.Sprint("many", i)
			f := now + fence.Token(i*10+round)
			acquires = append(acquires, fencedOp(acquireOp(key, "t", time.Minute), f))
			stamps = append(stamps, stampOp(key, "t", f+5))
			extends = append(extends, fencedOp(extendOp(key, "t", time.Hour), 0))
			releases = append(releases, releaseOp(key, "t"))
		}
		if round == 1 { // the counters now exceed the proposed fencing tokens
			for i := range acquires {
				stamps[i].Fence = now + fence.Token(i*10+6)
			}
		}
		for _, flight := range [][]Op{acquires, stamps, extends, releases} {
			for i, op := range mustSend(t, c, flight...) {
				want := Reply{Vote: quorum.Granted}
				if op.Kind == OpAcquire {
					want.Fence = now + fence.Token(i*10+6*round)
				}
				if op.Reply != want {
					t.Fatalf("round %d, %v of %q: %+v, want %+v", round, op.Kind, op.Key, op.Reply, want)
				}
				if op.Kind == OpStamp {
					if got := held(op.Counter); got != op.Fence.String() {
						t.Errorf("round %d: %q is %s, want %s", round, op.Counter, got, op.Fence)
					}
				}
			}
		}
	}
}

// An invalid fence counter fails only the acquire of its own lock, and leaves
// that lock's key unset.
func TestInvalidFenceCounterDoesNotFailFlight(t *testing.T) {
	for name, kind := range respKinds {
		t.Run(name, func(t *testing.T) {
			bubble.Test(t, func(t *testing.T) {
				s := newRespServer(t, kind.server)
				s.Do(0, func(tx *respfake.Tx) {
					tx.Push(counterKey("list"), "item")
					tx.Set(counterKey("text"), "five", respfake.SetOptions{})
					tx.Set(counterKey("large"), strconv.FormatInt(1<<53-1, 10), respfake.SetOptions{})
				})
				o := respOptions(s, 0)
				o.Protocol = kind.proto
				c := dialConn(t, Redis(o), connLimit)
				keys := []string{"list", "a", "text", "b", "large", "c"}
				var acquires, stamps []Op
				for _, key := range keys {
					acquires = append(acquires, fencedOp(acquireOp(key, "t", time.Minute), 41))
					stamps = append(stamps, stampOp(key, "t", 42))
				}
				for range 2 {
					for i, op := range mustSend(t, c, acquires...) {
						r := op.Reply
						if broken := i%2 == 0; !broken && r != (Reply{Vote: quorum.Granted, Fence: 41}) ||
							broken && (r.Vote != quorum.Unknown || !strings.Contains(fmt.Sprint(r.Err), op.Counter)) {
							t.Errorf("acquire of %q: %+v", op.Key, r)
						}
						if broken := i%2 == 0; broken && tokenOn(s, op.Key) != "" {
							t.Errorf("%q was set despite its invalid fence counter", op.Key)
						}
					}
				}
				for i, op := range mustSend(t, c, stamps...) {
					if broken := i%2 == 0; broken == (op.Reply.Vote == quorum.Granted) {
						t.Errorf("stamp of %q: %+v", op.Key, op.Reply)
					}
				}
			})
		})
	}
	t.Run("on a majority", func(t *testing.T) {
		bubble.Test(t, func(t *testing.T) {
			servers, nodes := respNodes(t, 3, respfake.Options{})
			l := newLocker(t, nodes, Config{Fenced: true})
			for i, s := range servers {
				s.Do(0, func(tx *respfake.Tx) { tx.Set(counterKey("k"), "five", respfake.SetOptions{}) })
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
				if tokenOn(s, "k") != "" || tokenOn(s, counterKey("k")) != "five" {
					t.Errorf("node %d: lock %q, counter %q", i+1, tokenOn(s, "k"), tokenOn(s, counterKey("k")))
				}
			}
		})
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
