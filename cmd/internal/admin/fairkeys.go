package admin

import (
	"strings"

	"github.com/quorumlock/quorumlock/internal/stored"
)

// isFlagKey reports whether key is named like the flag key of Config.Fair, which exists while any
// lock under its prefix has waiters.
func isFlagKey(key string) bool { return strings.HasSuffix(key, stored.Flag) }

// isFairKey reports whether key is named like one that Config.Fair stores beside the locks: a lock's
// queue, or the key that exists while any lock under a prefix has waiters.
func isFairKey(key string) bool { return isFlagKey(key) || stored.QueueOwner(key) != "" }

// roster decodes k's value as the kind of roster that header names: readers or waiters. It reports false
// for any other value. The caller must ensure that k has a TTL, which shows which entries have expired.
func (k storedKey) roster(header string) (stored.Roster, bool) {
	return stored.ParseRoster(header, k.value, k.ttl.Milliseconds())
}

// isRoster reports whether k's value is a roster of the kind that header names: readers or waiters.
func (k storedKey) isRoster(header string) bool {
	_, ok := k.roster(header)
	return ok
}
