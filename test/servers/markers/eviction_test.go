package markers

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/quorumlock/quorumlock/internal/harness/poll"
	"github.com/quorumlock/quorumlock/internal/harness/redisproc"
	"github.com/quorumlock/quorumlock/redlock"
	"github.com/quorumlock/quorumlock/redlock/node"
)

const (
	// policyInterval is how long a client may take to notice that a server evicts.
	policyInterval = time.Second

	evictionRefusal = "set maxmemory-policy to noeviction"
)

// connectAndEnableEviction returns a client that connected to a server before it began to evict, and
// before its user got the given ACL rules.
func connectAndEnableEviction(t *testing.T, rules ...any) (*server, *client) {
	s := startServer(t, redisproc.Options{})
	provision(t, long, s)
	c := newClient(t, nodesOf(s), long)
	c.cycle(lockKey)
	s.Do(append([]any{"acl", "setuser", "default"}, rules...)...)
	s.enableEviction()
	return s, c
}

func TestEvictingServerGrantsNoLock(t *testing.T) {
	parallel(t)
	s := startServer(t, redisproc.Options{})
	provision(t, long, s)
	s.enableEviction()
	_, err := redlock.Audit(t.Context(), nodesOf(s), long)
	check(t, err)
	s.marker() // an audit leaves it
	newClient(t, nodesOf(s), redlock.Config{}).wantRefused(s, evictionRefusal)
	poll.Until(t, "the marker to end", func() bool { return !s.Has(markerKey) })
	wantEmpty(t, s)
}

func TestLaterEvictionStopsGrantsWithinSecond(t *testing.T) {
	parallel(t)
	for name, tc := range map[string]struct {
		silence       time.Duration
		rule, refusal string
	}{
		"busy":        {0, "+info", evictionRefusal},
		"idle":        {policyInterval, "+info", evictionRefusal},
		"INFO denied": {0, "-info", "permit INFO"},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			s, c := connectAndEnableEviction(t, tc.rule)
			enabled, calls := time.Now(), 0
			time.Sleep(tc.silence)
			poll.Until(t, "a refusal", func() bool {
				calls++
				began := time.Since(enabled)
				_, err := c.TryAcquire(t.Context(), fmt.Sprint(calls))
				if err == nil && began > policyInterval {
					t.Fatalf("got a lock %v after eviction was enabled", began)
				}
				return strings.Contains(fmt.Sprint(err), tc.refusal)
			})
			s.Do("acl", "setuser", "default", "+info")
			poll.Until(t, "the marker to end", func() bool { return !s.Has(markerKey) })
			s.Do("config", "set", "maxmemory-policy", "noeviction")
			c.wantQuarantined(lockKey, node.CauseNewVoter) // the server may have evicted locks
		})
	}
}

func TestHealthCheckNoticesLaterEviction(t *testing.T) {
	slow(t)
	parallel(t)
	_, c := connectAndEnableEviction(t)
	poll.UntilWithBackoff(t, "a refusal", func() bool {
		events, _ := c.events()
		return slices.ContainsFunc(events, func(e redlock.NodeEvent) bool { return strings.Contains(fmt.Sprint(e.Err), evictionRefusal) })
	})
}

// The proxy withholds each command of a batch until the client has sent the batch's last one.
func TestReadingPolicyCostsNoRoundTrip(t *testing.T) {
	parallel(t)
	s := startServer(t, redisproc.Options{})
	provision(t, long, s)
	p, start := newProxy(t, s), time.Now()
	c := newClient(t, []redlock.Node{nodeAt(p.Addr())}, long)
	c.cycle(lockKey)
	isComplete := func() bool {
		requests := p.Recorded()
		return requests[len(requests)-1].Name() == "pttl" || t.Context().Err() != nil
	}
	p.Intercept(func(r redisproc.Request) redisproc.Verdict {
		if (r.Name() == "set" || isPolicyRead(r)) && !poll.BecomesTrue(isComplete) {
			t.Errorf("the client waits for the reply to %q", r.Words)
		}
		return redisproc.Forward
	})

	calls, reads := 0, 0
	poll.Until(t, "an acquire that reads the policy", func() (found bool) {
		calls++
		c.acquire(fmt.Sprint(calls))
		requests := p.Recorded()
		reads = 0
		for i, r := range requests {
			if isPolicyRead(r) {
				reads++
				found = found || requests[i-1].Name() == "set" || requests[i-1].Name() == "get" // GET follows SET before Redis 7
			}
		}
		return found
	})
	if took := time.Since(start); reads > int(took/policyInterval) {
		t.Errorf("the client read the policy %d times in %v", reads, took)
	}
}
