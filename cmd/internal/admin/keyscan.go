package admin

import (
	"cmp"
	"context"
	"errors"
	"regexp"
	"slices"
	"strings"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/quorumlock/quorumlock/internal/stored"
	"github.com/quorumlock/quorumlock/redlock/node"
)

var (
	// leaseToken matches a quorumlock token and captures the holder's name.
	leaseToken   = regexp.MustCompile(`^[0-9a-f]{8}(?:-[0-9a-f]{4}){3}-[0-9a-f]{12}(?: (.+))?$`)
	counterKey   = regexp.MustCompile(`(?s)[{}].*` + stored.CounterMark + `(:[0-7]{6})?$|` + stored.CounterMark + `:\{.*\}$`)
	counterValue = regexp.MustCompile(`^\d+$`)
)

// noTTL is the TTL of a key that never expires. It sorts after all others.
const noTTL = time.Duration(1<<63 - 1)

// A storedKey is the name, value and TTL of a key, as read from one node.
type storedKey struct {
	key    string        // the name with its prefix, but without a shard's tag
	stored string        // the name on the server
	shard  stored.Shard  // the shard that it was read from; zero on other nodes
	value  string        // the key's contents; empty if not a string; application data is truncated
	ttl    time.Duration // remaining time, or noTTL
}

// A keyKind says what a storedKey holds, such as a lease, a queue or application data.
type keyKind int

const (
	keyOther    keyKind = iota // application data, or a lock in an unknown format
	keyLease                   // a quorumlock lease
	keyForeign                 // probably another library's lock
	keyCounter                 // a fencing token counter
	keyReaders                 // shared leases
	keyReserved                // a free lock that is reserved for a waiter
	keyQueue                   // the waiters for another key
	keyFlag                    // the key that exists while any lock under a prefix has waiters
	keyRecord                  // the last start or success of a job
)

// kind classifies k by its name, value and TTL.
func (k storedKey) kind() keyKind {
	switch {
	case k.ttl == noTTL:
		return keyOther
	case k.value == string(node.Reserved):
		return keyReserved
	case k.isRoster(stored.ReadersHeader):
		return keyReaders
	case k.isRoster(stored.QueueHeader) && stored.QueueOwner(k.key) != "":
		return keyQueue
	case len(k.value) >= truncatedLen:
		return keyOther
	case isFlagKey(k.key) && k.value == "1":
		return keyFlag
	case k.record().Exists():
		return keyRecord
	case leaseToken.MatchString(k.value):
		return keyLease
	case stored.IsForeignLock(k.value):
		return keyForeign
	case counterKey.MatchString(k.key) && counterValue.MatchString(k.value):
		return keyCounter
	}
	return keyOther
}

// A keySource says which keys a command reads from each node, by name or by pattern, and how.
type keySource struct {
	// routeKey is a key in the only Cluster slot that must be read, or "" to read all slots.
	routeKey string
	// read calls visit for each selected key on one server.
	read func(ctx context.Context, c server, visit func(storedKey)) error
}

// matchingKeys selects the keys that match any of the SCAN patterns. It
// continues past keys that an ACL denies and returns the first such error.
func matchingKeys(patterns ...string) keySource {
	return keySource{read: func(ctx context.Context, c server, visit func(storedKey)) (denied error) {
		r := keyReader{server: c, visit: visit}
		for _, pattern := range patterns {
			for cursor, more := uint64(0), true; more; {
				keys, next, err := c.scan(ctx, cursor, pattern)
				if err != nil {
					return err
				}
				err = r.read(ctx, slices.DeleteFunc(keys, isMarkerKey))
				if isConnectionError(err) {
					return err
				}
				denied, cursor, more = cmp.Or(denied, err), next, next != 0
			}
		}
		return denied
	}}
}

// matchingLocks selects the keys that match prefix and glob, and the queues and job records of all
// locks that do. It selects a queue by its lock's name, because a pattern may match only one of the two.
func matchingLocks(prefix, glob string) keySource {
	pattern := escapeGlob(prefix) + glob
	var routeKey string
	if stored.HasHashTag(prefix) { // all keys with this prefix share its slot
		routeKey = prefix
	}
	return keySource{routeKey: routeKey, read: func(ctx context.Context, c server, visit func(storedKey)) error {
		err := matchingKeys(pattern).read(ctx, c, func(k storedKey) {
			if k.kind() != keyQueue || glob == "*" && strings.HasPrefix(stored.QueueOwner(k.key), prefix) {
				visit(k)
			}
		})
		if glob == "*" || isConnectionError(err) {
			return err
		}
		companions := append(stored.QueuePatterns(pattern), stored.RecordPattern(pattern))
		queueErr := matchingKeys(companions...).read(ctx, c, func(k storedKey) {
			if kind := k.kind(); kind == keyQueue || kind == keyRecord {
				visit(k)
			}
		})
		if isConnectionError(queueErr) { // ignore error replies: an ACL may permit only the locks
			return queueErr
		}
		return err
	}}
}

// namedKeys selects the keys with exactly these names, which must share a Cluster slot.
func namedKeys(keys ...string) keySource {
	return keySource{keys[0], func(ctx context.Context, c server, visit func(storedKey)) error {
		storedNames, err := c.locate(ctx, keys...)
		r := keyReader{server: c, visit: visit}
		return cmp.Or(err, r.read(ctx, storedNames))
	}}
}

// isMarkerKey reports whether key is a marker key under some prefix. A plain client's claims on a
// Cluster of one shard have such names too.
func isMarkerKey(key string) bool { return strings.HasSuffix(key, stored.Marker) }

// isConnectionError reports whether err is an error other than a server's reply.
func isConnectionError(err error) bool { return err != nil && !errors.As(err, new(redis.Error)) }
