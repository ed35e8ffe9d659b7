package redlock

import (
	"strings"

	"github.com/quorumlock/quorumlock/redlock/node"
)

// fenceMark follows the lock key in the name of its fence counter.
const fenceMark = ":fence"

// counterKey returns the name of key's fence counter. The name starts with key,
// so that one ACL key pattern covers both, and it hashes to the same cluster
// slot. key must have passed fenceCounter.check.
func counterKey(key string) string {
	if strings.ContainsAny(key, "{}") {
		return key + fenceMark
	}
	return key + fenceMark + ":{" + key + "}"
}

// A companion is a kind of key that the nodes store beside a lock.
type companion struct {
	what string // for messages
	mark string // follows the lock key in the name
	name func(key string) string
}

var (
	fenceCounter = companion{"fence counter", fenceMark, counterKey}
	waiterQueue  = companion{"queue", ":queue", node.QueueKey}
)

// check returns an error if key, which includes the prefix, cannot have such a
// companion or is itself the name of one.
func (c companion) check(key string) error {
	if strings.ContainsAny(key, "{}") && hashTag(key) == "" {
		return invalidf("key %q has braces but no valid hash tag, so its %s cannot share its cluster slot: "+
			"use a non-empty tag, as in {user}:cart, or remove the braces", key, c.what)
	}
	for i := 1; i < len(key); i++ {
		if strings.HasPrefix(key[i:], c.mark) && c.name(key[:i]) == key {
			return invalidf("key %q is reserved for the %s of key %q: use another name", key, c.what, key[:i])
		}
	}
	return nil
}

// flagName follows KeyPrefix in the name of a key that exists while any lock with that
// prefix has waiters. Otherwise a release need not read its queue.
const flagName = "quorumlock:waiting"

// flagKey returns the name of that key, or "" if Fair is not set.
func (c Config) flagKey() string {
	if !c.Fair {
		return ""
	}
	return c.KeyPrefix + flagName
}

// hasJoinedSuffix reports whether prefix+key ends with suffix. It does not allocate.
func hasJoinedSuffix(prefix, key, suffix string) bool {
	head, partial := strings.CutSuffix(suffix, key)
	return strings.HasSuffix(key, suffix) || partial && strings.HasSuffix(prefix, head)
}

// hashTag returns key's Redis Cluster hash tag: the text between the first "{"
// and the next "}". It returns "" if there is no tag, in which case the whole
// key determines the slot.
func hashTag(key string) string {
	_, rest, _ := strings.Cut(key, "{")
	tag, _, closed := strings.Cut(rest, "}")
	if !closed {
		return ""
	}
	return tag
}
