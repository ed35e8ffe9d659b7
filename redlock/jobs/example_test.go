package jobs_test

import (
	"context"
	"errors"
	"log"
	"os"
	"os/signal"
	"syscall"
	"time"

	"github.com/quorumlock/quorumlock/fence"
	"github.com/quorumlock/quorumlock/redlock"
	"github.com/quorumlock/quorumlock/redlock/jobs"
)

var locker *redlock.Locker // from redlock.Dial

func sendReport(context.Context) error               { return nil }
func relayOutbox(context.Context, fence.Token) error { return nil }

// Cron starts this program on every host, and one of them sends the report.
func ExampleOnce() {
	err := jobs.Once(context.Background(), locker, "report", 20*time.Second, func(ctx context.Context, _ *redlock.Lease) error {
		return sendReport(ctx)
	})
	switch {
	case err == nil:
		log.Print("sent")
	case redlock.Ran(err):
		log.Fatalf("failed partway: %v", err)
	case errors.Is(err, jobs.ErrSkipped):
		log.Print("left to another host")
	default:
		log.Fatalf("perhaps not sent by any host: %v", err)
	}
}

// Every host calls Ensure at startup and then every ten minutes. One of them sends the
// report whenever the last one is a day old.
func ExampleEnsure() {
	for ; ; time.Sleep(10 * time.Minute) {
		err := jobs.Ensure(context.Background(), locker, "report", 24*time.Hour, func(ctx context.Context, _ *redlock.Lease) error {
			return sendReport(ctx)
		})
		if err != nil && !errors.Is(err, jobs.ErrSkipped) {
			log.Printf("not sent: %v", err)
		}
	}
}

// One process at a time relays messages, until it is shut down.
func ExampleStartElector() {
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	defer stop()
	// A leader that is cut off has five seconds to stop before another can start.
	locker, err := redlock.Dial([]string{os.Getenv("REDLOCK_NODES")}, redlock.Config{TTL: 15 * time.Second, Notice: 5 * time.Second, Fenced: true})
	if err != nil {
		log.Fatal(err)
	}
	defer locker.Close(context.Background())
	elector, err := jobs.StartElector(ctx, locker, "outbox", func(ctx context.Context, lease *redlock.Lease) {
		err := relayOutbox(ctx, lease.Fence()) // runs until ctx is canceled
		log.Printf("term ended: %v", err)
	})
	if err != nil {
		log.Fatal(err)
	}
	defer elector.Stop() // waits until the lock has been released
	<-ctx.Done()
}
