// Package journal records a lock history that may not fit in memory, and passes it to the checker
// in package history in parts. The parts give the same results as the whole.
//
// A hold is one lease as its holder observed it. Its times count from the start of the load. A part is a series of
// one key's holds that can be checked alone. A cut, where a part ends, can only fall between blocks, which are fixed
// numbers of consecutive holds. Separately, a [Store] tests fencing: holders append to its lists with their fencing
// tokens, and it checks each batch of appends, also called a part, for lost, duplicated or reordered writes.
package journal

import (
	"cmp"
	"iter"
	"time"

	"github.com/quorumlock/quorumlock/cmd/redlock-bench/internal/spool"
	"github.com/quorumlock/quorumlock/fence"
	"github.com/quorumlock/quorumlock/internal/harness/history"
)

const (
	// chunkSize is the number of leases that can be recorded without a temporary file.
	chunkSize = 1 << 16
	// blockSize is the number of a key's holds between two possible cuts.
	blockSize = 1 << 11
)

// A Journal records holds of exclusive locks. Its iterators end early if the temporary
// file fails, so callers must check Err. It is not safe for concurrent use.
type Journal struct {
	records   *spool.Spool[record] // all holds added so far, mostly in a temporary file
	keys      []string             // the distinct lock keys, in the order first added
	keyIndex  map[string]int32     // each lock key's index in keys
	blockSize int                  // number of holds in a full block; tests lower it
}

// A record is a history.Hold without pointers, so that it can be stored in the temporary file.
type record struct {
	key, holder int32       // key indexes Journal.keys; holder is the worker's ID
	fence       fence.Token // fencing token, or zero if there is none
	// called and acquired are when the acquire began and returned. until is when the lease's validity
	// ended, after any renewals. released is when Release was called, and lost is when the holder
	// noticed a loss. Zero means none.
	called, acquired, until, released, lost time.Duration
}

// New returns an empty Journal, which the caller must close. It calls warn if it falls back from disk to memory.
func New(warn func(error)) *Journal { return newJournal(chunkSize, blockSize, warn) }

// newJournal returns an empty Journal with the given chunk and block sizes, which tests lower.
func newJournal(chunkSize, blockSize int, warn func(error)) *Journal {
	j := &Journal{keyIndex: make(map[string]int32), blockSize: blockSize}
	j.records = spool.New(chunkSize, j.compare, warn)
	return j
}

// compare orders records by key and then by acquisition time.
func (j *Journal) compare(a, b record) int {
	if a.key != b.key {
		return cmp.Compare(j.keys[a.key], j.keys[b.key])
	}
	return cmp.Compare(a.acquired, b.acquired)
}

// Add records h, which must be neither shared nor a slot of a semaphore. Holds may be added in any order.
func (j *Journal) Add(h history.Hold) {
	key, known := j.keyIndex[h.Key]
	if !known {
		key = int32(len(j.keys))
		j.keyIndex[h.Key] = key
		j.keys = append(j.keys, h.Key)
	}
	j.records.Add(record{
		key: key, holder: int32(h.Holder), fence: h.Fence,
		called: h.Called, acquired: h.Acquired, until: h.Until, released: h.Released, lost: h.Lost,
	})
}

// Empty reports whether no hold was added.
func (j *Journal) Empty() bool { return len(j.keys) == 0 }

// All yields the holds, ordered by key and then by acquisition time.
func (j *Journal) All() iter.Seq[history.Hold] {
	return func(yield func(history.Hold) bool) {
		for r := range j.records.Sorted() {
			h := history.Hold{
				Key: j.keys[r.key], Holder: int(r.holder), Fence: r.fence,
				Called: r.called, Acquired: r.acquired, Until: r.until, Released: r.released, Lost: r.lost,
			}
			if !yield(h) {
				return
			}
		}
	}
}

// Err returns the first error from the temporary file.
func (j *Journal) Err() error { return j.records.Err() }

// Close deletes the temporary file.
func (j *Journal) Close() { j.records.Close() }
