package admin

import (
	"cmp"
	"context"
	"errors"
	"strings"

	"github.com/redis/go-redis/v9"

	"github.com/quorumlock/quorumlock/internal/stored"
)

// truncatedLen is the length to which application data is truncated. Every lock token and job
// record is shorter, but a roster need not be.
const truncatedLen = 512

// A keyReader reads keys from one server. It reads only the start of application data, because
// replies count toward maxmemory: large ones make a server evict keys or reject writes.
type keyReader struct {
	server
	visit         func(storedKey) // called for each key that was read
	lacksGetRange bool            // the server or its ACL rejects GETRANGE
}

// read calls r.visit for each named key that exists and is readable, and returns the first error.
func (r *keyReader) read(ctx context.Context, storedNames []string) error {
	if r.lacksGetRange {
		return r.readWhole(ctx, storedNames, nil)
	}
	replies, err := r.query(ctx, storedNames, func(p redis.Pipeliner, name string) *redis.StringCmd {
		return p.GetRange(ctx, name, 0, truncatedLen-1)
	})
	if err != nil {
		return err
	}
	var first error
	var again []string
	rejected := map[string]bool{}
	for _, k := range replies {
		start, err := k.value.Result()
		switch {
		case k.ttl.Err() != nil:
			first = cmp.Or(first, k.ttl.Err())
		case k.ttl.Val() == -2, isWrongType(err):
			r.visitIfExists(k)
		case start == "": // GETRANGE failed, or the key is empty or was just created: only GET can tell
			again = append(again, k.name)
			rejected[k.name] = err != nil && !errors.Is(err, redis.Nil)
		case len(start) == truncatedLen && hasRosterHeader(start):
			again = append(again, k.name)
		default:
			r.visitIfExists(k)
		}
	}
	err = r.readWhole(ctx, again, rejected)
	if isConnectionError(err) {
		return err
	}
	return cmp.Or(first, err)
}

// readWhole reads the named keys in full with GET, calls r.visit for each that exists, and returns
// the first error. rejected holds the keys on which GETRANGE has failed. If GET can read one of
// them, the cause was the command, so it sets r.lacksGetRange.
func (r *keyReader) readWhole(ctx context.Context, storedNames []string, rejected map[string]bool) (first error) {
	replies, err := r.query(ctx, storedNames, func(p redis.Pipeliner, name string) *redis.StringCmd { return p.Get(ctx, name) })
	if err != nil {
		return err
	}
	for _, k := range replies {
		err := k.value.Err()
		if errors.Is(err, redis.Nil) {
			continue
		}
		if err == nil || isWrongType(err) {
			err = k.ttl.Err()
		}
		if err != nil {
			first = cmp.Or(first, err)
			continue
		}
		r.lacksGetRange = r.lacksGetRange || rejected[k.name]
		r.visitIfExists(k)
	}
	return first
}

// A keyReply holds a server's replies about one key.
type keyReply struct {
	name  string             // the key's name on the server
	value *redis.StringCmd   // the reply to GET or GETRANGE
	ttl   *redis.DurationCmd // the reply to PTTL
}

// query reads each key's value, with get, and its TTL in one pipeline. It returns only connection errors.
func (r *keyReader) query(ctx context.Context, storedNames []string, get func(redis.Pipeliner, string) *redis.StringCmd) ([]keyReply, error) {
	p := r.Pipeline()
	replies := make([]keyReply, len(storedNames))
	for i, name := range storedNames {
		replies[i] = keyReply{name, get(p, name), p.PTTL(ctx, name)}
	}
	if _, err := p.Exec(ctx); isConnectionError(err) {
		return nil, err
	}
	return replies, nil
}

// visitIfExists passes k to r.visit as a storedKey, unless its PTTL shows that the key is missing.
func (r *keyReader) visitIfExists(k keyReply) {
	value, ttl := k.value.Val(), k.ttl.Val()
	if ttl == -1 {
		ttl = noTTL
	}
	if ttl < 0 {
		return
	}
	if len(value) > truncatedLen && !hasRosterHeader(value) {
		value = value[:truncatedLen] // to match the copies on nodes with GETRANGE
	}
	key, _ := r.removeTag(k.name)
	r.visit(storedKey{key, k.name, r.shard, value, ttl})
}

func hasRosterHeader(value string) bool {
	return strings.HasPrefix(value, stored.ReadersHeader) || strings.HasPrefix(value, stored.QueueHeader)
}

func isWrongType(err error) bool { return err != nil && redis.HasErrorPrefix(err, "WRONGTYPE") }
