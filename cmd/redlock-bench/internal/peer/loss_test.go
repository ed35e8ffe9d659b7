package peer

import (
	"fmt"
	"slices"
	"testing"
	"time"
)

// BenchmarkLoss is like BenchmarkArrivals, but has no added delay, and also counts the acquires
// that waited for TCP's retransmission timeout. It drops no packets itself. On Linux, this
// runs it in a network namespace that does, and takes about five minutes:
//
//	sh .ci/loss
func BenchmarkLoss(b *testing.B) {
	sharpenTimers(b)
	locks := map[int][]Library{1: {quorumlockLibrary, redsyncLibrary, redislockLibrary}, 3: {quorumlockLibrary, redsyncLibrary, redsyncFailFastLibrary}}
	for _, nodes := range []int{1, 3} {
		for _, rate := range []int{200, 1000} {
			b.Run(fmt.Sprintf("nodes=%d/rate=%d", nodes, rate), func(b *testing.B) {
				const (
					rounds   = 20
					poolSize = 64                     // so that a stalled connection delays no other call
					stalled  = 150 * time.Millisecond // Linux's shortest timeout is 200 ms
				)
				latencies := alternateArrivals(b, startDistantNodes(b, nodes, 0), locks[nodes], poolSize, rate, rounds)
				for i, all := range latencies {
					name := locks[nodes][i].Name
					prompt, _ := slices.BinarySearch(all, stalled)
					b.ReportMetric(percentileMillis(all, 90), name+"-p90-ms")
					b.ReportMetric(float64(len(all)-prompt), name+"-stalled")
				}
			})
		}
	}
}
