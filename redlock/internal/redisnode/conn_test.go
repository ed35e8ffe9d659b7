package redisnode

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"net"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/quorumlock/quorumlock/fence"
	"github.com/quorumlock/quorumlock/internal/harness/bubble"
	"github.com/quorumlock/quorumlock/internal/harness/nodetest"
	"github.com/quorumlock/quorumlock/internal/harness/poll"
	"github.com/quorumlock/quorumlock/internal/harness/redisproc"
	"github.com/quorumlock/quorumlock/internal/harness/respfake"
	"github.com/quorumlock/quorumlock/internal/optional"
	"github.com/quorumlock/quorumlock/internal/stored"
	"github.com/quorumlock/quorumlock/quorum"
	"github.com/quorumlock/quorumlock/redlock/internal/batchtest"
	"github.com/quorumlock/quorumlock/redlock/internal/lane"
	"github.com/quorumlock/quorumlock/redlock/node"
)

var (
	_ optional.Pipeliner    = (*redisConn)(nil)
	_ optional.Nudger       = (*redisConn)(nil)
	_ optional.Describer    = (*redisConn)(nil)
	_ optional.Idler        = (*redisConn)(nil)
	_ optional.MoveReporter = (*redisNode)(nil)
)

// A failed Conn must not reconnect by itself. Its client ID would change, and
// the Conn that replaces it would not know which connection to kill.
func TestConnNeverReconnects(t *testing.T) {
	for name, end := range map[string]func(s *respfake.Server){
		"cut":      func(s *respfake.Server) { s.Cut() },
		"restart":  func(s *respfake.Server) { s.Restart(true) },
		"lost":     func(s *respfake.Server) { s.Lose(1) },
		"muted":    func(s *respfake.Server) { s.Mute(1) },
		"hung":     func(s *respfake.Server) { s.Hang() },
		"readonly": func(s *respfake.Server) { s.Reply("*", "READONLY You can't write against a read only replica.") },
		"moved":    func(s *respfake.Server) { s.Reply("*", "MOVED 1 127.0.0.1:7001") },
	} {
		t.Run(name, func(t *testing.T) {
			bubble.Test(t, func(t *testing.T) {
				s := newRespServer(t, respfake.Options{})
				n := New(batchtest.FakeOptions(s, 0))
				c := batchtest.Connect(t, n, batchtest.Limit)
				batchtest.Send(t, c, batchtest.Acquire("before", "t", time.Hour))
				end(s)
				for i := range 3 {
					batch := batchtest.Of(batchtest.Acquire("after", "t", time.Hour))
					if err := c.Send(t.Context(), batch); err == nil {
						t.Errorf("batch %d succeeded on a failed connection", i)
					}
					if batch[0].Reply.Vote != quorum.Unknown {
						t.Errorf("batch %d on a failed connection: got %s, want unknown", i, batchtest.FormatReplies(batch))
					}
					// Remove the fault. Later batches must still fail.
					s.Continue()
					s.Reply("*", "")
				}
				if err := c.Kill(t.Context(), 77); err == nil {
					t.Error("Kill succeeded on a failed connection")
				}
				if err := c.Send(t.Context(), nil); err == nil {
					t.Error("PING succeeded on a failed connection")
				}
				c.Close()
				c.Close()
				time.Sleep(10 * time.Second)
				if s.Accepted() != 1 || s.Conns() != 0 {
					t.Errorf("%d connections were made, %d are open", s.Accepted(), s.Conns())
				}
				batchtest.Send(t, batchtest.Connect(t, n, batchtest.Limit), batchtest.Acquire("anew", "t", time.Hour))
			})
		})
	}
}

func TestKillClosesConnectionAndDropsPendingCommands(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		s := newRespServer(t, respfake.Options{})
		n := New(batchtest.FakeOptions(s, 0))
		old := batchtest.Connect(t, n, batchtest.Limit)
		s.Late(time.Minute)
		go old.Send(context.Background(), batchtest.Of(batchtest.Acquire("late", "t", time.Hour)))
		synctest.Wait()
		s.Late(0)
		c := batchtest.Connect(t, n, batchtest.Limit)
		if c.Peer().RunID == "" || c.Peer().RunID != old.Peer().RunID || c.Peer().ID == old.Peer().ID {
			t.Errorf("peers %+v and %+v", old.Peer(), c.Peer())
		}
		for range 2 { // killing a closed connection is not an error
			if err := c.Kill(t.Context(), old.Peer().ID); err != nil {
				t.Error(err)
			}
		}
		time.Sleep(2 * time.Minute)
		if left := batchtest.KeysOn(s); left != nil {
			t.Errorf("leftover keys: %q", left)
		}
		if s.Conns() != 1 {
			t.Errorf("%d connections", s.Conns())
		}
		s.Reply("client|kill", "NOPERM no")
		if err := c.Kill(t.Context(), 77); !errors.Is(err, errors.ErrUnsupported) || !strings.Contains(err.Error(), "NOPERM") {
			t.Errorf("got %v", err)
		}
		s.Cut()
		if err := c.Kill(t.Context(), 77); err == nil || errors.Is(err, errors.ErrUnsupported) {
			t.Errorf("got %v, want a connection error", err)
		}
	})
}

// The timeout applies to each batch separately, and starts when the batch is
// sent.
func TestConnTimeoutAppliesPerBatch(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		const limit = 300 * time.Millisecond
		s := newRespServer(t, respfake.Options{})
		c := batchtest.Connect(t, New(batchtest.FakeOptions(s, 0)), limit)
		for i := range 3 {
			time.Sleep(2 * limit)
			batchtest.Send(t, c, batchtest.Acquire(fmt.Sprint(i), "t", time.Hour))
		}
		s.Hang()
		time.Sleep(2 * limit)
		began := time.Now()
		if err := c.Send(t.Context(), batchtest.Of(batchtest.Acquire("k", "t", time.Hour))); err == nil || time.Since(began) != limit {
			t.Errorf("got %v after %v, want an error after %v", err, time.Since(began), limit)
		}
	})
}

// A connection remains usable after an idle PING in both protocol versions.
func TestPingWorksInRESP2AndRESP3(t *testing.T) {
	for _, proto := range []int{2, 3} {
		s := newRespServer(t, respfake.Options{})
		o := batchtest.FakeOptions(s, 0)
		o.Protocol, o.DialTimeout = proto, hangTimeout
		c := batchtest.Connect(t, New(o), batchtest.Limit)
		if err := c.Send(t.Context(), nil); err != nil {
			t.Errorf("RESP%d: %v", proto, err)
		}
		batchtest.Send(t, c, batchtest.Acquire("k", "t", time.Minute))
	}
}

// A promoted master discards its previous replication ID along with its backlog,
// an hour later by default. Its data stays the same.
func TestPromotedNodeStaysUpWhenItDropsReplicationHistory(t *testing.T) {
	s := startServer(t, redisproc.Options{})
	master := startServer(t, redisproc.Options{})
	host, port, _ := net.SplitHostPort(master.Addr())
	hasHistory := func() bool {
		return !strings.Contains(fmt.Sprint(s.do(t, "info", "replication")), "master_replid2:00000000")
	}
	master.do(t, "config", "set", "repl-diskless-sync", "no")
	s.do(t, "replicaof", host, port)
	poll.Equal(t, "replica is in sync", true, func() bool {
		return strings.Contains(fmt.Sprint(s.do(t, "info", "replication")), "master_link_status:up")
	})
	s.do(t, "replicaof", "no", "one")
	conn := batchtest.Connect(t, s.node(), hangTimeout)
	if conn.Peer().ReplicationID == "" {
		t.Fatal("the node does not report that it was promoted")
	}
	s.do(t, "config", "set", "repl-backlog-ttl", "1")
	poll.Equal(t, "node has its replication history", false, hasHistory)
	if err := conn.Send(t.Context(), nil); err != nil {
		t.Errorf("health check: %v", err)
	}
}

// A Redis connection must return the same replies as nodetest.Node, which
// replaces Redis in other tests. Sending many batches also checks that reused
// buffers carry no state from one batch to the next.
func TestBatchRepliesMatchModelNode(t *testing.T) {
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
				o := batchtest.FakeOptions(s, 0)
				o.Protocol = test.proto
				c := batchtest.Connect(t, New(o), batchtest.Limit)
				// Load the scripts first, because a resend after NOSCRIPT runs
				// out of order.
				batchtest.Send(t, c, batchtest.Extend("scripts", "t", time.Hour), batchtest.Release("scripts", "t"))
				batchtest.Send(t, c, batchtest.Fenced(batchtest.Acquire("scripts", "t", time.Hour), 1), batchtest.Stamp("scripts", "t", 2))
				batchtest.Send(t, c, batchtest.Release("scripts", "t"))
				model := batchtest.Connect(t, nodetest.New("model"), batchtest.Limit)
				rng := rand.New(rand.NewPCG(1, 2))
				sizes := []int{1, 1, 2, 3, 40, lane.MaxBatchSize}
				for n := range 150 {
					batch := randomBatch(rng, sizes[rng.IntN(len(sizes))])
					same := make([]node.Op, len(batch))
					for i, op := range batch {
						same[i] = *op
					}
					want := batchtest.Send(t, model, same...)
					if err := c.Send(t.Context(), batch); err != nil {
						t.Fatal(err)
					}
					for i, op := range batch {
						if op.Reply != want[i].Reply {
							t.Fatalf("batch %d, %v of %q by %q: %+v, want %+v", n, op.Kind, op.Key, string(op.Token), op.Reply, want[i].Reply)
						}
					}
					time.Sleep(time.Duration(rng.IntN(1500)) * time.Millisecond)
				}
			})
		})
	}
}

// randomBatch returns a random batch that a lane could send. It uses only
// three lock tokens, so that some operations match the key's holder.
func randomBatch(rng *rand.Rand, size int) []*node.Op {
	acquired, released := make(map[string]bool), make(map[string]bool)
	batch := make([]*node.Op, 0, size)
	fenced := rng.IntN(2) == 0
	for len(batch) < size {
		op := node.Op{
			Kind:  node.OpKind(rng.IntN(5)),
			Key:   fmt.Sprint("k", rng.IntN(2*size)),
			Token: node.Token(fmt.Sprint("t", rng.IntN(3))),
			TTL:   time.Duration(1 + rng.Int64N(int64(4*time.Second))),
		}
		if fenced {
			op.Key = "f" + op.Key
			op.Counter, op.CounterTTL = stored.Counter(op.Key), time.Hour
			op.Fence = fence.Token(time.Now().UnixMicro() + rng.Int64N(4e6) - 2e6)
		} else if op.Kind == node.OpStamp {
			continue
		}
		if released[op.Key] || op.Kind == node.OpAcquire && acquired[op.Key] {
			continue
		}
		acquired[op.Key] = acquired[op.Key] || op.Kind == node.OpAcquire
		released[op.Key] = op.Kind == node.OpRelease
		batch = append(batch, &op)
	}
	slices.SortStableFunc(batch, func(a, b *node.Op) int { return int(a.Kind) - int(b.Kind) })
	return batch
}

func TestBatchRunsOperationsOnOneKeyInOrder(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		s := newRespServer(t, respfake.Options{})
		c := batchtest.Connect(t, New(batchtest.FakeOptions(s, 0)), batchtest.Limit)
		batchtest.Send(t, c, batchtest.Extend("w", "t", time.Second), batchtest.Release("w", "t")) // loads the scripts
		batch := batchtest.Send(t, c,
			batchtest.Acquire("k", "a", time.Second), batchtest.Acquire("k", "b", time.Second), batchtest.Acquire("k", "a", time.Second),
			batchtest.Extend("k", "a", 2*time.Second), batchtest.Extend("k", "b", time.Hour), batchtest.Extend("k", "a", 5*time.Second), batchtest.Extend("k", "a", time.Second),
			batchtest.Inspect("k"),
			batchtest.Release("k", "b"), batchtest.Release("k", "a"))
		want := "granted denied(a) granted" + " granted denied(a) granted granted" + " granted(a)" + " denied(a) granted"
		if got := batchtest.FormatReplies(batch); got != want {
			t.Errorf("got replies %s, want %s", got, want)
		}
		if left := batch[7].Reply.Remaining; left != 5*time.Second {
			t.Errorf("got TTL %v after the extensions, want 5s", left)
		}
		if left := batchtest.KeysOn(s); left != nil {
			t.Errorf("keys left: %q", left)
		}
	})
}

// If the connection fails partway through a batch, the replies already
// received remain valid. The rest must be Unknown, and must not be left over
// from the previous batch.
func TestMissingBatchRepliesAreUnknown(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		s := newRespServer(t, respfake.Options{})
		o := batchtest.FakeOptions(s, 0)
		var socket *shortConn
		o.Dialer = func(ctx context.Context, network, addr string) (net.Conn, error) {
			c, err := s.Dialer()(ctx, network, addr)
			socket = &shortConn{c, -1}
			return socket, err
		}
		for received := range 10 {
			c := batchtest.Connect(t, New(o), batchtest.Limit)
			var before, after []node.Op
			for i := range 10 {
				before = append(before, batchtest.Acquire(fmt.Sprint("a", received, "/", i), "t", time.Hour))
				after = append(after, batchtest.Acquire(fmt.Sprint("b", received, "/", i), "t", time.Hour))
			}
			batchtest.Send(t, c, before...)
			socket.left = received*len("$-1\r\n") + 2
			batch := batchtest.Of(after...)
			err := c.Send(t.Context(), batch)
			if !errors.Is(err, net.ErrClosed) {
				t.Fatalf("got %v, want net.ErrClosed", err)
			}
			for i, op := range batch {
				switch r := op.Reply; {
				case i < received && r != node.Reply{Vote: quorum.Granted}:
					t.Errorf("connection closed after %d replies: reply %d is %+v, want Granted", received, i, r)
				case i >= received && (r.Vote != quorum.Unknown || !errors.Is(r.Err, net.ErrClosed)):
					t.Errorf("connection closed after %d replies: reply %d is %+v, want Unknown with net.ErrClosed", received, i, r)
				}
				if batchtest.TokenOn(s, op.Key) != "t" {
					t.Errorf("test is ineffective: the node did not set %q", op.Key)
				}
			}
		}
	})
}

// A shortConn closes after a set number of bytes has been read from it, even in
// the middle of a reply.
type shortConn struct {
	net.Conn
	left int // bytes until it closes; negative means no limit
}

func (c *shortConn) Read(b []byte) (int, error) {
	if c.left < 0 {
		return c.Conn.Read(b)
	}
	if c.left == 0 {
		c.Conn.Close()
		return 0, net.ErrClosed
	}
	n, err := c.Conn.Read(b[:min(len(b), c.left)])
	c.left -= n
	return n, err
}

// A command whose reply is lost may have been executed, so only the lane may
// decide to resend it. The connection must not retry as go-redis does by
// default.
func TestSendDoesNotRetryAfterLostReply(t *testing.T) {
	for name, fault := range map[string]func(s *respfake.Server, command string){
		"lost":  func(s *respfake.Server, command string) { s.Lose(1, command) },
		"muted": func(s *respfake.Server, command string) { s.Mute(1, command) },
	} {
		for _, op := range []node.Op{batchtest.Acquire("k", "t", time.Minute), batchtest.Extend("k", "t", time.Minute), batchtest.Inspect("k"), batchtest.Release("k", "t")} {
			t.Run(fmt.Sprintf("%s %s", op.Kind, name), func(t *testing.T) {
				bubble.Test(t, func(t *testing.T) {
					s := newRespServer(t, respfake.Options{})
					n := New(batchtest.FakeOptions(s, 0))
					warm := batchtest.Connect(t, n, batchtest.Limit)
					batchtest.Send(t, warm, batchtest.Acquire("k", "t", time.Minute), batchtest.Extend("w", "t", time.Minute), batchtest.Release("w", "t")) // loads the scripts
					warm.Close()

					command := map[node.OpKind]string{node.OpAcquire: "set", node.OpExtend: "eval", node.OpInspect: "pttl", node.OpRelease: "evalsha"}[op.Kind]
					c := batchtest.Connect(t, n, 300*time.Millisecond)
					before := len(s.Log(command))
					fault(s, command)
					batch := batchtest.Of(op)
					start := time.Now()
					if err := c.Send(t.Context(), batch); err == nil {
						t.Error("Send returned nil, want a connection error")
					}
					if took := time.Since(start); took > 300*time.Millisecond {
						t.Errorf("Send took %v, want at most 300ms", took)
					}
					if r := batch[0].Reply; r.Vote != quorum.Unknown || r.Err == nil {
						t.Errorf("got reply %+v, want Unknown with an error", r)
					}
					time.Sleep(time.Minute)
					if n := len(s.Log(command)) - before; n != 1 {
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

// An acquire that is rejected for its syntax is normally resent after the rest
// of its batch. If the batch also contains its release, resending it would
// leave the key set.
func TestRejectedAcquireIsNotResentAfterItsRelease(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		infoDenied := map[string]respfake.User{"default": {Deny: []string{"info"}}}
		s := newRespServer(t, respfake.Options{Version: "6.2.14", Users: infoDenied})
		c := batchtest.Connect(t, New(batchtest.FakeOptions(s, 0)), batchtest.Limit)
		batch := batchtest.Send(t, c, batchtest.Acquire("gone", "t", time.Hour), batchtest.Acquire("stays", "t", time.Hour), batchtest.Release("gone", "t"))
		if batch[0].Reply.Vote != quorum.Unknown || batch[1].Reply.Vote != quorum.Granted {
			t.Errorf("got replies %s, want the first unknown and the second granted", batchtest.FormatReplies(batch))
		}
		if got := batchtest.KeysOn(s); !slices.Equal(got, []string{"stays"}) {
			t.Errorf("the node holds %q", got)
		}
	})
}

// A release that is resent after NOSCRIPT can run after the next acquire of its
// key. That must neither leave the old token behind nor delete the new one.
func TestReleaseResentAfterNoScriptDeletesOnlyOldToken(t *testing.T) {
	plain := func(token node.Token) node.Op { return batchtest.Acquire("k", token, time.Hour) }
	counted := func(token node.Token) node.Op { return batchtest.Fenced(plain(token), 0) }
	for name, test := range map[string]struct {
		forget  bool
		acquire func(node.Token) node.Op
		want    string
		holder  node.Token
	}{
		"cached":          {false, plain, "granted granted", "new"},
		"cached, fenced":  {false, counted, "granted granted", "new"},
		"flushed":         {true, plain, "granted denied(old)", ""},
		"flushed, fenced": {true, counted, "granted granted", "new"}, // both are sent again
	} {
		t.Run(name, func(t *testing.T) {
			bubble.Test(t, func(t *testing.T) {
				s := newRespServer(t, respfake.Options{})
				c := batchtest.Connect(t, New(batchtest.FakeOptions(s, 0)), batchtest.Limit)
				batchtest.Send(t, c, test.acquire("older"))
				batchtest.Send(t, c, batchtest.Release("k", "older"))
				batchtest.Send(t, c, test.acquire("old"))
				if test.forget {
					batchtest.FlushScripts(t, s)
				}
				if got := batchtest.FormatReplies(batchtest.Send(t, c, batchtest.Release("k", "old"), test.acquire("new"))); got != test.want {
					t.Errorf("got replies %s, want %s", got, test.want)
				}
				if got := batchtest.TokenOn(s, "k"); got != test.holder {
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
				c := batchtest.Connect(t, New(batchtest.FakeOptions(s, 0)), batchtest.Limit)
				for range 3 {
					var acquires, extends, releases []node.Op
					for _, key := range keys {
						acquires = append(acquires, batchtest.Acquire(key, "t", time.Second))
						extends = append(extends, batchtest.Extend(key, "t", time.Minute))
						releases = append(releases, batchtest.Release(key, "t"))
					}
					all := batchtest.Send(t, c, slices.Concat(acquires, extends)...)
					all = append(all, batchtest.Send(t, c, releases...)...)
					for _, op := range all {
						if op.Reply.Vote != quorum.Granted {
							t.Errorf("%v of %q: %s", op.Kind, op.Key, batchtest.FormatReplies(batchtest.Of(*op)))
						}
					}
				}
				if left := batchtest.KeysOn(s); left != nil {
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
}

// Redis checks all of a script's keys against the ACL before running it. A
// denied key must not fail the other operations in its batch.
func TestACLDeniedKeyDoesNotFailBatch(t *testing.T) {
	t.Parallel()
	s := startServer(t, redisproc.Options{})
	s.useACLUser(t, slices.Concat(batchtest.ACLRequired, batchtest.ACLOptional, []string{"resetkeys", "~ours:*"})...)
	c := batchtest.Connect(t, s.node(), hangTimeout)
	for _, scripted := range []string{"unknown", "known"} { // whether the node has cached the scripts
		s.do(t, "set", "theirs", "t")
		for _, step := range []struct {
			what  string
			batch []*node.Op
			want  string // expected reply for each permitted key
		}{
			{"acquire", batchtest.Send(t, c, batchtest.Acquire("ours:1", "t", time.Minute), batchtest.Acquire("theirs", "t", time.Minute), batchtest.Acquire("ours:2", "t", time.Minute)), "granted"},
			{"extend", batchtest.Send(t, c, batchtest.Extend("ours:1", "t", time.Hour), batchtest.Extend("theirs", "t", time.Hour), batchtest.Extend("ours:2", "t", time.Hour)), "granted"},
			{"inspect", batchtest.Send(t, c, batchtest.Inspect("ours:1"), batchtest.Inspect("theirs"), batchtest.Inspect("ours:2")), "granted(t)"},
			{"release", batchtest.Send(t, c, batchtest.Release("ours:1", "t"), batchtest.Release("theirs", "t"), batchtest.Release("ours:2", "t")), "granted"},
		} {
			for i, op := range step.batch {
				got := batchtest.FormatReplies(batchtest.Of(*op))
				if theirs := i == 1; !theirs && got != step.want || theirs && !strings.Contains(got, "NOPERM") {
					t.Errorf("scripts %s: %s of %q: %s", scripted, step.what, op.Key, got)
				}
			}
		}
		if left := s.keys(t); !slices.Equal(left, []string{"theirs"}) {
			t.Errorf("scripts %s: the server holds %q", scripted, left)
		}
	}
}
