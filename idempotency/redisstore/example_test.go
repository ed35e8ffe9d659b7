package redisstore_test

import (
	"context"
	"log"

	"github.com/redis/go-redis/v9"

	"github.com/quorumlock/quorumlock/idempotency"
	"github.com/quorumlock/quorumlock/idempotency/redisstore"
)

func newRedisGuard(ctx context.Context, client redis.UniversalClient, findOrder idempotency.Reconciler) (*idempotency.Guard, error) {
	store := redisstore.New(client, redisstore.Config{})
	if err := store.Check(ctx); err != nil {
		log.Print("records may be lost: ", err)
	}
	return idempotency.New(store, idempotency.Config{Reconciler: findOrder})
}

// This example requires a Redis server.
func Example() {
	client := redis.NewClient(&redis.Options{Addr: "10.0.0.1:6379", ContextTimeoutEnabled: true})
	defer client.Close()
	guard, err := newRedisGuard(context.Background(), client, nil)
	if err != nil {
		log.Fatal(err)
	}
	_ = guard
}
