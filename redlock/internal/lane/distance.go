package lane

import "time"

// Apart from extra batches, a nearby node has one outstanding batch, which maximizes batching and
// adds little delay. A far node has several; otherwise an operation would be queued for half a round
// trip on average. Each batch costs system calls on both ends, so their number grows with the round
// trip, and their rate stays bounded.
const (
	MaxBatchesInFlight = 32 // maximum number of outstanding batches

	minFarBatches = 4                      // lowest limit on the outstanding batches of a far node
	timePerBatch  = 250 * time.Microsecond // a far node's batch limit is its round trip divided by this

	farLatency = 500 * time.Microsecond // round trip from which a node is far
	// timePerOp is added to farLatency for each operation in a batch. Large batches are slow even on
	// a nearby node, which takes 2.5 to 5 µs per script call. This is twice the higher figure.
	timePerOp = 10 * time.Microsecond
)

// A distance decides, from the latencies on a connection, how many batches may be outstanding.
type distance struct {
	roundTrip time.Duration // the shortest round trip on this connection
	far       bool          // the round trip is long enough for several outstanding batches
}

// observe records the latency of a batch with the given number of operations.
//
// The node becomes nearby if that latency is below the threshold for the batch's size. It
// becomes far again only if even its shortest round trip reaches the threshold, so a nearby
// node never becomes far by being slow.
func (d *distance) observe(latency time.Duration, operations int) {
	d.roundTrip = min(d.roundTrip, latency)
	threshold := farLatency + time.Duration(operations)*timePerOp
	if latency < threshold {
		d.far = false
	} else if d.roundTrip >= threshold {
		d.far = true
	}
}

// batchLimit returns how many batches may be outstanding, not counting extra batches.
func (d *distance) batchLimit() int {
	if !d.far {
		return 1
	}
	return int(min(max(d.roundTrip/timePerBatch, minFarBatches), MaxBatchesInFlight))
}
