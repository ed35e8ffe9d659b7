package fence

import (
	"context"
	_ "embed"
	"fmt"
	"slices"
	"strings"
)

//go:embed guard.lua
var guard string

// The verdicts with which guard.lua refuses a fencing token.
const (
	staleVerdict     = "stale"     // a higher token is stored
	uncheckedVerdict = "unchecked" // the highest token is unknown
)

// hasVerdict reports whether err is guard.lua's refusal of t with the given verdict. The text that it
// looks for names t, so it occurs neither in the script's source nor in another token's refusal.
func hasVerdict(err error, t Token, verdict string) bool {
	return err != nil && strings.Contains(err.Error(), "(quorumlock guard: token "+t.String()+" is "+verdict+")")
}

// Redis protects data in Redis or Valkey from writes with stale fencing tokens.
// It is a function, supplied by the caller, that runs a Lua script on the
// server that stores the data. For example, with go-redis:
//
//	guard := fence.Redis(func(ctx context.Context, script string, keys []string, args ...any) (any, error) {
//		return redis.NewScript(script).Run(ctx, client, keys, args...).Result()
//	})
//
// The function may wrap the server's errors, but must preserve their text.
//
// Each resource needs a dedicated key, separate from the lock's keys, that
// stores its highest token. That key never expires. All keys in a call must be
// in the same hash slot, which a common hash tag ensures:
//
//	{stock:42}          the resource
//	{stock:42}:fence    its highest fencing token
//
// Redis can lose the highest token and then accept a stale one. This can happen
// after a failover to a lagging replica, or after a restart unless the server
// persists every write.
//
// The server must not evict the key, so maxmemory-policy must be noeviction or a
// volatile policy. A full server then rejects writes unless it can evict keys that
// have a TTL, so prefer a separate small server to changing a cache's policy.
// Under any other policy with a memory limit, a missing key is an error, even on
// a resource's first use. That check is skipped if scripts cannot run INFO, or if
// INFO names no policy.
type Redis func(ctx context.Context, script string, keys []string, args ...any) (any, error)

// Claim records fencing token t at key, so that all lower tokens are rejected
// from then on. Call it before reading any data that a later write depends on.
// Otherwise updates can be lost, as the package documentation shows.
//
// If key holds a higher token, Claim changes nothing and returns an error
// wrapping [ErrStale]. Claiming again with the same token has no effect.
//
// A higher token can supersede the claim at any time, so use [Redis.Run] for
// the writes that follow.
func (r Redis) Claim(ctx context.Context, key string, t Token) error {
	_, err := r.Run(ctx, key, t, "return 1", nil)
	return err
}

// Run atomically checks fencing token t, records it at key and runs script. It
// returns the script's result as returned by r. If key holds a higher token,
// Run changes nothing and returns an error wrapping [ErrStale]. If key holds a
// value that is not a fencing token, or may have been evicted, Run changes nothing
// and returns an error wrapping the server's. If script itself fails, Run returns
// r's error unchanged, whatever its code; script may have written before failing.
//
// KEYS[1] is key and ARGV[1] is t, so the script's keys start at KEYS[2] and
// its args at ARGV[2]. For example, this script sets a string:
//
//	return redis.call('SET', KEYS[2], ARGV[2])
//
// The script should return a value, because go-redis reports a nil reply as an
// error. It should also be idempotent: a client may resend it if the reply is
// lost, and it may have run even if ctx is canceled.
//
// Pass values that vary between calls in args, not in the script text, because
// the server caches each distinct script. Before Redis 7.4 and Valkey 8, that
// cache is unbounded. Later versions keep the last few hundred scripts, and
// evicted scripts must be sent again.
//
// The script may start with a shebang line such as "#!lua flags=allow-oom" if
// the server supports it. Run removes the no-writes flag because it must write
// t.
func (r Redis) Run(ctx context.Context, key string, t Token, script string, keys []string, args ...any) (any, error) {
	if err := t.check(); err != nil {
		return nil, err
	}
	whole, err := prependGuard(script)
	if err != nil {
		return nil, err
	}
	reply, err := r(ctx, whole, append([]string{key}, keys...), append([]any{t.String()}, args...)...)
	if hasVerdict(err, t, staleVerdict) {
		return nil, fmt.Errorf("%w: write to %q with token %s: %w", ErrStale, key, t, err)
	}
	if hasVerdict(err, t, uncheckedVerdict) {
		return nil, fmt.Errorf("fence: write to %q with token %s: %w", key, t, err)
	}
	return reply, err
}

// prependGuard inserts guard.lua at the start of script, after the shebang line
// if there is one. It removes the no-writes flag from that line.
func prependGuard(script string) (string, error) {
	if !strings.HasPrefix(script, "#!") {
		return guard + script, nil
	}
	line, rest, _ := strings.Cut(script, "\n")
	words := strings.Fields(line)
	if words[0] != "#!lua" {
		return "", fmt.Errorf("fence: unsupported script shebang %s: want #!lua", words[0])
	}
	for i, word := range words {
		if flags, ok := strings.CutPrefix(word, "flags="); ok {
			kept := slices.DeleteFunc(strings.Split(flags, ","), func(flag string) bool { return flag == "no-writes" })
			words[i] = "flags=" + strings.Join(kept, ",")
		}
	}
	words = slices.DeleteFunc(words, func(word string) bool { return word == "flags=" })
	return strings.Join(words, " ") + "\n" + guard + rest, nil
}
