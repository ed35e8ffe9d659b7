package client

import (
	"context"
	"errors"
	"fmt"
	"strings"

	"github.com/redis/go-redis/v9"

	"github.com/quorumlock/quorumlock/fence"
	"github.com/quorumlock/quorumlock/internal/harness/history"
)

// Work selects how a client modifies the resource while it holds the lock.
type Work string

const (
	// Append atomically appends an element to a list unless the fencing token
	// is stale.
	Append Work = "append"

	// Update first claims a list: it records its fencing token so that lower
	// tokens are rejected. It then reads the list, waits, and writes the list
	// back with one more element. The write is rejected if the token is stale.
	Update Work = "update"

	// Careless is like [Update] but does not check fencing tokens. It relies on
	// the lock alone to exclude other writers.
	Careless Work = "careless"
)

// A store is the protected resource. For each lock key, it holds a list and the
// highest fencing token seen.
type store struct{ client *redis.Client }

func (s store) guard() fence.Redis {
	return func(ctx context.Context, script string, keys []string, args ...any) (any, error) {
		return redis.NewScript(script).Run(ctx, s.client, keys, args...).Result()
	}
}

// ListOf returns the Redis key of the list that the given lock key protects.
func ListOf(key string) string { return "{" + key + "}" }

// fenceOf returns the Redis key of the highest fencing token seen for a lock key.
func fenceOf(key string) string { return "{" + key + "}:fence" }

// append implements [Append]. The script stores the element together with the
// fencing token that the server checked.
func (s store) append(ctx context.Context, key string, f fence.Token, element string) error {
	_, err := s.guard().Run(ctx, fenceOf(key), f,
		"return redis.call('APPEND', KEYS[2], ARGV[1] .. ':' .. ARGV[2] .. ' ')", []string{ListOf(key)}, element)
	return err
}

// read returns the list for key. For [Update], it first claims the list with f.
func (s store) read(ctx context.Context, w Work, key string, f fence.Token) (string, error) {
	if w == Update {
		if err := s.guard().Claim(ctx, fenceOf(key), f); err != nil {
			return "", err
		}
	}
	list, err := s.client.Get(ctx, ListOf(key)).Result()
	if errors.Is(err, redis.Nil) {
		err = nil
	}
	return list, err
}

// write stores list with element appended. Unless w is [Careless], it fails if
// f is stale.
func (s store) write(ctx context.Context, w Work, key string, f fence.Token, list, element string) error {
	list += fmt.Sprintf("%s:%s ", f, element)
	if w == Careless {
		return s.client.Set(ctx, ListOf(key), list, 0).Err()
	}
	_, err := s.guard().Run(ctx, fenceOf(key), f, "return redis.call('SET', KEYS[2], ARGV[2])", []string{ListOf(key)}, list)
	return err
}

// Log returns the entries of the list protected by key, in stored order. It
// returns nil if the list does not exist.
func Log(ctx context.Context, c *redis.Client, key string) (log []history.Entry, err error) {
	text, err := c.Get(ctx, ListOf(key)).Result()
	if err != nil && !errors.Is(err, redis.Nil) {
		return nil, err
	}
	for _, item := range strings.Fields(text) {
		e := history.Entry{Key: key}
		if _, err := fmt.Sscanf(item, "%d:%s", &e.Fence, &e.Element); err != nil {
			return nil, fmt.Errorf("parse entry %q of list %q: %w", item, key, err)
		}
		log = append(log, e)
	}
	return log, nil
}
