package admin

import (
	"cmp"
	"context"
	"fmt"
	"slices"

	"github.com/redis/go-redis/v9"

	"github.com/quorumlock/quorumlock/cmd/internal/cli"
	"github.com/quorumlock/quorumlock/internal/stored"
)

// directNodes holds the nodes of a command that reads or deletes keys without a Locker.
type directNodes struct {
	all       []cli.Node     // every node, at the index that a Locker would give it
	prefix    string         // the key prefix, from -prefix or the environment
	connector *cli.Connector // finds each node's masters
}

// newDirectNodes prepares to read or delete keys on set's nodes without a Locker. It does not connect.
func newDirectNodes(set cli.NodeSet, prefix string) directNodes {
	return directNodes{cli.ListNodes(set.URLs), prefix, &cli.Connector{Certificates: set.Certificates}}
}

// A server is a client of one master that holds keys of a node. On a shard, their stored names have a
// hash tag, which users neither see nor type.
type server struct {
	*redis.Client
	shard  stored.Shard // zero if the node is not a shard
	prefix string       // the command's key prefix, which may be only the start of the clients'
}

// onMasters calls do for each master of node i, and returns the first error. On a whole Cluster, a
// non-empty routeKey selects only that key's master. Canceling ctx interrupts do.
func (n directNodes) onMasters(ctx context.Context, i int, routeKey string, do func(server) error) error {
	node := n.all[i]
	masters, err := n.connector.FindMasters(ctx, node, routeKey)
	for _, opts := range masters {
		c := cli.NewClient(opts)
		// Close the client to interrupt a read: go-redis obeys ctx's deadline, but not its
		// cancellation.
		stop := context.AfterFunc(ctx, func() { c.Close() })
		failure := n.connector.Explain(do(server{c, node.Shard, n.prefix}), node.URL, c.Options())
		stop()
		c.Close()
		if failure != nil {
			failure = cmp.Or(ctx.Err(), failure)
		}
		if failure != nil && len(masters) > 1 {
			failure = fmt.Errorf("%s: %w", opts.Addr, failure)
		}
		err = cmp.Or(err, failure)
	}
	if err != nil {
		return shortError{err}
	}
	return nil
}

// removeTag returns the name that a key would have on a node that is not a shard. It
// returns false if the key does not belong to this node.
func (s server) removeTag(storedName string) (key string, ok bool) {
	if lock, ok := s.shard.RemoveTag(stored.QueueOwner(storedName)); ok && lock != "" {
		return stored.Queue(lock), true
	}
	return s.shard.RemoveTag(storedName)
}

// scan runs one SCAN from cursor. It returns the stored names of the keys that match pattern once a
// shard's tag is removed, and the next cursor.
func (s server) scan(ctx context.Context, cursor uint64, pattern string) (storedNames []string, next uint64, err error) {
	const count = 1000
	if !s.shard.IsShard() {
		return s.Scan(ctx, cursor, pattern, count).Result()
	}
	storedNames, next, err = s.Scan(ctx, cursor, "*"+s.shard.Tag+"*", count).Result()
	return slices.DeleteFunc(storedNames, func(name string) bool {
		key, ok := s.removeTag(name)
		return !ok || !stored.MatchGlob(pattern, key)
	}), next, err
}

// locate returns the stored names of keys, which must start with s.prefix. Only a shard changes them:
// its tag follows the clients' prefix, which may be longer than s.prefix. There, locate tries the tag
// at each possible position, and returns the names that exist.
func (s server) locate(ctx context.Context, keys ...string) (storedNames []string, err error) {
	if !s.shard.IsShard() {
		return keys, nil
	}
	p := s.Pipeline()
	var names []string
	var ttls []*redis.DurationCmd
	for _, key := range keys {
		for end := len(s.prefix); end < min(len(key), maxKeyLen) && stored.CanPrecedeTag(key[:end]); end++ {
			name := s.shard.AddTag(key[:end], key)
			names, ttls = append(names, name), append(ttls, p.PTTL(ctx, name))
		}
	}
	_, err = p.Exec(ctx)
	if isConnectionError(err) {
		return nil, err
	}
	var moving error // the slot's next master may have the keys that this one lacks
	for i, ttl := range ttls {
		switch {
		case redis.HasErrorPrefix(ttl.Err(), "NOPERM"): // an error only if every name is denied
			continue
		case redis.HasErrorPrefix(ttl.Err(), "ASK "):
			moving = fmt.Errorf("the slot is moving: %w", ttl.Err())
		case ttl.Err() != nil:
			return nil, ttl.Err()
		case ttl.Val() != -2:
			storedNames = append(storedNames, names[i])
		}
		err = nil
	}
	if len(storedNames) < len(keys) {
		err = cmp.Or(moving, err)
	}
	return storedNames, err
}

// maxKeyLen is the length of the longest key that a Locker accepts.
const maxKeyLen = 1024
