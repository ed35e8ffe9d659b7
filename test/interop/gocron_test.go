package interop

import (
	"context"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/go-co-op/gocron/v2"

	"github.com/quorumlock/quorumlock/redlock"
	"github.com/quorumlock/quorumlock/redlocktest"
)

// cronLocks implements gocron.Locker, so that only one of several schedulers
// runs each occurrence of a job. It holds the lock for atLeast even if the job
// finishes sooner, which tolerates clock skew of less than atLeast between
// schedulers.
type cronLocks struct {
	locker  *redlock.Locker
	atLeast time.Duration
}

type cronLock struct {
	lease *redlock.Lease
	until time.Time
}

func (c cronLocks) Lock(ctx context.Context, job string) (gocron.Lock, error) {
	lease, err := c.locker.TryAcquire(ctx, "cron:"+job)
	if err != nil {
		return nil, err
	}
	lease.KeepAlive()
	return cronLock{lease, time.Now().Add(c.atLeast)}, nil
}

func (l cronLock) Unlock(ctx context.Context) error {
	time.AfterFunc(time.Until(l.until), func() { l.lease.Release(ctx) })
	return nil
}

func Example_gocron() {
	locker, err := redlock.Dial([]string{"redis://10.0.0.1:6379", "redis://10.0.0.2:6379", "redis://10.0.0.3:6379"}, redlock.Config{})
	if err != nil {
		return
	}
	scheduler, err := gocron.NewScheduler(gocron.WithDistributedLocker(cronLocks{locker, 30 * time.Second}))
	if err != nil {
		return
	}
	scheduler.NewJob(gocron.CronJob("0 3 * * *", false), gocron.NewTask(restock), gocron.WithName("restock"))
	scheduler.Start()
}

func TestGocronJobRunsOnceAcrossSchedulers(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		nodes := redlocktest.NewNodes(3)
		var runs atomic.Int32
		for range 3 {
			locks := cronLocks{nodes.Locker(t, redlock.Config{}), 30 * time.Second}
			s, err := gocron.NewScheduler(gocron.WithDistributedLocker(locks))
			if err != nil {
				t.Fatal(err)
			}
			defer s.Shutdown()
			if _, err := s.NewJob(gocron.DurationJob(time.Minute), gocron.NewTask(func() { runs.Add(1) }), gocron.WithName("count")); err != nil {
				t.Fatal(err)
			}
			s.Start()
			time.Sleep(5 * time.Second) // simulate clock skew between schedulers
		}
		time.Sleep(5 * time.Minute)
		if runs.Load() != 5 {
			t.Errorf("job ran %d times in 5 minutes, want 5", runs.Load())
		}
	})
}
