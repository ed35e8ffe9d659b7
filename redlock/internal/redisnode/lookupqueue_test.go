package redisnode_test

import (
	"context"
	"net"
	"os"
	"sync/atomic"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/quorumlock/quorumlock/internal/bubble"
	"github.com/quorumlock/quorumlock/redlock"
)

const sentinelTimeout = 7 * time.Second

// hungSentinels imitates the lookups of go-redis, which time out one at a time. Its own
// mutex would stop virtual time.
type hungSentinels struct {
	turn               chan struct{}
	timedOut, canceled atomic.Int32
}

func (s *hungSentinels) lookUp(ctx context.Context) error {
	s.turn <- struct{}{}
	defer func() { <-s.turn }()
	select {
	case <-time.After(sentinelTimeout):
		s.timedOut.Add(1)
	case <-ctx.Done():
		s.canceled.Add(1)
	}
	return os.ErrDeadlineExceeded
}

// A sentinelClient has the options of a Sentinel client.
type sentinelClient struct {
	redis.UniversalClient
	sentinels *hungSentinels
}

func (c sentinelClient) Options() *redis.Options {
	dial := func(ctx context.Context, _, _ string) (net.Conn, error) { return nil, c.sentinels.lookUp(ctx) }
	return &redis.Options{Addr: "FailoverClient", PoolSize: 20, Dialer: dial}
}

// A sentinelClusterClient has the options of a failover cluster client.
type sentinelClusterClient struct {
	*redis.ClusterClient
	sentinels *hungSentinels
}

func (c sentinelClusterClient) Options() *redis.ClusterOptions {
	slots := func(ctx context.Context) ([]redis.ClusterSlot, error) { return nil, c.sentinels.lookUp(ctx) }
	return &redis.ClusterOptions{PoolSize: 20, ClusterSlots: slots}
}

func (sentinelClusterClient) MasterForKey(ctx context.Context, _ string) (*redis.Client, error) {
	return nil, ctx.Err()
}

func TestExactlyOneLookupOutlastsClose(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		s := &hungSentinels{turn: make(chan struct{}, 1)}
		plain, cluster := redlock.FromClient(sentinelClient{sentinels: s}), redlock.FromClient(sentinelClusterClient{sentinels: s})
		for i, n := range []redlock.Node{plain, plain, cluster, cluster} { // Lockers can share a node
			l, err := redlock.New([]redlock.Node{n}, redlock.Config{BestEffort: true})
			if err != nil {
				t.Fatal(err)
			}
			time.Sleep(sentinelTimeout * 5 / 2)
			l.Close(t.Context())
			if timedOut, canceled := s.timedOut.Swap(0), s.canceled.Swap(0); timedOut != 2 || canceled != 0 {
				t.Errorf("Locker %d, until Close: %d lookups timed out and %d were canceled, want 2 and none", i, timedOut, canceled)
			}
			time.Sleep(time.Hour)
			if timedOut, canceled := s.timedOut.Swap(0), s.canceled.Swap(0); timedOut != 1 || canceled == 0 {
				t.Errorf("Locker %d, after Close: %d lookups timed out and %d were canceled, want 1 and the rest", i, timedOut, canceled)
			}
		}
	})
}
