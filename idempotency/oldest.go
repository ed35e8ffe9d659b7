package idempotency

import (
	"cmp"
	"slices"
)

// oldestRecords selects the limit records whose leases ended first. Of n records, it
// keeps at most twice the limit in memory, and takes O(n log limit) steps.
type oldestRecords struct {
	limit int
	added int // number of calls of add
	kept  []numberedRecord
}

// A numberedRecord is a record and its position in a listing, which breaks ties.
type numberedRecord struct {
	Record
	number int
}

// add offers r for selection.
func (o *oldestRecords) add(r Record) {
	o.added++
	o.kept = append(o.kept, numberedRecord{r, o.added})
	if len(o.kept)/2 >= o.limit { // 2*o.limit could overflow
		o.trim()
	}
}

// trim sorts the kept records, and drops those beyond the limit.
func (o *oldestRecords) trim() {
	slices.SortFunc(o.kept, func(a, b numberedRecord) int {
		return cmp.Or(a.LeaseUntil.Compare(b.LeaseUntil), b.number-a.number)
	})
	o.kept = o.kept[:min(len(o.kept), o.limit)]
}

// sorted returns the selection, oldest first. Among equally old records, the last one added comes first.
func (o *oldestRecords) sorted() []Record {
	o.trim()
	records := make([]Record, len(o.kept))
	for i, r := range o.kept {
		records[i] = r.Record
	}
	return records
}
