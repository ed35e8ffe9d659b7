package redisnode

import (
	"context"
	"fmt"
	"reflect"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/quorumlock/quorumlock/internal/harness/redisproc"
	"github.com/quorumlock/quorumlock/internal/harness/respfake"
	"github.com/quorumlock/quorumlock/internal/stored"
	"github.com/quorumlock/quorumlock/redlock/internal/batchtest"
	"github.com/quorumlock/quorumlock/redlock/node"
)

// The Lua scripts on a real server and their Go equivalents on the fake server
// must pass the same cases.
func TestFenceScripts(t *testing.T) {
	t.Run("real server", func(t *testing.T) {
		t.Parallel()
		checkFenceScripts(t, startServer(t, redisproc.Options{}).admin)
	})
	t.Run("in memory", func(t *testing.T) {
		checkFenceScripts(t, batchtest.FakeClient(t, newRespServer(t, respfake.Options{})))
	})
}

// Placeholders for a key that does not hold a string.
const (
	absentValue = "(nothing)"
	listValue   = "(list)"
)

// These TTLs are in milliseconds. They are far enough apart that the speed of
// the test does not matter.
const (
	shortTime, longTime, longerTime = 100000, 500000, 900000
)

// A pair holds the values of a lock key and its fence counter.
type pair struct{ lock, counter string }

// store queues commands that replace the lock key name and its counter with p.
func (p pair) store(ctx context.Context, pipe redis.Pipeliner, name string) {
	for key, held := range map[string]string{name: p.lock, stored.Counter(name): p.counter} {
		pipe.Del(ctx, key)
		switch held {
		case absentValue:
		case listValue:
			pipe.LPush(ctx, key, "item")
		default:
			pipe.Do(ctx, "set", key, held, "px", shortTime)
		}
	}
}

// readPair returns the values of the lock key name and its counter, and their
// TTLs rounded to units of 100 s.
func readPair(t *testing.T, rdb *redis.Client, name string) (p pair, ttls string) {
	t.Helper()
	ctx := context.Background()
	get := func(key string) (string, int) {
		held, err := rdb.Get(ctx, key).Result()
		switch {
		case err == redis.Nil:
			held = absentValue
		case err != nil:
			held = listValue
		}
		left, err := rdb.PTTL(ctx, key).Result()
		if err != nil {
			t.Fatal(err)
		}
		return held, int((left + 50*time.Second) / (100 * time.Second))
	}
	var lock, counter int
	p.lock, lock = get(name)
	p.counter, counter = get(stored.Counter(name))
	return p, fmt.Sprint(lock, " ", counter)
}

// A fenceCase describes a script's expected reply and effect for one lock.
type fenceCase struct {
	name   string
	before pair
	args   []any
	want   any
	after  pair
	ttls   string // TTLs of the lock and counter, as returned by readPair
	again  any    // reply to a second run; nil means the same as want
}

// acquireArgs and stampArgs return script arguments for the lock token "t". The
// lock's TTL is longTime, and the counter's is longerTime.
func acquireArgs(proposed int64) []any { return []any{"t", longTime, proposed, longerTime} }
func stampArgs(fence int64) []any      { return []any{"t", fence, longerTime} }

func digits(n int64) string { return strconv.FormatInt(n, 10) }

func fenceCases(now int64) map[node.OpKind][]fenceCase {
	cases := map[node.OpKind][]fenceCase{
		node.OpAcquire: {
			{"free", pair{absentValue, absentValue}, acquireArgs(now), now, pair{"t", digits(now)}, "5 9", nil},
			{"free, lower counter", pair{absentValue, "7"}, acquireArgs(now), now, pair{"t", digits(now)}, "5 9", nil},
			{"free, counter lower by one", pair{absentValue, digits(now - 1)}, acquireArgs(now), now, pair{"t", digits(now)}, "5 9", nil},
			{"free, equal counter", pair{absentValue, digits(now)}, acquireArgs(now), now + 1, pair{"t", digits(now + 1)}, "5 9", nil},
			{"free, higher counter", pair{absentValue, digits(now + 1e15)}, acquireArgs(now), now + 1e15 + 1, pair{"t", digits(now + 1e15 + 1)}, "5 9", nil},
			{"free, counter just below the maximum", pair{absentValue, "9007199254740990"}, acquireArgs(now),
				int64(9007199254740991), pair{"t", "9007199254740991"}, "5 9", int64(-1)},
			{"free, zero proposal", pair{absentValue, absentValue}, acquireArgs(0), int64(1), pair{"t", "1"}, "5 9", nil},
			{"free, negative proposal", pair{absentValue, "5"}, acquireArgs(-now), int64(6), pair{"t", "6"}, "5 9", nil},
			{"free, zero counter", pair{absentValue, "0"}, acquireArgs(now), now, pair{"t", digits(now)}, "5 9", nil},
			{"free, counter with leading zeros", pair{absentValue, "0000000000000000000000007"}, acquireArgs(3), int64(8), pair{"t", "8"}, "5 9", nil},
			{"own", pair{"t", digits(now - 5)}, acquireArgs(now), now - 5, pair{"t", digits(now - 5)}, "1 1", nil},
			{"own, higher counter", pair{"t", digits(now + 5)}, acquireArgs(now), now + 5, pair{"t", digits(now + 5)}, "1 1", nil},
			{"own, no counter", pair{"t", absentValue}, acquireArgs(now), int64(-1), pair{"t", absentValue}, "1 0", nil},
			{"foreign", pair{"other", digits(now - 5)}, acquireArgs(now), "other", pair{"other", digits(now - 5)}, "1 1", nil},
			{"foreign, no counter", pair{"other", absentValue}, acquireArgs(now), "other", pair{"other", absentValue}, "1 0", nil},
			{"foreign, non-numeric counter", pair{"other", listValue}, acquireArgs(now), "other", pair{"other", listValue}, "1 0", nil},
			{"wrong type", pair{listValue, "5"}, acquireArgs(now), int64(0), pair{listValue, "5"}, "0 1", nil},
			{"wrong type, no counter", pair{listValue, absentValue}, acquireArgs(now), int64(0), pair{listValue, absentValue}, "0 0", nil},
		},
		node.OpStamp: {
			{"own, lower counter", pair{"t", digits(now - 5)}, stampArgs(now), int64(1), pair{"t", digits(now)}, "1 9", nil},
			{"own, equal counter", pair{"t", digits(now)}, stampArgs(now), int64(1), pair{"t", digits(now)}, "1 9", nil},
			{"own, higher counter", pair{"t", digits(now + 1)}, stampArgs(now), int64(0), pair{"t", digits(now + 1)}, "1 1", nil},
			{"own, no counter", pair{"t", absentValue}, stampArgs(now), int64(-1), pair{"t", absentValue}, "1 0", nil},
			{"foreign, lower counter", pair{"other", digits(now - 5)}, stampArgs(now), "other", pair{"other", digits(now - 5)}, "1 1", nil},
			{"foreign, equal counter", pair{"other", digits(now)}, stampArgs(now), "other", pair{"other", digits(now)}, "1 1", nil},
			{"token with trailing space", pair{"t ", digits(now - 5)}, stampArgs(now), "t ", pair{"t ", digits(now - 5)}, "1 1", nil},
			{"free", pair{absentValue, digits(now - 5)}, stampArgs(now), int64(0), pair{absentValue, digits(now - 5)}, "0 1", nil},
			{"free, equal counter", pair{absentValue, digits(now)}, stampArgs(now), int64(0), pair{absentValue, digits(now)}, "0 1", nil},
			{"wrong type", pair{listValue, digits(now - 5)}, stampArgs(now), int64(0), pair{listValue, digits(now - 5)}, "0 1", nil},
		},
		node.OpExtend: {
			{"own", pair{"t", "5"}, []any{"t", longTime, longerTime}, int64(1), pair{"t", "5"}, "5 9", nil},
			{"own, shorter TTL", pair{"t", "5"}, []any{"t", 1, longTime}, int64(1), pair{"t", "5"}, "1 5", nil},
			{"own, no counter", pair{"t", absentValue}, []any{"t", longTime, longerTime}, int64(1), pair{"t", absentValue}, "5 0", nil},
			{"foreign", pair{"other", "5"}, []any{"t", longTime, longerTime}, []any{"other"}, pair{"other", "5"}, "1 1", nil},
			{"free", pair{absentValue, "5"}, []any{"t", longTime, longerTime}, []any{int64(0)}, pair{absentValue, "5"}, "0 1", nil},
			{"wrong type", pair{listValue, "5"}, []any{"t", longTime, longerTime}, []any{int64(0)}, pair{listValue, "5"}, "0 1", nil},
		},
	}
	for _, broken := range []string{
		listValue, "", " ", " 5", "5 ", "5\n", "5\x00", "\x005", "-3", "+3", "-0", "1.5", "1e5", "0x10", "nan", "inf", "Infinity", "٣", "five", "5,6",
		"1.8e+15", "9007199254740991", "9007199254740992", "9999999999999999", strings.Repeat("9", 400),
	} {
		name := fmt.Sprintf(", counter %.20q", broken)
		ttls := map[bool]string{true: " 0", false: " 1"}[broken == listValue]
		cases[node.OpAcquire] = append(cases[node.OpAcquire],
			fenceCase{"free" + name, pair{absentValue, broken}, acquireArgs(now), int64(-1), pair{absentValue, broken}, "0" + ttls, nil},
			fenceCase{"own" + name, pair{"t", broken}, acquireArgs(now), int64(-1), pair{"t", broken}, "1" + ttls, nil})
		reply := int64(-1)
		if len(broken) > 15 { // numeric, and above the fencing token
			reply = 0
		}
		cases[node.OpStamp] = append(cases[node.OpStamp],
			fenceCase{"own" + name, pair{"t", broken}, stampArgs(now), reply, pair{"t", broken}, "1" + ttls, nil})
		if broken == "9007199254740991" { // the largest valid fencing token
			ttls = " 9"
		}
		cases[node.OpExtend] = append(cases[node.OpExtend],
			fenceCase{"own" + name, pair{"t", broken}, []any{"t", longTime, longerTime}, int64(1), pair{"t", broken}, "5" + ttls, nil})
	}
	return cases
}

func checkFenceScripts(t *testing.T, rdb *redis.Client) {
	ctx := context.Background()
	at, err := rdb.Time(ctx).Result()
	if err != nil {
		t.Fatal(err)
	}
	now := at.UnixMicro()
	for kind, cases := range fenceCases(now) {
		run := func(t *testing.T, keys []string, args []any) any {
			t.Helper()
			got, err := rdb.Eval(ctx, Scripts[kind].Source, keys, args...).Result()
			if err != nil {
				t.Fatal(err)
			}
			if kind == node.OpAcquire {
				return expandAcquireReply(got, args)
			}
			return got
		}
		check := func(t *testing.T, name string, test fenceCase) {
			t.Helper()
			if p, ttls := readPair(t, rdb, name); p != test.after || ttls != test.ttls {
				t.Errorf("got values %.50q with TTLs %s, want %.50q with %s", p, ttls, test.after, test.ttls)
			}
		}
		for _, test := range cases {
			t.Run(kind.String()+" "+test.name, func(t *testing.T) {
				_, err := rdb.Pipelined(ctx, func(p redis.Pipeliner) error { test.before.store(ctx, p, "k"); return nil })
				if err != nil {
					t.Fatal(err)
				}
				want := test.want
				if kind != node.OpExtend {
					want = []any{want}
				}
				for range 2 {
					if got := run(t, []string{"k", stored.Counter("k")}, test.args); !reflect.DeepEqual(got, want) {
						t.Errorf("got reply %#v, want %#v", got, want)
					}
					check(t, "k", test)
					if test.again != nil {
						want = []any{test.again}
					}
				}
			})
		}
		if kind == node.OpExtend {
			continue
		}
		// Run all cases in one call, in both orders, to check that locks in a
		// batch do not affect each other.
		for range 2 {
			slices.Reverse(cases)
			t.Run(kind.String()+" all", func(t *testing.T) {
				var keys, counters []string
				var args, want []any
				_, err := rdb.Pipelined(ctx, func(p redis.Pipeliner) error {
					for i, test := range cases {
						name := fmt.Sprint("k", i)
						test.before.store(ctx, p, name)
						keys, counters = append(keys, name), append(counters, stored.Counter(name))
						// The last argument, the counter TTL, is shared by all
						// locks.
						args, want = append(args, test.args[:len(test.args)-1]...), append(want, test.want)
					}
					args = append(args, longerTime)
					return nil
				})
				if err != nil {
					t.Fatal(err)
				}
				for range 2 {
					if got := run(t, slices.Concat(keys, counters), args); !reflect.DeepEqual(got, want) {
						t.Errorf("got reply %#v\nwant %#v", got, want)
					}
					for i, test := range cases {
						check(t, fmt.Sprint("k", i), test)
						if test.again != nil {
							want[i] = test.again
						}
					}
				}
			})
		}
	}
	t.Run("client clock ahead", func(t *testing.T) { checkProposalClamp(t, rdb) })
	t.Run("compact reply", func(t *testing.T) { checkCompactAcquireReply(t, rdb, now) })
}

// expandAcquireReply returns the acquire script's reply as one value per lock.
// A compact reply, the number of locks, means that each counter equals its
// proposal in args.
func expandAcquireReply(reply any, args []any) any {
	n := len(args) / 3
	if reply != int64(n) {
		return reply
	}
	var all []any
	for i := range n {
		all = append(all, args[3*i+2])
	}
	return all
}

// checkCompactAcquireReply checks that the reply is a single number only if all
// locks were set and all counters equal their proposals.
func checkCompactAcquireReply(t *testing.T, rdb *redis.Client, now int64) {
	ctx := context.Background()
	keys := []string{"a", "b", "c", stored.Counter("a"), stored.Counter("b"), stored.Counter("c")}
	args := []any{"t", longTime, now, "u", longTime, now - 1, "v", longTime, now - 2, longerTime}
	for _, test := range []struct {
		key, held string
		want      any
	}{
		{"d", "anything", int64(3)},
		{stored.Counter("a"), digits(now - 1), int64(3)},
		{stored.Counter("a"), digits(now), []any{now + 1, now - 1, now - 2}},
		{stored.Counter("b"), "five", []any{now, int64(-1), now - 2}},
		{"b", "u", []any{now, int64(-1), now - 2}},
		{"c", "other", []any{now, now - 1, "other"}},
	} {
		rdb.FlushAll(ctx)
		rdb.Set(ctx, test.key, test.held, 0)
		got, err := rdb.Eval(ctx, Scripts[node.OpAcquire].Source, keys, args...).Result()
		if err != nil || !reflect.DeepEqual(got, test.want) {
			t.Errorf("%q holds %q: got reply %#v, %v, want %#v", test.key, test.held, got, err, test.want)
		}
	}
}

// checkProposalClamp checks that a proposed fencing token is capped at one
// second ahead of the server's clock.
func checkProposalClamp(t *testing.T, rdb *redis.Client) {
	ctx := context.Background()
	server := func() int64 {
		at, err := rdb.Time(ctx).Result()
		if err != nil {
			t.Fatal(err)
		}
		return at.UnixMicro()
	}
	grant := func(ahead int64) (fence, before, after int64) {
		t.Helper()
		rdb.FlushAll(ctx)
		before = server()
		args := acquireArgs(before + ahead)
		got, err := rdb.Eval(ctx, Scripts[node.OpAcquire].Source, []string{"k", stored.Counter("k")}, args...).Result()
		if err != nil {
			t.Fatal(err)
		}
		fence = expandAcquireReply(got, args).([]any)[0].(int64)
		if got := rdb.Get(ctx, stored.Counter("k")).Val(); got != digits(fence) {
			t.Errorf("script returned %d but stored %s", fence, got)
		}
		return fence, before, server()
	}
	for _, ahead := range []int64{0, 999_999, 1_000_000} { // within the cap, since the server's clock only advances
		if f, before, _ := grant(ahead); f != before+ahead {
			t.Errorf("proposed %d µs ahead: got %d µs ahead, want the proposal", ahead, f-before)
		}
	}
	for _, ahead := range []int64{3600e6, 1e15, 8e18} {
		if f, before, after := grant(ahead); f < before+1e6 || f > after+1e6 {
			t.Errorf("proposed %d µs ahead: got %d µs after the call's start and %d µs after its end, want a cap of 1s", ahead, f-before, f-after)
		}
	}
}
