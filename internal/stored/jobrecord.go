package stored

import (
	"fmt"
	"strconv"
	"strings"
	"time"
	"unicode"
	"unicode/utf8"
)

// The record of a job's last start or last success is a string with a TTL:
//
//	quorumlock:job1 SEQ ID AFTER HOLD LIFE FINAL NAME
//
// HOLD and LIFE are in milliseconds, and FINAL is 0 or 1. AFTER and NAME may be empty, and
// NAME may contain spaces. LIFE minus the key's remaining TTL is the record's age, so that
// no wall clocks are compared. In a success, AFTER holds the run's duration instead, as in
// "7200000ms", which earlier formats take for an ID. [JobRecord] describes the other fields.

// The range of a hold or period, and how long a record outlasts it.
const (
	MinJobHold   = 100 * time.Millisecond
	MaxJobHold   = 32 * 24 * time.Hour
	JobRetention = time.Hour
)

// A JobRecord describes one start or success. The zero JobRecord means that there is none.
type JobRecord struct {
	Seq  int64         // greater than that of every copy that the writer read
	ID   string        // random, and the same in all copies
	Hold time.Duration // the writer's hold or period
	Age  time.Duration
	Name string // the writer's Config.Name

	// Took is the time from a run's start to the record of its success. It is zero in a start,
	// and before stored format 9.
	Took time.Duration
	// After is the ID of the record whose hold the writer of a start found to have ended, if any.
	After string
	// Final marks a copy with which another client has replaced a record other than After. It
	// stands for that record too, so its writer can no longer disregard it.
	Final bool

	MinTTL time.Duration // the least result of TTL; it is not stored
}

// Exists reports whether r is not the zero JobRecord.
func (r JobRecord) Exists() bool { return r.ID != "" }

// TTL returns how much longer the nodes should keep r, in whole milliseconds.
func (r JobRecord) TTL() time.Duration {
	return max(r.MinTTL, r.Hold+JobRetention-r.Age).Truncate(time.Millisecond)
}

// WasHeld reports whether r's hold had not ended the given time ago. That includes a hold
// that began later.
func (r JobRecord) WasHeld(ago time.Duration) bool { return r.Exists() && r.Age-ago < r.Hold }

// IsWithin reports whether r is younger than d.
func (r JobRecord) IsWithin(d time.Duration) bool { return r.Exists() && r.Age < d }

// IsRecentFor reports whether the run whose success r records began less than nine tenths of period
// ago. The other tenth keeps a call that comes a little early, as on a day of 23 hours, from
// leaving a period without a run.
func (r JobRecord) IsRecentFor(period time.Duration) bool { return r.IsWithin(period/10*9 - r.Took) }

// maxAgeLoss is the most by which rewrites are assumed to have reduced a record's age.
const maxAgeLoss = 10 * time.Second

// AgeOfStart returns the age of a job's last start, given its last success r, which may be zero, and
// the age that the start's record shows at the same moment.
//
// Each rewrite makes a record look younger by its round trip, so a short run can seem to start after
// its success. No other run starts within half a hold, so a start that is so close to r's is r's.
func (r JobRecord) AgeOfStart(recorded time.Duration) time.Duration {
	derived := r.Age + r.Took
	if derived-recorded < min(r.Hold/2, maxAgeLoss) {
		return max(recorded, derived)
	}
	return recorded
}

const jobHeader = "quorumlock:job1"

// Format returns the value of a key that stores r with the given TTL.
func (r JobRecord) Format(ttl time.Duration) string {
	final := 0
	if r.Final {
		final = 1
	}
	after := r.After
	if r.Took > 0 {
		after = fmt.Sprintf("%dms", r.Took.Milliseconds())
	}
	hold := r.Hold + time.Millisecond - 1 // round up
	return fmt.Sprintf("%s %d %s %s %d %d %d %s", jobHeader, r.Seq, r.ID, after, hold.Milliseconds(), (r.Age + ttl).Milliseconds(), final, r.Name)
}

// The most characters in a record's fields. Those of the numbers rule out overflows.
const (
	maxSeqDigits    = 18
	maxMillisDigits = 12
	maxIDLen        = 64
	maxNameLen      = 128
)

// ParseJobRecord decodes the value of a key whose remaining TTL is ttl. It reports false if the
// value is not a record.
func ParseJobRecord(value string, ttl time.Duration) (JobRecord, bool) {
	rest, hasHeader := strings.CutPrefix(value, jobHeader+" ")
	if !hasHeader {
		return JobRecord{}, false
	}
	fields := strings.SplitN(rest, " ", 7)
	if len(fields) < 7 {
		return JobRecord{}, false
	}
	id, after, final, name := fields[1], fields[2], fields[5], fields[6]
	seq, seqOK := parseNumber(fields[0], maxSeqDigits)
	hold, holdOK := parseMillis(fields[3])
	life, lifeOK := parseMillis(fields[4])
	numbersOK := seqOK && holdOK && lifeOK
	finalOK := final == "0" || final == "1"
	idsOK := id != "" && fitsID(id) && fitsID(after)
	if !numbersOK || !finalOK || !idsOK || !fitsName(name) {
		return JobRecord{}, false
	}
	r := JobRecord{Seq: seq, ID: id, After: after, Hold: hold, Age: max(0, life-ttl), Final: final == "1", Name: name}
	millis, hasUnit := strings.CutSuffix(after, "ms")
	if took, ok := parseMillis(millis); hasUnit && ok {
		r.Took, r.After = took, ""
	}
	return r, true
}

// parseNumber decodes an unsigned decimal number of at most maxDigits.
func parseNumber(field string, maxDigits int) (int64, bool) {
	n, err := strconv.ParseUint(field, 10, 63)
	return int64(n), err == nil && len(field) <= maxDigits
}

// parseMillis decodes a number of milliseconds.
func parseMillis(field string) (time.Duration, bool) {
	n, ok := parseNumber(field, maxMillisDigits)
	return time.Duration(n) * time.Millisecond, ok
}

// fitsID reports whether field is empty or can be an ID.
func fitsID(field string) bool {
	const alphabet = "0123456789ABCDEFGHIJKLMNOPQRSTUVWXYZ_abcdefghijklmnopqrstuvwxyz"
	return len(field) <= maxIDLen && strings.TrimLeft(field, alphabet) == ""
}

// fitsName reports whether field is short, and safe to print.
func fitsName(field string) bool {
	isControl := func(r rune) bool { return unicode.Is(unicode.C, r) }
	return utf8.RuneCountInString(field) <= maxNameLen && !strings.ContainsFunc(field, isControl)
}
