package redlock

import (
	"cmp"
	"strings"

	"github.com/quorumlock/quorumlock/internal/stored"
)

func (c *core) prefixedKey(key string) string { return c.cfg.KeyPrefix + key }

// checkKey returns an error if key is not a valid lock key.
func (c *core) checkKey(key string) error {
	switch n := len(c.cfg.KeyPrefix) + len(key); {
	case key == "":
		return invalidf("key is empty")
	case n > maxKeyLen:
		return invalidf("key has %d bytes including Config.KeyPrefix: the limit is %d", n, maxKeyLen)
	case hasJoinedSuffix(c.cfg.KeyPrefix, key, stored.Marker):
		return invalidf("key %q is reserved for the marker key: use another name", key)
	case c.cfg.Fair && hasJoinedSuffix(c.cfg.KeyPrefix, key, stored.Flag):
		return invalidf("key %q is reserved by Config.Fair: use another name", key)
	}
	counterOwner, queueOwner := stored.CounterOwner, stored.QueueOwner
	if c.sharded {
		counterOwner, queueOwner = stored.ShardCounterOwner, stored.ShardQueueOwner
	}
	if c.cfg.Fenced {
		if err := checkCompanionKey(c.prefixedKey(key), "fence counter", counterOwner); err != nil {
			return err
		}
	}
	if c.cfg.Fair {
		return checkCompanionKey(c.prefixedKey(key), "queue", queueOwner)
	}
	return nil
}

// checkKeyWithSuffix is like checkKey, for a call that also locks key+suffix.
func (c *core) checkKeyWithSuffix(key, suffix string) error {
	n, limit := len(c.cfg.KeyPrefix)+len(key), maxKeyLen-len(suffix)
	if n > limit {
		return invalidf("key has %d bytes including Config.KeyPrefix: the limit is %d, because the suffix %q is added", n, limit, suffix)
	}
	return cmp.Or(c.checkKey(key), c.checkKey(key+suffix))
}

// checkCompanionKey returns an error if key, which includes the prefix, is named like a key
// of the given kind that nodes store beside another lock. ownerOf returns that lock, or "".
func checkCompanionKey(key, kind string, ownerOf func(name string) string) error {
	if owner := ownerOf(key); owner != "" {
		return invalidf("key %q is reserved for the %s of key %q: use another name", key, kind, owner)
	}
	return nil
}

// hasJoinedSuffix reports whether prefix+key ends with suffix. It does not allocate.
func hasJoinedSuffix(prefix, key, suffix string) bool {
	if strings.HasSuffix(key, suffix) {
		return true
	}
	head, partial := strings.CutSuffix(suffix, key)
	return partial && strings.HasSuffix(prefix, head)
}
