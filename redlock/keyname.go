package redlock

import (
	"strings"

	"github.com/quorumlock/quorumlock/internal/keyname"
)

// A companion is a kind of key that the nodes store beside a lock.
type companion struct {
	what  string                   // for messages
	owner func(name string) string // the lock whose companion has this name, or ""
}

var (
	fenceCounter = companion{"fence counter", keyname.CounterOwner}
	waiterQueue  = companion{"queue", keyname.QueueOwner}
)

// check returns an error if key, which includes the prefix, cannot have such a
// companion or is itself the name of one.
func (c companion) check(key string) error {
	if !keyname.CanShareSlot(key) {
		return invalidf("key %q has braces but no valid hash tag, so its %s cannot share its cluster slot: "+
			"use a non-empty tag, as in {user}:cart, or remove the braces", key, c.what)
	}
	if owner := c.owner(key); owner != "" {
		return invalidf("key %q is reserved for the %s of key %q: use another name", key, c.what, owner)
	}
	return nil
}

// flagKey returns the name of the flag key, or "" if Fair is not set.
func (c Config) flagKey() string {
	if !c.Fair {
		return ""
	}
	return c.KeyPrefix + keyname.Flag
}

// hasJoinedSuffix reports whether prefix+key ends with suffix. It does not allocate.
func hasJoinedSuffix(prefix, key, suffix string) bool {
	head, partial := strings.CutSuffix(suffix, key)
	return strings.HasSuffix(key, suffix) || partial && strings.HasSuffix(prefix, head)
}
