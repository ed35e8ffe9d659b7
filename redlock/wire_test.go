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
	"github.com/quorumlock/quorumlock/internal/nodetest"
	"github.com/quorumlock/quorumlock/internal/respfake"
	"github.com/quorumlock/quorumlock/quorum"
	"github.com/quorumlock/quorumlock/redlock/internal/lane"
	"github.com/quorumlock/quorumlock/redlock/internal/redisnode"
)

// Nothing but these forms goes to a node: no SETNX with an EXPIRE after it, between
// which a crash leaves a lock for ever.
func TestOnlyTheDocumentedCommandsAreSent(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		servers, nodes := respNodes(t, 3, respfake.Options{})
		cfg := Config{TTL: 1500 * time.Millisecond, KeyPrefix: "lock:"}
		l, rival := newLocker(t, nodes, cfg), newLocker(t, nodes, cfg)
		lease := acquire(t, l, "k")
		synctest.Wait() // on all nodes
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
				if e.Args[1] != token { // the rival's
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
						t.Errorf("extended by %s", ttl)
					}
				default:
					t.Errorf("script %s", e.Args[0])
				}
				if want := []string{"1", "lock:k", token}; !slices.Equal(e.Args[1:4], want) {
					t.Errorf("EVALSHA %q, want %q", e.Args[1:], want)
				}
			}
		}
	})
}

// A node counts whole milliseconds. It is never told less than is believed, and
// never 0, which deletes the key.
func TestTimesGoOutInWholeMillisecondsRoundedUp(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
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

// A lane's answers are those of the node it speaks to, whatever the flights
// before have left in what is used again for each of them. The node in memory
// that stands for a Redis in other tests obeys the same contract.
func TestFlightsAreAnsweredLikeANodes(t *testing.T) {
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
			synctest.Test(t, func(t *testing.T) {
				s := newRespServer(t, test.server)
				o := respOptions(s, 0)
				o.Protocol = test.proto
				c := dialConn(t, Redis(o), connLimit)
				// What is sent again as its script was not known is carried out late.
				mustSend(t, c, extendOp("scripts", "t", time.Hour), releaseOp("scripts", "t"))
				mustSend(t, c, fencedOp(acquireOp("scripts", "t", time.Hour), 1), stampOp("scripts", "t", 2))
				mustSend(t, c, releaseOp("scripts", "t"))
				model := dialConn(t, nodetest.New("model"), connLimit)
				draw := rand.New(rand.NewPCG(1, 2))
				sizes := []int{1, 1, 2, 3, 40, lane.MaxFlight}
				for n := range 150 {
					flight := randomFlight(draw, sizes[draw.IntN(len(sizes))])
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
					time.Sleep(time.Duration(draw.IntN(1500)) * time.Millisecond)
				}
			})
		})
	}
}

// randomFlight is a flight that a lane might send. There are few tokens, so that
// some are right.
func randomFlight(draw *rand.Rand, size int) []*Op {
	acquired, released := make(map[string]bool), make(map[string]bool)
	flight := make([]*Op, 0, size)
	fenced := draw.IntN(2) == 0
	for len(flight) < size {
		op := Op{
			Kind:  OpKind(draw.IntN(5)),
			Key:   fmt.Sprint("k", draw.IntN(2*size)),
			Token: Token(fmt.Sprint("t", draw.IntN(3))),
			TTL:   time.Duration(1 + draw.Int64N(int64(4*time.Second))),
		}
		if fenced {
			op.Key = "f" + op.Key
			op.Counter, op.CounterTTL = counterKey(op.Key), time.Hour
			op.Fence = fence.Token(time.Now().UnixMicro() + draw.Int64N(4e6) - 2e6)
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

// Of a flight whose answers stop coming in the middle, those that came stand,
// and the others are unknown: above all, they are not what the same place in the
// flight before was answered.
func TestAnswersThatDidNotComeAreUnknown(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newRespServer(t, respfake.Options{})
		o := respOptions(s, 0)
		var socket *shortConn
		o.Dialer = func(ctx context.Context, network, addr string) (net.Conn, error) {
			c, err := s.Dialer()(ctx, network, addr)
			socket = &shortConn{c, -1}
			return socket, err
		}
		for came := range 10 {
			c := dialConn(t, Redis(o), connLimit)
			var before, after []Op
			for i := range 10 {
				before = append(before, acquireOp(fmt.Sprint("a", came, "/", i), "t", time.Hour))
				after = append(after, acquireOp(fmt.Sprint("b", came, "/", i), "t", time.Hour))
			}
			mustSend(t, c, before...)
			socket.left = came*len("$-1\r\n") + 2
			flight := flightOf(after...)
			err := c.Send(t.Context(), flight)
			if !errors.Is(err, net.ErrClosed) {
				t.Fatalf("got %v, want the end of the connection", err)
			}
			for i, op := range flight {
				switch r := op.Reply; {
				case i < came && r != Reply{Vote: quorum.Granted}:
					t.Errorf("%d answers came; the %dth: %+v", came, i, r)
				case i >= came && (r.Vote != quorum.Unknown || !errors.Is(r.Err, net.ErrClosed)):
					t.Errorf("%d answers came; the %dth: %+v, want unknown and why", came, i, r)
				}
				if tokenOn(s, op.Key) != "t" {
					t.Errorf("%q was not carried out: the test shows nothing", op.Key)
				}
			}
		}
	})
}

// A request whose answer is lost has been carried out, and is never sent again
// behind the lane's back: go-redis would, by default.
func TestNothingIsSentTwice(t *testing.T) {
	for name, fault := range map[string]func(s *respfake.Server, command string){
		"lost":  func(s *respfake.Server, command string) { s.Lose(1, command) },
		"muted": func(s *respfake.Server, command string) { s.Mute(1, command) },
	} {
		for _, op := range []Op{acquireOp("k", "t", time.Minute), extendOp("k", "t", time.Minute), inspectOp("k"), releaseOp("k", "t")} {
			t.Run(fmt.Sprintf("%s %s", op.Kind, name), func(t *testing.T) {
				synctest.Test(t, func(t *testing.T) {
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
					before := asked(s, command)
					fault(s, command)
					flight := flightOf(op)
					start := time.Now()
					if err := c.Send(t.Context(), flight); err == nil {
						t.Error("the connection is said to live")
					}
					if took := time.Since(start); took > 300*time.Millisecond {
						t.Errorf("it took %v, the limit is 300 ms", took)
					}
					if r := flight[0].Reply; r.Vote != quorum.Unknown || r.Err == nil {
						t.Errorf("the answer is %+v, want unknown and why", r)
					}
					time.Sleep(time.Minute)
					if n := asked(s, command) - before; n != 1 {
						t.Errorf("%s was sent %d times", command, n)
					}
					if s.Accepted() != 2 {
						t.Errorf("%d connections, want 2", s.Accepted())
					}
				})
			})
		}
	}
}

// A flight is one script call for all that it releases, and one for all that it
// extends.
func TestFlightHasOneCallPerScript(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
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
			t.Errorf("%d requests", got)
		}
	})
}

// The operations of a flight on one key are carried out in their order.
func TestOneKeySeveralTimesInAFlight(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newRespServer(t, respfake.Options{})
		c := dialConn(t, Redis(respOptions(s, 0)), connLimit)
		mustSend(t, c, extendOp("w", "t", time.Second), releaseOp("w", "t")) // loads the scripts
		flight := mustSend(t, c,
			acquireOp("k", "a", time.Second), acquireOp("k", "b", time.Second), acquireOp("k", "a", time.Second),
			extendOp("k", "a", 2*time.Second), extendOp("k", "b", time.Hour), extendOp("k", "a", 5*time.Second), extendOp("k", "a", time.Second),
			inspectOp("k"),
			releaseOp("k", "b"), releaseOp("k", "a"))
		want := "granted denied(a) granted" + " granted denied(a) granted granted" + " granted(a)" + " denied(a) granted"
		if got := answers(flight); got != want {
			t.Errorf("answers %s, want %s", got, want)
		}
		if left := flight[7].Reply.Remaining; left != 5*time.Second {
			t.Errorf("%v left after the extends", left)
		}
		if left := keysOn(s); left != nil {
			t.Errorf("left: %q", left)
		}
	})
}

// Scripts are gone after a restart, a flush or a fail-over.
func TestForgottenScriptsAreNoError(t *testing.T) {
	for name, o := range map[string]respfake.Options{"Redis 7": {}, "cluster": {Cluster: true}, "Redis 6.2": {Version: "6.2.14"}} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				servers, nodes := respNodes(t, 3, o)
				var d diary
				l := newLocker(t, nodes, Config{TTL: 3 * time.Second, Trace: d.trace()})
				synctest.Wait()
				forget := func() { forgetScripts(t, servers...) }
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
				// Extends and releases in one flight.
				go other.Release(context.WithoutCancel(t.Context()))
				if err := lease.Release(t.Context()); err != nil {
					t.Error(err)
				}
				synctest.Wait()
				if n, errs := d.read(); len(errs) > 0 || n < 14 {
					t.Errorf("after %d events: %v", n, errs)
				}
				if left := leftOn(servers); left != nil {
					t.Errorf("left: %v", left)
				}
				for i, s := range servers {
					if refused := slices.DeleteFunc(s.Log("evalsha"), func(e respfake.Entry) bool { return !strings.HasPrefix(e.Err, "NOSCRIPT") }); len(refused) < 5 {
						t.Errorf("node %d said NOSCRIPT %d times: the test shows nothing", i+1, len(refused))
					}
				}
			})
		})
	}
}

// Redis 6.2 refuses NX together with GET. Where INFO may not be asked only the
// refusal tells.
func TestRedis62Works(t *testing.T) {
	for name, user := range map[string]respfake.User{"told by INFO": {}, "told by its refusal": {Deny: []string{"info"}}} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				servers, nodes := respNodes(t, 3, respfake.Options{Version: "6.2.14", Users: map[string]respfake.User{"default": user}})
				l, rival := newLocker(t, nodes, Config{AllowUnidentified: true, TTL: 2 * time.Second}), newLocker(t, nodes, Config{AllowUnidentified: true})
				for range 3 {
					wholeCycle(t, l, rival, "k")
				}
				synctest.Wait()
				if left := leftOn(servers); left != nil {
					t.Errorf("left: %v", left)
				}
				for i, s := range servers {
					refused := 0
					for _, e := range s.Log("set") {
						switch {
						case e.Err != "":
							refused++
						case slices.Contains(e.Args, "get"), !slices.Equal(e.Args[2:4], []string{"nx", "px"}):
							t.Errorf("SET %q", e.Args)
						}
					}
					if shy := user.Deny != nil; refused > 2 || refused > 0 != shy { // once per connection
						t.Errorf("node %d refused %d SETs", i+1, refused)
					}
				}
			})
		})
	}
}

// wholeCycle is everything a lease can do, with a rival meanwhile.
func wholeCycle(t testing.TB, l, rival *Locker, key string) {
	t.Helper()
	ctx := context.Background()
	lease, err := l.TryAcquire(ctx, key)
	if err != nil {
		t.Errorf("acquire: %v", err)
		return
	}
	if _, err := rival.TryAcquire(ctx, key); !errors.Is(err, ErrHeld) {
		t.Errorf("a rival's acquire: %v", err)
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
		t.Errorf("the rival's release: %v", err)
	}
}

// Refused for its form, an acquire is sent again, behind the rest of its flight;
// behind its own release it would be there to stay.
func TestRefusedAcquireIsNotSentAgainBehindItsRelease(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		shy := map[string]respfake.User{"default": {Deny: []string{"info"}}}
		s := newRespServer(t, respfake.Options{Version: "6.2.14", Users: shy})
		c := dialConn(t, Redis(respOptions(s, 0)), connLimit)
		flight := mustSend(t, c, acquireOp("gone", "t", time.Hour), acquireOp("stays", "t", time.Hour), releaseOp("gone", "t"))
		if flight[0].Reply.Vote != quorum.Unknown || flight[1].Reply.Vote != quorum.Granted {
			t.Errorf("answers %s", answers(flight))
		}
		if got := keysOn(s); !slices.Equal(got, []string{"stays"}) {
			t.Errorf("the node holds %q", got)
		}
	})
}

// A release whose script was not known is sent again, and comes after the next acquire
// of its key then. Nothing of either is left or taken by that.
func TestForgottenReleaseBeforeAnAcquire(t *testing.T) {
	plain := func(token Token) Op { return acquireOp("k", token, time.Hour) }
	counted := func(token Token) Op { return fencedOp(plain(token), 0) }
	for name, test := range map[string]struct {
		forget  bool
		acquire func(Token) Op
		want    string
		holder  Token
	}{
		"known":             {false, plain, "granted granted", "new"},
		"known, fenced":     {false, counted, "granted granted", "new"},
		"forgotten":         {true, plain, "granted denied(old)", ""},
		"forgotten, fenced": {true, counted, "granted granted", "new"}, // both are sent again
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				s := newRespServer(t, respfake.Options{})
				c := dialConn(t, Redis(respOptions(s, 0)), connLimit)
				mustSend(t, c, test.acquire("older"))
				mustSend(t, c, releaseOp("k", "older"))
				mustSend(t, c, test.acquire("old"))
				if test.forget {
					forgetScripts(t, s)
				}
				if got := answers(mustSend(t, c, releaseOp("k", "old"), test.acquire("new"))); got != test.want {
					t.Errorf("answers %s, want %s", got, test.want)
				}
				if got := tokenOn(s, "k"); got != test.holder {
					t.Errorf("the node holds %q, want %q", got, test.holder)
				}
			})
		})
	}
}

// The scripts of a member of a cluster take one key each.
func TestClusterMemberWorks(t *testing.T) {
	keys := []string{"k", "{a}b", "a}b{", "{}", "}{x", "{a}c", "x{a}", "{a}{b}"}
	for name, user := range map[string]respfake.User{"told by INFO": {}, "told by its refusal": {Deny: []string{"info"}}} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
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
							t.Errorf("%v of %q: %s", op.Kind, op.Key, answers(flightOf(*op)))
						}
					}
				}
				if left := keysOn(s); left != nil {
					t.Errorf("left: %q", left)
				}
				crossed := slices.DeleteFunc(s.Log(), func(e respfake.Entry) bool { return !strings.HasPrefix(e.Err, "CROSSSLOT") })
				// Extends: it learns. A refusal of their form is all that may go wrong.
				if want := min(1, len(user.Deny)); len(crossed) != want {
					t.Errorf("%d refusals, want %d: %v", len(crossed), want, crossed)
				}
			})
		})
	}
	t.Run("whole cycle", func(t *testing.T) {
		synctest.Test(t, func(t *testing.T) {
			servers, nodes := respNodes(t, 3, respfake.Options{Cluster: true})
			l, rival := newLocker(t, nodes, Config{TTL: 2 * time.Second}), newLocker(t, nodes, Config{})
			for _, key := range keys {
				wholeCycle(t, l, rival, key)
			}
			synctest.Wait()
			if left := leftOn(servers); left != nil {
				t.Errorf("left: %v", left)
			}
		})
	})
}

// unusualKeys mean something to somebody on the way to the node.
var unusualKeys = []string{
	" ", "two words", "tab\t", "ключ", "鍵", "\xff\xfe not UTF-8", "\x00", "a\x00b", "\r\n", "a\r\nSET x 1\r\n", "$-1\r\n",
	"{", "}", "{}", "{a}{b}", "*", "k*", "[a-z]", "?", "\\", "%d%s", `"quoted"`, "'", "0", "-1", "nil", "OK", "GET", "PX",
	strings.Repeat("k", maxKeyLen), strings.Repeat("\n", maxKeyLen),
}

func TestKeysAreNotInterpreted(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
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
			wholeCycle(t, l, rival, key)
		}
		synctest.Wait()
		// All of them in one flight.
		c := dialConn(t, nodes[0], connLimit)
		for _, kind := range []OpKind{OpAcquire, OpExtend, OpRelease} {
			var ops []Op
			for _, key := range unusualKeys {
				ops = append(ops, Op{Kind: kind, Key: key, Token: "t", TTL: time.Hour})
			}
			for _, op := range mustSend(t, c, ops...) {
				if op.Reply.Vote != quorum.Granted {
					t.Errorf("%v of %.40q: %s", kind, op.Key, answers(flightOf(*op)))
				}
			}
		}
		synctest.Wait()
		if left := leftOn(servers); left != nil {
			t.Errorf("left: %v", left)
		}
	})
}

// What a key holds is a token and nothing else, also where it looks like an
// answer that means something.
func TestWhatAKeyHoldsIsNotInterpreted(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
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
					t.Errorf("%v of a key that holds %.40q: %s", op.Kind, held, answers(flightOf(*op)))
				}
			}
			if tokenOn(s, "k") != Token(held) {
				t.Errorf("%.40q was overwritten", held)
			}
		}
	})
}

const wrongType = "WRONGTYPE Operation against a key holding the wrong kind of value"

// A key of ours that holds something else altogether is somebody's: it is never
// overwritten or deleted, and the other keys of the flight do not suffer.
func TestKeyOfAnotherTypeIsHeldByAnother(t *testing.T) {
	for _, version := range []string{"7.0.15", "6.2.14"} {
		t.Run(version, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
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
				if got, want := answers(flight), "granted denied("+wrongType+") granted granted denied granted denied("+wrongType+")"; got != want {
					t.Errorf("answers %s, want %s", got, want)
				}
				flight = mustSend(t, c, releaseOp("a", "t"), releaseOp("list", "t"), releaseOp("b", "t"))
				if got, want := answers(flight), "granted denied granted"; got != want {
					t.Errorf("answers %s, want %s", got, want)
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

// Who looks why nobody gets a lock is told that something else stands in its
// place.
func TestInspectNamesAKeyThatIsNoLock(t *testing.T) {
	t.Parallel()
	servers, nodes := startServers(t, 3)
	l := onServers(t, nodes, patient())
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
		// On one node alone it does not hide who holds the others.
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

// Each key is a lock of its own: what is named more closely leaves others alone.
func TestKeysDoNotHinderEachOther(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		_, nodes := memNodes(3)
		l, rival := newLocker(t, nodes, Config{}), newLocker(t, nodes, Config{})
		acquire(t, l, "stock:42")
		began := time.Now()
		for _, other := range []string{"stock:43", "stock", "stock:", "stock:421", "STOCK:42", "stock:42 "} {
			acquire(t, rival, other)
		}
		if took := time.Since(began); took > 0 {
			t.Errorf("they waited for %v", took)
		}
		if _, err := rival.TryAcquire(t.Context(), "stock:42"); !errors.Is(err, ErrHeld) {
			t.Errorf("got %v, want ErrHeld", err)
		}
	})
}

// errorReplies are what a node may say instead of doing what it is told.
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
	"ERR something that nobody has heard of",
}

// An error is no answer: the key may be there or not. It is not sent again, and
// says nothing about the other operations of the flight.
func TestErrorReplyIsUnknownInTheNodesWords(t *testing.T) {
	for _, text := range errorReplies {
		word, _, _ := strings.Cut(text, " ")
		for command, failing := range map[string][]OpKind{
			"set":     {OpAcquire},
			"evalsha": {OpExtend, OpRelease},
			"get":     {OpInspect},
			"*":       {OpAcquire, OpExtend, OpInspect, OpRelease},
		} {
			t.Run(word+" to "+command, func(t *testing.T) {
				synctest.Test(t, func(t *testing.T) {
					s := newRespServer(t, respfake.Options{})
					c := dialConn(t, Redis(respOptions(s, 0)), connLimit)
					mustSend(t, c, acquireOp("held", "t", time.Hour), extendOp("held", "t", time.Hour), releaseOp("w", "t"))
					s.Reply(command, text)
					before := len(s.Log())
					flight := flightOf(acquireOp("a", "t", time.Hour), acquireOp("b", "t", time.Hour),
						extendOp("held", "t", time.Hour), inspectOp("held"), releaseOp("c", "t"), releaseOp("d", "t"))
					err := c.Send(t.Context(), flight)
					// go-redis gives a connection up after these.
					ends := slices.Contains([]string{"READONLY", "MOVED"}, word)
					if !ends && err != nil {
						t.Errorf("the connection ended: %v", err)
					}
					for _, op := range flight {
						r := op.Reply
						if fails := slices.Contains(failing, op.Kind); fails && (r.Vote != quorum.Unknown || r.Err == nil || !strings.Contains(r.Err.Error(), text)) ||
							!fails && (r.Vote == quorum.Unknown || r.Err != nil) {
							t.Errorf("%v: %s", op.Kind, answers(flightOf(*op)))
						}
					}
					want := 6 // GET and PTTL for one inspect, one script for two releases
					if word == "NOPERM" && slices.Contains(failing, OpRelease) {
						want = 8 // and then one for each: the refusal may be about one of the keys
					}
					if n := len(s.Log()) - before; n != want {
						t.Errorf("%d requests for %d", n, want)
					}
					s.Reply(command, "")
					if err == nil {
						mustSend(t, c, acquireOp("after", "t", time.Hour))
					}
					if s.Accepted() != 1 {
						t.Errorf("%d connections", s.Accepted())
					}
				})
			})
		}
	}
}

// Whatever a script may answer that it never should is no vote.
func TestNonsenseIsNoVote(t *testing.T) {
	for name, answer := range map[string]any{
		"too many":   []any{1, 1, 1},
		"too few":    []any{1},
		"none":       []any{},
		"wrong sum":  3,
		"nothing":    nil,
		"negative":   []any{-1, -1},
		"null":       []any{nil, nil},
		"list":       []any{[]any{1}, []any{1}},
		"an error":   errors.New("ERR no"),
		"error each": []any{errors.New("ERR no"), errors.New("ERR no")},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				s := newRespServer(t, respfake.Options{})
				nonsense := func(*respfake.Tx, []string, []string) any { return answer }
				s.Script(redisnode.Scripts[OpRelease].Source, nonsense)
				s.Script(redisnode.Scripts[OpExtend].Source, nonsense)
				c := dialConn(t, Redis(respOptions(s, 0)), connLimit)
				flight := mustSend(t, c, extendOp("a", "t", time.Hour), extendOp("b", "t", time.Hour), releaseOp("a", "t"), releaseOp("b", "t"))
				for _, op := range flight {
					if r := op.Reply; r.Vote != quorum.Unknown || r.Err == nil {
						t.Errorf("%v: %+v", op.Kind, r)
					}
				}
			})
		})
	}
}

// respKinds are the servers whose forms differ.
var respKinds = map[string]struct {
	server respfake.Options
	proto  int
}{
	"Redis 7":             {},
	"Redis 7, RESP3":      {proto: 3},
	"Redis 6.2":           {server: respfake.Options{Version: "6.2.14"}},
	"cluster":             {server: respfake.Options{Cluster: true}},
	"cluster, not told":   {server: respfake.Options{Cluster: true, Users: map[string]respfake.User{"default": {Deny: []string{"info"}}}}},
	"Redis 6.2, not told": {server: respfake.Options{Version: "6.2.14", Users: map[string]respfake.User{"default": {Deny: []string{"info"}}}}},
}

// fencedOp is op with a counter, and f as its fence.
func fencedOp(op Op, f fence.Token) Op {
	op.Counter, op.CounterTTL, op.Fence = counterKey(op.Key), time.Hour, f
	return op
}

func stampOp(key string, token Token, f fence.Token) Op {
	return fencedOp(Op{Kind: OpStamp, Key: key, Token: token}, f)
}

func TestFencesWorkOnEveryKindOfNode(t *testing.T) {
	for name, kind := range respKinds {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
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
					return checkFenced(key) != nil
				})...)
				for _, key := range keys {
					wholeCycle(t, l, rival, key)
					wholeCycle(t, plain, l, key) // those without fences are excluded like any other
				}
				var wg sync.WaitGroup
				for w := range 32 {
					wg.Go(func() { wholeCycle(t, l, rival, fmt.Sprint("k", w)) })
				}
				wg.Wait()
				synctest.Wait()
				for i, s := range servers {
					for _, key := range keysOn(s) {
						if !strings.Contains(key, fenceMark) {
							t.Errorf("left on node %d: %.40q", i+1, key)
						}
					}
					if n := len(keysOn(s)); n != len(keys)+32 {
						t.Errorf("node %d has %d counters", i+1, n)
					}
				}
			})
		})
	}
}

// A flight is one call for each script, however many locks it is about.
func TestFlightOfManyFences(t *testing.T) {
	for name, kind := range respKinds {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				s := newRespServer(t, kind.server)
				o := respOptions(s, 0)
				o.Protocol = kind.proto
				manyFences(t, dialConn(t, Redis(o), connLimit), func(key string) string { return string(tokenOn(s, key)) })
				n := asked(s, "eval", "evalsha")
				switch {
				case !kind.server.Cluster && n != 2*4+3: // three scripts are not known at first
					t.Errorf("%d script calls", n)
				case kind.server.Cluster && n < 2*4*lane.MaxFlight:
					t.Errorf("%d script calls for keys of many slots", n)
				}
			})
		})
	}
}

// manyFences has c carry full flights of everything that has to do with fences.
func manyFences(t *testing.T, c Conn, held func(key string) string) {
	t.Helper()
	now := micros()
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
		if round == 1 { // they have counted to more than is proposed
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

// What is wrong with one counter is the answer for its lock alone, and that lock is
// not taken.
func TestBrokenCounterDoesNotSpoilOthers(t *testing.T) {
	for name, kind := range respKinds {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				s := newRespServer(t, kind.server)
				s.Do(0, func(tx *respfake.Tx) {
					tx.Push(counterKey("list"), "item")
					tx.Set(counterKey("text"), "five", respfake.SetOptions{})
					tx.Set(counterKey("large"), strconv.Itoa(1<<53-1), respfake.SetOptions{})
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
							t.Errorf("%q was taken", op.Key)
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
		synctest.Test(t, func(t *testing.T) {
			servers, nodes := respNodes(t, 3, respfake.Options{})
			l := newLocker(t, nodes, Config{Fenced: true})
			for i, s := range servers {
				s.Do(0, func(tx *respfake.Tx) { tx.Set(counterKey("k"), "five", respfake.SetOptions{}) })
				lease, err := l.TryAcquire(t.Context(), "k")
				switch {
				case i == 0 && err != nil:
					t.Errorf("on one of three: %v", err)
				case i > 0 && (!errors.Is(err, ErrNoQuorum) || !strings.Contains(err.Error(), `"k:fence:{k}" holds no number`)):
					t.Errorf("on %d of three: %v", i+1, err)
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

// What goes to a node for a lock with fences.
func TestFencedCommandsAreAsDocumented(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		servers, nodes := respNodes(t, 3, respfake.Options{})
		var token, first string
		for range 2 {
			l := newLocker(t, nodes, Config{Fenced: true, TTL: 1500 * time.Millisecond, FenceTTL: 1000*time.Hour + 1, KeyPrefix: "lock:"})
			synctest.Wait() // connected to all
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
		const lock, counter, outlives = "lock:k", "lock:k:fence:{lock:k}", "3600000001"
		want := [][]string{
			{"eval", redisnode.Scripts[OpAcquire].Source, "2", lock, counter, token, "1500", first, outlives},
			{"evalsha", redisnode.Scripts[OpExtend].Sum, "2", lock, counter, token, "2000", outlives},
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
				if got[j][0] == "eval" && got[j][1] != redisnode.Scripts[OpAcquire].Source { // not known so far
					got[j][0], got[j][1] = "evalsha", redis.NewScript(got[j][1]).Hash()
				}
				if !slices.Equal(got[j], want[j]) {
					t.Errorf("node %d was sent %.80q, want %.80q", i+1, got[j], want[j])
				}
			}
			if n := asked(s, "set"); n != 0 {
				t.Errorf("node %d was sent %d SETs", i+1, n)
			}
			for _, e := range s.Log("evalsha") { // or it would be carried out behind what follows it
				if e.Args[0] == redisnode.Scripts[OpAcquire].Sum && e.Err != "" {
					t.Errorf("the first acquire was sent to node %d without its script: %s", i+1, e.Err)
				}
			}
		}
	})
}

// Scripts that a node has lost under load cost nobody a lease, and no fence its
// place.
func TestForgottenScriptsLeaveFencesInOrder(t *testing.T) {
	for name, o := range map[string]respfake.Options{"Redis 7": {}, "cluster": {Cluster: true}} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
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
								t.Errorf("fence %d after %d", lease.Fence(), last)
							}
							last = lease.Fence()
							if err := lease.Release(t.Context()); err != nil {
								t.Error(err)
							}
							if lease.attempts > 1 {
								t.Errorf("%d attempts", lease.attempts)
							}
						}
					})
				}
				for range 40 {
					time.Sleep(2 * time.Millisecond)
					forgetScripts(t, servers...)
				}
				wg.Wait()
				for i, s := range servers {
					if n := len(slices.DeleteFunc(s.Log("evalsha"), func(e respfake.Entry) bool { return !strings.HasPrefix(e.Err, "NOSCRIPT") })); n < 10 {
						t.Errorf("node %d said NOSCRIPT %d times: the test shows little", i+1, n)
					}
				}
			})
		})
	}
}
