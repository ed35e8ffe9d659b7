package journal

import (
	"iter"
	"math"
	"slices"
	"time"

	"github.com/quorumlock/quorumlock/fence"
	"github.com/quorumlock/quorumlock/internal/harness/history"
)

// Parts yields the holds in the order of All, in parts that each have one key. A part is
// valid only until the next one is yielded.
//
// Every violation involves at most two holds of one key. Parts cuts a key's history only
// where no such pair can span the cut:
//
//   - every earlier hold ended before any later one was acquired, and
//   - every earlier fencing token is below every later one.
//
// A part is therefore long only while holds overlap or fencing tokens are out of order.
func (j *Journal) Parts() iter.Seq[[]history.Hold] {
	return func(yield func([]history.Hold) bool) {
		sizes := j.partSizes()
		var part []history.Hold
		for h := range j.All() {
			part = append(part, h)
			if len(part) < sizes[0] {
				continue
			}
			if !yield(part) {
				return
			}
			part = part[:0]
			sizes = sizes[1:]
		}
	}
}

// partSizes returns the number of holds in each part.
func (j *Journal) partSizes() []int {
	var (
		sizes  []int
		key    string
		blocks []block // of key
	)
	for h := range j.All() {
		if h.Key != key {
			sizes = append(sizes, joinBlocks(blocks)...)
			key = h.Key
			blocks = blocks[:0]
		}
		if len(blocks) == 0 || blocks[len(blocks)-1].size == j.blockSize {
			blocks = append(blocks, block{began: h.Acquired, minFence: math.MaxInt64})
		}
		blocks[len(blocks)-1].add(h)
	}
	return append(sizes, joinBlocks(blocks)...)
}

// A block holds the span of times and fencing tokens of consecutive holds of one key, to decide where parts can end.
type block struct {
	size               int           // number of holds
	began, ended       time.Duration // began is the first acquisition; ended is the latest end of a hold
	minFence, maxFence fence.Token   // the smallest and largest valid fencing token of the holds
}

// add extends b with h, the key's next hold.
func (b *block) add(h history.Hold) {
	b.size++
	b.ended = max(b.ended, h.Acquired, endOf(h))
	if h.Fence.Valid() {
		b.minFence = min(b.minFence, h.Fence)
		b.maxFence = max(b.maxFence, h.Fence)
	}
}

// joinBlocks groups all blocks of one key into parts, and returns the number of holds in each part.
func joinBlocks(blocks []block) (sizes []int) {
	minFenceFrom := make([]fence.Token, len(blocks))
	minFence := fence.Token(math.MaxInt64)
	for i, b := range slices.Backward(blocks) {
		minFence = min(minFence, b.minFence)
		minFenceFrom[i] = minFence
	}
	var ended time.Duration
	var maxFence fence.Token
	for i, b := range blocks {
		canCut := ended < b.began && maxFence < minFenceFrom[i]
		if i == 0 || canCut {
			sizes = append(sizes, 0)
		}
		sizes[len(sizes)-1] += b.size
		ended = max(ended, b.ended)
		maxFence = max(maxFence, b.maxFence)
	}
	return sizes
}

// endOf returns when h expired, was released or was lost, whichever came first. If none
// of these occurred, it returns the largest duration.
func endOf(h history.Hold) time.Duration {
	end := time.Duration(math.MaxInt64)
	for _, at := range []time.Duration{h.Until, h.Released, h.Lost} {
		if at != 0 {
			end = min(end, at)
		}
	}
	return end
}
