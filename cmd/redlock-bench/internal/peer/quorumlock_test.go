package peer

import (
	"errors"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/quorumlock/quorumlock/redlock"
	"github.com/quorumlock/quorumlock/redlocktest"
)

// The report presents the benchmark's TTL and node timeout as the library's
// defaults.
func TestQuorumlockSettingsAreLibraryDefaults(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		nodes := redlocktest.NewNodes(1)
		l := nodes.Locker(t, redlock.Config{})
		lease, err := l.Acquire(t.Context(), "a")
		if err != nil {
			t.Fatal(err)
		}
		if left := lease.Remaining(); left > quorumTTL || left < quorumTTL*98/100 {
			t.Errorf("default lease is valid for %v, want %v less drift", left, quorumTTL)
		}
		nodes[0].Slow(2 * time.Second)
		began := time.Now()
		_, err = l.TryAcquire(t.Context(), "b")
		if took := time.Since(began); !errors.Is(err, redlock.ErrNoQuorum) || took != quorumNodeTimeout {
			t.Errorf("TryAcquire returned %v after %v, want ErrNoQuorum after %v", err, took, quorumNodeTimeout)
		}
	})
}

func TestTraceOmitsRenewalInterruptedByRelease(t *testing.T) {
	const ttl = 3 * time.Second // renewed after 1 s; an attempt times out after 300 ms
	for _, test := range []struct {
		releaseAt time.Duration
		failures  int
	}{
		{1100 * time.Millisecond, 0}, // during the first attempt
		{1400 * time.Millisecond, 1}, // after it has timed out
	} {
		synctest.Test(t, func(t *testing.T) {
			var mu sync.Mutex
			var errs []error
			trace := Trace{Renewed: func(_ string, err error) {
				mu.Lock()
				defer mu.Unlock()
				errs = append(errs, err)
			}}
			nodes := redlocktest.NewNodes(1)
			lease, err := nodes.Locker(t, redlock.Config{TTL: ttl, Trace: trace.redlock()}).Acquire(t.Context(), "k")
			if err != nil {
				t.Fatal(err)
			}
			lease.KeepAlive()
			nodes[0].Slow(time.Second)
			time.Sleep(test.releaseAt)
			lease.Release(t.Context()) // times out, because the node is slow
			synctest.Wait()
			mu.Lock()
			defer mu.Unlock()
			if len(errs) != test.failures || len(errs) > 0 && !errors.Is(errs[0], redlock.ErrNoQuorum) {
				t.Errorf("release after %v: got renewals %v, want %d with ErrNoQuorum", test.releaseAt, errs, test.failures)
			}
		})
	}
}
