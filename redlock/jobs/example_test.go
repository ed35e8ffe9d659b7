package jobs_test

import (
	"context"
	"errors"
	"fmt"
	"log"
	"time"

	"github.com/quorumlock/quorumlock/redlock"
	"github.com/quorumlock/quorumlock/redlock/jobs"
)

// Every host calls Once on the hour, and one of them sends the report.
func ExampleOnce() {
	ctx := context.Background()
	locker := inMemoryLocker(redlock.Config{}) // in a program, use redlock.Dial or redlock.New
	defer locker.Close(context.Background())

	for _, host := range []string{"web1", "web2"} {
		err := jobs.Once(ctx, locker, "report", 5*time.Minute, func(ctx context.Context, _ *redlock.Lease) error {
			return nil // send the report here
		})
		switch {
		case err == nil:
			fmt.Println(host, "sent the report")
		case redlock.Ran(err):
			fmt.Println(host, "failed partway:", err)
		case errors.Is(err, jobs.ErrSkipped):
			fmt.Println(host, "skipped this tick")
		default:
			fmt.Println("perhaps not sent by any host:", err)
		}
	}
	// Output:
	// web1 sent the report
	// web2 skipped this tick
}

// Every host calls Ensure at startup and then every ten minutes. A backup that fails is
// repeated. After a success, calls skip the backup until nine tenths of the day have passed.
func ExampleEnsure() {
	ctx := context.Background()
	locker := inMemoryLocker(redlock.Config{}) // in a program, use redlock.Dial or redlock.New
	defer locker.Close(context.Background())

	for _, host := range []string{"web1", "web2", "web3"} {
		err := jobs.Ensure(ctx, locker, "backup", 24*time.Hour, func(ctx context.Context, _ *redlock.Lease) error {
			if host == "web1" {
				return errors.New("disk full")
			}
			return nil
		})
		switch {
		case err == nil:
			fmt.Println(host, "made the backup")
		case !redlock.Ran(err) && errors.Is(err, jobs.ErrSkipped):
			fmt.Println(host, "skipped it")
		default:
			fmt.Println(host, "failed:", err)
		}
	}
	// Output:
	// web1 failed: disk full
	// web2 made the backup
	// web3 skipped it
}

// One process at a time relays messages. When it shuts down, another takes over.
func ExampleStartElector() {
	// A leader that is cut off has five seconds to stop before another can start.
	cfg := redlock.Config{TTL: 15 * time.Second, Notice: 5 * time.Second, Fenced: true}
	ctx := context.Background()
	locker := inMemoryLocker(cfg) // in a program, use redlock.Dial or redlock.New
	defer locker.Close(context.Background())

	leaders := make(chan string)
	start := func(host string) *jobs.Elector {
		elector, err := jobs.StartElector(ctx, locker, "outbox", func(ctx context.Context, lease *redlock.Lease) {
			leaders <- host
			<-ctx.Done() // relay messages until then, and pass lease.Fence() to each write
		})
		if err != nil {
			log.Fatal(err)
		}
		return elector
	}
	web1, web2 := start("web1"), start("web2")
	defer web2.Stop()
	fmt.Println(<-leaders, "leads")
	web1.Stop() // waits until the lock has been released
	fmt.Println(<-leaders, "leads")
	// Output:
	// web1 leads
	// web2 leads
}
