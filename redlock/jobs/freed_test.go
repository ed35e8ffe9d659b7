package jobs_test

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/quorumlock/quorumlock/internal/harness/bubble"
	"github.com/quorumlock/quorumlock/internal/harness/redisproc"
	"github.com/quorumlock/quorumlock/redlock"
	"github.com/quorumlock/quorumlock/redlock/jobs"
)

// startOneServer returns a client of a new server, and a Locker whose only node it is.
// settings holds pairs of arguments for CONFIG SET.
func startOneServer(t *testing.T, settings ...[2]string) (*redis.Client, *redlock.Locker) {
	addr := redisproc.StartForTest(t, redisproc.Options{}).Server.Addr()
	admin := redis.NewClient(&redis.Options{Addr: addr, ReadTimeout: time.Minute})
	t.Cleanup(func() { admin.Close() })
	for _, s := range settings {
		if err := admin.ConfigSet(t.Context(), s[0], s[1]).Err(); err != nil {
			t.Fatal(err)
		}
	}
	l, err := redlock.Dial([]string{addr}, redlock.Config{BestEffort: true, TTL: 30 * time.Second, NodeTimeout: 7 * time.Second})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { l.Close(context.Background()) })
	return admin, l
}

// The run ends before a renewal can notice the loss.
func TestFreedRunIsNotRecordedAsSuccess(t *testing.T) {
	admin, l := startOneServer(t)
	for key, call := range map[string]func(context.Context, *redlock.Locker, string, time.Duration, func(context.Context, *redlock.Lease) error) error{
		"once": jobs.Once, "ensure": jobs.Ensure,
	} {
		err := call(t.Context(), l, key, day, func(ctx context.Context, _ *redlock.Lease) error { return admin.Del(ctx, key).Err() })
		if !redlock.Ran(err) || !errors.Is(err, redlock.ErrLost) {
			t.Errorf("%s: got %v, want ErrLost", key, err)
		}
		wantResult(t, jobs.Ensure(t.Context(), l, key, day, succeed), "ran")
		wantResult(t, jobs.Ensure(t.Context(), l, key, day, succeed), "skipped")
	}
}

// Whenever the lock is freed, the result agrees with the record.
func TestEnsureReturnsErrLostOnlyWithoutRecord(t *testing.T) {
	const work, trip = time.Second, 10 * time.Millisecond
	for _, outage := range []time.Duration{0, 4 * time.Second} {
		var lost, recorded atomic.Int32
		for freed := -trip / 2; freed < 6*trip; freed += trip {
			bubble.Test(t, func(t *testing.T) {
				c := newCluster(3)
				h := c.host(t, redlock.Config{})
				reach := func(cut bool) {
					for _, w := range h.ways {
						w.Set(trip, cut)
					}
				}
				reach(false)
				err := jobs.Ensure(t.Context(), h.Locker, "job", day, func(context.Context, *redlock.Lease) error {
					time.AfterFunc(work+freed, func() {
						for _, n := range c {
							n.Delete("job")
						}
					})
					time.Sleep(work)
					if outage > 0 {
						reach(true)
						time.AfterFunc(outage, func() { reach(false) })
					}
					return nil
				})
				switch copies := c.copies(successKey); {
				case errors.Is(err, redlock.ErrLost) && copies == 0:
					lost.Add(1)
				case err == nil && copies > 0 && freed > 0:
					recorded.Add(1)
				default:
					t.Errorf("freed %v after the run, outage %v: Ensure = %v, and %d nodes record a success", freed, outage, err, copies)
				}
			})
		}
		if lost.Load() == 0 || outage == 0 && recorded.Load() == 0 {
			t.Errorf("outage %v: %d runs were lost and %d recorded, want both results", outage, lost.Load(), recorded.Load())
		}
	}
}

func TestEnsureRecordsRunThatReleasedItsLock(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		h := newCluster(3).host(t, redlock.Config{})
		wantResult(t, jobs.Ensure(t.Context(), h.Locker, "job", day, func(ctx context.Context, lease *redlock.Lease) error { return lease.Release(ctx) }), "ran")
		wantResult(t, jobs.Ensure(t.Context(), h.Locker, "job", day, succeed), "skipped")
	})
}

// This is a limit that docs/operations.md states.
func TestEvictionRepeatsJobWithBestEffort(t *testing.T) {
	admin, l := startOneServer(t, [2]string{"maxmemory-policy", "volatile-lru"}, [2]string{"maxmemory", "8mb"})
	must := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	wantResult(t, jobs.Ensure(t.Context(), l, "job", day, succeed), "ran")
	wantResult(t, jobs.Ensure(t.Context(), l, "job", day, succeed), "skipped")
	for i := 0; len(admin.Keys(t.Context(), successKey).Val()) > 0; i++ { // KEYS does not count as a use
		must(admin.Set(t.Context(), fmt.Sprint("cache", i), make([]byte, 256<<10), time.Hour).Err())
	}
	if stats := admin.Info(t.Context(), "stats").Val(); strings.Contains(stats, "evicted_keys:0") {
		t.Fatal("the server evicted nothing")
	}
	must(admin.ConfigSet(t.Context(), "maxmemory", "0").Err()) // so that the next lock is not evicted too
	wantResult(t, jobs.Ensure(t.Context(), l, "job", day, succeed), "ran")
}

func TestLeaderShutsDownAlthoughNodeHangs(t *testing.T) {
	const nodeTimeout = 200 * time.Millisecond
	for _, stop := range []bool{false, true} {
		bubble.Test(t, func(t *testing.T) {
			c := newCluster(3)
			h := c.host(t, redlock.Config{NodeTimeout: nodeTimeout})
			wantResult(t, jobs.Once(t.Context(), h.Locker, "job", day, succeed), "ran")
			e, err := jobs.StartElector(t.Context(), h.Locker, "leader", nil)
			if err != nil {
				t.Fatal(err)
			}
			time.Sleep(time.Second)
			c[0].Stop()
			wantResult(t, jobs.Once(t.Context(), h.Locker, "other", day, succeed), "ran")
			began := time.Now()
			if stop {
				e.Stop()
			}
			err = h.Close(context.Background())
			e.Stop()
			if err != nil || time.Since(began) > nodeTimeout || c.copies("leader") != 1 {
				t.Errorf("Close = %v after %v and left %d copies, want nil within %v and 1", err, time.Since(began), c.copies("leader"), nodeTimeout)
			}
		})
	}
}
