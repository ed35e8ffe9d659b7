package admin

import (
	"context"
	"errors"
	"strings"

	"github.com/redis/go-redis/v9"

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

// matchingLocks selects the keys that match prefix and glob, and the queues and job
// records of all locks that do. The name of a queue may match when that of its lock does
// not, and the reverse.
func matchingLocks(prefix, glob string) keySource {
	pattern := escapeGlob(prefix) + glob
	return keySource{read: func(ctx context.Context, c server, visit func(storedKey)) error {
		err := matchingKeys(pattern).read(ctx, c, func(k storedKey) {
			if k.kind() != keyQueue || glob == "*" && strings.HasPrefix(keyname.QueueOwner(k.key), prefix) {
				visit(k)
			}
		})
		if glob == "*" || isConnectionError(err) {
			return err
		}
		companions := append(keyname.QueuePatterns(pattern), keyname.RecordPattern(pattern))
		queueErr := matchingKeys(companions...).read(ctx, c, func(k storedKey) {
			if kind := k.kind(); kind == keyQueue || kind == keyRecord {
				visit(k)
			}
		})
		if isConnectionError(queueErr) { // an ACL may permit only the locks
			return queueErr
		}
		return err
	}}
}

// isConnectionError reports whether err is an error other than a server's reply.
func isConnectionError(err error) bool { return err != nil && !errors.As(err, new(redis.Error)) }
