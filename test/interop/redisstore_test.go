package interop

import (
	"testing"
	"time"

	"github.com/alicebob/miniredis/v2"
	"github.com/redis/go-redis/v9"

	"github.com/quorumlock/quorumlock/idempotency"
	"github.com/quorumlock/quorumlock/idempotency/redisstore"
)

// A claim asks for INFO memory, which miniredis rejects.
func TestRedisStoreWorksOnMiniredis(t *testing.T) {
	client := redis.NewClient(&redis.Options{Addr: miniredis.RunT(t).Addr()})
	defer client.Close()
	s := redisstore.New(client, redisstore.Config{})
	key := idempotency.Key{Operation: "orders", Principal: "u1001", Value: "req-001"}
	claim, err := s.Claim(t.Context(), idempotency.ClaimRequest{Key: key, Fingerprint: "v1:x", Owner: "a", Lease: time.Minute, Retention: time.Hour})
	if err != nil || claim.Outcome != idempotency.Created {
		t.Errorf("got %v, %v, want a new record", claim.Outcome, err)
	}
	for _, err := range s.List(t.Context(), idempotency.Filter{}) {
		if err != nil {
			t.Error(err)
		}
	}
}
