package admin

import (
	"maps"
	"slices"
	"time"

	"github.com/quorumlock/quorumlock/internal/cli"
	"github.com/quorumlock/quorumlock/internal/jobrecord"
	"github.com/quorumlock/quorumlock/internal/keyname"
)

// A foundJob holds the records of a job. At least one is not nil.
type foundJob struct {
	Key       string       `json:"key"`
	QuotedKey string       `json:"quoted_key"`
	Start     *foundRecord `json:"last_start,omitempty"`
	Success   *foundRecord `json:"last_success,omitempty"`
}

// A foundRecord is the latest start or success of a job.
type foundRecord struct {
	AgeMS  float64 `json:"age_ms"`
	HoldMS float64 `json:"hold_ms"`        // the hold or period
	Name   string  `json:"name,omitempty"` // the holder's Config.Name
	Votes  int     `json:"votes"`          // number of nodes that store it

	copies jobrecord.Copies
}

// record decodes k. It returns zero if k is not a job's record.
func (k storedKey) record() (r jobrecord.Record) {
	if keyname.RecordOwner(k.key) != "" {
		r, _ = jobrecord.Parse(k.value, k.ttl)
	}
	return r
}

// jobKeys selects the records and the claim of the job that has the given key.
func jobKeys(key string) keySource {
	return keySource{key, namedKeys(key+keyname.JobStart, key+keyname.JobSuccess, key+keyname.JobHold).read}
}

// newFoundRecord returns the latest record among copies, whose ages are those of elapsed ago.
// It returns nil if there is none.
func newFoundRecord(copies jobrecord.Copies, elapsed time.Duration) *foundRecord {
	r := copies.Latest()
	if !r.Exists() {
		return nil
	}
	found := &foundRecord{AgeMS: cli.Millis(r.Age + elapsed), HoldMS: cli.Millis(r.Hold), Name: r.Name, copies: copies}
	for _, other := range copies {
		if other.ID == r.ID {
			found.Votes++
		}
	}
	return found
}

// addJobs lists the jobs that have the given records, whose ages are as of l.Asked.
func (l *lockList) addJobs(records map[string]jobrecord.Copies) {
	keys, elapsed := map[string]bool{}, time.Since(l.Asked)
	for name := range records {
		keys[keyname.RecordOwner(name)] = true
	}
	for _, key := range slices.Sorted(maps.Keys(keys)) {
		l.Jobs = append(l.Jobs, foundJob{
			Key: key, QuotedKey: quoteKey(key),
			Start:   newFoundRecord(records[key+keyname.JobStart], elapsed),
			Success: newFoundRecord(records[key+keyname.JobSuccess], elapsed),
		})
	}
}
