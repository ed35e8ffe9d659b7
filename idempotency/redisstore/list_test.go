package redisstore_test

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"net"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/redis/go-redis/v9"

	"github.com/quorumlock/quorumlock/idempotency"
	"github.com/quorumlock/quorumlock/idempotency/redisstore"
)

// The records span several SCAN pages and are mixed with unrelated keys.
func TestListYieldsEveryRecord(t *testing.T) {
	client := dial(t, serve(t).Addr())
	s := redisstore.New(client, redisstore.Config{KeyPrefix: "a*[b]?"})
	want := map[string]bool{}
	pipe := client.Pipeline()
	for i := range 1500 {
		r := claim("a")
		r.Key.Value = fmt.Sprint(i)
		_, err := s.Claim(t.Context(), r)
		must(t, err)
		want[r.Key.Value] = true
		pipe.Set(t.Context(), "ab:orders:u1001:"+r.Key.Value, "unrelated", 0)
		pipe.Set(t.Context(), fmt.Sprint("a*[b]?:no key ", i), "unrelated", 0)
	}
	_, err := pipe.Exec(t.Context())
	must(t, err)
	got := map[string]bool{}
	for r, err := range s.List(t.Context(), idempotency.Filter{State: idempotency.StateInProgress}) {
		must(t, err)
		got[r.Key.Value] = true
	}
	if !maps.Equal(got, want) {
		t.Errorf("%d records, want %d", len(got), len(want))
	}

	ended, cancel := context.WithCancel(t.Context())
	cancel()
	for _, err := range s.List(ended, idempotency.Filter{}) {
		if !errors.Is(err, context.Canceled) {
			t.Errorf("List with a canceled context: got %v, want context.Canceled", err)
		}
	}
}

// An "unknown command" error from Redis echoes the arguments, which include the
// key of a record or the key prefix.
func TestListErrorsOmitCommandArguments(t *testing.T) {
	for _, command := range []string{"EVALSHA", "SCAN"} {
		client := dial(t, serve(t, "--rename-command", command, "").Addr())
		must(t, client.HSet(t.Context(), "idem:"+order.String(), "st", "P").Err())
		var err error
		for _, err = range redisstore.New(client, redisstore.Config{}).List(t.Context(), idempotency.Filter{}) {
		}
		var reply redis.Error
		if !errors.As(err, &reply) || strings.Contains(err.Error(), "idem:") || !strings.Contains(err.Error(), "unknown command") {
			t.Errorf("without %s: got %v, want an unknown command error without the arguments", command, err)
		}
	}
}

// Most records are completed. When listing unfinished records, List reads only
// the state field of the completed ones.
func TestListSkipsCompletedRecords(t *testing.T) {
	client := dial(t, serve(t).Addr())
	s := redisstore.New(client, redisstore.Config{})
	g := guard(t, s, idempotency.Config{})
	for i := range 100 {
		request := asked
		request.Key.Value = fmt.Sprint("done ", i)
		_, _, err := g.Do(t.Context(), request, answers(new(atomic.Int32), "o1001"))
		must(t, err)
	}
	_, err := s.Claim(t.Context(), claim("a"))
	must(t, err)
	must(t, client.ConfigResetStat(t.Context()).Err())
	found := 0
	for _, err := range s.List(t.Context(), idempotency.Filter{State: idempotency.StateInProgress}) {
		must(t, err)
		found++
	}
	if calls, _, _ := strings.Cut(info(t, client, "commandstats", "cmdstat_evalsha"), ","); found != 1 || calls != "calls=1" {
		t.Errorf("got %d records with EVALSHA %s, want 1 with calls=1", found, calls)
	}
}

// Slots migrate during iteration, some fully and some partially. List must
// neither miss a record nor fail.
func TestListWhileSlotsMove(t *testing.T) {
	client, nodes := cluster(t, 2)
	ctx, cancel := context.WithTimeout(t.Context(), hang)
	defer cancel()
	s := redisstore.New(client, redisstore.Config{})
	const records = 20
	for i := range records {
		c := claim("owner")
		c.Key.Value = fmt.Sprint("moving-", i)
		_, err := s.Claim(ctx, c)
		must(t, err)
	}
	must(t, client.Set(ctx, "idem:"+order.String(), "no record", 0).Err())
	seen := map[string]bool{}
	for r, err := range s.List(ctx, idempotency.Filter{}) {
		must(t, err)
		if len(seen) == 0 {
			for i := range records {
				k := order
				k.Value = fmt.Sprint("moving-", i)
				move(ctx, t, nodes[0], nodes[1], "idem:"+k.String(), i%2 == 0)
			}
		}
		seen[r.Key.Value] = true
	}
	if len(seen) != records {
		t.Errorf("got %d records, want %d", len(seen), records)
	}
	alone := redisstore.New(nodes[1], redisstore.Config{}) // this client does not follow redirects
	for _, err := range alone.List(ctx, idempotency.Filter{}) {
		must(t, err)
	}
}

// move migrates key to another server. If whole is true, it also reassigns the
// slot; otherwise the slot is left migrating.
func move(ctx context.Context, t *testing.T, from, to *redis.Client, key string, whole bool) {
	t.Helper()
	id := func(c *redis.Client) string {
		id, err := c.Do(ctx, "cluster", "myid").Text()
		must(t, err)
		return id
	}
	slot := from.ClusterKeySlot(ctx, key).Val()
	must(t, to.Do(ctx, "cluster", "setslot", slot, "importing", id(from)).Err())
	must(t, from.Do(ctx, "cluster", "setslot", slot, "migrating", id(to)).Err())
	host, port, _ := net.SplitHostPort(to.Options().Addr)
	must(t, from.Do(ctx, "migrate", host, port, key, 0, hang.Milliseconds()).Err())
	if whole {
		must(t, to.Do(ctx, "cluster", "setslot", slot, "node", id(to)).Err())
		must(t, from.Do(ctx, "cluster", "setslot", slot, "node", id(to)).Err())
	}
}
