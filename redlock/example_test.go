package redlock_test

import (
	"context"
	"errors"
	"fmt"
	"log"
	"sync/atomic"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/quorumlock/quorumlock/redlock"
)

func Example() {
	ctx := context.Background()
	locker := inMemoryLocker(redlock.Config{}) // in a program, use redlock.Open
	defer func() {
		ctx, cancel := context.WithTimeout(context.Background(), 5*time.Second) // a canceled context would leave locks behind
		defer cancel()
		locker.Close(ctx)
	}()

	// Do waits up to 10 s for the lock, renews it while the function runs, and releases it.
	err := locker.WithMaxWait(10*time.Second).Do(ctx, "stock:42", func(ctx context.Context, lease *redlock.Lease) error {
		fmt.Println("holding", lease.Key())
		return ctx.Err() // ctx is canceled if the lock is lost
	})
	switch ran := redlock.Ran(err); {
	case err == nil:
		fmt.Println("done")
	case ran && (errors.Is(err, redlock.ErrLost) || errors.Is(err, redlock.ErrClosed)):
		fmt.Println("lock ended early; check for partial work:", err)
	case ran:
		fmt.Println("work failed:", err)
	case errors.Is(err, redlock.ErrHeld):
		fmt.Println("not started: lock is held; retry later:", err)
	case errors.Is(err, redlock.ErrNoQuorum), errors.Is(err, redlock.ErrTooSlow):
		fmt.Println("not started: too few nodes replied in time:", err)
	default:
		fmt.Println("not started: canceled, closed or invalid:", err)
	}
	// Output:
	// holding stock:42
	// done
}

// This example needs three Redis servers.
func ExampleDial() {
	ctx := context.Background()
	urls := []string{"redis://10.0.0.1:6379", "redis://10.0.0.2:6379", "redis://10.0.0.3:6379"}
	locker, err := redlock.Dial(urls, redlock.Config{KeyPrefix: "lock:"})
	if err != nil {
		log.Fatal(err) // invalid URL or setting
	}
	defer func() {
		ctx, cancel := context.WithTimeout(context.Background(), 5*time.Second) // a canceled context would leave locks behind
		defer cancel()
		locker.Close(ctx)
	}()

	// Audit at startup: a wrong address or password for one node would
	// otherwise go unnoticed until more nodes fail. The report also shows how
	// long new or restarted nodes remain quarantined.
	report, err := locker.Audit(ctx)
	if err != nil {
		log.Fatal(err)
	}
	for _, finding := range report.Findings {
		if finding.Severity != redlock.Note {
			log.Print(finding)
		}
	}
}

// This example needs a Redis server. Open also accepts a Sentinel or cluster client.
func ExampleOpen() {
	ctx := context.Background()
	client := redis.NewClient(&redis.Options{Addr: "127.0.0.1:6379"})
	defer client.Close()

	// If a second holder is harmless, also set BestEffort, which never waits for a quarantine.
	locker, err := redlock.Open(client, redlock.Config{KeyPrefix: "lock:"})
	if err != nil {
		log.Fatal(err)
	}
	defer func() {
		ctx, cancel := context.WithTimeout(context.Background(), 5*time.Second) // a canceled context would leave locks behind
		defer cancel()
		locker.Close(ctx)
	}()

	// The first lock with a new prefix waits for 32 s.
	err = locker.WithMaxWait(time.Minute).Do(ctx, "report", func(ctx context.Context, lease *redlock.Lease) error {
		fmt.Println("holding", lease.Key())
		return ctx.Err() // ctx is canceled if the lock is lost
	})
	if err != nil {
		log.Print(err)
	}
}

// This example needs a Sentinel group and two small servers, which keep locking while the
// group fails over. For the group alone, use Open.
func ExampleFromClient() {
	client := redis.NewFailoverClient(&redis.FailoverOptions{
		MasterName:    "main",
		SentinelAddrs: []string{"10.0.0.1:26379", "10.0.0.2:26379", "10.0.0.3:26379"},
	})
	defer client.Close()

	nodes, err := redlock.ParseNodes("locks-a:6379", "locks-b:6379")
	if err != nil {
		log.Fatal(err)
	}
	// The group's servers must set min-replicas-to-write. Otherwise the group does not vote.
	locker, err := redlock.New(append(nodes, redlock.FromClient(client)), redlock.Config{KeyPrefix: "lock:"})
	if err != nil {
		log.Fatal(err)
	}
	defer func() {
		ctx, cancel := context.WithTimeout(context.Background(), 5*time.Second) // a canceled context would leave locks behind
		defer cancel()
		locker.Close(ctx)
	}()
}

// This example reports a wrong address or password at startup. The timeout must cover
// a quarantine.
func ExampleLocker_Ready() {
	locker := inMemoryLocker(redlock.Config{}) // in a program, use redlock.Open
	defer locker.Close(context.Background())

	ctx, cancel := context.WithTimeout(context.Background(), time.Minute)
	defer cancel()
	if err := locker.Ready(ctx); err != nil {
		log.Fatal(err) // names each node and what it is waiting for
	}
	fmt.Println("ready")
	// Output: ready
}

// This example gives up on a lock that another caller holds.
func ExampleLocker_WithMaxWait() {
	ctx := context.Background()
	locker := inMemoryLocker(redlock.Config{}) // in a program, use redlock.Open
	defer locker.Close(context.Background())

	other, err := locker.Acquire(ctx, "report")
	if err != nil {
		log.Fatal(err)
	}
	defer other.Release(ctx)

	err = locker.WithMaxWait(50*time.Millisecond).Do(ctx, "report", func(ctx context.Context, _ *redlock.Lease) error {
		fmt.Println("generating the report") // may take longer than 50 ms
		return nil
	})
	if !redlock.Ran(err) && errors.Is(err, redlock.ErrHeld) {
		fmt.Println("gave up: lock is held")
	}
	// Output: gave up: lock is held
}

// Call Init from the program that provisions the nodes, never from their clients.
func ExampleInit() {
	nodes, err := redlock.ParseNodes("redis://10.0.0.1:6379", "redis://10.0.0.2:6379", "redis://10.0.0.3:6379")
	if err != nil {
		log.Fatal(err)
	}
	if err := redlock.Init(context.Background(), nodes, redlock.Config{KeyPrefix: "lock:"}); err != nil {
		log.Fatal(err)
	}
}

// Set Config.Name to the host name, so that other clients can see which host holds a lock.
func ExampleConfig_name() {
	ctx := context.Background()
	locker := inMemoryLocker(redlock.Config{Name: "orders-7f9c4"}) // in a program, use redlock.Open
	defer locker.Close(context.Background())

	lease, err := locker.Acquire(ctx, "stock:42")
	if err != nil {
		log.Fatal(err)
	}
	defer lease.Release(ctx)

	// In any process:
	state, err := locker.Inspect(ctx, "stock:42")
	if err != nil {
		log.Fatal(err)
	}
	fmt.Println(state.Key, "is held by", state.HolderName)
	// Output: stock:42 is held by orders-7f9c4
}

func ExampleLocker_TryAcquire() {
	ctx := context.Background()
	locker := inMemoryLocker(redlock.Config{}) // in a program, use redlock.Open
	defer locker.Close(context.Background())

	lease, err := locker.TryAcquire(ctx, "report")
	if err != nil {
		log.Fatal(err)
	}
	lease.KeepAlive() // renews until Release; pass lease.Context() to the work
	fmt.Println("first caller: acquired")

	if _, err := locker.TryAcquire(ctx, "report"); errors.Is(err, redlock.ErrHeld) {
		fmt.Println("second caller: lock is held")
	}
	if err := lease.Release(ctx); err != nil {
		log.Fatal(err)
	}
	// Output:
	// first caller: acquired
	// second caller: lock is held
}

// This example skips the work, instead of waiting, while another caller holds the lock.
func ExampleLocker_TryDo() {
	ctx := context.Background()
	locker := inMemoryLocker(redlock.Config{}) // in a program, use redlock.Open
	defer locker.Close(context.Background())

	generateReport := func() {
		err := locker.TryDo(ctx, "report", func(ctx context.Context, _ *redlock.Lease) error {
			fmt.Println("generating the report")
			return nil
		})
		if !redlock.Ran(err) && errors.Is(err, redlock.ErrHeld) {
			fmt.Println("skipped: lock is held")
		} else if err != nil {
			log.Fatal(err)
		}
	}
	generateReport()

	other, err := locker.Acquire(ctx, "report")
	if err != nil {
		log.Fatal(err)
	}
	defer other.Release(ctx)
	generateReport()
	// Output:
	// generating the report
	// skipped: lock is held
}

// This example counts lock events. To log them, use package tracelog.
func ExampleTrace() {
	var acquired, held, failed, lost atomic.Int64 // hooks may run concurrently
	trace := &redlock.Trace{
		Acquired: func(e redlock.AcquireEvent) {
			switch {
			case e.Err == nil:
				acquired.Add(1)
			case errors.Is(e.Err, redlock.ErrHeld):
				held.Add(1)
			default:
				failed.Add(1)
			}
		},
		Lost: func(redlock.LostEvent) { lost.Add(1) },
	}
	ctx := context.Background()
	locker := inMemoryLocker(redlock.Config{Trace: trace}) // in a program, use redlock.Open
	defer locker.Close(context.Background())

	for _, key := range []string{"stock:42", "stock:7", "stock:42"} {
		if lease, err := locker.TryAcquire(ctx, key); err == nil {
			defer lease.Release(ctx)
		}
	}
	fmt.Printf("%d acquired, %d already held, %d failed, %d lost\n", acquired.Load(), held.Load(), failed.Load(), lost.Load())
	// Output: 2 acquired, 1 already held, 0 failed, 0 lost
}

// This example gives one lock a TTL of 30 s instead of 10 s. The lock survives longer
// pauses, but blocks others for longer after a crash. Both Lockers share their connections.
func ExampleLocker_WithTTL() {
	ctx := context.Background()
	locker := inMemoryLocker(redlock.Config{}) // in a program, use redlock.Open
	defer locker.Close(context.Background())

	tolerant, err := locker.WithTTL(30 * time.Second)
	if err != nil {
		log.Fatal(err)
	}
	err = tolerant.Do(ctx, "rebuild:index", func(ctx context.Context, lease *redlock.Lease) error {
		fmt.Println("valid for about", lease.Remaining().Round(5*time.Second))
		return nil
	})
	if err != nil {
		log.Fatal(err)
	}
	// Output: valid for about 30s
}

// This example locks all items of an order, so that no other process can sell
// any of them while the order is placed.
func ExampleLocker_DoAll() {
	ctx := context.Background()
	locker := inMemoryLocker(redlock.Config{Fenced: true}) // in a program, use redlock.Open
	defer locker.Close(context.Background())

	items := []string{"stock:42", "stock:7"}
	err := locker.DoAll(ctx, items, func(ctx context.Context, leases redlock.Leases) error {
		for _, item := range items {
			// Pass the item's fencing token, leases[item].Fence(), to its stock update.
			fmt.Println("holding", leases[item].Key())
		}
		return ctx.Err() // ctx is canceled if any of the locks is lost
	})
	if err != nil {
		log.Fatal(err)
	}
	// Output:
	// holding stock:42
	// holding stock:7
}

// This example reads the catalog at the same time as another reader, and excludes writers.
func ExampleLocker_DoShared() {
	ctx := context.Background()
	locker := inMemoryLocker(redlock.Config{Fair: true}) // in a program, use redlock.Open
	defer locker.Close(context.Background())

	other, err := locker.AcquireShared(ctx, "catalog")
	if err != nil {
		log.Fatal(err)
	}
	defer other.Release(ctx)

	err = locker.DoShared(ctx, "catalog", func(ctx context.Context, _ *redlock.Lease) error {
		fmt.Println("reading beside another reader")
		if _, err := locker.TryAcquire(ctx, "catalog"); errors.Is(err, redlock.ErrHeld) {
			fmt.Println("a writer must wait")
		}
		return nil
	})
	if err != nil {
		log.Fatal(err)
	}
	// Output:
	// reading beside another reader
	// a writer must wait
}

// This example limits the calls to a supplier to two at a time, over all processes.
func ExampleLocker_DoSlot() {
	ctx := context.Background()
	locker := inMemoryLocker(redlock.Config{}) // in a program, use redlock.Open
	defer locker.Close(context.Background())

	const slots = 2
	other, err := locker.AcquireSlot(ctx, "supplier", slots)
	if err != nil {
		log.Fatal(err)
	}
	defer other.Release(ctx)

	err = locker.DoSlot(ctx, "supplier", slots, func(ctx context.Context, _ *redlock.Lease) error {
		fmt.Println("the second caller has a slot")
		if _, err := locker.TryAcquireSlot(ctx, "supplier", slots); errors.Is(err, redlock.ErrHeld) {
			fmt.Println("a third must wait")
		}
		return nil
	})
	if err != nil {
		log.Fatal(err)
	}
	// Output:
	// the second caller has a slot
	// a third must wait
}

// A request handler locks an order, and a worker continues under the same lock.
func ExampleLocker_TakeOver() {
	ctx := context.Background()
	locker := inMemoryLocker(redlock.Config{Fenced: true}) // in a program, use redlock.Open
	defer locker.Close(context.Background())

	// In the handler:
	first, err := locker.Acquire(ctx, "order:7")
	if err != nil {
		log.Fatal(err)
	}
	handoverToken, err := first.HandOver() // send it with the job
	if err != nil {
		log.Fatal(err)
	}

	// In the worker:
	lease, err := locker.TakeOver(ctx, "order:7", handoverToken)
	if err != nil {
		log.Fatal(err) // ErrLost: the handover token has expired or been used
	}
	defer lease.Release(ctx)
	lease.KeepAlive()
	fmt.Println("the worker holds", lease.Key())
	fmt.Println("same fencing token:", lease.Fence() == first.Fence())
	// Output:
	// the worker holds order:7
	// same fencing token: true
}
