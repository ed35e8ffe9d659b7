package redisstore

import (
	"context"
	"errors"
	"fmt"
	"iter"
	"slices"
	"strings"
	"sync"

	"github.com/redis/go-redis/v9"

	"github.com/quorumlock/quorumlock/idempotency"
	"github.com/quorumlock/quorumlock/internal/redisreply"
)

// scanCount is the number of keys that the server examines per SCAN call.
const scanCount = 500

// List implements [idempotency.Lister]. It uses SCAN to walk the whole keyspace of the server, or
// of every master of a cluster, so it is suitable only for admin tools and periodic sweeps.
func (s *Store) List(ctx context.Context, f idempotency.Filter) iter.Seq2[idempotency.Record, error] {
	return func(yield func(idempotency.Record, error) bool) {
		masters, err := s.masters(ctx)
		if err != nil {
			yield(idempotency.Record{}, redactedError{err})
			return
		}
		for _, master := range masters {
			if !s.listMaster(ctx, master, f, yield) {
				return
			}
		}
	}
}

// listMaster yields the records on one server and reports whether iteration should continue.
func (s *Store) listMaster(ctx context.Context, master redis.Cmdable, f idempotency.Filter, yield func(idempotency.Record, error) bool) bool {
	var cursor uint64
	for {
		names, next, err := master.Scan(ctx, cursor, escapeGlob(s.prefix)+"*", scanCount).Result()
		if err != nil {
			yield(idempotency.Record{}, redactedError{err})
			return false
		}
		for _, name := range skipCompleted(ctx, master, names, f) {
			k, ours := s.parseKey(name)
			if !ours {
				continue
			}
			r, err := s.getIfMatches(ctx, master, k, f)
			if errors.Is(err, idempotency.ErrNotFound) {
				continue
			}
			if err != nil {
				yield(idempotency.Record{}, redactedError{err})
				return false
			}
			if !yield(r, nil) {
				return false
			}
		}
		if next == 0 {
			return true
		}
		cursor = next
	}
}

// skipCompleted removes the Redis keys of completed records from names, unless f can match them.
// This avoids reading those records, which are the majority and hold large responses.
func skipCompleted(ctx context.Context, master redis.Cmdable, names []string, f idempotency.Filter) []string {
	matchesCompleted := !f.Due && (f.State == 0 || f.State == idempotency.StateSuccess)
	if matchesCompleted || len(names) == 0 {
		return names
	}
	var states []*redis.SliceCmd
	master.Pipelined(ctx, func(p redis.Pipeliner) error {
		for _, name := range names {
			states = append(states, p.HMGet(ctx, name, "st"))
		}
		return nil
	}) // on failure the name is kept, and reading the record reports the error
	var unfinished []string
	for i, state := range states {
		if fields := state.Val(); len(fields) == 0 || fields[0] != "S" {
			unfinished = append(unfinished, names[i])
		}
	}
	return unfinished
}

// getIfMatches returns the record for k if it matches f, and ErrNotFound otherwise.
// Keys that hold other data or are migrating to another server also yield
// ErrNotFound, so that they do not abort a sweep.
func (s *Store) getIfMatches(ctx context.Context, master redis.Cmdable, k idempotency.Key, f idempotency.Filter) (idempotency.Record, error) {
	reply, err := getScript.Run(ctx, master, []string{s.prefix + k.String()}).Slice()
	if hasErrorCode(err, "MOVED", "ASK") { // the slot is migrating; a cluster client follows the redirect
		reply, err = s.runScript(ctx, getScript, k).Slice()
	}
	switch {
	case hasErrorCode(err, "WRONGTYPE", "MOVED", "ASK"):
		return idempotency.Record{}, idempotency.ErrNotFound
	case err != nil:
		return idempotency.Record{}, err
	case len(reply) == 0:
		return idempotency.Record{}, idempotency.ErrNotFound
	}
	r, now, err := readRecord(k, reply)
	if err != nil {
		return idempotency.Record{}, err
	}
	if f.State != 0 && r.State != f.State {
		return idempotency.Record{}, idempotency.ErrNotFound
	}
	due := r.State != idempotency.StateSuccess && !now.Before(r.LeaseUntil)
	if f.Due && !due {
		return idempotency.Record{}, idempotency.ErrNotFound
	}
	return r, nil
}

// hasErrorCode reports whether err is a Redis error with one of the codes.
func hasErrorCode(err error, codes ...string) bool {
	var reply redis.Error
	if !errors.As(err, &reply) {
		return false
	}
	code, _, _ := strings.Cut(redisreply.Reason(reply.Error()), " ")
	return slices.Contains(codes, code)
}

// masters returns a client for each server that can hold records.
func (s *Store) masters(ctx context.Context) ([]redis.UniversalClient, error) {
	var mu sync.Mutex // guards masters: add is called concurrently
	var masters []redis.UniversalClient
	add := func(_ context.Context, c *redis.Client) error {
		mu.Lock()
		defer mu.Unlock()
		masters = append(masters, c)
		return nil
	}
	switch c := s.client.(type) {
	case interface { // a *redis.ClusterClient, or a type that embeds one
		ForEachMaster(context.Context, func(context.Context, *redis.Client) error) error
	}:
		err := c.ForEachMaster(ctx, add)
		return masters, err
	case interface { // likewise for a *redis.Ring
		ForEachShard(context.Context, func(context.Context, *redis.Client) error) error
	}:
		err := c.ForEachShard(ctx, add)
		return masters, err
	}
	// A wrapper may hide several servers. Without keys, Watch sends nothing, and fails if it needs one to pick a server.
	if err := s.client.Watch(ctx, func(*redis.Tx) error { return nil }); err != nil {
		return nil, fmt.Errorf("redisstore: cannot find the masters behind %T: %w: "+
			"if it wraps a *redis.ClusterClient or *redis.Ring, pass that, or a type that embeds it", s.client, err)
	}
	return []redis.UniversalClient{s.client}, nil
}

// escapeGlob returns a pattern that matches only text.
func escapeGlob(text string) string {
	return strings.NewReplacer(`\`, `\\`, `*`, `\*`, `?`, `\?`, `[`, `\[`, `]`, `\]`).Replace(text)
}
