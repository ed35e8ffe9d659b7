package redlock

import (
	"strings"

	"github.com/quorumlock/quorumlock/internal/keyname"
)

func (c *core) prefixedKey(key string) string { return c.cfg.KeyPrefix + key }

// checkKey returns an error if key is not a valid lock key.
func (c *core) checkKey(key string) error {
	switch n := len(c.cfg.KeyPrefix) + len(key); {
	case key == "":
		return invalidf("key is empty")
	case n > maxKeyLen:
		return invalidf("key has %d bytes including Config.KeyPrefix: the limit is %d", n, maxKeyLen)
	case c.cfg.Strict && hasJoinedSuffix(c.cfg.KeyPrefix, key, keyname.Marker):
		return invalidf("key %q is reserved for the marker of Config.Strict: use another name", key)
	case c.cfg.Fair && hasJoinedSuffix(c.cfg.KeyPrefix, key, keyname.Flag):
		return invalidf("key %q is reserved by Config.Fair: use another name", key)
	}
	if c.cfg.Fenced {
		if err := c.checkCompanionKey(c.prefixedKey(key), "fence counter", keyname.CounterOwner); err != nil {
			return err
		}
	}
	if c.cfg.Fair && c.sharded {
		return c.checkCompanionKey(c.prefixedKey(key), "queue", keyname.ShardQueueOwner)
	}
	if c.cfg.Fair {
		return c.checkCompanionKey(c.prefixedKey(key), "queue", keyname.QueueOwner)
	}
	return nil
}

// checkCompanionKey returns an error if the nodes cannot store a second key of the given
// kind beside key, which includes the prefix, or if key is itself named like one. ownerOf
// returns the lock to which such a name belongs, or "".
func (c *core) checkCompanionKey(key, kind string, ownerOf func(name string) string) error {
	if !c.sharded && !keyname.CanShareSlot(key) {
		return invalidf("key %q has braces but no valid hash tag, so its %s cannot share its cluster slot: "+
			"use a non-empty tag, as in {user}:cart, or remove the braces", key, kind)
	}
	if owner := ownerOf(key); owner != "" {
		return invalidf("key %q is reserved for the %s of key %q: use another name", key, kind, owner)
	}
	return nil
}

// hasJoinedSuffix reports whether prefix+key ends with suffix. It does not allocate.
func hasJoinedSuffix(prefix, key, suffix string) bool {
	head, partial := strings.CutSuffix(suffix, key)
	return strings.HasSuffix(key, suffix) || partial && strings.HasSuffix(prefix, head)
}
