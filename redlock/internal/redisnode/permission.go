package redisnode

import (
	"context"
	"errors"
	"math"
	"strings"

	"github.com/redis/go-redis/v9"

	"github.com/quorumlock/quorumlock/redlock/internal/rediserr"
	"github.com/quorumlock/quorumlock/redlock/node"
)

// probePermissions finds out what this user may do, by trying on a key that nobody uses.
// Each command is one that changes nothing even where it is permitted: the node
// looks at permissions after it has counted the arguments, and before it reads
// them.
func (c *redisConn) probePermissions(ctx context.Context, key string, f *node.Facts) error {
	trials := []struct {
		command string
		args    []any
	}{
		{"set", []any{"set", key, "", "nx", "xx", "get"}}, // a contradiction
		{"get", []any{"get", key}},
		{"mget", []any{"mget", key}},
		{"del", []any{"del", key}},
		{"exists", []any{"exists", key}},
		{"pttl", []any{"pttl", key}},
		{"pexpire", []any{"pexpire", key, "never"}}, // no number
		{"eval", []any{"eval", "return 0", 1, key}},
		{"evalsha", []any{"evalsha", strings.Repeat("0", 40), 1, key}}, // no script
		{"ping", []any{"ping"}},
		{"client|id", []any{"client", "id"}},
		{"client|kill", []any{"client", "kill", "id", int64(math.MaxInt64)}}, // nobody's; 0 is everybody before version 7
	}
	pipe := c.conn.Pipeline()
	var cmds []*redis.Cmd
	for _, t := range trials {
		cmds = append(cmds, pipe.Do(ctx, t.args...))
	}
	if _, err := pipe.Exec(ctx); err != nil && !rediserr.Is(err) && !errors.Is(err, redis.Nil) {
		return err
	}
	for i, t := range trials {
		err := cmds[i].Err()
		recordRejection(f, t.command, err)
		switch rediserr.Of(err) {
		case rediserr.Key:
			f.RefusedKey = err.Error()
		case rediserr.State:
			if t.command == "set" {
				f.RefusedWrites = err.Error()
			}
		}
	}
	return nil
}
