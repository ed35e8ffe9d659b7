package redlock_test

import (
	"context"
	"errors"
	"fmt"
	"log"
	"log/slog"
	"os"
	"sync/atomic"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/quorumlock/quorumlock/redlock"
)

// The examples need five Redis masters, so go test compiles but does not run
// them.
var urls = []string{
	"redis://127.0.0.1:7101", "redis://127.0.0.1:7102", "redis://127.0.0.1:7103",
	"redis://127.0.0.1:7104", "redis://127.0.0.1:7105",
}

func placeOrder(context.Context) error { return nil }

func Example() {
	locker, err := redlock.Dial(urls, redlock.Config{TTL: 5 * time.Second, Strict: true})
	if err != nil {
		log.Fatal(err) // invalid URL or setting
	}
	defer func() {
		ctx, cancel := context.WithTimeout(context.Background(), time.Second)
		defer cancel()
		locker.Close(ctx)
	}()
	ctx, cancel := context.WithTimeout(context.Background(), time.Minute)
	defer cancel()

	// Audit at startup: a wrong address or password for one node would
	// otherwise go unnoticed until more nodes fail. The report also shows how
	// long newly started nodes remain quarantined.
	report, err := locker.Audit(ctx)
	if err != nil {
		log.Print(err)
		return
	}
	for _, f := range report.Findings {
		if f.Severity != redlock.Note {
			log.Print(f)
		}
	}

	err = locker.Do(ctx, "stock:42", func(ctx context.Context, lease *redlock.Lease) error {
		return placeOrder(ctx) // ctx is canceled if the lock is lost
	})
	switch ran := redlock.Ran(err); {
	case err == nil:
		log.Print("done")
	case ran && (errors.Is(err, redlock.ErrLost) || errors.Is(err, redlock.ErrClosed)):
		log.Print("lock ended early; check for partial work: ", err)
	case ran:
		log.Print("work failed: ", err)
	case errors.Is(err, redlock.ErrHeld):
		log.Print("not started: lock is held; retry later: ", err)
	case errors.Is(err, redlock.ErrNoQuorum), errors.Is(err, redlock.ErrTooSlow):
		log.Print("not started: too few nodes replied in time: ", err)
	default:
		log.Print("not started: canceled, closed or invalid: ", err)
	}
}

func ExampleFromClient() {
	client := redis.NewFailoverClient(&redis.FailoverOptions{
		MasterName:    "main",
		SentinelAddrs: []string{"10.0.0.1:26379", "10.0.0.2:26379", "10.0.0.3:26379"},
	})
	defer client.Close()

	// The servers must set min-replicas-to-write. Audit warns if they do not.
	locker, err := redlock.New([]redlock.Node{redlock.FromClient(client)}, redlock.Config{Strict: true})
	if err != nil {
		log.Fatal(err)
	}
	ctx, cancel := context.WithTimeout(context.Background(), time.Minute)
	defer cancel()
	defer locker.Close(ctx)

	err = locker.Do(ctx, "stock:42", func(ctx context.Context, _ *redlock.Lease) error { return placeOrder(ctx) })
	if err != nil {
		log.Print(err)
	}
}

// Call Init from the program that provisions the nodes, never from their clients.
func ExampleInit() {
	nodes, err := redlock.ParseNodes(urls...)
	if err != nil {
		log.Fatal(err)
	}
	if err := redlock.Init(context.Background(), nodes, redlock.Config{KeyPrefix: "lock:"}); err != nil {
		log.Fatal(err)
	}
}

func ExampleLocker_TryAcquire() {
	locker, err := redlock.New([]redlock.Node{
		redlock.Redis(&redis.Options{Addr: "10.0.0.1:6379"}),
		redlock.Redis(&redis.Options{Addr: "10.0.0.2:6379"}),
		redlock.Redis(&redis.Options{Addr: "10.0.0.3:6379"}),
	}, redlock.Config{KeyPrefix: "lock:"})
	if err != nil {
		log.Fatal(err)
	}
	defer func() {
		ctx, cancel := context.WithTimeout(context.Background(), time.Second)
		defer cancel()
		locker.Close(ctx)
	}()

	lease, err := locker.TryAcquire(context.Background(), "report:2026-11")
	if errors.Is(err, redlock.ErrHeld) {
		return // another process is generating the report
	}
	if err != nil {
		log.Fatal(err)
	}
	defer func() {
		if err := lease.Release(context.Background()); err != nil {
			log.Print(err)
		}
	}()
	lease.KeepAlive()
	if err := placeOrder(lease.Context()); err != nil {
		log.Print(err)
	}
}

// This example counts failures by cause, and logs each lease's key, token
// digest, time to acquire, time left at release, and outcome.
func ExampleTrace() {
	logger := slog.New(slog.NewTextHandler(os.Stdout, nil))
	var held, noQuorum, tooSlow, notReleased, lost atomic.Int64
	trace := &redlock.Trace{
		Acquired: func(e redlock.AcquireEvent) {
			switch {
			case errors.Is(e.Err, redlock.ErrHeld):
				held.Add(1)
			case errors.Is(e.Err, redlock.ErrNoQuorum):
				noQuorum.Add(1)
			case errors.Is(e.Err, redlock.ErrTooSlow):
				tooSlow.Add(1)
			}
			logger.Info("acquired", "key", e.Key, "token", e.Token, "took", e.Elapsed, "attempts", e.Attempts, "err", e.Err)
		},
		Released: func(e redlock.ReleaseEvent) {
			if e.Err != nil {
				notReleased.Add(1)
			}
			logger.Info("released", "key", e.Key, "token", e.Token, "held", e.Held, "left", e.Remaining, "err", e.Err)
		},
		Lost: func(e redlock.LostEvent) {
			lost.Add(1)
			logger.Error("lost", "key", e.Key, "token", e.Token, "held", e.Held, "err", e.Err)
		},
		Node: func(e redlock.NodeEvent) {
			logger.Warn("node", "node", e.Node, "up", e.Up, "err", e.Err)
		},
	}
	locker, err := redlock.Dial(urls, redlock.Config{Trace: trace})
	if err != nil {
		log.Fatal(err)
	}
	defer func() {
		ctx, cancel := context.WithTimeout(context.Background(), time.Second)
		defer cancel()
		locker.Close(ctx)
	}()
}

// This example uses a short TTL for most locks and a longer one for a slow job.
// Both Lockers share the same connections.
func ExampleLocker_WithTTL() {
	locker, err := redlock.Dial(urls, redlock.Config{TTL: 3 * time.Second, MaxTTL: time.Minute})
	if err != nil {
		log.Fatal(err)
	}
	defer func() {
		ctx, cancel := context.WithTimeout(context.Background(), time.Second)
		defer cancel()
		locker.Close(ctx)
	}()

	slow, err := locker.WithTTL(time.Minute)
	if err != nil {
		log.Fatal(err)
	}
	lease, err := slow.TryAcquire(context.Background(), "rebuild:index")
	if err != nil {
		log.Fatal(err)
	}
	fmt.Println(lease.Remaining() > 50*time.Second)
	lease.Release(context.Background())
}

// This example locks all items of an order, so that no other process can sell
// any of them while the order is placed.
func ExampleLocker_DoAll() {
	locker, err := redlock.Dial(urls, redlock.Config{Fenced: true})
	if err != nil {
		log.Fatal(err)
	}
	defer locker.Close(context.Background())
	order := []string{"stock:42", "stock:7"}

	err = locker.DoAll(context.Background(), order, func(ctx context.Context, leases redlock.Leases) error {
		for _, item := range order {
			fmt.Println(item, leases[item].Fence()) // pass this fencing token to the stock update
		}
		return placeOrder(ctx) // ctx is canceled if any of the locks is lost
	})
	if err != nil {
		fmt.Println(err)
	}
}

// This example reads the catalog at the same time as other readers, but never
// while a process rebuilds it under Do with the same key.
func ExampleLocker_DoShared() {
	locker, err := redlock.Dial(urls, redlock.Config{Fair: true})
	if err != nil {
		log.Fatal(err)
	}
	defer locker.Close(context.Background())

	err = locker.DoShared(context.Background(), "catalog", func(ctx context.Context, _ *redlock.Lease) error {
		return placeOrder(ctx) // ctx is canceled if the lock is lost
	})
	if err != nil {
		fmt.Println(err)
	}
}

// This example limits the calls to a supplier to three at a time, over all processes.
func ExampleLocker_DoSlot() {
	locker, err := redlock.Dial(urls, redlock.Config{Fair: true}) // Fair is optional
	if err != nil {
		log.Fatal(err)
	}
	defer locker.Close(context.Background())

	err = locker.DoSlot(context.Background(), "supplier", 3, func(ctx context.Context, lease *redlock.Lease) error {
		fmt.Println(lease.Key()) // "supplier:slot:0", "supplier:slot:1" or "supplier:slot:2"
		return placeOrder(ctx)
	})
	if err != nil {
		fmt.Println(err)
	}
}
