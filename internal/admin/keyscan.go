package admin

import (
	"cmp"
	"context"
	"errors"
	"regexp"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/quorumlock/quorumlock/internal/cli"
)

var (
	// leaseToken matches a quorumlock token and captures the holder's name.
	leaseToken = regexp.MustCompile(`^[0-9a-f]{8}(?:-[0-9a-f]{4}){3}-[0-9a-f]{12}(?: (.+))?$`)
	// foreignToken matches the default tokens of redsync and redislock, which
	// are 16 bytes in base64.
	foreignToken = regexp.MustCompile(`^(?:[A-Za-z0-9+/]{21}[AQgw]==|[\w-]{21}[AQgw])$`)
	counterKey   = regexp.MustCompile(`(?s)\}.*:fence$|:fence:\{.*\}$`)
	counterValue = regexp.MustCompile(`^\d+$`)
)

// noTTL is the TTL of a key that never expires. It sorts after all others.
const noTTL = time.Duration(1<<63 - 1)

// A storedKey is a key on one node.
type storedKey struct {
	key   string
	value string // empty if the key is not a string
	ttl   time.Duration
}

// A keyKind classifies a storedKey.
type keyKind int

const (
	keyOther   keyKind = iota // application data, or a lock in an unknown format
	keyLease                  // a quorumlock lease
	keyForeign                // probably another library's lock
	keyCounter                // a fencing token counter
)

func (k storedKey) kind() keyKind {
	switch {
	case k.ttl == noTTL:
		return keyOther
	case leaseToken.MatchString(k.value):
		return keyLease
	case foreignToken.MatchString(k.value):
		return keyForeign
	case counterKey.MatchString(k.key) && counterValue.MatchString(k.value):
		return keyCounter
	}
	return keyOther
}

// A keySource calls visit for each key that it selects on a node.
type keySource func(ctx context.Context, c *redis.Client, visit func(storedKey)) error

// matchingKeys selects the keys that match any of the SCAN patterns. It
// continues past keys that an ACL denies and returns the first such error.
func matchingKeys(patterns ...string) keySource {
	return func(ctx context.Context, c *redis.Client, visit func(storedKey)) (denied error) {
		for _, pattern := range patterns {
			for cursor, more := uint64(0), true; more; {
				keys, next, err := c.Scan(ctx, cursor, pattern, 1000).Result()
				if err != nil {
					return err
				}
				err = namedKeys(keys...)(ctx, c, visit)
				if err != nil && !errors.As(err, new(redis.Error)) {
					return err
				}
				denied, cursor, more = cmp.Or(denied, err), next, next != 0
			}
		}
		return denied
	}
}

// namedKeys selects the given keys. It visits all that exist and are readable,
// and returns the first error.
func namedKeys(keys ...string) keySource {
	return func(ctx context.Context, c *redis.Client, visit func(storedKey)) (first error) {
		p := c.Pipeline()
		var gets []*redis.StringCmd
		var ttls []*redis.DurationCmd
		for _, key := range keys {
			gets, ttls = append(gets, p.Get(ctx, key)), append(ttls, p.PTTL(ctx, key))
		}
		if _, err := p.Exec(ctx); err != nil && !errors.As(err, new(redis.Error)) {
			return err
		}
		for i, key := range keys {
			value, err := gets[i].Result()
			if redis.HasErrorPrefix(err, "WRONGTYPE") {
				err = nil
			}
			switch ttl, err := ttls[i].Val(), cmp.Or(err, ttls[i].Err()); {
			case errors.Is(err, redis.Nil):
			case err != nil:
				first = cmp.Or(first, err)
			case ttl == -1:
				visit(storedKey{key, value, noTTL})
			case ttl >= 0:
				visit(storedKey{key, value, ttl})
			}
		}
		return first
	}
}

// clientOf returns a client that does not retry.
func clientOf(nodeURL string) *redis.Client {
	options := cli.MustParseURL(nodeURL)
	options.ContextTimeoutEnabled, options.MaxRetries, options.DialerRetries = true, -1, 1
	return redis.NewClient(options)
}
