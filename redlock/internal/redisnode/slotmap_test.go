package redisnode

import (
	"context"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/quorumlock/quorumlock/internal/harness/bubble"
)

func TestSlotMapKeepsNewestAnswerWhileClusterSlotsHangs(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		type answer struct {
			addr  string
			delay time.Duration
		}
		answers := make(chan answer, 2)
		answers <- answer{"127.0.0.1:1", time.Second}
		answers <- answer{"127.0.0.1:2", time.Millisecond}
		c := redis.NewClusterClient(&redis.ClusterOptions{ClusterSlots: func(ctx context.Context) ([]redis.ClusterSlot, error) {
			select {
			case a := <-answers:
				time.Sleep(a.delay)
				return []redis.ClusterSlot{{End: 16383, Nodes: []redis.ClusterNode{{Addr: a.addr}}}}, nil
			case <-ctx.Done():
				return nil, ctx.Err()
			}
		}})
		defer c.Close()
		n := fromSlotMap(c)
		for range 2 {
			if master, err := n.findMaster(t.Context(), n, 0); err != nil {
				t.Error(err)
			} else if master.Addr != "127.0.0.1:2" {
				t.Errorf("found %s, want 127.0.0.1:2", master.Addr)
			}
			time.Sleep(2 * clientLookupTimeout)
		}
	})
}
