package redisnode

import (
	"context"
	"crypto/rand"
	_ "embed" // for the script
	"slices"
	"strings"
	"sync"

	"github.com/redis/go-redis/v9"

	"github.com/quorumlock/quorumlock/internal/redisreply"
	"github.com/quorumlock/quorumlock/internal/stored"
	"github.com/quorumlock/quorumlock/redlock/internal/rediserr"
	"github.com/quorumlock/quorumlock/redlock/internal/redisfacts"
	"github.com/quorumlock/quorumlock/redlock/node"
)

//go:embed dryrun.lua
var dryRunSource string

// dryRunHeader starts every dry run, and identifies it in the server's logs.
const dryRunHeader = "-- dry run\n"

// dryRunWrapper returns dryrun.lua before and after its "#include" comment.
var dryRunWrapper = sync.OnceValues(func() (before, after string) {
	before, after, _ = strings.Cut(dryRunSource, "--#include script\n")
	return dryRunHeader + withoutComments(before), after
})

// A dryRun describes calls of a script that change no key. See dryrun.lua.
type dryRun struct {
	name   string   // the script's name, under which node.Facts.RefusedScripts reports its failure
	source string   // the script's Lua source
	keys   []string // the script's KEYS
	values []any    // for each key, the value that the script sees in it, or "" for none
	calls  [][]any  // the ARGV of each call
}

// queue adds the dry run to pipe.
func (d dryRun) queue(ctx context.Context, pipe redis.Pipeliner) *redis.Cmd {
	args := slices.Clone(d.values)
	for _, call := range d.calls {
		args = append(append(args, len(call)), call...)
	}
	before, after := dryRunWrapper()
	return pipe.Eval(ctx, before+withoutComments(d.source)+after, d.keys, args...)
}

// The arguments of dry runs. They are never stored.
const (
	dryToken = "token"
	dryTTL   = 1000
	dryFence = 1
)

// lockDryRuns returns dry runs on key that reach every command in the scripts for
// exclusive leases.
func lockDryRuns(key string, fenced bool) []dryRun {
	runs := []dryRun{{"release", releaseSource, []string{key}, []any{dryToken}, [][]any{{dryToken}}}}
	keys, held, counterTTL := []string{key}, []any{dryToken}, []any(nil)
	if fenced {
		// Any unused key in the same cluster slot can stand in for the counter.
		keys, held, counterTTL = append(keys, node.QueueKey(key)), append(held, dryFence), []any{dryTTL}
		runs = append(runs,
			dryRun{"acquire", acquireSource, keys, []any{"", ""}, [][]any{{dryToken, dryTTL, dryFence, dryTTL}}},
			dryRun{"acquire", stampSource, keys, held, [][]any{{dryToken, dryFence, dryTTL}}})
	}
	return append(runs,
		dryRun{"extend", extendSource, keys, held, [][]any{append([]any{dryToken, dryTTL}, counterTTL...)}},
		dryRun{"swap", swapSource, keys, held, [][]any{append([]any{"next", dryTTL, dryToken}, counterTTL...)}})
}

// fairDryRuns returns dry runs of fair.lua on key. In queue, a reader acquires, extends and releases,
// and a waiter joins the fair queue. In notify, a release notifies a waiter. Neither passes
// Binding.FlagKey, because a dry run's keys must not exist.
func fairDryRuns(key string) (queue, notify dryRun) {
	call := func(action, waiter string) []any {
		return []any{dryToken, dryTTL, waiter, "", stored.Waiter{}.Flags(), 1, "false", "", action}
	}
	join := call("acquire", stored.ChannelPrefix+rand.Text()+".1")
	reader := [][]any{call("acquire shared", ""), call("extend shared", ""), call("release shared", "")}
	source, keys := fairScript().Source, []string{key}
	return dryRun{"queue", source, keys, []any{""}, append(reader, join)},
		dryRun{"notify", source, keys, []any{dryToken}, [][]any{join, {dryToken, "", "release"}}}
}

// canTryScripts reports whether dry runs could succeed: f shows no rejection of writes, the key or a
// command that they use. Dry runs that must fail would only fill the server's ACL log.
func canTryScripts(f *node.Facts, fenced bool) bool {
	// A dry run is sent with EVAL, and needs neither GET nor PING.
	needed := func(command string) bool { return command != "evalsha" && command != "get" && command != "ping" }
	return f.RefusedWrites == "" && f.RefusedKey == "" && !slices.ContainsFunc(redisfacts.MissingCommands(f, fenced), needed)
}

// tryScripts makes a dry run of each script that the Locker may send, on an unused
// key, and records failures in f.
func (c *redisConn) tryScripts(ctx context.Context, key string, fenced bool, known rejections, f *node.Facts) error {
	runs := lockDryRuns(key, fenced)
	if c.marked {
		runs = append(runs, dryRun{"marker", markerSource, []string{key}, []any{""}, [][]any{{"", dryToken, dryTTL}}})
	}
	if c.flagKey != "" {
		queue, notify := fairDryRuns(key)
		runs = append(runs, queue)
		if !known.has("publish") && !known.has(channelTarget) {
			runs = append(runs, notify)
		}
	}
	c.clientMu.Lock()
	defer c.clientMu.Unlock()
	pipe := c.conn.Pipeline()
	replies := make([]*redis.Cmd, len(runs))
	for i, run := range runs {
		replies[i] = run.queue(ctx, pipe)
	}
	if _, err := pipe.Exec(ctx); err != nil && !rediserr.Is(err) {
		return err
	}
	for i, run := range runs {
		if err := replies[i].Err(); err != nil {
			if f.RefusedScripts == nil {
				f.RefusedScripts = make(map[string]string)
			}
			f.RefusedScripts[run.name] = redisreply.WithoutWords(redisreply.Reason(err.Error()))
		}
	}
	return nil
}
