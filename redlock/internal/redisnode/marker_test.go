package redisnode

import (
	"io"
	"net"
	"strings"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/quorumlock/quorumlock/internal/harness/redisproc"
	"github.com/quorumlock/quorumlock/redlock/internal/batchtest"
	"github.com/quorumlock/quorumlock/redlock/node"
)

func TestSwapMarker(t *testing.T) {
	redisproc.Require(t)
	ctx := t.Context()
	server, err := redisproc.Start(ctx, redisproc.Options{})
	if err != nil {
		t.Fatal(err)
	}
	defer server.Close()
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

// A scriptedSocket discards writes and reads from fixed replies.
type scriptedSocket struct {
	net.Conn
	replies io.Reader
}

func (s scriptedSocket) Read(b []byte) (int, error)  { return s.replies.Read(b) }
func (s scriptedSocket) Write(b []byte) (int, error) { return len(b), nil }

// scriptedConn returns a connection that receives replies and then ends.
func scriptedConn(t *testing.T, replies string) *redisConn {
	here, there := net.Pipe()
	t.Cleanup(func() { there.Close() })
	c := newRedisConn(scriptedSocket{here, strings.NewReader(replies)}, time.Minute)
	c.mode = lockmode.Strict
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
