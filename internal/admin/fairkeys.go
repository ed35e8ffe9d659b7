package admin

import (
	"strings"

	"github.com/quorumlock/quorumlock/internal/keyname"
	"github.com/quorumlock/quorumlock/internal/roster"
)

// isFlagKey reports whether key is named like the flag of Config.Fair under some prefix.
func isFlagKey(key string) bool { return strings.HasSuffix(key, keyname.Flag) }

// isFairKey reports whether key is named like a queue or the flag.
func isFairKey(key string) bool { return isFlagKey(key) || keyname.QueueOwner(key) != "" }

// roster decodes the value of k, which must have a TTL.
func (k storedKey) roster(header string) (roster.Roster, bool) {
	return roster.Parse(header, k.value, k.ttl.Milliseconds())
}

func (k storedKey) isRoster(header string) bool {
	_, ok := k.roster(header)
	return ok
}
