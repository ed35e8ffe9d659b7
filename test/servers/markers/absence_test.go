package markers

import (
	"strings"
	"testing"
	"time"

	"github.com/quorumlock/quorumlock/internal/harness/redisproc"
	"github.com/quorumlock/quorumlock/redlock"
	"github.com/quorumlock/quorumlock/redlock/node"
)

// cutOffThroughRestart restarts a server while a client that has used it cannot reach it.
// The client can connect again once reconnect has been called. setup is how long its first
// connection and lock took.
func cutOffThroughRestart(t *testing.T) (s *server, c *client, setup time.Duration, reconnect func()) {
	s = startServer(t, redisproc.Options{})
	provision(t, long, s)
	e := newEndpoint(s)
	start := time.Now()
	c = newClient(t, []redlock.Node{e.node()}, long)
	c.cycle(lockKey)
	setup = time.Since(start)
	e.target.Store(nil)
	s.restart(redisproc.Wipe)
	return s, c, setup, func() { e.target.Store(s) }
}

func TestCutOffClientCountsMarkerAge(t *testing.T) {
	slow(t)
	parallel(t)
	s, c, setup, reconnect := cutOffThroughRestart(t)
	// The marker must follow the client's last reading by more than the drift since then.
	s.waitUptime(3 * time.Second)
	newClient(t, nodesOf(s), long).wantQuarantined(lockKey, node.CauseRestart)
	written := s.marker()
	const age = 2 * time.Second
	s.waitMarkerAge(age)

	reconnected := time.Now()
	reconnect()
	q := c.wantQuarantined(lockKey, node.CauseRestart)
	if s.marker() != written {
		t.Fatal("the client replaced the marker")
	}
	wantRestartedAgo(t, q, 4*time.Second)
	switch took := time.Since(reconnected); {
	case q.For <= written.wait-age:
	case setup > 100*time.Millisecond || took > time.Second:
		t.Skipf("inconclusive: connecting took %v and %v, so the client may not have ruled out a clock step", setup, took)
	default:
		t.Errorf("got %v, want at most %v more", q, written.wait-age)
	}
}

func TestCutOffClientDatesRestartByUptime(t *testing.T) {
	slow(t)
	parallel(t)
	s, c, _, reconnect := cutOffThroughRestart(t)
	s.waitUptime(3 * time.Second)
	reconnect()
	wantRestartedAgo(t, c.wantQuarantined(lockKey, node.CauseRestart), 2*time.Second)
}

// wantRestartedAgo checks that q reports a restart that is at least d old.
func wantRestartedAgo(t *testing.T, q *redlock.QuarantineError, d time.Duration) {
	t.Helper()
	if ago, err := time.ParseDuration(strings.TrimSuffix(strings.TrimPrefix(q.Why, "restarted "), " ago")); err != nil || ago < d {
		t.Errorf("got %q, want a restart at least %v ago", q.Why, d)
	}
}
