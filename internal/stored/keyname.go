package stored

import "strings"

const (
	// Marker follows the key prefix in the name of the marker key.
	Marker = "quorumlock:marker"

	// Flag follows the key prefix in the name of a key that exists while any lock with
	// that prefix has waiters. Otherwise a release need not read its queue.
	Flag = "quorumlock:waiting"

	// ChannelPrefix starts the name of each Locker's notification channel.
	ChannelPrefix = "quorumlock:"

	// CounterMark follows the lock key in the name of its fence counter.
	CounterMark = ":fence"

	// JobStart and JobSuccess follow a job's key in the names of its records.
	JobStart   = ":quorumlock:start"
	JobSuccess = ":quorumlock:success"

	// JobHold follows a job's key in the name of the lock that claims a tick.
	JobHold = ":hold"

	// queueMark follows the lock key in the name of its queue.
	queueMark = ":queue"
)

// A companion is a kind of key that nodes store beside a lock. Its name has one of three forms:
//
//	k:fence:{k}        if the lock key has no braces
//	{k}:fence          if it has a hash tag
//	a}b:fence:243317   if it has braces but no hash tag; see slotDigits
type companion struct {
	mark   string // follows the lock key
	tagged string // is all that follows a lock key with a hash tag
}

var (
	counters = companion{CounterMark, CounterMark}
	queues   = companion{queueMark, queueMark + ":{}"} // a bare ":queue" is common in applications' own keys
)

// name returns the name of key's companion.
func (c companion) name(key string) string {
	switch {
	case !hasBraces(key):
		return key + c.mark + ":{" + key + "}"
	case HasHashTag(key):
		return key + c.tagged
	}
	digits := slotDigits(key, c.mark)
	return key + c.mark + ":" + string(digits[:])
}

// findOwner returns the key whose companion has the given name, or "" if there is none.
func (c companion) findOwner(name string) string {
	if !hasBraces(name) {
		return ""
	}
	if key, ok := strings.CutSuffix(name, c.tagged); ok && HasHashTag(key) {
		return key
	}
	key, rest, _ := strings.Cut(name, c.mark+":{")
	if tag, ok := strings.CutSuffix(rest, "}"); ok && tag == key && !hasBraces(key) {
		return key
	}
	end := max(0, len(name)-len(zeroDigits))
	if key, ok := strings.CutSuffix(name[:end], c.mark+":"); ok && !HasHashTag(key) {
		if digits := slotDigits(key, c.mark); name[end:] == string(digits[:]) {
			return key
		}
	}
	return ""
}

// Counter returns the name of key's fence counter. The name starts with key, so that
// one ACL key pattern covers both, and hashes to the same cluster slot.
func Counter(key string) string { return counters.name(key) }

// CounterOwner returns the lock whose fence counter has the given name, or "" if there
// is none. It does not allocate.
func CounterOwner(name string) string { return counters.findOwner(name) }

// Queue returns the name of key's queue, which has the same properties as that of its
// [Counter]. The script queue.lua computes the same name.
func Queue(key string) string { return queues.name(key) }

// QueueOwner returns the lock whose queue has the given name, or "" if there is none.
// It does not allocate.
func QueueOwner(name string) string { return queues.findOwner(name) }

// QueuePatterns returns SCAN patterns that together match the queues of all locks that
// match pattern. They may match other keys too.
func QueuePatterns(pattern string) []string {
	start := pattern + queueMark + ":"
	return []string{start + "{}", start + "{" + pattern + "}", start + digitsPattern}
}

// RecordOwner returns the job that has a record of the given name, or "" if there is none.
func RecordOwner(name string) string {
	for _, suffix := range []string{JobStart, JobSuccess} {
		if key, ok := strings.CutSuffix(name, suffix); ok {
			return key
		}
	}
	return ""
}

// RecordPattern returns a SCAN pattern that matches the records of all jobs that match
// pattern. It may match other keys too.
func RecordPattern(pattern string) string { return pattern + ":quorumlock:s*" }

// HasHashTag reports whether key has a Redis Cluster hash tag: text between the first
// "{" and the next "}". If so, all keys that start with key share its slot.
func HasHashTag(key string) bool {
	_, rest, _ := strings.Cut(key, "{")
	return strings.Index(rest, "}") > 0
}

func hasBraces(key string) bool { return strings.ContainsAny(key, "{}") }
