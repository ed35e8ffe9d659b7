package redlock_test

import (
	"context"
	"crypto/tls"
	"fmt"
	"runtime"
	"strings"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/quorumlock/quorumlock/internal/harness/respfake"
	"github.com/quorumlock/quorumlock/internal/harness/testcert"
	"github.com/quorumlock/quorumlock/redlock"
)

// Without the limits, each of these costs at most about 100 MB, so that a failure is harmless.
var oversizedReplies = []struct{ name, reply, cause string }{
	{"array", "%1\r\n+a\r\n*3000000\r\n", "elements"},
	{"map", "%1\r\n+a\r\n%1100000\r\n", "elements"},
	{"odd number", "%1\r\n+a\r\n~+0003000000\r\n", "elements"},
	{"push", ">3000000\r\n+a\r\n", "elements"},
	{"attribute", "|3000000\r\n", "elements"},
	{"string", "%1\r\n+a\r\n$2000000000\r\n", "bytes"},
	{"verbatim string", "%1\r\n+a\r\n=2000000000\r\n", "bytes"},
	{"blob error", "!2000000000\r\n", "bytes"},
	{"endless error", "-" + strings.Repeat("x", 100_000), "a line has more than"},
	{"deep nesting", "%1\r\n+a\r\n" + strings.Repeat("*1\r\n", 2000), "nesting depth"},
}

func TestOversizedHelloFailsConnection(t *testing.T) {
	cert, err := testcert.SelfSigned("127.0.0.1")
	if err != nil {
		t.Fatal(err)
	}
	for _, test := range oversizedReplies {
		t.Run(test.name, func(t *testing.T) {
			replies := map[string]string{"hello": test.reply}
			plain := &redis.Options{Addr: respfake.ServeReplies(t, nil, replies), DialTimeout: replyPatience, ReadTimeout: replyPatience}
			secure := &redis.Options{
				Addr:        respfake.ServeReplies(t, &tls.Config{Certificates: []tls.Certificate{cert.TLS()}}, replies),
				TLSConfig:   &tls.Config{RootCAs: cert.Pool()},
				DialTimeout: replyPatience,
				ReadTimeout: replyPatience,
			}
			for _, opts := range []*redis.Options{plain, secure} {
				checkRejected(t, test.cause, func() error { return connectOnce(t, redlock.Redis(opts)) })
			}
		})
	}
}

func TestOversizedLookupReplyFailsConnection(t *testing.T) {
	const huge = "*3000000\r\n"
	member := respfake.ServeReplies(t, nil, map[string]string{"cluster slots": huge})
	for name, url := range map[string]string{
		"sentinel's HELLO": "redis+sentinel://" + respfake.ServeReplies(t, nil, map[string]string{"hello": huge}) + "?master_name=m&",
		"sentinel's reply": "redis+sentinel://" + respfake.ServeReplies(t, nil, map[string]string{"sentinel": huge}) + "?master_name=m&",
		"seed's slots":     "redis+cluster://" + member + "?",
		"master's slots":   "redis+cluster://" + respfake.ServeReplies(t, nil, map[string]string{"pttl": "-MOVED 1 " + member + "\r\n"}) + "?",
	} {
		t.Run(name, func(t *testing.T) {
			nodes, err := redlock.ParseNodes(fmt.Sprint(url, "dial_timeout=", replyPatience))
			if err != nil {
				t.Fatal(err)
			}
			checkRejected(t, "elements", func() error { return connectOnce(t, nodes[0]) })
		})
	}
}

func TestFragmentedSlotMapIsAccepted(t *testing.T) {
	var slots strings.Builder
	slots.WriteString("*16384\r\n")
	member := "*4\r\n$9\r\n127.0.0.1\r\n:1\r\n$40\r\n" + strings.Repeat("a", 40) + "\r\n*0\r\n"
	for slot := range 16384 {
		fmt.Fprintf(&slots, "*4\r\n:%d\r\n:%d\r\n%s%s", slot, slot, member, member)
	}
	addr := respfake.ServeReplies(t, nil, map[string]string{"cluster slots": slots.String()})
	var ranges []redis.ClusterSlot
	err := connectOnce(t, redlock.Redis(&redis.Options{
		Addr: addr, DialTimeout: replyPatience,
		OnConnect: func(ctx context.Context, c *redis.Conn) (err error) {
			//lint:ignore SA1019 Lookups use this command.
			ranges, err = c.ClusterSlots(ctx).Result()
			return err
		},
	}))
	if err != nil || len(ranges) != 16384 {
		t.Errorf("got %d ranges, %v", len(ranges), err)
	}
}

// The limits must apply to each command, or a connection would fail once it had lived long enough.
func TestReplyLimitsDoNotAccumulate(t *testing.T) {
	// go-redis stops at the error, so it neither allocates nor waits for the declared elements.
	addr := respfake.ServeReplies(t, nil, map[string]string{"cluster slots": "*1\r\n*1500000\r\n-ERR enough\r\n"})
	askTwice := func(ctx context.Context, c *redis.Conn) error {
		for range 2 {
			//lint:ignore SA1019 Lookups use this command.
			if err := c.ClusterSlots(ctx).Err(); !redis.HasErrorPrefix(err, "enough") {
				t.Errorf("got %v, want the server's error", err)
			}
		}
		return nil
	}
	opts := &redis.Options{Addr: addr, DialTimeout: replyPatience, OnConnect: askTwice}
	if err := connectOnce(t, redlock.Redis(opts)); err != nil {
		t.Error(err)
	}
}

// replyPatience is a timeout that only a hung test reaches.
const replyPatience = 20 * time.Second

// connectOnce connects to n, closes the connection, and returns the error.
func connectOnce(t *testing.T, n redlock.Node) error {
	c, err := n.Connect(t.Context(), replyPatience)
	if err == nil {
		c.Close()
	}
	return err
}

// checkRejected checks that call allocates little, and returns a short error that contains cause.
func checkRejected(t *testing.T, cause string, call func() error) {
	t.Helper()
	var before, after runtime.MemStats
	runtime.ReadMemStats(&before)
	err := call()
	runtime.ReadMemStats(&after)
	if err == nil || !strings.Contains(err.Error(), cause) || len(err.Error()) > 300 {
		t.Errorf("got %.300v, want a short error with %q", err, cause)
	}
	if size := after.TotalAlloc - before.TotalAlloc; size > 16<<20 {
		t.Errorf("allocated %d MiB", size>>20)
	}
}
