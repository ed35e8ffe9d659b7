package admin

import (
	"maps"
	"slices"
	"time"

	"github.com/quorumlock/quorumlock/cmd/internal/cli"
	"github.com/quorumlock/quorumlock/internal/stored"
)

// A foundJob holds the records of a job that the nodes store. Start or Success may be nil, not both.
type foundJob struct {
	Key       string       `json:"key"`                    // the job's key, with its prefix
	QuotedKey string       `json:"quoted_key"`             // Key, quoted for a shell
	Start     *foundRecord `json:"last_start,omitempty"`   // the job's latest start; nil if no node records one
	Success   *foundRecord `json:"last_success,omitempty"` // the job's latest successful run; nil if none is recorded
}

// A foundRecord is the latest start or success of a job.
type foundRecord struct {
	AgeMS float64 `json:"age_ms"` // time since the start or success
	// HoldMS is the hold that was passed to jobs.Once, or the period that was passed to jobs.Ensure.
	HoldMS float64 `json:"hold_ms"`
	Name   string  `json:"name,omitempty"` // Config.Name (usually the host) of the client that ran the job
	Votes  int     `json:"votes"`          // number of nodes that store this record

	copies stored.JobCopies // the record on each node, by index; some may be older or missing
}

// record decodes k as the record of a job's last start or success. It returns zero for any other key.
func (k storedKey) record() (r stored.JobRecord) {
	if stored.RecordOwner(k.key) != "" {
		r, _ = stored.ParseJobRecord(k.value, k.ttl)
	}
	return r
}

// jobKeys selects the records and the claim of the job that has the given key.
func jobKeys(key string) keySource {
	return keySource{key, namedKeys(key+stored.JobStart, key+stored.JobSuccess, key+stored.JobHold).read}
}

// newFoundRecord returns the latest record among copies, or nil if there is none. It adds elapsed to
// the record's age.
func newFoundRecord(copies stored.JobCopies, elapsed time.Duration) *foundRecord {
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

// addJobs fills l.Jobs from records, which maps each record's key to its copies, aged as of l.Asked.
func (l *lockList) addJobs(records map[string]stored.JobCopies) {
	keys, elapsed := map[string]bool{}, time.Since(l.Asked)
	for name := range records {
		keys[stored.RecordOwner(name)] = true
	}
	for _, key := range slices.Sorted(maps.Keys(keys)) {
		starts, successes := records[key+stored.JobStart], records[key+stored.JobSuccess]
		start := newFoundRecord(starts, elapsed)
		if start != nil {
			start.AgeMS = cli.Millis(successes.Latest().AgeOfStart(starts.Latest().Age) + elapsed)
		}
		l.Jobs = append(l.Jobs, foundJob{Key: key, QuotedKey: quoteKey(key), Start: start, Success: newFoundRecord(successes, elapsed)})
	}
}
