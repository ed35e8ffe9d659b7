package peer

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"strconv"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/quorumlock/quorumlock/internal/harness/redisproc"
)

// BenchmarkArrivals measures the latency of acquires that arrive at random, each for its own
// key. Workers in a loop would move in step, and hide the time that a call waits for a batch.
// The peer is redislock on one node, and the faster variant of redsync on three. Its pool
// has a connection for every concurrent call. This takes about four minutes:
//
//	go test ./cmd/redlock-bench/internal/peer -run '^$' -bench Arrivals -benchtime 1x
func BenchmarkArrivals(b *testing.B) {
	sharpenTimers(b)
	peers := map[int][]Library{1: {redislockLibrary}, 3: {redsyncLibrary, redsyncFailFastLibrary}}
	for _, nodes := range []int{1, 3} {
		for _, millis := range []int{2, 5, 20, 70} {
			for _, rate := range []int{200, 1000} {
				roundTrip := time.Duration(millis) * time.Millisecond
				b.Run(fmt.Sprintf("nodes=%d/rtt=%v/rate=%d", nodes, roundTrip, rate), func(b *testing.B) {
					compareArrivals(b, startDistantNodes(b, nodes, roundTrip), peers[nodes], rate)
				})
			}
		}
	}
}

// compareArrivals reports the percentiles of quorumlock and of the best of peers.
func compareArrivals(b *testing.B, urls []string, peers []Library, rate int) {
	const (
		rounds   = 3
		poolSize = 256 // the highest load has 140 concurrent calls on average
	)
	latencies := alternateArrivals(b, urls, append([]Library{quorumlockLibrary}, peers...), poolSize, rate, rounds)
	for _, percent := range []int{50, 90} {
		var millis []float64
		for _, all := range latencies {
			millis = append(millis, percentileMillis(all, percent))
		}
		ours, best := millis[0], slices.Min(millis[1:])
		b.ReportMetric(ours, fmt.Sprintf("p%d-ms", percent))
		b.ReportMetric(best, fmt.Sprintf("p%d-peer-ms", percent))
		b.ReportMetric(ours/best, fmt.Sprintf("p%d-ratio", percent))
	}
}

// alternateArrivals gives locks the same arrivals in alternating rounds, and returns the
// sorted latencies of each. The first must be quorumlock; the others get pools of poolSize.
func alternateArrivals(b *testing.B, urls []string, locks []Library, poolSize, rate, rounds int) [][]time.Duration {
	var pooled []string
	for _, url := range urls {
		pooled = append(pooled, fmt.Sprint(url, "?pool_size=", poolSize))
	}
	lockers := []Locker{openWarm(b, locks[0], urls, poolSize)}
	for _, p := range locks[1:] {
		lockers = append(lockers, openWarm(b, p, pooled, poolSize))
	}

	latencies := make([][]time.Duration, len(lockers))
	for round := range uint64(rounds * b.N) {
		for i, l := range lockers {
			latencies[i] = append(latencies[i], measureArrivals(b, l, rate, round)...)
		}
	}
	for _, all := range latencies {
		slices.Sort(all)
	}
	b.ReportMetric(0, "ns/op")
	return latencies
}

func percentileMillis(sorted []time.Duration, percent int) float64 {
	return 1000 * sorted[len(sorted)*percent/100].Seconds()
}

// measureArrivals returns the latencies of the acquires that arrive in about 1.5 seconds, as a
// Poisson process with the given rate per second.
func measureArrivals(b *testing.B, l Locker, rate int, seed uint64) []time.Duration {
	random := rand.New(rand.NewPCG(seed, 0))
	latencies := make([]time.Duration, rate*3/2)
	var calls sync.WaitGroup
	due := time.Now()
	for i := range latencies {
		due = due.Add(time.Duration(random.ExpFloat64() * float64(time.Second) / float64(rate)))
		time.Sleep(time.Until(due))
		calls.Go(func() { latencies[i] = lockNewKey(b, l) })
	}
	calls.Wait()
	return latencies
}

// BenchmarkWorkers measures quorumlock's throughput on three nodes, with workers that lock
// new keys in a loop.
func BenchmarkWorkers(b *testing.B) {
	for _, roundTrip := range []time.Duration{0, 2 * time.Millisecond, 10 * time.Millisecond} {
		for _, workers := range []int{1, 64, 1024} {
			b.Run(fmt.Sprintf("rtt=%v/workers=%d", roundTrip, workers), func(b *testing.B) {
				l := openWarm(b, quorumlockLibrary, startDistantNodes(b, 3, roundTrip), workers)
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
func openWarm(b *testing.B, lock Library, urls []string, calls int) Locker {
	// redsync derives its timeout from the TTL, and a burst of handshakes needs a long one.
	l := open(b, lock, Site{URLs: urls, TTL: 30 * time.Second})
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

// lockNewKey acquires and releases an unused key, and returns the duration of the acquire.
func lockNewKey(b *testing.B, l Locker) time.Duration {
	key := strconv.FormatInt(lastKey.Add(1), 10)
	begun := time.Now()
	lease, err := l.Acquire(b.Context(), key)
	took := time.Since(begun)
	if err == nil {
		err = lease.Release(b.Context())
	}
	if err != nil {
		b.Error(err)
	}
	return took
}
