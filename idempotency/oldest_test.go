package idempotency

import (
	"math"
	"math/bits"
	"math/rand/v2"
	"slices"
	"testing"
	"time"
)

func TestOldestRecordsAreSortedWithLatestTieFirst(t *testing.T) {
	random := rand.New(rand.NewPCG(1, 2))
	for _, limit := range []int{1, 2, 7, 100, 299, 300, math.MaxInt} {
		oldest := oldestRecords{limit: limit}
		var want []Record
		for i := range int64(300) {
			r := Record{Attempt: i, LeaseUntil: time.Unix(random.Int64N(20), 0)}
			oldest.add(r)
			want = append(want, r)
		}
		slices.Reverse(want)
		slices.SortStableFunc(want, func(a, b Record) int { return a.LeaseUntil.Compare(b.LeaseUntil) })
		want = want[:min(len(want), limit)]
		if !slices.EqualFunc(oldest.sorted(), want, func(a, b Record) bool { return a.Attempt == b.Attempt }) {
			t.Errorf("limit %d: wrong records or order", limit)
		}
	}
}

// Each record is older than all before it, so keeping them sorted would move them all each time.
func TestOldestRecordsBoundMovesAndMemory(t *testing.T) {
	const n = 2000
	for _, limit := range []int{10, n / 4, n} {
		oldest := oldestRecords{limit: limit}
		var slots [n]int // the record last seen at each index
		moves := 0
		for i := range int64(n) {
			oldest.add(Record{LeaseUntil: time.Unix(n-i, 0)})
			if len(oldest.kept) > 2*limit {
				t.Fatalf("limit %d: %d records are kept", limit, len(oldest.kept))
			}
			for j := range oldest.kept {
				if number := oldest.kept[j].number; slots[j] != number {
					slots[j] = number
					moves++
				}
			}
		}
		if most := n * bits.Len(n); moves > most {
			t.Errorf("limit %d: %d records moved, want at most %d", limit, moves, most)
		}
	}
}
