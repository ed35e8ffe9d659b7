package peer

import (
	"fmt"
	"strconv"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/quorumlock/quorumlock/internal/harness/redisproc"
)

// BenchmarkWorkers measures quorumlock's throughput on three nodes, with workers that lock
// new keys in a loop.
func BenchmarkWorkers(b *testing.B) {
	for _, roundTrip := range []time.Duration{0, 2 * time.Millisecond, 10 * time.Millisecond} {
		for _, workers := range []int{1, 64, 1024} {
			b.Run(fmt.Sprintf("rtt=%v/workers=%d", roundTrip, workers), func(b *testing.B) {
				l := openWarm(b, startDistantNodes(b, 3, roundTrip), workers)
				var locks atomic.Int64
				var running sync.WaitGroup
				begun := time.Now()
				for range workers {
					running.Go(func() {
						for time.Since(begun) < time.Duration(b.N)*time.Second {
							lockNewKey(b, l)
							locks.Add(1)
						}
					})
				}
				running.Wait()
				b.ReportMetric(0, "ns/op")
				b.ReportMetric(float64(locks.Load())/time.Since(begun).Seconds(), "locks/s")
			})
		}
	}
}

// startDistantNodes starts n servers, and returns URLs that add roundTrip to each request.
func startDistantNodes(b *testing.B, n int, roundTrip time.Duration) (urls []string) {
	for range n {
		addr := redisproc.StartForTest(b, redisproc.Options{}).Addr()
		if roundTrip > 0 {
			proxy := redisproc.ProxyForTest(b, addr)
			proxy.Away(roundTrip)
			addr = proxy.Addr()
		}
		urls = append(urls, "redis://"+addr)
	}
	return urls
}

// openWarm returns a client that has served the given number of concurrent calls, so that
// it has opened its connections and loaded its scripts.
func openWarm(b *testing.B, urls []string, calls int) Locker {
	l := open(b, quorumlockLibrary, Site{URLs: urls, TTL: 30 * time.Second})
	lockNewKey(b, l)
	var running sync.WaitGroup
	for range calls {
		running.Go(func() { lockNewKey(b, l) })
	}
	running.Wait()
	return l
}

// lastKey numbers the keys of lockNewKey.
var lastKey atomic.Int64

// lockNewKey acquires and releases an unused key.
func lockNewKey(b *testing.B, l Locker) {
	lease, err := l.Acquire(b.Context(), strconv.FormatInt(lastKey.Add(1), 10))
	if err == nil {
		err = lease.Release(b.Context())
	}
	if err != nil {
		b.Error(err)
	}
}
