package markers

import (
	"context"
	"errors"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/quorumlock/quorumlock/internal/harness/poll"
	"github.com/quorumlock/quorumlock/redlock"
	"github.com/quorumlock/quorumlock/redlock/node"
)

const (
	shortestTTL     = 950 * time.Millisecond // has the shortest quarantine, two seconds
	shortTTL        = 1900 * time.Millisecond
	shortQuarantine = 3 * time.Second // with a MaxTTL of shortTTL
)

// withTTL returns a configuration whose TTL and MaxTTL are ttl.
func withTTL(ttl time.Duration) redlock.Config {
	return redlock.Config{TTL: ttl, MaxTTL: ttl, NodeTimeout: min(ttl/4, patience)}
}

var (
	// short is for tests that wait for a lease or a quarantine to end.
	short = withTTL(shortTTL)
	// long is for the other tests. Nothing expires.
	long = withTTL(time.Hour)
)

func withBestEffort(cfg redlock.Config) redlock.Config {
	cfg.BestEffort = true
	return cfg
}

func initServers(t *testing.T, cfg redlock.Config, servers ...*server) {
	t.Helper()
	check(t, redlock.Init(t.Context(), nodesOf(servers...), cfg))
}

// initAndWait runs Init, which is safe beside running clients, and waits until the servers can vote.
func initAndWait(t *testing.T, cfg redlock.Config, servers ...*server) {
	t.Helper()
	initServers(t, cfg, servers...)
	for _, s := range servers {
		s.waitMarkerAge(s.marker().wait)
	}
}

// provision lets unused servers vote at once.
func provision(t *testing.T, cfg redlock.Config, servers ...*server) {
	t.Helper()
	cfg.Fenced = false // saves InitUnused's delay
	initUnused(t, cfg, servers...)
}

// A client is a Locker that records its node and quarantine events.
type client struct {
	*redlock.Locker
	t *testing.T

	mu          sync.Mutex // guards the fields below
	nodeEvents  []redlock.NodeEvent
	quarantines []redlock.QuarantineEvent
}

func newClient(t *testing.T, nodes []redlock.Node, cfg redlock.Config) *client {
	t.Helper()
	return openClient(t, cfg, func(cfg redlock.Config) (*redlock.Locker, error) { return redlock.New(nodes, cfg) })
}

func openClient(t *testing.T, cfg redlock.Config, open func(redlock.Config) (*redlock.Locker, error)) *client {
	t.Helper()
	c := &client{t: t}
	cfg.Trace = &redlock.Trace{
		Node: func(e redlock.NodeEvent) {
			c.mu.Lock()
			defer c.mu.Unlock()
			c.nodeEvents = append(c.nodeEvents, e)
		},
		Quarantined: func(e redlock.QuarantineEvent) {
			c.mu.Lock()
			defer c.mu.Unlock()
			c.quarantines = append(c.quarantines, e)
		},
	}
	var err error
	c.Locker, err = open(cfg)
	check(t, err)
	t.Cleanup(c.abort)
	return c
}

// abort closes the Locker without waiting for unreachable nodes.
func (c *client) abort() {
	ctx, cancel := context.WithCancel(context.Background())
	cancel()
	c.Close(ctx)
}

// events returns the events so far.
func (c *client) events() ([]redlock.NodeEvent, []redlock.QuarantineEvent) {
	c.mu.Lock()
	defer c.mu.Unlock()
	return slices.Clone(c.nodeEvents), slices.Clone(c.quarantines)
}

// connections returns how often the client has connected to the named node.
func (c *client) connections(name string) (n int) {
	events, _ := c.events()
	for _, e := range events {
		if e.Node == name && e.Up {
			n++
		}
	}
	return n
}

func (c *client) waitConnected(servers ...*server) {
	c.t.Helper()
	for _, s := range servers {
		poll.UntilWithBackoff(c.t, "a connection", func() bool { return c.connections(s.Addr()) > 0 })
	}
}

// waitQuarantine returns the latest event that reports a quarantine of s with the
// given cause.
func (c *client) waitQuarantine(s *server, cause node.QuarantineCause) (found redlock.QuarantineEvent) {
	c.t.Helper()
	poll.UntilWithBackoff(c.t, "a quarantine event", func() bool {
		_, events := c.events()
		for _, e := range events {
			if e.Node == s.Addr() && e.Cause == cause {
				found = e
			}
		}
		return found.Node != ""
	})
	return found
}

// noticeRestart makes the client use its connections, and waits until it has
// quarantined s for a restart.
func (c *client) noticeRestart(s *server) {
	c.t.Helper()
	c.Inspect(c.t.Context(), "any")
	c.waitQuarantine(s, node.CauseRestart)
}

// wantRefused checks that the client excludes s, with a message that contains text.
func (c *client) wantRefused(s *server, text string) {
	c.t.Helper()
	poll.UntilWithBackoff(c.t, "a node event", func() bool {
		events, _ := c.events()
		for _, e := range events {
			switch {
			case e.Node != s.Addr():
			case e.Up:
				c.t.Fatalf("the node was admitted, want a refusal with %q", text)
			case isRefusal(e.Err):
				wantError(c.t, e.Err, text)
				return true
			}
		}
		return false
	})
}

// wantUndisturbed closes the client and checks that it never quarantined or
// refused a node.
func (c *client) wantUndisturbed() {
	c.t.Helper()
	ctx, cancel := context.WithTimeout(c.t.Context(), patience)
	defer cancel()
	c.Close(ctx) // waits for the hooks
	events, quarantines := c.events()
	for _, e := range quarantines {
		c.t.Errorf("unexpected quarantine: %+v", e)
	}
	for _, e := range events {
		if isRefusal(e.Err) {
			c.t.Errorf("unexpected refusal: %v", e.Err)
		}
	}
}

// acquire waits for the lock.
func (c *client) acquire(key string) *redlock.Lease {
	c.t.Helper()
	ctx, cancel := context.WithTimeout(c.t.Context(), patience)
	defer cancel()
	lease, err := c.Acquire(ctx, key)
	check(c.t, err)
	return lease
}

// cycle waits for the lock and releases it.
func (c *client) cycle(key string) {
	c.t.Helper()
	c.acquire(key).Release(c.t.Context()) // on a slow machine, the lease may have expired
}

// wantHeld checks that another client holds the lock.
func (c *client) wantHeld(key string) {
	c.t.Helper()
	if _, err := c.TryAcquire(c.t.Context(), key); !errors.Is(err, redlock.ErrHeld) {
		c.t.Errorf("TryAcquire(%q): got %v, want ErrHeld", key, err)
	}
}

// wantQuarantined checks that a quarantine with the given cause keeps the client
// from getting the lock.
func (c *client) wantQuarantined(key string, cause node.QuarantineCause) (found *redlock.QuarantineError) {
	c.t.Helper()
	poll.UntilWithBackoff(c.t, "a vote from a quarantined node", func() bool {
		_, err := c.TryAcquire(c.t.Context(), key)
		if err == nil {
			c.t.Fatalf("TryAcquire(%q) succeeded, want a quarantine with cause %s", key, cause)
		}
		return slices.ContainsFunc(votesOf(err), func(v redlock.Vote) bool { return errors.As(v.Err, &found) })
	})
	if found.Cause != cause {
		c.t.Errorf("got cause %s (%v), want %s", found.Cause, found, cause)
	}
	return found
}

// waitVoters waits until n nodes count toward the quorum.
func (c *client) waitVoters(n int) {
	c.t.Helper()
	poll.UntilWithBackoff(c.t, "the nodes to vote", func() bool {
		report, err := c.Audit(c.t.Context())
		check(c.t, err)
		if report.Voters == n {
			return true
		}
		time.Sleep(200 * time.Millisecond) // audits are expensive
		return false
	})
}

func votesOf(err error) []redlock.Vote {
	if attempt, ok := errors.AsType[*redlock.AttemptError](err); ok {
		return attempt.Votes
	}
	return nil
}

func isRefusal(err error) bool { return err != nil && strings.Contains(err.Error(), "not a voter") }

// wantError checks that err's message contains each text.
func wantError(t *testing.T, err error, texts ...string) {
	t.Helper()
	for _, text := range texts {
		if err == nil || !strings.Contains(err.Error(), text) {
			t.Errorf("got error %v, want one with %q", err, text)
		}
	}
}
