package lane

import "time"

// windowGain is the factor by which a window can grow in one round trip.
const windowGain = 1.25

// A window limits the outstanding operations when extra batches are sent. It grows while more load
// leaves the latency unchanged, as when the delay is in the network. Once the node's throughput is
// the limit, more operations would only queue at the node, where they cannot be withdrawn.
type window struct {
	baseLatency time.Duration // latest latency with at most MaxBatchSize operations outstanding, or a lower one
	capacity    int           // estimated number of operations that the node completes in baseLatency
}

// observe updates the estimate of the node's capacity from the latency of a batch. load is the
// number of operations that were outstanding once it was sent, including its own.
func (w *window) observe(latency time.Duration, load int) {
	if load <= MaxBatchSize || latency <= w.baseLatency {
		w.baseLatency, w.capacity = latency, load
		return
	}
	w.capacity = int(time.Duration(load) * w.baseLatency / latency)
}

// size returns the limit on the outstanding operations.
func (w *window) size() int { return max(MaxBatchSize, int(windowGain*float64(w.capacity))) }
