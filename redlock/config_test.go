package redlock

import (
	"context"
	"errors"
	"fmt"
	"math"
	"math/rand/v2"
	"net"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/quorumlock/quorumlock/clock"
	"github.com/quorumlock/quorumlock/internal/harness/bubble"
	"github.com/quorumlock/quorumlock/internal/harness/respfake"
	"github.com/quorumlock/quorumlock/internal/stored"
)

func TestNewRejectsInvalidSettingsByName(t *testing.T) {
	_, three := memNodes(3)
	_, sixteen := memNodes(16)
	var twice []Node
	for _, addr := range []string{"LOCALHOST:6379", "a:1", ""} {
		twice = append(twice, Redis(&redis.Options{Addr: addr, Dialer: func(context.Context, string, string) (net.Conn, error) {
			return nil, net.ErrClosed // stay off the network even if New accepts the nodes
		}}))
	}
	for _, c := range []struct {
		nodes []Node
		cfg   Config
		want  string
	}{
		{nil, Config{}, "there are no nodes: need 1 to 15"},
		{sixteen, Config{}, "too many nodes (16)"},
		{[]Node{three[0], nil, three[2]}, Config{}, "node 2 of 3 is nil"},
		{[]Node{three[0], Redis(nil)}, Config{}, "node 2 of 2 is nil"},
		{twice, Config{}, "duplicate node localhost:6379 (entries 1 and 3)"},
		{three, Config{TTL: -time.Second}, "Config.TTL is -1s"},
		{three, Config{TTL: time.Microsecond}, "Config.TTL is 1µs"},
		{three, Config{TTL: time.Minute}, "Config.TTL is 1m0s: Config.MaxTTL allows at most 30s"},
		{three, Config{TTL: 2 * time.Millisecond}, "Config.TTL is 2ms: must exceed the clock drift allowance of 2.02ms"},
		{three, Config{MaxTTL: -1}, "Config.MaxTTL is -1ns"},
		{three, Config{MaxTTL: math.MaxInt64}, "Config.MaxTTL"},
		{three, Config{NodeTimeout: -1}, "Config.NodeTimeout is -1ns"},
		{three, Config{NodeTimeout: 3 * time.Second}, "Config.NodeTimeout is 3s: must be at most 2.5s, a quarter of the 10s TTL"},
		{three, Config{MaxHold: -1}, "Config.MaxHold is -1ns"},
		{three, Config{Fenced: true, FenceTTL: 299 * time.Second}, "Config.FenceTTL is 4m59s: must be at least 5m0s (the longer of one minute and 10 times Config.MaxTTL)"},
		{three, Config{Fenced: true, TTL: time.Second, MaxTTL: time.Second, FenceTTL: 59 * time.Second}, "must be at least 1m0s (the longer of one minute and 10 times Config.MaxTTL)"},
		{three, Config{Fenced: true, FenceTTL: -1}, "Config.FenceTTL is -1ns"},
		{three, Config{Drift: clock.Drift{Rate: 1}}, "Config.Drift.Rate is 1"},
		{three, Config{Drift: clock.Drift{Rate: -0.1}}, "Config.Drift.Rate is -0.1"},
		{three, Config{Drift: clock.Drift{Rate: math.NaN()}}, "Config.Drift.Rate is NaN"},
		{three, Config{Drift: clock.Drift{Slack: -1}}, "Config.Drift.Slack is -1ns"},
		{three, Config{Drift: clock.Drift{Rate: 0.9999}}, "must exceed the clock drift allowance"},
		{three, Config{KeyPrefix: strings.Repeat("p", 1024)}, "Config.KeyPrefix has 1024 bytes"},
	} {
		l, err := New(c.nodes, c.cfg)
		if l != nil || !errors.Is(err, ErrInvalid) || !strings.Contains(err.Error(), c.want) {
			t.Errorf("got %v, want %q", err, c.want)
		}
	}
}

// A program may divide one list among several Lockers.
func TestOnlyLockerLimitsNodeCount(t *testing.T) {
	list := strings.Repeat("unix:///unused,", 3600)
	if nodes, err := ParseNodes(list); len(nodes) != 3600 || err != nil {
		t.Errorf("ParseNodes: got %d nodes and %v, want 3600", len(nodes), err)
	}
	if _, err := Dial([]string{list}, Config{}); !errors.Is(err, ErrInvalid) || !strings.Contains(err.Error(), "too many nodes (3600)") {
		t.Errorf("Dial: got %v, want too many nodes", err)
	}
}

func TestDefaultTTLFitsMaxTTL(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		for maxTTL, want := range map[time.Duration]time.Duration{0: 10 * time.Second, time.Hour: 10 * time.Second, 5 * time.Second: 5 * time.Second} {
			_, nodes := memNodes(3)
			if left := acquire(t, newLocker(t, nodes, Config{MaxTTL: maxTTL}), "k").Remaining(); left > want || left < want*9/10 {
				t.Errorf("MaxTTL %v: the lease has %v left, want nearly %v", maxTTL, left, want)
			}
		}
	})
}

func TestInvalidKeysAreRejectedBeforeSending(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		mem, nodes := memNodes(3)
		l := newLocker(t, nodes, Config{KeyPrefix: "lock:"})
		for _, key := range []string{"", strings.Repeat("k", 1020)} {
			for name, call := range map[string]func() error{
				"TryAcquire": func() error { _, err := l.TryAcquire(t.Context(), key); return err },
				"Acquire":    func() error { _, err := l.Acquire(t.Context(), key); return err },
				"Do":         func() error { return l.Do(t.Context(), key, func(context.Context, *Lease) error { return nil }) },
				"Inspect":    func() error { _, err := l.Inspect(t.Context(), key); return err },
			} {
				if err := call(); !errors.Is(err, ErrInvalid) || !strings.Contains(err.Error(), "key") {
					t.Errorf("%s with a key of %d bytes: %v", name, len(key), err)
				}
			}
		}
		if err := l.Do(t.Context(), "k", nil); !errors.Is(err, ErrInvalid) {
			t.Errorf("Do without fn: %v", err)
		}
		synctest.Wait()
		if mem[0].Asked() != 0 {
			t.Errorf("%d operations were sent", mem[0].Asked())
		}
		for _, key := range []string{" ", "ключ", "a\x00b", "a\r\nb", "{a}b", "}{", strings.Repeat("k", 1019)} {
			lease := acquire(t, l, key)
			if lease.Key() != key {
				t.Errorf("%q became %q", key, lease.Key())
			}
			if err := lease.Release(t.Context()); err != nil {
				t.Errorf("%q: %v", key, err)
			}
		}
	})
}

func TestFullJitterIsSpreadAndBounded(t *testing.T) {
	backoff := FullJitter(2*time.Millisecond, 250*time.Millisecond)
	for n, limit := range map[int]time.Duration{0: 2, 1: 4, 6: 128, 7: 250, 63: 250, 1 << 30: 250} {
		limit *= time.Millisecond
		low, high := limit, time.Duration(0)
		for range 2000 {
			d := backoff(n)
			if d <= 0 || d > limit {
				t.Fatalf("attempt %d: %v, want up to %v", n, d, limit)
			}
			low, high = min(low, d), max(high, d)
		}
		if low > limit/10 || high < limit*9/10 {
			t.Errorf("attempt %d: got delays from %v to %v, want them to span 0 to %v", n, low, high, limit)
		}
	}
}

func TestLongTTLDoesNotDelayErrNoQuorum(t *testing.T) {
	if testing.Short() {
		t.Skip("slow")
	}
	servers, nodes := startServers(t, 1)
	l := newServerLocker(t, nodes, Config{TTL: 24 * time.Hour, MaxTTL: 24 * time.Hour})
	mustWaitForLock(t, l).Release(t.Context())
	if err := servers[0].Stop(); err != nil {
		t.Fatal(err)
	}
	defer servers[0].Cont()
	ctx, cancel := context.WithTimeout(t.Context(), 20*time.Second)
	defer cancel()
	if _, err := l.TryAcquire(ctx, "k"); !errors.Is(err, ErrNoQuorum) {
		t.Errorf("wrong cause: got %v, want ErrNoQuorum", err)
	}
}

func TestCounterIsNamedAfterItsLock(t *testing.T) {
	for _, test := range []struct{ key, want string }{ // want is "" if the key is rejected
		{"k", "k:fence:{k}"},
		{"lock:stock:42", "lock:stock:42:fence:{lock:stock:42}"},
		{":fence", ":fence:fence:{:fence}"},
		{"k:fence", "k:fence:fence:{k:fence}"},
		{":fence:", ":fence::fence:{:fence:}"},
		{"a b\r\n\x00\xff", "a b\r\n\x00\xff:fence:{a b\r\n\x00\xff}"},
		{"{a}", "{a}:fence"},
		{"{user}:cart", "{user}:cart:fence"},
		{"x{a}", "x{a}:fence"},
		{"{a}{b}", "{a}{b}:fence"},
		{"{{a}}", "{{a}}:fence"},
		{"{a}{", "{a}{:fence"},
		{"}{a}", "}{a}:fence"},
		{"{a}}", "{a}}:fence"},
		{"{:fence}", "{:fence}:fence"},
		{"a{b:fence:{a{b}", "a{b:fence:{a{b}:fence"}, // not a counter, because "a{b" has braces
		{"k:fence:{j}", "k:fence:{j}:fence"},

		{"{", "{:fence:200356"},
		{"}", "}:fence:061521"},
		{"{}", "{}:fence:221710"},
		{"}{", "}{:fence:043066"},
		{"a}b{", "a}b{:fence:020764"},
		{"}{x", "}{x:fence:022311"},
		{"a{b", "a{b:fence:240216"},
		{"{}{a}", "{}{a}:fence:222554"}, // Redis considers only the first pair of braces
		{"x{}y{a}", "x{}y{a}:fence:242246"},

		{"a}b:fence:243317", ""}, // the counter of a}b
		{"k:fence:{k}", ""},      // the counter of k
		{":fence:fence:{:fence}", ""},
		{"{a}:fence", ""}, // the counter of {a}
		{"{a}:fence:fence", ""},
	} {
		err := checkCounterKey(test.key)
		switch {
		case test.want == "" && !errors.Is(err, ErrInvalid):
			t.Errorf("%q: %v, want ErrInvalid", test.key, err)
		case test.want == "" && !strings.Contains(err.Error(), fmt.Sprintf("%q", test.key)):
			t.Errorf("the error does not name %q: %v", test.key, err)
		case test.want != "" && (err != nil || stored.Counter(test.key) != test.want):
			t.Errorf("%q: %q, %v, want %q", test.key, stored.Counter(test.key), err, test.want)
		}
	}
}

// With Config.Fenced, a key that is named like a fence counter is rejected before
// anything is sent. Without it, the same key is valid.
func TestFencedLockerRejectsCounterNames(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		mem, nodes := memNodes(3)
		plain, fenced := newLocker(t, nodes, Config{}), newLocker(t, nodes, Config{Fenced: true})
		tagged := newLocker(t, nodes, Config{Fenced: true, KeyPrefix: "{app}:"})
		colliding := newLocker(t, nodes, Config{Fenced: true, KeyPrefix: "k:fence:"})
		do := func(context.Context, *Lease) error { return nil }
		for _, key := range []string{stored.Counter("a}b"), "k:fence:{k}", "{a}:fence"} {
			_, try := fenced.TryAcquire(t.Context(), key)
			_, wait := fenced.Acquire(t.Context(), key)
			for _, err := range []error{try, wait, fenced.Do(t.Context(), key, do)} {
				if !errors.Is(err, ErrInvalid) {
					t.Errorf("%q: %v, want ErrInvalid", key, err)
				}
			}
			err := tagged.Do(t.Context(), key, do)
			if counter := strings.HasSuffix(key, stored.CounterMark); err != nil && !counter || err == nil && counter {
				t.Errorf("%q with a hash tag in KeyPrefix: %v", key, err)
			}
		}
		if err := colliding.Do(t.Context(), "{k}", do); !errors.Is(err, ErrInvalid) {
			t.Errorf("KeyPrefix and key form a counter's name: got %v, want ErrInvalid", err)
		}
		for _, n := range mem {
			for _, op := range n.Log() {
				if !strings.HasPrefix(op.Key, "{app}:") {
					t.Errorf("%v of %q was sent", op.Kind, op.Key)
				}
			}
		}
		for _, key := range []string{stored.Counter("a}b"), "k:fence:{k}"} {
			if err := plain.Do(t.Context(), key, do); err != nil {
				t.Errorf("%q without Config.Fenced: %v", key, err)
			}
		}
	})
}

// randomKey returns a key built from fragments that are significant in counter
// names.
func randomKey(draw *rand.Rand) string {
	var b strings.Builder
	for range 1 + draw.IntN(7) {
		b.WriteString([]string{"{", "}", "a", "b", ":", ":fence", ":fence:{", "fence"}[draw.IntN(8)])
	}
	key := b.String()
	if draw.IntN(4) == 0 {
		key = stored.Counter(key)
	}
	return key
}

func TestNoTwoKeysShareACounter(t *testing.T) {
	draw := rand.New(rand.NewPCG(1, 2))
	of := map[string]string{}
	var allowed []string
	for range 100000 {
		key := randomKey(draw)
		if checkCounterKey(key) != nil {
			continue
		}
		counter := stored.Counter(key)
		if other, taken := of[counter]; taken && other != key {
			t.Errorf("counter %q is shared by %q and %q", counter, other, key)
		}
		of[counter] = key
		allowed = append(allowed, key)
	}
	for _, key := range allowed {
		if other, taken := of[key]; taken {
			t.Errorf("%q is accepted as a key, but is the counter of %q", key, other)
		}
	}
	if len(of) < 1000 {
		t.Errorf("test setup: got %d valid keys, want at least 1,000", len(of))
	}
}

// In cluster mode a script's keys must be in one slot.
func TestCounterSharesSlotWithLock(t *testing.T) {
	t.Run("in memory", func(t *testing.T) {
		checkCounterSlots(t, newRespClient(t, newRespServer(t, respfake.Options{Cluster: true})))
	})
	t.Run("real server", func(t *testing.T) {
		t.Parallel()
		checkCounterSlots(t, startClusterMember(t).admin)
	})
}

func checkCounterSlots(t *testing.T, rdb *redis.Client) {
	ctx := context.Background()
	draw := rand.New(rand.NewPCG(3, 4))
	slots := map[int64]bool{}
	for range 20 {
		var keys []string
		var answers []*redis.IntCmd
		_, err := rdb.Pipelined(ctx, func(p redis.Pipeliner) error {
			for len(keys) < 100 {
				if key := randomKey(draw); checkCounterKey(key) == nil {
					keys = append(keys, key)
					answers = append(answers, p.ClusterKeySlot(ctx, key), p.ClusterKeySlot(ctx, stored.Counter(key)))
				}
			}
			return nil
		})
		if err != nil {
			t.Fatal(err)
		}
		for i, key := range keys {
			lock, counter := answers[2*i].Val(), answers[2*i+1].Val()
			if lock != counter {
				t.Errorf("%q is in slot %d, its counter %q in %d", key, lock, stored.Counter(key), counter)
			}
			slots[lock] = true
		}
	}
	if len(slots) < 20 {
		t.Errorf("test setup: got %d distinct slots, want at least 20", len(slots))
	}
}

func FuzzCounter(f *testing.F) {
	for _, key := range []string{"k", "{a}", "{a}:fence", "k:fence:{k}", "a}b{", "a{b:fence:{a{b}", "{}{a}"} {
		f.Add(key, "k")
	}
	f.Fuzz(func(t *testing.T, key, other string) {
		if key == "" || other == "" {
			t.Skip() // empty keys are rejected earlier
		}
		refused := false
		for i := range key {
			refused = refused || i > 0 && stored.Counter(key[:i]) == key
		}
		err := checkCounterKey(key)
		if (err != nil) != refused {
			t.Fatalf("%q: %v, want an error: %v", key, err, refused)
		}
		if err != nil {
			if !errors.Is(err, ErrInvalid) {
				t.Errorf("%q: %v, want ErrInvalid", key, err)
			}
			return
		}
		counter := stored.Counter(key)
		if !strings.HasPrefix(counter, key) {
			t.Errorf("key %q is not a prefix of its counter %q, so a prefix ACL may deny the counter", key, counter)
		}
		if checkCounterKey(counter) == nil {
			t.Errorf("%q is accepted as a key, but is the counter of %q", counter, key)
		}
		if checkCounterKey(other) == nil && other != key && stored.Counter(other) == counter {
			t.Errorf("%q and %q share the counter %q", key, other, counter)
		}
	})
}

// Every API that takes a TTL rejects invalid values before sending anything,
// and rounds valid ones up to whole milliseconds. As a result, every key
// expires, but never before its lease. In a Config, zero selects the default.
func TestTTLIsRejectedOrRoundedUp(t *testing.T) {
	const year = 365 * 24 * time.Hour
	for _, ttl := range []time.Duration{0, -time.Second, -1, 1, 999 * time.Microsecond, 1500 * time.Microsecond, 60*time.Second + 1, 100 * year, 1<<63 - 1, -1 << 63} {
		for what, ask := range map[string]func(l *Locker, lease *Lease, nodes []Node) error{
			"Config.TTL": func(_ *Locker, _ *Lease, nodes []Node) error {
				if ttl == 0 {
					return ErrInvalid // skip: zero selects the default
				}
				_, err := New(nodes, Config{TTL: ttl})
				return err
			},
			"Config.MaxTTL": func(_ *Locker, _ *Lease, nodes []Node) error {
				if ttl == 0 || ttl > time.Minute && ttl < year {
					return ErrInvalid // skip: these values are valid
				}
				_, err := New(nodes, Config{MaxTTL: ttl})
				return err
			},
			"WithTTL": func(l *Locker, _ *Lease, _ []Node) error { _, err := l.WithTTL(ttl); return err },
			"Extend":  func(_ *Locker, lease *Lease, _ []Node) error { return lease.Extend(t.Context(), ttl) },
		} {
			t.Run(what+" "+ttl.String(), func(t *testing.T) {
				bubble.Test(t, func(t *testing.T) {
					mem, nodes := memNodes(3)
					l := newLocker(t, nodes, Config{TTL: 60 * time.Second, MaxTTL: 60 * time.Second})
					lease := acquire(t, l, "k")
					synctest.Wait()
					asked := mem[0].Asked()
					// 1.5 ms is less than the drift allowance, and MaxTTL is
					// one minute.
					if err := ask(l, lease, nodes); !errors.Is(err, ErrInvalid) {
						t.Errorf("got %v, want ErrInvalid", err)
					}
					synctest.Wait()
					if mem[0].Asked() != asked {
						t.Error("an operation was sent despite the invalid TTL")
					}
					for _, n := range mem {
						if held, left := n.Get("k"); held != string(lease.Token()) || left != 60*time.Second {
							t.Errorf("%s: got TTL %v, want the lease's token with a TTL of 1m", n, left)
						}
					}
				})
			})
		}
	}
	for _, ttl := range []time.Duration{20*time.Millisecond + 1, 25*time.Millisecond + 500*time.Microsecond, 29999*time.Millisecond + 999999} {
		bubble.Test(t, func(t *testing.T) {
			mem, nodes := memNodes(3)
			l := newLocker(t, nodes, Config{TTL: ttl})
			lease := acquire(t, l, "k")
			synctest.Wait()
			left := func() (left time.Duration) {
				_, left = mem[0].Get("k")
				return left
			}
			if got, want := left(), ttl.Truncate(time.Millisecond)+time.Millisecond; got != want {
				t.Errorf("TTL %v: key expires in %v, want %v", ttl, got, want)
			}
			time.Sleep(5 * time.Millisecond)
			err := lease.Extend(t.Context(), ttl)
			synctest.Wait() // Extend may return before mem[0] has replied
			if err != nil || left() != ttl.Truncate(time.Millisecond)+time.Millisecond {
				t.Errorf("%v: %v, extended to %v", ttl, err, left())
			}
		})
	}
}

func TestFairRejectsReservedKeys(t *testing.T) {
	withFairSet(t, func(s *fairSet) {
		for _, test := range []struct{ prefix, key, want string }{
			{"", "quorumlock:waiting", "is reserved by Config.Fair"},
			{"quorumlock:", "waiting", "is reserved by Config.Fair"},
			{"", "k:queue:{k}", `is reserved for the queue of key "k"`},
			{"{p}", "k:queue:{}", `is reserved for the queue of key "{p}k"`},
			{"", "a}b:queue:242117", `is reserved for the queue of key "a}b"`},
		} {
			l := s.locker(Config{KeyPrefix: test.prefix})
			for _, acquire := range []acquireFunc{l.Acquire, l.TryAcquire, l.AcquireShared, l.TryAcquireShared, slotsOf(l, 2)} {
				if _, err := acquire(s.Context(), test.key); !errors.Is(err, ErrInvalid) || !strings.Contains(err.Error(), test.want) {
					s.Errorf("key %q: got %v, want ErrInvalid with %q", test.key, err, test.want)
				}
			}
			s.release(s.must(s.lockerOn(s.nodes, Config{KeyPrefix: test.prefix}).Acquire(s.Context(), test.key)))
		}
		s.release(s.must(s.locker(Config{}).Acquire(s.Context(), "k:queue")))
		s.release(s.must(s.locker(Config{KeyPrefix: "{p}"}).Acquire(s.Context(), "k:queue")))
	})
}

// New must reject a TTL with which no acquire could succeed.
func TestEveryAcceptedTTLCanBeAcquired(t *testing.T) {
	for name, cfg := range map[string]Config{
		"2050µs":     {TTL: 2050 * time.Microsecond},
		"drift 0.99": {TTL: 400 * time.Millisecond, Drift: clock.Drift{Rate: 0.99}},
	} {
		t.Run(name, func(t *testing.T) {
			bubble.Test(t, func(t *testing.T) {
				_, nodes := memNodes(3)
				cfg.Clock = NewClock(1)
				l, err := New(nodes, cfg)
				if err != nil {
					if !errors.Is(err, ErrInvalid) {
						t.Error(err)
					}
					return
				}
				defer l.Close(context.Background())
				if _, err := l.TryAcquire(t.Context(), "k"); err != nil {
					t.Errorf("New accepted the TTL, but acquiring a free key with no latency failed: %v", err)
				}
			})
		})
	}
}

// checkCounterKey returns the error of a Locker with Config.Fenced for key's fence counter.
func checkCounterKey(key string) error {
	return checkCompanionKey(key, "fence counter", stored.CounterOwner)
}
