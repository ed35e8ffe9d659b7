package redisnode

import (
	"context"
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/quorumlock/quorumlock/internal/harness/bubble"
	"github.com/quorumlock/quorumlock/internal/harness/redisproc"
	"github.com/quorumlock/quorumlock/internal/harness/respfake"
	"github.com/quorumlock/quorumlock/internal/optional"
	"github.com/quorumlock/quorumlock/redlock/internal/batchtest"
	"github.com/quorumlock/quorumlock/redlock/node"
)

// OnConnect runs before the library's own commands, which may depend on it.
func TestOnConnectRunsBeforeLockCommands(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		s := newRespServer(t, respfake.Options{})
		o := batchtest.FakeOptions(s, 0)
		o.DB, o.ClientName = 3, "me"
		o.OnConnect = func(ctx context.Context, c *redis.Conn) error {
			return c.SetNX(ctx, "mine", "x", time.Minute).Err()
		}
		c := batchtest.Connect(t, New(o), batchtest.Limit)
		batchtest.Send(t, c, batchtest.Acquire("k", "t", time.Minute))
		var order []string
		for _, e := range s.Log() {
			order = append(order, e.Name)
		}
		want := []string{"hello", "select", "client|setname", "client|setinfo", "client|setinfo", "set", "client|id", "info", "set"}
		if !slices.Equal(order, want) {
			t.Errorf("sent %q, want %q", order, want)
		}
		s.Do(3, func(tx *respfake.Tx) {
			if got := tx.Keys(); !slices.Equal(got, []string{"k", "mine"}) {
				t.Errorf("the database holds %q", got)
			}
		})
	})
}

// Peer reports the client ID and run ID if the ACL allows reading them. The
// connection works either way.
func TestConnPeerReportsPermittedIDs(t *testing.T) {
	for name, test := range map[string]struct {
		deny      []string
		id, runID bool
	}{
		"all allowed":       {nil, true, true},
		"no INFO":           {[]string{"info"}, true, false},
		"no CLIENT ID":      {[]string{"client|id"}, false, true},
		"no CLIENT":         {[]string{"client"}, false, true},
		"no INFO or CLIENT": {[]string{"info", "client"}, false, false},
	} {
		t.Run(name, func(t *testing.T) {
			bubble.Test(t, func(t *testing.T) {
				s := newRespServer(t, respfake.Options{Users: map[string]respfake.User{"default": {Deny: test.deny}}})
				n := New(batchtest.FakeOptions(s, 0))
				first, second := batchtest.Connect(t, n, batchtest.Limit), batchtest.Connect(t, n, batchtest.Limit)
				for i, c := range []node.Conn{first, second} {
					p := c.Peer()
					if (p.ID == int64(i+1)) != test.id || (p.ID == 0) == test.id || (p.RunID != "") != test.runID {
						t.Errorf("connection %d: %+v", i+1, p)
					}
					if got := batchtest.FormatReplies(batchtest.Send(t, c, batchtest.Acquire(fmt.Sprint(i), "t", time.Minute))); got != "granted" {
						t.Errorf("connection %d: %s", i+1, got)
					}
				}
				s.Restart(false)
				third := batchtest.Connect(t, n, batchtest.Limit)
				if p := third.Peer(); test.id && p.ID != 1 || test.runID && p.RunID == first.Peer().RunID {
					t.Errorf("after a restart: %+v, before: %+v", p, first.Peer())
				}
			})
		})
	}
}

// A lag of zero turns min-replicas-to-write off.
func TestConnTraitsShowWhetherReplicasAreNeeded(t *testing.T) {
	s := startServer(t, redisproc.Options{})
	for _, test := range []struct {
		replicas, lag int
		want          bool
	}{{0, 10, false}, {1, 10, true}, {1, 0, false}} {
		s.do(t, "config", "set", "min-replicas-to-write", test.replicas)
		s.do(t, "config", "set", "min-replicas-max-lag", test.lag)
		if got := optional.TraitsOf(batchtest.Connect(t, s.node(), hangTimeout)); got != (optional.Traits{NeedsReplicas: test.want}) {
			t.Errorf("%+v: got %+v", test, got)
		}
	}
}
