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

// probePermissions tests the user's permissions by running commands on an
// unused key, and records rejections in f. No command has an effect even if
// allowed. Invalid arguments work as probes because Redis checks permissions
// after the argument count but before parsing the arguments.
func (c *redisConn) probePermissions(ctx context.Context, key string, f *node.Facts) error {
	trials := []struct {
		command string
		args    []any
	}{
		{"set", []any{"set", key, "", "nx", "xx", "get"}}, // NX and XX conflict
		{"get", []any{"get", key}},
		{"mget", []any{"mget", key}},
		{"del", []any{"del", key}},
		{"exists", []any{"exists", key}},
		{"pttl", []any{"pttl", key}},
		{"pexpire", []any{"pexpire", key, "never"}}, // invalid TTL
		{"eval", []any{"eval", "return 0", 1, key}},
		{"evalsha", []any{"evalsha", strings.Repeat("0", 40), 1, key}}, // nonexistent script
		{"ping", []any{"ping"}},
		{"client|id", []any{"client", "id"}},
		{"client|kill", []any{"client", "kill", "id", int64(math.MaxInt64)}}, // unused ID; before Redis 7, 0 matches all clients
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
