package redisnode

import (
	"errors"
	"fmt"
	"io"
	"net"
	"strings"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/quorumlock/quorumlock/internal/harness/bubble"
	"github.com/quorumlock/quorumlock/internal/harness/redisproc"
	"github.com/quorumlock/quorumlock/internal/harness/respfake"
	"github.com/quorumlock/quorumlock/redlock/internal/batchtest"
	"github.com/quorumlock/quorumlock/redlock/internal/rediserr"
	"github.com/quorumlock/quorumlock/redlock/node"
)

func TestSwapMarker(t *testing.T) {
	ctx := t.Context()
	server := redisproc.StartForTest(t, redisproc.Options{})
	opts := &redis.Options{Addr: server.Addr(), DialTimeout: time.Minute}
	conn := batchtest.Connect(t, New(opts), time.Minute).(*redisConn)

	const hour, largest = 3_600_000, 1<<46 - 1
	existing := []any{"set", "m", "old", "px", hour}
	for _, tc := range []struct {
		name       string
		setup      []any
		old        string
		next, want node.Marker
	}{
		{"read missing", nil, "", node.Marker{}, node.Marker{TTL: -2}},
		{"read", existing, "old", node.Marker{}, node.Marker{Value: "old", TTL: hour}},
		{"read without TTL", []any{"set", "m", "old"}, "", node.Marker{}, node.Marker{Value: "old", TTL: -1}},
		{"create", nil, "", node.Marker{Value: "new", TTL: largest}, node.Marker{Value: "new", TTL: largest}},
		{"replace", existing, "old", node.Marker{Value: "new", TTL: 2 * hour}, node.Marker{Value: "new", TTL: 2 * hour}},
		{"keep TTL", existing, "old", node.Marker{Value: "new"}, node.Marker{Value: "new", TTL: hour}},
		{"other value", existing, "other", node.Marker{Value: "new", TTL: largest}, node.Marker{Value: "old", TTL: hour}},
		{"created meanwhile", existing, "", node.Marker{Value: "new", TTL: largest}, node.Marker{Value: "old", TTL: hour}},
		{"deleted meanwhile", nil, "old", node.Marker{Value: "new"}, node.Marker{TTL: -2}},
		{"other type", []any{"rpush", "m", "a"}, "", node.Marker{Value: "new", TTL: hour}, node.Marker{Value: "?", TTL: -1}},
		{"empty string", []any{"set", "m", ""}, "", node.Marker{Value: "new", TTL: hour}, node.Marker{Value: "?", TTL: -1}},
	} {
		t.Run(tc.name, func(t *testing.T) {
			start := time.Now()
			for _, command := range [][]any{{"del", "m"}, tc.setup} {
				if command == nil {
					continue
				}
				if err := conn.conn.Do(ctx, command...).Err(); err != nil {
					t.Fatal(err)
				}
			}
			for range 2 { // the script is safe to run twice
				got, err := conn.SwapMarker(ctx, "m", tc.old, tc.next)
				least := tc.want.TTL
				if least > 0 {
					least -= time.Since(start).Milliseconds() + 2
				}
				if err != nil || got.Value != tc.want.Value || got.TTL > tc.want.TTL || got.TTL < least {
					t.Errorf("got %v, %v; want %v", got, err, tc.want)
				}
			}
		})
	}
}

// A scriptedSocket records writes and reads from fixed replies.
type scriptedSocket struct {
	net.Conn
	replies io.Reader
	writes  []string
}

func (s *scriptedSocket) Read(b []byte) (int, error) { return s.replies.Read(b) }

func (s *scriptedSocket) Write(b []byte) (int, error) {
	s.writes = append(s.writes, string(b))
	return len(b), nil
}

func newScriptedSocket(t *testing.T, replies string) *scriptedSocket {
	here, there := net.Pipe()
	t.Cleanup(func() { there.Close() })
	return &scriptedSocket{Conn: here, replies: strings.NewReader(replies)}
}

// scriptedConn returns a connection that receives replies and then ends.
func scriptedConn(t *testing.T, replies string) *redisConn {
	c := newRedisConn(newScriptedSocket(t, replies), time.Minute)
	c.peer.EvictionUnknown = true // however slow the test is, the probe needs no reply to INFO
	return c
}

func acquireAndExtend() []*node.Op {
	return batchtest.Of(batchtest.Acquire("a", "t", time.Minute), batchtest.Extend("b", "t", time.Minute))
}

const (
	bothGranted  = "$-1\r\n:1\r\n"
	extendResent = "$-1\r\n-NOSCRIPT No matching script\r\n"
)

func TestSendAndProbeReadsTTL(t *testing.T) {
	sha := Scripts[node.OpExtend].Sum
	for _, tc := range []struct {
		name, replies string
		ttl           int64
		err           string
	}{
		{"present", bothGranted + ":70368744177663\r\n", 1<<46 - 1, ""},
		{"missing", bothGranted + ":-2\r\n", -2, ""},
		{"resent", extendResent + ":9\r\n:1\r\n:8\r\n", 8, ""},
		{"missing after the resend", extendResent + ":9\r\n:1\r\n:-2\r\n", -2, ""},
		{"missing before the resend", extendResent + ":-2\r\n:1\r\n:8\r\n", -2, ""},
		{"error", bothGranted + "-LOADING please wait\r\n", 0, "LOADING"},
		{"error before the resend", extendResent + "-LOADING please wait\r\n:1\r\n:8\r\n", 0, "LOADING"},
		{"not a number", bothGranted + "+OK\r\n", 0, "unexpected PTTL reply"},
		{"no replicas", "-NOREPLICAS Not enough good replicas to write.\r\n:1\r\n:9\r\n", 0, "NOREPLICAS"},
		{"no replicas in a script", "$-1\r\n-NOREPLICAS Not enough good replicas to write. script: " + sha + ", on @user_script:24.\r\n:9\r\n", 0, "NOREPLICAS"},
		{"no replicas in a Redis 6.2 script", "$-1\r\n-ERR Error running script (call to f_" + sha + "): @user_script:24: @user_script: 24: -NOREPLICAS Not enough good replicas to write.\r\n:9\r\n", 0, "NOREPLICAS"},
	} {
		t.Run(tc.name, func(t *testing.T) {
			c := scriptedConn(t, tc.replies)
			ttl, err := c.SendAndProbe(t.Context(), acquireAndExtend(), "m")
			switch {
			case tc.err == "" && (err != nil || ttl != tc.ttl):
				t.Errorf("got %d, %v; want %d", ttl, err, tc.ttl)
			case tc.err != "" && (err == nil || !strings.Contains(err.Error(), tc.err) || c.closeReason() == nil):
				t.Errorf("got %d, %v; want %s and a closed connection", ttl, err, tc.err)
			}
		})
	}
}

// A truncated number would pass for a much older marker.
func TestSendAndProbeFailsIfRepliesEndEarly(t *testing.T) {
	for _, replies := range []string{bothGranted + ":4398046511104\r\n", extendResent + ":4398046511104\r\n:1\r\n:4398046511103\r\n"} {
		for n := range len(replies) {
			if ttl, err := scriptedConn(t, replies[:n]).SendAndProbe(t.Context(), acquireAndExtend(), "m"); err == nil {
				t.Errorf("after %q: got %d and no error", replies[:n], ttl)
			}
		}
	}
}

func TestProbeReadsPolicyInPipelineOfBatch(t *testing.T) {
	info := func(limit int, policy string) string {
		text := fmt.Sprintf("# Memory\r\nmaxmemory:%d\r\nmaxmemory_policy:%s\r\n", limit, policy)
		return fmt.Sprintf("$%d\r\n%s\r\n", len(text), text)
	}
	keeps, evicts := info(1000, "noeviction"), info(1000, "volatile-lru")
	const ttl, denied = ":9\r\n", "NOPERM this user has no permissions to run the 'info' command"
	for name, tc := range map[string]struct {
		replies    string
		roundTrips int
		err        error
	}{
		"noeviction":               {bothGranted + keeps + ttl, 1, nil},
		"no limit":                 {bothGranted + info(0, "allkeys-lru") + ttl, 1, nil},
		"denied":                   {bothGranted + "-" + denied + "\r\n" + ttl, 1, rediserr.Error(denied)},
		"denied, but allowed":      {bothGranted + "-" + denied + "\r\n" + ttl, 1, nil},
		"denied until a login":     {bothGranted + "-" + denied + "\r\n" + ttl + "+OK\r\n" + bothGranted + keeps + ttl, 2, nil},
		"unsupported":              {bothGranted + "-ERR section (memory) is not supported\r\n" + ttl, 1, nil},
		"evicts":                   {bothGranted + evicts + ttl, 1, errEvicts},
		"evicts, RESP3":            {bothGranted + "=50\r\ntxt:maxmemory:1000\r\nmaxmemory_policy:allkeys-lru\r\n\r\n" + ttl, 1, errEvicts},
		"resent":                   {extendResent + keeps + ttl + ":1\r\n" + keeps + ttl, 2, nil},
		"evicts before the resend": {extendResent + evicts + ttl, 1, errEvicts},
		"evicts after the resend":  {extendResent + keeps + ttl + ":1\r\n" + evicts + ttl, 2, errEvicts},
	} {
		t.Run(name, func(t *testing.T) {
			socket := newScriptedSocket(t, tc.replies)
			c := newRedisConn(socket, time.Minute)
			c.opened, c.anonymous = c.opened.Add(-policyInterval), strings.HasSuffix(name, "allowed")
			if strings.HasSuffix(name, "login") {
				provider := providerOf(&redis.Options{CredentialsProvider: func() (string, string) { return "new", "secret" }})
				c.login = loginRenewal{provider: provider, wait: time.Minute, timeout: time.Minute, pending: make(chan struct{}, 1)}
			}
			got, err := c.SendAndProbe(t.Context(), acquireAndExtend(), "m")
			if reply, ok := errors.AsType[rediserr.Error](err); ok {
				err = reply // a noResendError hides it from errors.Is
			}
			if !errors.Is(err, tc.err) || err == nil && got != 9 {
				t.Errorf("got %d, %v; want 9 or the error %v", got, err, tc.err)
			}
			if closed := c.closeReason() != nil; closed != (tc.err != nil) {
				t.Errorf("the connection is closed: %t", closed)
			}
			if len(socket.writes) != tc.roundTrips {
				t.Errorf("got the writes %q, want %d", socket.writes, tc.roundTrips)
			}
			probe := appendCommand(appendCommand(nil, "info", "memory"), "pttl", "m")
			for _, pipeline := range socket.writes {
				if !strings.HasSuffix(pipeline, string(probe)) {
					t.Errorf("the pipeline %q does not end with INFO and PTTL", pipeline)
				}
			}
		})
	}
}

func TestProbeReadsPolicyOncePerInterval(t *testing.T) {
	for name, test := range map[string]struct {
		batch func() []*node.Op
		deny  []string
		want  int
	}{
		"batches":       {acquireAndExtend, nil, 5},
		"health checks": {func() []*node.Op { return nil }, nil, 55 + 5}, // each is an INFO too
		"INFO denied":   {acquireAndExtend, []string{"info"}, 0},         // each attempt would be logged
	} {
		t.Run(name, func(t *testing.T) {
			bubble.Test(t, func(t *testing.T) {
				s := newRespServer(t, respfake.Options{Users: map[string]respfake.User{"default": {Deny: test.deny}}})
				c := batchtest.Connect(t, New(batchtest.FakeOptions(s, 0)), batchtest.Limit).(*redisConn)
				handshake := len(s.Log())
				for range 55 {
					if _, err := c.SendAndProbe(t.Context(), test.batch(), "m"); err != nil {
						t.Fatal(err)
					}
					time.Sleep(policyInterval / 10)
				}
				reads := 0
				for _, e := range s.Log()[handshake:] {
					if e.Name == "info" {
						reads++
					}
				}
				if reads != test.want {
					t.Errorf("sent INFO %d times in 5.5 intervals, want %d", reads, test.want)
				}
			})
		})
	}
}

func TestProbeNoticesEvictionOnRealServer(t *testing.T) {
	s := startServer(t, redisproc.Options{Args: []string{"--maxmemory", "100mb"}})
	for _, protocol := range []int{2, 3} {
		s.do(t, "config", "set", "maxmemory-policy", "noeviction")
		s.options.Protocol = protocol
		c := batchtest.Connect(t, s.node(), hangTimeout).(*redisConn)
		probe := func() error {
			c.policyRead.Store(-1) // as if an interval had passed
			_, err := c.SendAndProbe(t.Context(), acquireAndExtend(), "m")
			return err
		}
		if err := probe(); err != nil {
			t.Fatal(err)
		}
		s.do(t, "config", "set", "maxmemory-policy", "volatile-ttl")
		if err := probe(); !errors.Is(err, errEvicts) {
			t.Errorf("RESP%d: got %v, want errEvicts", protocol, err)
		}
	}
}
