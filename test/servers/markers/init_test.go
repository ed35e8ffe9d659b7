package markers

import (
	"context"
	"errors"
	"sync"
	"testing"
	"time"

	"github.com/quorumlock/quorumlock/internal/harness/poll"
	"github.com/quorumlock/quorumlock/internal/harness/redisproc"
	"github.com/quorumlock/quorumlock/redlock"
	"github.com/quorumlock/quorumlock/redlock/node"
)

func wantEmpty(t *testing.T, servers ...*server) {
	t.Helper()
	for i, s := range servers {
		if keys := s.Do("keys", "*"); keys != "[]" {
			t.Errorf("server %d has the keys %s, want none", i, keys)
		}
	}
}

// isMarkerWrite reports whether r runs the marker script with a new value.
func isMarkerWrite(r redisproc.Request) bool {
	return r.Name() == "eval" && r.Mentions(markerKey) && r.Words[len(r.Words)-2] != ""
}

// Servers that have just lost a lock in a restart look like new ones.
func TestInitNeverSkipsQuarantine(t *testing.T) {
	parallel(t)
	servers := startServers(t, 3)
	provision(t, long, servers...)
	holder := newClient(t, nodesOf(servers...), long)
	holder.acquire(lockKey)
	for _, s := range servers {
		check(t, s.Stop())
	}
	holder.abort() // so that only Init writes markers
	for _, s := range servers {
		check(t, s.Kill())
		s.restart(redisproc.Wipe)
	}
	wantEmpty(t, servers...)
	initServers(t, long, servers...)
	for i, s := range servers {
		if wait := s.marker().wait; wait <= long.MaxTTL {
			t.Errorf("server %d: the marker waits for %v, want more than MaxTTL", i, wait)
		}
	}
	newClient(t, nodesOf(servers...), long).wantQuarantined(lockKey, node.CauseRestart)
}

func TestInitNeedsEveryNode(t *testing.T) {
	parallel(t)
	for _, fault := range []string{"unreachable", "no reply", "error reply"} {
		t.Run(fault, func(t *testing.T) {
			t.Parallel()
			servers := startServers(t, 3)
			p := newProxy(t, servers[2])
			switch fault {
			case "unreachable":
				p.Cut()
			case "no reply":
				p.Intercept(func(r redisproc.Request) redisproc.Verdict {
					if r.Mentions(markerKey) {
						return redisproc.DropReply
					}
					return redisproc.Forward
				})
			case "error reply":
				servers[2].Do("acl", "setuser", "default", "-eval")
			}
			err := redlock.Init(t.Context(), append(nodesOf(servers[:2]...), nodeWaiting(5*time.Second, p.Addr())), long)
			wantError(t, err, "redlock: init: "+p.Addr())
			wantEmpty(t, servers...)
		})
	}
}

func TestInitWritesNothingIfNodeIsRefused(t *testing.T) {
	parallel(t)
	for _, tc := range []struct {
		name, message string
		spoil         func(t *testing.T, s, other *server) (addr string)
	}{
		{"replica", "it is a replica", func(t *testing.T, s, _ *server) string {
			s.Follow(startServer(t, redisproc.Options{}).TestServer)
			return s.Addr()
		}},
		{"eviction", evictionRefusal, func(_ *testing.T, s, _ *server) string {
			s.enableEviction()
			return s.Addr()
		}},
		{"same server", "it is the same server as", func(t *testing.T, _, other *server) string { return newProxy(t, other).Addr() }},
		{"no INFO", "permit INFO", func(_ *testing.T, s, _ *server) string {
			s.Do("acl", "setuser", "default", "-info")
			return s.Addr()
		}},
		{"node count", "set of 1 nodes, and this client lists 3", func(t *testing.T, s, _ *server) string {
			initServers(t, long, s)
			return s.Addr()
		}},
	} {
		t.Run(tc.name, func(t *testing.T) {
			t.Parallel()
			servers := startServers(t, 3)
			addr := tc.spoil(t, servers[2], servers[0])
			wantError(t, redlock.Init(t.Context(), append(nodesOf(servers[:2]...), nodeAt(addr)), long), "not a voter", tc.message)
			wantEmpty(t, servers[:2]...)
		})
	}
}

func TestInitKeepsExistingMarkers(t *testing.T) {
	parallel(t)
	servers := startServers(t, 3)
	initServers(t, long, servers...)
	valid, stale := servers[0].marker(), servers[1].marker()
	servers[1].restart(redisproc.Keep)
	servers[2].Do("flushall")
	initServers(t, withTTL(2*time.Hour), servers...)
	if servers[0].marker() != valid || servers[1].marker() != stale {
		t.Errorf("got markers %v and %v, want %v and %v", servers[0].marker(), servers[1].marker(), valid, stale)
	}
	if wait := servers[2].marker().wait; wait <= 2*time.Hour {
		t.Errorf("the new marker waits for %v, want more than MaxTTL", wait)
	}
}

// A client writes a marker after Init has found none.
func TestInitKeepsMarkerWrittenMeanwhile(t *testing.T) {
	parallel(t)
	for name, others := range map[string]int{"same list": 0, "incompatible list": 2} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			servers := startServers(t, 1+others)
			p := newProxy(t, servers[0])
			written, proceed := context.WithCancel(t.Context())
			defer proceed()
			p.Intercept(func(r redisproc.Request) redisproc.Verdict {
				if isMarkerWrite(r) {
					<-written.Done()
				}
				return redisproc.Forward
			})
			result := make(chan error, 1)
			go func() { result <- redlock.Init(t.Context(), []redlock.Node{nodeAt(p.Addr())}, long) }()
			poll.UntilWithBackoff(t, "Init to write", func() bool {
				requests := p.Recorded()
				return len(requests) > 0 && isMarkerWrite(requests[len(requests)-1])
			})
			newClient(t, nodesOf(servers...), long).waitConnected(servers[0])
			want := servers[0].marker()
			proceed()
			if err := <-result; others == 0 {
				check(t, err)
			} else {
				wantError(t, err, "set of 3 nodes, and this client lists 1")
			}
			if got := servers[0].marker(); got != want {
				t.Errorf("got marker %v, want %v", got, want)
			}
		})
	}
}

func TestConcurrentInitsWriteOnce(t *testing.T) {
	parallel(t)
	const callers = 6
	servers := startServers(t, 3)
	var nodes []redlock.Node
	for _, s := range servers {
		nodes = append(nodes, nodeAt(newRacingProxy(t, s, callers).Addr()))
	}
	var inits sync.WaitGroup
	for range callers {
		inits.Go(func() {
			if err := redlock.Init(t.Context(), nodes, long); err != nil {
				t.Error(err)
			}
		})
	}
	inits.Wait()
	for i, s := range servers {
		if writes, wait := s.Calls("set"), s.marker().wait; writes != 1 || wait == 0 {
			t.Errorf("server %d: got %d writes and a wait of %v, want 1 and a quarantine", i, writes, wait)
		}
	}
}

func TestInitCanBeRepeatedAfterFailedWrite(t *testing.T) {
	parallel(t)
	redisproc.RequireStrict(t)
	servers := startServers(t, 3)
	servers[2].Do("config", "set", "min-replicas-to-write", 1)
	wantError(t, redlock.Init(t.Context(), nodesOf(servers...), long), servers[2].Addr(), "NOREPLICAS", "restore the node's replicas")
	first := servers[0].marker()
	servers[2].Do("config", "set", "min-replicas-to-write", 0)
	initServers(t, long, servers...)
	if got, wait := servers[0].marker(), servers[2].marker().wait; got != first || wait == 0 {
		t.Errorf("got marker %v and a wait of %v on the last node, want %v and a quarantine", got, wait, first)
	}
}

func TestInitStopsWhenCanceled(t *testing.T) {
	parallel(t)
	for name, blocks := range map[string]func(redisproc.Request) bool{
		"before":    nil,
		"handshake": func(r redisproc.Request) bool { return r.Name() == "info" },
		"read":      func(r redisproc.Request) bool { return r.Mentions(markerKey) },
		"write":     isMarkerWrite,
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			servers := startServers(t, 2)
			ctx, cancel := context.WithCancel(t.Context())
			defer cancel()
			p := newProxy(t, servers[1])
			p.Intercept(func(r redisproc.Request) redisproc.Verdict {
				if blocks == nil || !blocks(r) {
					return redisproc.Forward
				}
				cancel()
				<-t.Context().Done()
				return redisproc.DropRequest
			})
			if blocks == nil {
				cancel()
			}
			result := make(chan error, 1)
			go func() {
				result <- redlock.Init(ctx, []redlock.Node{nodeAt(servers[0].Addr()), nodeWaiting(time.Hour, p.Addr())}, long)
			}()
			poll.UntilWithBackoff(t, "Init to return", func() bool { return len(result) > 0 })
			if err := <-result; !errors.Is(err, context.Canceled) {
				t.Errorf("got %v, want context.Canceled", err)
			}
			if name != "write" {
				wantEmpty(t, servers...)
			}
			poll.UntilWithBackoff(t, "Init's connection to close", func() bool { return servers[0].Info("clients", "connected_clients") == "1" })
		})
	}
}

func TestInitRejectsInvalidArguments(t *testing.T) {
	parallel(t)
	s := startServer(t, redisproc.Options{})
	for name, tc := range map[string]struct {
		nodes []redlock.Node
		cfg   redlock.Config
	}{
		"no nodes":         {},
		"nil node":         {nodes: append(nodesOf(s), nil)},
		"duplicate node":   {nodes: nodesOf(s, s)},
		"TTL above MaxTTL": {nodesOf(s), redlock.Config{TTL: time.Hour}},
	} {
		if err := redlock.Init(t.Context(), tc.nodes, tc.cfg); !errors.Is(err, redlock.ErrInvalid) {
			t.Errorf("%s: got %v, want ErrInvalid", name, err)
		}
	}
	wantEmpty(t, s)
}
