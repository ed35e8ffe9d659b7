// Counter increments a value under a lock, on one Redis server. Run several copies from
// the root of the repository:
//
//	for i in 1 2 3; do go run ./examples/counter & done; wait
//
// Each copy adds 100 to the key example:counter, so the highest value printed is 300.
// Without the lock, the copies would overwrite each other's updates.
//
// The example sets BestEffort, so it starts at once on any server. If that server loses
// the lock, as in a restart, two copies can hold it and lose an update. Where that would do
// harm, set Strict instead, and allow for a wait of 32 s on first use and after such a loss.
package main

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"log"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/quorumlock/quorumlock/redlock"
)

func main() {
	addr := flag.String("addr", "127.0.0.1:6379", "address of the Redis server")
	flag.Parse()
	if err := run(context.Background(), *addr); err != nil {
		log.Fatal(err)
	}
}

func run(ctx context.Context, addr string) error {
	client := redis.NewClient(&redis.Options{Addr: addr})
	defer client.Close()
	locker, err := redlock.Open(client, redlock.Config{KeyPrefix: "lock:", BestEffort: true})
	if err != nil {
		return err
	}
	defer func() {
		ctx, cancel := context.WithTimeout(context.Background(), 5*time.Second) // a canceled context would leave locks behind
		defer cancel()
		locker.Close(ctx)
	}()

	value := 0
	// GET and SET stand for work that one command, such as INCR, cannot do.
	increment := func(ctx context.Context, _ *redlock.Lease) error {
		old, err := client.Get(ctx, "example:counter").Int()
		if err != nil && !errors.Is(err, redis.Nil) {
			return err
		}
		value = old + 1
		return client.Set(ctx, "example:counter", value, 0).Err()
	}
	for range 100 {
		// The wait outlasts the lock of a crashed copy.
		if err := locker.WithMaxWait(15*time.Second).Do(ctx, "example:counter", increment); err != nil {
			return err
		}
	}
	fmt.Println(value)
	return nil
}
