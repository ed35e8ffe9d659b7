package admin

import (
	"strings"
	"testing"

	"github.com/redis/go-redis/v9"

	"github.com/quorumlock/quorumlock/internal/harness/redisproc"
	"github.com/quorumlock/quorumlock/internal/redisaddr"
)

func TestCrashedNodeGetsNoTLSHint(t *testing.T) {
	process := redisproc.StartForTest(t, redisproc.Options{})
	proxy := redisproc.ProxyForTest(t, process.Addr()) // accepts connections after the crash
	newCommand := func() func(do func(*redis.Client) error) error {
		s, err := parseLocks([]string{"-nodes", proxy.Addr()})
		if err != nil {
			t.Fatal(err)
		}
		return func(do func(*redis.Client) error) error {
			return s.nodes.onMasters(t.Context(), 0, "", func(c server) error { return do(c.Client) })
		}
	}
	check := func(when string, err error, want bool) {
		t.Helper()
		if !redisaddr.IsHangUp(err) || strings.Contains(err.Error(), "TLS") != want {
			t.Errorf("%s: got %v, want a closed connection with TLS hint = %v", when, err, want)
		}
	}
	ping := func(c *redis.Client) error { return c.Ping(t.Context()).Err() }

	command := newCommand()
	check("between two requests", command(func(c *redis.Client) error {
		if err := ping(c); err != nil {
			t.Fatal(err)
		}
		process.Kill()
		return ping(c)
	}), false)
	check("on the next connection", command(ping), false)
	check("on first contact", newCommand()(ping), true)
}
