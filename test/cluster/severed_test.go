package cluster

import (
	"context"
	"regexp"
	"slices"
	"strconv"
	"testing"
	"time"

	"github.com/quorumlock/quorumlock/internal/harness/nodes"
	"github.com/quorumlock/quorumlock/internal/harness/poll"
	"github.com/quorumlock/quorumlock/internal/harness/redisproc"
	"github.com/quorumlock/quorumlock/redlock"
)

// roundTrips holds the added round-trip time for each node. The values differ, as on
// a real network.
var roundTrips = []time.Duration{200 * time.Microsecond, time.Millisecond, 5 * time.Millisecond, 500 * time.Microsecond, 2 * time.Millisecond}

// A proxiedNode is a node and the proxy through which clients reach it.
type proxiedNode struct {
	*nodes.Node
	link *redisproc.Proxy
}

// idOf matches a client ID in the output of CLIENT LIST.
var idOf = regexp.MustCompile(`(?m)^id=(\d+) `)

// connections returns the IDs of the node's clients, excluding the admin
// connection.
func (s proxiedNode) connections(t *testing.T, ctx context.Context) (ids []int64) {
	t.Helper()
	own, err := s.Admin.ClientID(ctx).Result()
	if err != nil {
		t.Fatal(err)
	}
	list, err := s.Admin.ClientList(ctx).Result()
	if err != nil {
		t.Fatal(err)
	}
	for _, found := range idOf.FindAllStringSubmatch(list, -1) {
		if id, err := strconv.ParseInt(found[1], 10, 64); err == nil && id != own {
			ids = append(ids, id)
		}
	}
	return ids
}

// TryAcquire, Release and Do must succeed on healthy nodes right after all
// connections were dropped, whatever the cause. NodeTimeout is long so that
// host load does not affect the result.
func TestLockerSurvivesDroppedConnections(t *testing.T) {
	if testing.Short() {
		t.Skip("slow")
	}
	b := processes(t)[0]
	ctx, cancel := context.WithTimeout(context.Background(), waitTimeout)
	t.Cleanup(cancel)
	for name, end := range map[string]func(s proxiedNode) error{
		"CLIENT KILL": func(s proxiedNode) error {
			return s.Admin.Do(ctx, "client", "kill", "type", "normal", "skipme", "yes").Err()
		},
		"server idle timeout": func(s proxiedNode) error { return s.Admin.ConfigSet(ctx, "timeout", "1").Err() },
		"connection reset":    func(s proxiedNode) error { s.link.Reset(); return nil },
		"silent drop":         func(s proxiedNode) error { s.link.Forget(); return nil },
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			var all []proxiedNode
			var voters []string
			started := startAll(t, ctx, b.nodes, []bool{false, false, false})
			skipQuarantine(t, ctx, started)
			for i, n := range started {
				link := redisproc.ProxyForTest(t, n.Addr())
				link.Away(roundTrips[i])
				all, voters = append(all, proxiedNode{n, link}), append(voters, "redis://"+link.Addr())
			}
			locker, err := redlock.Dial(voters, redlock.Config{TTL: time.Minute, MaxTTL: time.Minute, NodeTimeout: 6 * time.Second})
			if err != nil {
				t.Fatal(err)
			}
			defer func() {
				if err := locker.Close(ctx); err != nil {
					t.Error(err)
				}
			}()
			sever := func() {
				t.Helper()
				for _, s := range all {
					var before []int64
					poll.Until(t, "the Locker has connected", func() bool {
						before = s.connections(t, ctx)
						return len(before) > 0
					})
					if err := end(s); err != nil {
						t.Fatal(err)
					}
					poll.Until(t, "the connections are dropped", func() bool {
						return s.link.Tally().Forgotten > 0 || !slices.ContainsFunc(s.connections(t, ctx), func(id int64) bool { return slices.Contains(before, id) })
					})
				}
			}
			lease, err := locker.TryAcquire(ctx, "first")
			if err != nil {
				t.Fatal(err)
			}
			sever()
			if other, err := locker.TryAcquire(ctx, "second"); err != nil {
				t.Errorf("TryAcquire: %v", err)
			} else if err := other.Release(ctx); err != nil {
				t.Errorf("Release of the second lease: %v", err)
			}
			sever()
			if err := lease.Release(ctx); err != nil {
				t.Errorf("Release: %v", err)
			}
			if err := locker.Do(ctx, "third", func(context.Context, *redlock.Lease) error { sever(); return nil }); err != nil {
				t.Errorf("Do: %v", err)
			}
		})
	}
}
