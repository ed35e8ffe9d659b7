package redisnode

import (
	"cmp"
	"context"
	"crypto/rand"
	"errors"
	"math"
	"strings"

	"github.com/redis/go-redis/v9"

	"github.com/quorumlock/quorumlock/internal/stored"
	"github.com/quorumlock/quorumlock/redlock/internal/rediserr"
	"github.com/quorumlock/quorumlock/redlock/node"
)

// permissionScript does nothing, and permissionDigest identifies it in EVALSHA.
const permissionScript = "return 0"

var permissionDigest = redis.NewScript(permissionScript).Hash()

// checkPermissions tests the user's permissions by running commands on an unused key, and records
// rejections in f. It does not send the commands in known. An allowed command changes no data and
// causes no error reply, which would show in the server's statistics.
func (c *redisConn) checkPermissions(ctx context.Context, key string, known rejections, f *node.Facts) error {
	trials := []struct {
		command string
		args    []any
	}{
		{"set", []any{"set", key, "", "xx"}}, // XX never creates a key
		{"get", []any{"get", key}},
		{"mget", []any{"mget", key}},
		{"del", []any{"del", key}},
		{"exists", []any{"exists", key}},
		{"pttl", []any{"pttl", key}},
		{"pexpire", []any{"pexpire", key, 1}},
		{"eval", []any{"eval", permissionScript, 1, key}},
		{"evalsha", []any{"evalsha", permissionDigest, 1, key}},
		{"ping", []any{"ping"}},
		{"client|id", []any{"client", "id"}},
		{"client|kill", []any{"client", "kill", "id", int64(math.MaxInt64)}}, // unused ID; before Redis 7, 0 matches all clients
	}
	pipe := c.conn.Pipeline()
	cmds := make([]*redis.Cmd, len(trials))
	for i, t := range trials {
		if !known.has(t.command) {
			cmds[i] = pipe.Do(ctx, t.args...)
		}
	}
	if _, err := pipe.Exec(ctx); err != nil && !rediserr.Is(err) && !errors.Is(err, redis.Nil) {
		return err
	}
	scripting := true
	for i, t := range trials {
		if cmds[i] == nil {
			recordRejection(f, t.command, known[t.command])
			continue
		}
		err := cmds[i].Err()
		if err == nil || errors.Is(err, redis.Nil) {
			continue
		}
		switch kind := rediserr.Of(err); {
		case kind == rediserr.Command, kind == rediserr.Unknown:
			recordRejection(f, t.command, kind)
		case kind == rediserr.Key:
			f.RefusedKey = err.Error()
		case t.command == "set":
			f.RefusedWrites = err.Error()
		case t.command == "eval": // a dry run reports the reason
			scripting = false
		case strings.HasPrefix(err.Error(), "ERR ") && (scripting || t.command != "evalsha"):
			// The arguments are valid, so this is a nonstandard way to reject the command.
			recordRejection(f, t.command, rediserr.Unknown)
		}
	}
	return nil
}

// checkFairPermissions records in f whether the user may access c.flagKey, publish and subscribe, as
// Config.Fair requires. It skips what known rejects, and leaves the connection subscribed. go-redis
// is bypassed, because with RESP3 it would discard the reply to SUBSCRIBE.
func (c *redisConn) checkFairPermissions(known rejections, f *node.Facts) error {
	channel := stored.ChannelPrefix + rand.Text()
	for _, t := range []struct {
		args    []string
		target  string
		refused *bool
	}{
		{[]string{"eval", permissionScript, "1", c.flagKey}, flagTarget, &f.RefusedFlag}, // needs read and write access
		{[]string{"publish", channel, ""}, channelTarget, &f.RefusedChannel},
		{[]string{"subscribe", channel}, channelTarget, &f.RefusedChannel},
	} {
		kind := cmp.Or(known[t.args[0]], known[t.target])
		if kind == rediserr.Other {
			err := c.roundTrip(func(b []byte) []byte {
				b = appendCommand(b, t.args...)
				return b
			}, func() error {
				_, err := c.socket.values.readMessage()
				if !rediserr.Is(err) {
					return err
				}
				kind = rediserr.Of(err)
				if kind == rediserr.Other && t.target == channelTarget {
					kind = rediserr.Unknown // rejected with a nonstandard error
				}
				return nil
			})
			if err != nil {
				return err
			}
		}
		recordRejection(f, t.args[0], kind)
		*t.refused = *t.refused || kind == rediserr.Key
	}
	return nil
}

// The entries of rejections that are not commands. Their reason is [rediserr.Key].
const flagTarget, channelTarget = "~flag", "&channel"

// rejections maps commands, in ACL notation, to the reason why a server rejects
// them: [rediserr.Command] or [rediserr.Unknown].
type rejections map[string]rediserr.Kind

// has reports whether r lists command as rejected.
func (r rejections) has(command string) bool { return r[command] != rediserr.Other }
