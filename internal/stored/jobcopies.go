package stored

import (
	"slices"
	"time"

	"github.com/quorumlock/quorumlock/quorum"
)

// JobCopies holds each node's copy of a record, with ages as of one moment. An element is
// zero if the node has no copy or was not read.
type JobCopies []JobRecord

// Latest returns the most recent record, or zero if there is none.
//
// One copy is enough, because the others may have been lost. Sequence numbers start again
// after such a loss, so they decide only if a majority agrees. Otherwise the age does.
func (c JobCopies) Latest() (latest JobRecord) {
	for _, r := range c {
		if !r.Exists() || c.isSuperseded(r) {
			continue
		}
		r.Age = c.ageOf(r.ID)
		isNewer := !latest.Exists() || r.Age < latest.Age
		isFinalCopy := r.ID == latest.ID && r.Final
		if isNewer || isFinalCopy {
			latest = r
		}
	}
	return latest
}

// isSuperseded reports whether a majority has records that were written after r.
func (c JobCopies) isSuperseded(r JobRecord) bool {
	later := 0
	for _, other := range c {
		if other.Seq > r.Seq {
			later++
		}
	}
	return later >= quorum.Majority(len(c))
}

// ageOf returns the age that a record has reached on a majority or, if it has fewer
// copies, its least age. A minority that got it late, or whose clock was stepped, can then
// neither prolong nor shorten its hold.
func (c JobCopies) ageOf(id string) time.Duration {
	var ages []time.Duration
	for _, r := range c {
		if r.ID == id {
			ages = append(ages, r.Age)
		}
	}
	slices.Sort(ages)
	return ages[max(0, len(ages)-quorum.Majority(len(c)))]
}

// Without returns c without the records that have the given IDs, except for final copies.
func (c JobCopies) Without(ids []string) JobCopies {
	rest := slices.Clone(c)
	for i, r := range rest {
		if !r.Final && slices.Contains(ids, r.ID) {
			rest[i] = JobRecord{}
		}
	}
	return rest
}

// Next returns next, completed so that it can replace c. It does not shorten a hold that is in force.
// Nor does a success that is recorded late hide a run that began after its own.
func (c JobCopies) Next(next JobRecord) JobRecord {
	latest := c.Latest()
	next.Hold = max(next.Hold, latest.Hold-latest.Age)
	if latest.Exists() {
		next.Took = min(next.Took, latest.Age+latest.Took)
	}
	for _, r := range c {
		next.Seq = max(next.Seq, r.Seq+1)
	}
	return next
}

// Repairs returns the latest record for each node that has none or an earlier one, and zero
// for the others.
func (c JobCopies) Repairs() JobCopies {
	latest := c.Latest()
	repairs := make(JobCopies, len(c))
	for i, r := range c {
		if r.Seq < latest.Seq {
			replacesOtherRun := r.Exists() && r.ID != latest.After // see JobRecord.Final
			repairs[i] = latest
			repairs[i].Final = latest.Final || replacesOtherRun
		}
	}
	return repairs
}
