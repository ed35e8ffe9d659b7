package admin

import (
	"context"
	"errors"
	"strings"

	"github.com/redis/go-redis/v9"

	"github.com/quorumlock/quorumlock/internal/roster"
	"github.com/quorumlock/quorumlock/redlock/node"
)

// isFlagKey reports whether key is named like the flag of Config.Fair under some prefix.
func isFlagKey(key string) bool { return strings.HasSuffix(key, "quorumlock:waiting") }

// queueOwner returns the lock whose queue is named key, or "" if there is none.
func queueOwner(key string) string {
	tagged, plain := strings.TrimSuffix(key, ":queue:{}"), key[:max(0, len(key)-len(":queue:{}"))/2]
	for _, lock := range []string{tagged, plain} {
		if node.QueueKey(lock) == key {
			return lock
		}
	}
	return ""
}

// isFairKey reports whether key is named like a queue or the flag.
func isFairKey(key string) bool { return isFlagKey(key) || queueOwner(key) != "" }

// roster decodes the value of k, which must have a TTL.
func (k storedKey) roster(header string) (roster.Roster, bool) {
	return roster.Parse(header, k.value, k.ttl.Milliseconds())
}

func (k storedKey) isRoster(header string) bool {
	_, ok := k.roster(header)
	return ok
}

// matchingLocks selects the keys that match prefix and glob, and the queues of all
// locks that do. The name of a queue may match when that of its lock does not, and
// the reverse.
func matchingLocks(prefix, glob string) keySource {
	pattern := escapeGlob(prefix) + glob
	return keySource{read: func(ctx context.Context, c *redis.Client, visit func(storedKey)) error {
		err := matchingKeys(pattern).read(ctx, c, func(k storedKey) {
			if k.kind() != keyQueue || glob == "*" && strings.HasPrefix(queueOwner(k.key), prefix) {
				visit(k)
			}
		})
		if glob == "*" || isConnectionError(err) {
			return err
		}
		queueErr := matchingKeys(pattern+":queue:{}", pattern+":queue:{"+pattern+"}").read(ctx, c, func(k storedKey) {
			if k.kind() == keyQueue {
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
