package redisnode

import (
	"context"
	"fmt"
	"net"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/quorumlock/quorumlock/internal/harness/bubble"
	"github.com/quorumlock/quorumlock/internal/harness/poll"
	"github.com/quorumlock/quorumlock/internal/harness/redisproc"
	"github.com/quorumlock/quorumlock/internal/harness/respfake"
	"github.com/quorumlock/quorumlock/internal/stored"
	"github.com/quorumlock/quorumlock/quorum"
	"github.com/quorumlock/quorumlock/redlock/internal/batchtest"
	"github.com/quorumlock/quorumlock/redlock/node"
)

// A key's value is an opaque lock token, even if it resembles a Redis reply.
func TestKeyValuesAreNotInterpreted(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		s := newRespServer(t, respfake.Options{})
		c := batchtest.Connect(t, New(batchtest.FakeOptions(s, 0)), batchtest.Limit)
		for _, held := range []string{"1", "0", "OK", "nil", "-1", "", " t", "t ", "T", "t\x00", "\r\n+OK\r\n", "-ERR no\r\n", "{}", strings.Repeat("x", 1<<20)} {
			s.Do(0, func(tx *respfake.Tx) { tx.Set("k", held, respfake.SetOptions{}) })
			batch := batchtest.Send(t, c,
				batchtest.Acquire("k", "t", time.Second), batchtest.Extend("k", "t", time.Second), batchtest.Inspect("k"), batchtest.Release("k", "t"))
			for _, op := range batch {
				want := node.Reply{Vote: quorum.Denied, Holder: node.Token(held)}
				if op.Kind == node.OpInspect {
					want.Vote = quorum.Granted
				}
				if op.Reply != want {
					t.Errorf("%v of a key that holds %.40q: %s", op.Kind, held, batchtest.FormatReplies(batchtest.Of(*op)))
				}
			}
			if batchtest.TokenOn(s, "k") != node.Token(held) {
				t.Errorf("%.40q was overwritten", held)
			}
		}
	})
}

// An error reply leaves the key's state unknown and does not affect the
// batch's other operations. The command is not resent, except that a batch
// rejected with NOPERM is retried one key at a time.
func TestErrorReplyIsUnknownAndKeepsMessage(t *testing.T) {
	for _, text := range respfake.ErrorReplies {
		word, _, _ := strings.Cut(text, " ")
		for command, failing := range map[string][]node.OpKind{
			"set":     {node.OpAcquire},
			"evalsha": {node.OpExtend, node.OpRelease},
			"get":     {node.OpInspect},
			"*":       {node.OpAcquire, node.OpExtend, node.OpInspect, node.OpRelease},
		} {
			t.Run(word+" to "+command, func(t *testing.T) {
				bubble.Test(t, func(t *testing.T) {
					s := newRespServer(t, respfake.Options{})
					c := batchtest.Connect(t, New(batchtest.FakeOptions(s, 0)), batchtest.Limit)
					batchtest.Send(t, c, batchtest.Acquire("held", "t", time.Hour), batchtest.Extend("held", "t", time.Hour), batchtest.Release("w", "t"))
					s.Reply(command, text)
					before := len(s.Log())
					batch := batchtest.Of(batchtest.Acquire("a", "t", time.Hour), batchtest.Acquire("b", "t", time.Hour),
						batchtest.Extend("held", "t", time.Hour), batchtest.Inspect("held"), batchtest.Release("c", "t"), batchtest.Release("d", "t"))
					err := c.Send(t.Context(), batch)
					// Send closes the connection after these errors.
					ends := slices.Contains([]string{"READONLY", "MOVED", "NOREPLICAS"}, word)
					if !ends && err != nil {
						t.Errorf("Send returned %v, want the connection to stay open", err)
					}
					for _, op := range batch {
						r := op.Reply
						if fails := slices.Contains(failing, op.Kind); fails && (r.Vote != quorum.Unknown || r.Err == nil || !strings.Contains(r.Err.Error(), text)) ||
							!fails && (r.Vote == quorum.Unknown || r.Err != nil) {
							t.Errorf("%v: %s", op.Kind, batchtest.FormatReplies(batchtest.Of(*op)))
						}
					}
					want := 6 // GET and PTTL for one inspect, one script for two releases
					if word == "NOPERM" && slices.Contains(failing, node.OpRelease) {
						want = 8 // each release is retried alone, since the ACL may deny only one key
					}
					if n := len(s.Log()) - before; n != want {
						t.Errorf("got %d requests, want %d", n, want)
					}
					s.Reply(command, "")
					if err == nil {
						batchtest.Send(t, c, batchtest.Acquire("after", "t", time.Hour))
					}
					if s.Accepted() != 1 {
						t.Errorf("got %d connections, want 1", s.Accepted())
					}
				})
			})
		}
	}
}

// A script must return one result per operation, or the count that means that
// all succeeded. Any other reply makes every vote Unknown.
func TestUnexpectedScriptRepliesAreUnknown(t *testing.T) {
	fenced := node.Op{Kind: node.OpAcquire, Key: "k", Counter: "c", Token: "t", TTL: time.Minute, Fence: 7}
	stamp := node.Op{Kind: node.OpStamp, Key: "k", Counter: "c", Token: "t", Fence: 7}
	type test struct {
		op     node.Op
		n      int
		answer string
		want   quorum.Vote
	}
	tests := []test{
		{batchtest.Release("k", "t"), 2, ":2\r\n", quorum.Granted},
		{batchtest.Release("k", "t"), 2, "*2\r\n:1\r\n:1\r\n", quorum.Granted},
		{batchtest.Release("k", "t"), 2, ":1\r\n", quorum.Unknown},
		{batchtest.Release("k", "t"), 2, ":0\r\n", quorum.Unknown},
		{batchtest.Extend("k", "t", time.Minute), 3, ":1\r\n", quorum.Unknown},
		{batchtest.Extend("k", "t", time.Minute), 1, "*2\r\n:1\r\n:1\r\n", quorum.Unknown},
		{fenced, 2, "*2\r\n:7\r\n:7\r\n", quorum.Granted},
		{fenced, 2, ":2\r\n", quorum.Granted},
		{fenced, 2, ":1\r\n", quorum.Unknown},
		{fenced, 1, ":7\r\n", quorum.Unknown},
		{stamp, 2, ":2\r\n", quorum.Unknown},
		{fenced, 1, "+OK\r\n", quorum.Unknown},
		{fenced, 1, "$-1\r\n", quorum.Unknown},
	}
	for _, answer := range []string{
		"*3\r\n:1\r\n:1\r\n:1\r\n", // too many
		"*1\r\n:1\r\n",             // too few
		"*0\r\n",
		":3\r\n", // wrong count
		"$-1\r\n",
		"*2\r\n:-1\r\n:-1\r\n",
		"*2\r\n$-1\r\n$-1\r\n",
		"*2\r\n*1\r\n:1\r\n*1\r\n:1\r\n",
		"-ERR no\r\n",
		"*2\r\n-ERR no\r\n-ERR no\r\n",
	} {
		for _, op := range []node.Op{batchtest.Extend("k", "t", time.Hour), batchtest.Release("k", "t")} {
			tests = append(tests, test{op, 2, answer, quorum.Unknown})
		}
	}
	for _, c := range tests {
		conn := scriptedConn(t, c.answer+":7\r\n")
		var ops []node.Op
		for range c.n {
			ops = append(ops, c.op)
		}
		batch := batchtest.Of(ops...)
		if err := conn.Send(t.Context(), batch); err != nil {
			t.Errorf("%q: %v", c.answer, err)
		}
		for _, op := range batch {
			if op.Reply.Vote != c.want {
				t.Errorf("%q to %v of %d: got %v, want %v", c.answer, c.op.Kind, c.n, op.Reply.Vote, c.want)
			}
			if c.want == quorum.Unknown && op.Reply.Err == nil {
				t.Errorf("%q to %v of %d: got no error", c.answer, c.op.Kind, c.n)
			}
			if f := op.Reply.Fence; (f == 7) != (op.Kind == node.OpAcquire && c.want == quorum.Granted) {
				t.Errorf("%q to %v of %d: unexpected fencing token %v", c.answer, c.op.Kind, c.n, f)
			}
		}
		if next, err := conn.socket.values.readReply(); err != nil || next.n != 7 {
			t.Errorf("%q: next reply: got %v, %v; want 7", c.answer, next, err)
		}
	}
}

// An invalid fence counter fails only the acquire of its own lock, and leaves
// that lock's key unset.
func TestInvalidFenceCounterDoesNotFailBatch(t *testing.T) {
	for name, kind := range batchtest.FakeKinds {
		t.Run(name, func(t *testing.T) {
			bubble.Test(t, func(t *testing.T) {
				s := newRespServer(t, kind.Server)
				s.Do(0, func(tx *respfake.Tx) {
					tx.Push(stored.Counter("list"), "item")
					tx.Set(stored.Counter("text"), "five", respfake.SetOptions{})
					tx.Set(stored.Counter("large"), strconv.FormatInt(1<<53-1, 10), respfake.SetOptions{})
				})
				o := batchtest.FakeOptions(s, 0)
				o.Protocol = kind.Protocol
				c := batchtest.Connect(t, New(o), batchtest.Limit)
				keys := []string{"list", "a", "text", "b", "large", "c"}
				var acquires, stamps []node.Op
				for _, key := range keys {
					acquires = append(acquires, batchtest.Fenced(batchtest.Acquire(key, "t", time.Minute), 41))
					stamps = append(stamps, batchtest.Stamp(key, "t", 42))
				}
				for range 2 {
					for i, op := range batchtest.Send(t, c, acquires...) {
						r := op.Reply
						if broken := i%2 == 0; !broken && r != (node.Reply{Vote: quorum.Granted, Fence: 41}) ||
							broken && (r.Vote != quorum.Unknown || !strings.Contains(fmt.Sprint(r.Err), op.Counter)) {
							t.Errorf("acquire of %q: %+v", op.Key, r)
						}
						if broken := i%2 == 0; broken && batchtest.TokenOn(s, op.Key) != "" {
							t.Errorf("%q was set despite its invalid fence counter", op.Key)
						}
					}
				}
				for i, op := range batchtest.Send(t, c, stamps...) {
					if broken := i%2 == 0; broken == (op.Reply.Vote == quorum.Granted) {
						t.Errorf("stamp of %q: %+v", op.Key, op.Reply)
					}
				}
			})
		})
	}
}

// Real servers send the error replies that other tests inject into fake ones.
func TestUnhealthyServersSendExpectedErrors(t *testing.T) {
	t.Parallel()
	writes := []node.OpKind{node.OpAcquire, node.OpExtend, node.OpRelease}
	scripted := writes
	if redisproc.IsBefore(t, 7) {
		scripted = writes[:1] // before Redis 7, scripts ignore min-replicas-to-write
	}
	for name, test := range map[string]struct {
		cluster bool
		begin   func(t *testing.T, s *realServer)
		end     func(t *testing.T, s *realServer)
		want    string
		failing []node.OpKind
	}{
		"replica": {
			begin:   followSilentMaster,
			end:     func(t *testing.T, s *realServer) { s.do(t, "replicaof", "no", "one") },
			want:    "READONLY",
			failing: writes,
		},
		"too few replicas": {
			begin:   func(t *testing.T, s *realServer) { s.do(t, "config", "set", "min-replicas-to-write", 1) },
			end:     func(t *testing.T, s *realServer) { s.do(t, "config", "set", "min-replicas-to-write", 0) },
			want:    "NOREPLICAS",
			failing: scripted,
		},
		"out of memory": {
			begin:   func(t *testing.T, s *realServer) { s.do(t, "config", "set", "maxmemory", 1) },
			end:     func(t *testing.T, s *realServer) { s.do(t, "config", "set", "maxmemory", 0) },
			want:    "OOM",
			failing: []node.OpKind{node.OpAcquire}, // held locks can still be released
		},
		"no permission": {
			begin: func(t *testing.T, s *realServer) {
				s.do(t, "acl", "setuser", "default", "-@all", "+acl", "+ping", "+flushall")
			},
			end:     func(t *testing.T, s *realServer) { s.do(t, "acl", "setuser", "default", "+@all") },
			want:    "NOPERM",
			failing: []node.OpKind{node.OpAcquire, node.OpExtend, node.OpInspect, node.OpRelease},
		},
		"cluster without slots": {
			cluster: true,
			begin:   func(t *testing.T, s *realServer) {},
			want:    "CLUSTERDOWN",
			failing: []node.OpKind{node.OpAcquire, node.OpExtend, node.OpInspect, node.OpRelease},
		},
	} {
		t.Run(name, func(t *testing.T) {
			var o redisproc.Options
			if test.cluster {
				o = redisproc.ClusterModeOptions(t)
			}
			s := startServer(t, o)
			ctx, cancel := context.WithTimeout(context.Background(), hangTimeout)
			defer cancel()
			// Extend beyond the key's original TTL. Otherwise the script would
			// skip the write if it ran in the same millisecond, and a replica
			// would accept it.
			send := func(c node.Conn) ([]*node.Op, error) {
				batch := batchtest.Of(batchtest.Acquire("a", "t", time.Hour), batchtest.Acquire("b", "t", time.Hour),
					batchtest.Extend("held", "t", 2*time.Hour), batchtest.Inspect("held"), batchtest.Release("held", "t"), batchtest.Release("none", "t"))
				return batch, c.Send(ctx, batch)
			}
			c, err := s.node().Connect(ctx, hangTimeout)
			if err != nil {
				t.Fatal(err)
			}
			defer c.Close()
			if test.end != nil {
				if _, err := send(c); err != nil { // loads the scripts
					t.Fatal(err)
				}
				batchtest.Send(t, c, batchtest.Release("a", "t"), batchtest.Release("b", "t"), batchtest.Acquire("held", "t", time.Hour))
			}
			test.begin(t, s)
			batch, _ := send(c)
			for _, op := range batch {
				r := op.Reply
				if fails := slices.Contains(test.failing, op.Kind); fails && (r.Vote != quorum.Unknown || r.Err == nil || !strings.Contains(r.Err.Error(), test.want)) ||
					!fails && (r.Vote == quorum.Unknown || r.Err != nil) {
					t.Errorf("%v: %s", op.Kind, batchtest.FormatReplies(batchtest.Of(*op)))
				}
			}
			if test.end == nil {
				return
			}
			test.end(t, s)
			again, err := s.node().Connect(ctx, hangTimeout)
			if err != nil {
				t.Fatal(err)
			}
			defer again.Close()
			if batch, err := send(again); err != nil || strings.Contains(batchtest.FormatReplies(batch), "unknown") {
				t.Errorf("after recovery: %s, %v", batchtest.FormatReplies(batch), err)
			}
		})
	}
}

// No release is sent for an acquire whose script was rejected outright, so such
// a script must have no effect. This test covers each rejection that can be
// provoked on a real server.
func TestRejectedScriptHasNoEffect(t *testing.T) {
	t.Parallel()
	for name, test := range map[string]struct {
		cluster    bool
		begin      func(t *testing.T, s *realServer)
		end        func(t *testing.T, s *realServer)
		want       string
		minVersion int // minimum major version of Redis
		// extends is set if extensions are also rejected, although they need no
		// memory.
		extends bool
	}{
		"replica": {
			begin:   followSilentMaster,
			end:     func(t *testing.T, s *realServer) { s.do(t, "replicaof", "no", "one") },
			want:    "READONLY",
			extends: true,
		},
		"replica without its master": {
			begin: func(t *testing.T, s *realServer) {
				s.do(t, "config", "set", "replica-serve-stale-data", "no")
				followSilentMaster(t, s)
			},
			end:     func(t *testing.T, s *realServer) { s.do(t, "replicaof", "no", "one") },
			want:    "MASTERDOWN",
			extends: true,
		},
		"too few replicas": {
			begin:      func(t *testing.T, s *realServer) { s.do(t, "config", "set", "min-replicas-to-write", 1) },
			end:        func(t *testing.T, s *realServer) { s.do(t, "config", "set", "min-replicas-to-write", 0) },
			want:       "NOREPLICAS",
			minVersion: 7,
			extends:    true,
		},
		"out of memory": {
			begin: func(t *testing.T, s *realServer) { s.do(t, "config", "set", "maxmemory", 1) },
			end:   func(t *testing.T, s *realServer) { s.do(t, "config", "set", "maxmemory", 0) },
			want:  "OOM",
		},
		"failed snapshot": {
			begin: func(t *testing.T, s *realServer) {
				dir := s.admin.ConfigGet(context.Background(), "dir").Val()["dir"]
				// BGSAVE fails because it cannot rename a file over a nonempty
				// directory.
				if err := os.MkdirAll(filepath.Join(dir, "dump.rdb", "x"), 0o700); err != nil {
					t.Fatal(err)
				}
				s.do(t, "config", "set", "save", "3600 1")
				s.do(t, "bgsave")
				poll.Equal(t, "the snapshot has failed", true, func() bool {
					info, _ := s.do(t, "info", "persistence").(string)
					return strings.Contains(info, "rdb_last_bgsave_status:err")
				})
			},
			end:     func(t *testing.T, s *realServer) { s.do(t, "config", "set", "stop-writes-on-bgsave-error", "no") },
			want:    "MISCONF",
			extends: true,
		},
		"busy with another script": {
			begin: func(t *testing.T, s *realServer) {
				s.do(t, "config", "set", "lua-time-limit", 1)
				endless := redis.NewClient(&redis.Options{Addr: s.Addr(), MaxRetries: -1, ReadTimeout: hangTimeout})
				ended := make(chan struct{})
				go func() {
					defer close(ended)
					endless.Eval(context.Background(), "while true do end", nil)
				}()
				t.Cleanup(func() {
					<-ended
					endless.Close()
				})
				poll.Equal(t, "server is busy", true, func() bool {
					return redis.HasErrorPrefix(s.admin.Ping(context.Background()).Err(), "BUSY")
				})
			},
			end: func(t *testing.T, s *realServer) {
				s.do(t, "script", "kill")
				poll.Equal(t, "PING after SCRIPT KILL", nil, func() error { return s.admin.Ping(context.Background()).Err() })
			},
			want:    "BUSY",
			extends: true,
		},
		"cluster without slots": { // the setup below stores no keys either
			cluster: true,
			begin:   func(t *testing.T, s *realServer) {},
			end:     func(t *testing.T, s *realServer) {},
			want:    "CLUSTERDOWN",
			extends: true,
		},
		"key denied by ACL": {
			begin: func(t *testing.T, s *realServer) {
				s.do(t, "acl", "setuser", "default", "resetkeys", "~free", "~held", "~own")
			},
			end:     func(t *testing.T, s *realServer) { s.do(t, "acl", "setuser", "default", "~*") },
			want:    "NOPERM", // may apply to only one key, so Reply.Nothing is false
			extends: true,
		},
	} {
		if redisproc.IsBefore(t, test.minVersion) {
			continue // older versions run the script anyway
		}
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			var o redisproc.Options
			if test.cluster {
				o = redisproc.ClusterModeOptions(t)
			}
			s := startServer(t, o)
			ctx, cancel := context.WithTimeout(context.Background(), hangTimeout)
			defer cancel()
			c, err := s.node().Connect(ctx, hangTimeout)
			if err != nil {
				t.Fatal(err)
			}
			defer c.Close()
			now := batchtest.FenceNow()
			// Load the scripts and create the initial keys.
			batchtest.Send(t, c, batchtest.Fenced(batchtest.Acquire("own", "t", time.Hour), now), batchtest.Stamp("own", "t", now), batchtest.Fenced(batchtest.Extend("own", "t", time.Minute), 0))
			batchtest.Send(t, c, batchtest.Fenced(batchtest.Acquire("held", "other", time.Hour), now))
			before := dumpServerKeys(t, s)

			test.begin(t, s)
			longer := batchtest.Fenced(batchtest.Extend("own", "t", 100*time.Hour), 0)
			longer.CounterTTL = 100 * time.Hour
			batch := batchtest.Of(
				batchtest.Fenced(batchtest.Acquire("free", "t", time.Hour), now+7), batchtest.Fenced(batchtest.Acquire("own", "t", time.Hour), now+7),
				batchtest.Fenced(batchtest.Acquire("held", "t", time.Hour), now+7), batchtest.Fenced(batchtest.Acquire("free too", "t", time.Hour), now+7),
				batchtest.Stamp("own", "t", now+8), longer)
			c.Send(ctx, batch) // Send closes the connection after some of these errors
			test.end(t, s)
			for _, op := range batch {
				r := op.Reply
				fails := op.Kind != node.OpExtend || test.extends
				if got := fmt.Sprint(r.Err); fails && (r.Vote != quorum.Unknown || !strings.Contains(got, test.want)) || !fails && r.Vote != quorum.Granted {
					t.Errorf("%v of %q: %+v, want %s", op.Kind, op.Key, r, test.want)
				}
				if sure := op.Kind == node.OpAcquire && test.want != "NOPERM"; r.Nothing != sure {
					t.Errorf("%v of %q: got Reply.Nothing %v, want %v", op.Kind, op.Key, r.Nothing, sure)
				}
			}
			after := dumpServerKeys(t, s)
			for key, was := range before {
				extended := !test.extends && strings.HasPrefix(key, "own")
				if is := after[key]; is == nil || is.value != was.value || is.left > was.left != extended {
					t.Errorf("%q was %+v and is %+v", key, was, is)
				}
			}
			if len(after) != len(before) {
				t.Errorf("got %d keys, want %d", len(after), len(before))
			}
		})
	}
}

// followSilentMaster makes s the replica of a master that never replies.
func followSilentMaster(t *testing.T, s *realServer) {
	t.Helper()
	master, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { master.Close() })
	s.do(t, "replicaof", "127.0.0.1", master.Addr().(*net.TCPAddr).Port)
}

// storedKey holds a key's value and remaining TTL.
type storedKey struct {
	value string
	left  time.Duration
}

// dumpServerKeys returns the value and TTL of every key on s.
func dumpServerKeys(t *testing.T, s *realServer) map[string]*storedKey {
	t.Helper()
	all := map[string]*storedKey{}
	for _, key := range s.keys(t) {
		value, _ := s.do(t, "get", key).(string)
		left, _ := s.do(t, "pttl", key).(int64)
		all[key] = &storedKey{value, time.Duration(left) * time.Millisecond}
	}
	return all
}

// A script that fails partway may have written some keys, so Reply.Nothing must
// be false.
func TestPartialScriptFailureHasUnknownOutcome(t *testing.T) {
	t.Parallel()
	s := startServer(t, redisproc.Options{})
	// Deny EXISTS. The script calls it only if a fence counter is missing or is
	// not a string, so it fails at the second key.
	s.useACLUser(t, slices.Concat(batchtest.ACLRequired, batchtest.ACLOptional, []string{"+time"})...)
	now := batchtest.FenceNow()
	s.do(t, "set", stored.Counter("first"), now.String())
	c := batchtest.Connect(t, s.node(), hangTimeout)
	batch := batchtest.Send(t, c, batchtest.Fenced(batchtest.Acquire("first", "t", time.Hour), now), batchtest.Fenced(batchtest.Acquire("second", "t", time.Hour), now))
	if s.do(t, "get", "first") != "t" {
		t.Error("test is ineffective: the script did not set the first key")
	}
	for _, op := range batch {
		if r := op.Reply; r.Vote != quorum.Unknown || r.Nothing || !isACLError(r.Err) {
			t.Errorf("%q: %+v", op.Key, r)
		}
	}
}
