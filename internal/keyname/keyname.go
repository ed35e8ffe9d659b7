// Package keyname names the keys that nodes store beside locks, and the channels on
// which they notify waiters.
//
// The names are a stored format: processes of different releases must agree on them.
package keyname

import "strings"

const (
	// Marker follows the key prefix in the name of the marker key of Config.Strict.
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

// Counter returns the name of key's fence counter. The name starts with key, so that
// one ACL key pattern covers both. It hashes to the same cluster slot if
// [CanShareSlot] is true of key.
func Counter(key string) string {
	if hasBraces(key) {
		return key + CounterMark
	}
	return key + CounterMark + ":{" + key + "}"
}

// CounterOwner returns the lock whose fence counter has the given name, or "" if there
// is none. It does not allocate.
func CounterOwner(name string) string { return findOwner(name, CounterMark, CounterMark+":{") }

// Queue returns the name of key's queue, which has the same properties as that of its
// [Counter]. The script queue.lua computes the same name.
func Queue(key string) string {
	if hasBraces(key) {
		return key + queueMark + ":{}" // a bare ":queue" is common in applications' own keys
	}
	return key + queueMark + ":{" + key + "}"
}

// QueueOwner returns the lock whose queue has the given name, or "" if there is none.
// It does not allocate.
func QueueOwner(name string) string { return findOwner(name, queueMark+":{}", queueMark+":{") }

// QueuePatterns returns SCAN patterns that together match the queues of all locks that
// match pattern. They may match other keys too.
func QueuePatterns(pattern string) []string {
	return []string{pattern + queueMark + ":{}", pattern + queueMark + ":{" + pattern + "}"}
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

// findOwner returns key if name is key+suffix and key has braces, or if name is
// key+infix+key+"}" and key has none. Otherwise it returns "".
func findOwner(name, suffix, infix string) string {
	if key, ok := strings.CutSuffix(name, suffix); ok && hasBraces(key) {
		return key
	}
	key, rest, _ := strings.Cut(name, infix)
	if tag, ok := strings.CutSuffix(rest, "}"); ok && tag == key && !hasBraces(key) {
		return key
	}
	return ""
}

// HasHashTag reports whether key has a Redis Cluster hash tag: text between the first
// "{" and the next "}". If so, all keys that start with key share its slot.
func HasHashTag(key string) bool {
	_, rest, _ := strings.Cut(key, "{")
	return strings.Index(rest, "}") > 0
}

// CanShareSlot reports whether key's fence counter and queue hash to its cluster slot.
// They do unless key has braces but no hash tag.
func CanShareSlot(key string) bool { return !hasBraces(key) || HasHashTag(key) }

func hasBraces(key string) bool { return strings.ContainsAny(key, "{}") }
