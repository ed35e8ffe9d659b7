package scene

import (
	"context"
	"fmt"
	"maps"
	"os"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/quorumlock/quorumlock/internal/harness/redisproc"
	"github.com/quorumlock/quorumlock/redlock"
)

// StartCluster starts a Cluster whose only master serves all slots. The caller must close it.
func StartCluster(ctx context.Context) (*redisproc.Cluster, error) {
	return redisproc.StartCluster(ctx, redisproc.ClusterOptions{Shards: 1, Replicas: -1, NodeTimeout: time.Minute})
}

// Mark lets clients with the given key prefix use the nodes at once. The nodes must not have lost a lock.
func Mark(ctx context.Context, urls []string, prefix string) error {
	nodes, err := redlock.ParseNodes(urls...)
	if err != nil {
		return err
	}
	return redlock.InitUnused(ctx, nodes, redlock.Config{KeyPrefix: prefix})
}

// Save writes all keys of a server to file, as commands that any Redis version
// accepts. Each line holds one command, with each word quoted as a Go string.
// Save returns an error if a key is neither a string nor a hash.
func Save(ctx context.Context, client *redis.Client, file string) error {
	keys, err := client.Keys(ctx, "*").Result()
	if err != nil {
		return err
	}
	slices.Sort(keys)
	var text strings.Builder
	command := func(words ...string) {
		for i, word := range words {
			words[i] = strconv.QuoteToASCII(word)
		}
		text.WriteString(strings.Join(words, " ") + "\n")
	}
	for _, key := range keys {
		kind, err := client.Type(ctx, key).Result()
		if err != nil {
			return err
		}
		switch kind {
		case "string":
			value, err := client.Get(ctx, key).Result()
			if err != nil {
				return err
			}
			command("SET", key, value)
		case "hash":
			fields, err := client.HGetAll(ctx, key).Result()
			if err != nil {
				return err
			}
			words := []string{"HSET", key}
			for _, field := range slices.Sorted(maps.Keys(fields)) {
				words = append(words, field, fields[field])
			}
			command(words...)
		default:
			return fmt.Errorf("save key %q: unsupported type %s; add a case to scene.Save", key, kind)
		}
		if left, err := client.Do(ctx, "PTTL", key).Int64(); err != nil {
			return err
		} else if left > 0 {
			command("PEXPIRE", key, strconv.FormatInt(left, 10))
		}
	}
	return os.WriteFile(file, []byte(text.String()), 0o644)
}

// Restore runs the commands in a file written by [Save]. Each key gets the TTL
// that remained when it was saved, or minTTL if that is longer.
func Restore(ctx context.Context, client *redis.Client, file string, minTTL time.Duration) error {
	text, err := os.ReadFile(file)
	if err != nil {
		return err
	}
	for line := range strings.Lines(string(text)) {
		var words []any
		for line = strings.TrimSpace(line); line != ""; line = strings.TrimSpace(line) {
			quoted, err := strconv.QuotedPrefix(line)
			if err != nil {
				return fmt.Errorf("%s: %w: %s", file, err, line)
			}
			word, err := strconv.Unquote(quoted)
			if err != nil {
				return err
			}
			words, line = append(words, word), line[len(quoted):]
		}
		if words[0] == "PEXPIRE" {
			ttl, err := strconv.ParseInt(words[2].(string), 10, 64)
			if err != nil {
				return fmt.Errorf("%s: %w", file, err)
			}
			words[2] = max(ttl, minTTL.Milliseconds())
		}
		if err := client.Do(ctx, words...).Err(); err != nil {
			return fmt.Errorf("%s: %v: %w", file, words[0], err)
		}
	}
	return nil
}
