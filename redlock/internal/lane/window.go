package lane

import "time"

// windowGain is the factor by which a window can grow in one round trip.
const windowGain = 1.25

// A window decides, from the latencies on a connection, up to how many outstanding operations
// extra batches may be sent. More of them help if the node's delay is in the path. If its
// throughput is the limit, they only wait where they can no longer be withdrawn.
type window struct {
	baseLatency time.Duration // the latency with at most MaxBatchSize operations outstanding
	capacity    int           // the operations that the node carries in that time
}

// observe records the latency of a batch. load is the number of operations that were
// outstanding once it was sent, including its own.
func (w *window) observe(latency time.Duration, load int) {
	if load <= MaxBatchSize || latency <= w.baseLatency {
		w.baseLatency, w.capacity = latency, load
		return
	}
	w.capacity = int(time.Duration(load) * w.baseLatency / latency)
}

// size returns the limit on the outstanding operations.
func (w *window) size() int { return max(MaxBatchSize, int(windowGain*float64(w.capacity))) }
