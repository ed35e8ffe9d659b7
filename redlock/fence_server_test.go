package redlock

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"os"
	"reflect"
	"slices"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"
	"golang.org/x/sync/errgroup"

	"github.com/quorumlock/quorumlock/clock"
	"github.com/quorumlock/quorumlock/fence"
	"github.com/quorumlock/quorumlock/internal/harness/redisproc"
	"github.com/quorumlock/quorumlock/internal/harness/respfake"
	"github.com/quorumlock/quorumlock/redlock/internal/redisnode"
)

func TestFencingWorksOnAllServerKinds(t *testing.T) {
	for name, start := range serverVariants {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			s := start(t)
			if s.options.Username != "" {
				s.do(t, "acl", "setuser", s.options.Username, aclFenced[0], aclFenced[1])
			}
			cfg := realServerConfig()
			cfg.Fenced = true
			nodes := []Node{s.node()}
			l, rival := newServerLocker(t, nodes, cfg), newServerLocker(t, nodes, cfg)
			for _, key := range []string{"k", "{a}b", "x{a}", "a\r\nb"} {
				checkLeaseLifecycle(t, l, rival, key)
			}
			var wg sync.WaitGroup
			for w := range 32 {
				wg.Go(func() { checkLeaseLifecycle(t, l, rival, fmt.Sprint("k", w)) })
			}
			wg.Wait()
			for _, key := range s.keys(t) {
				f, err := strconv.ParseInt(s.do(t, "get", key).(string), 10, 64)
				if !strings.Contains(key, fenceMark) || err != nil || !fence.Token(f).Valid() {
					t.Errorf("remaining key %q is not a valid fence counter: %d, %v", key, f, err)
				}
			}
			if n := len(s.keys(t)); n != 4+32 {
				t.Errorf("got %d counters, want 36", n)
			}
			checkFencedFlights(t, dialConn(t, s.node(), hangTimeout), func(key string) string { return s.do(t, "get", key).(string) })
		})
	}
}

// wipeTeams returns the number of teams that share the rounds of the data loss
// test: FENCE_TEAMS, or 4 by default. Teams run concurrently because they
// mostly wait for quarantines to end. A single team takes six minutes for 400
// rounds.
func wipeTeams(t *testing.T) int {
	t.Helper()
	text := os.Getenv("FENCE_TEAMS")
	if text == "" {
		return 4
	}
	n, err := strconv.Atoi(text)
	if err != nil || n < 1 {
		t.Fatalf("FENCE_TEAMS is %q: want a number of teams", text)
	}
	return n
}

// fenceRounds returns the total number of acquisitions in a fenceRun:
// FENCE_ROUNDS, or 40 by default.
func fenceRounds(t *testing.T) int {
	t.Helper()
	text := os.Getenv("FENCE_ROUNDS")
	if text == "" {
		return 40
	}
	n, err := strconv.Atoi(text)
	if err != nil || n < 1 {
		t.Fatalf("FENCE_ROUNDS is %q: want a number of rounds", text)
	}
	return n
}

// Two clients take turns acquiring one key on five nodes. Each has its own
// proxies, and one has a clock that is behind. A random pair of nodes is
// unreachable during each acquisition.
func TestFencingTokensIncreaseAcrossPartitions(t *testing.T) {
	t.Parallel()
	cfg := realServerConfig()
	cfg.Fenced = true
	total := fenceRun(t, fenceScenario{cfg: cfg, late: time.Hour, teams: 1})
	if total.refused > 0 {
		t.Errorf("%d acquisitions failed, want 0", total.refused)
	}
}

// In addition to the partitions, one node at a time loses its data.
// Acquisitions may fail while it is quarantined.
func TestFencingTokensIncreaseAcrossNodeWipes(t *testing.T) {
	t.Parallel()
	cfg := Config{Fenced: true, TTL: 900 * time.Millisecond, MaxTTL: 900 * time.Millisecond, NodeTimeout: 225 * time.Millisecond}
	total := fenceRun(t, fenceScenario{cfg: cfg, late: 400 * time.Millisecond, wipes: true, teams: wipeTeams(t)})
	if total.wiped == 0 {
		t.Error("setup: no node was wiped")
	}
}

// A fenceScenario configures a fenceRun.
type fenceScenario struct {
	cfg   Config
	late  time.Duration // how far the second client's clock is behind
	wipes bool          // whether a node loses its data in every tenth round
	teams int           // number of teams that share the rounds
}

// A fenceTally counts the events of a fenceRun.
type fenceTally struct{ granted, again, refused, wiped, stamped, faults int }

func (n fenceTally) String() string {
	return fmt.Sprintf("%d granted (%d after retries), %d refused, %d nodes wiped, %d stamps, %d connections cut or batches delayed",
		n.granted, n.again, n.refused, n.wiped, n.stamped, n.faults)
}

// fenceRun divides the rounds among concurrent teams and returns their combined
// tally.
func fenceRun(t *testing.T, w fenceScenario) (total fenceTally) {
	t.Helper()
	began := time.Now()
	rounds := (fenceRounds(t) + w.teams - 1) / w.teams
	var mu sync.Mutex
	var wg sync.WaitGroup
	for i := range w.teams {
		team := newFenceTeam(t, w, uint64(i))
		wg.Go(func() {
			n := team.run(rounds)
			mu.Lock()
			defer mu.Unlock()
			total.granted += n.granted
			total.again += n.again
			total.refused += n.refused
			total.wiped += n.wiped
			total.stamped += n.stamped
			total.faults += n.faults
		})
	}
	wg.Wait()
	t.Logf("%v, in %v", total, time.Since(began).Round(time.Millisecond))
	if total.granted+total.refused != w.teams*rounds || total.faults < w.teams*rounds/2 || total.stamped == 0 {
		t.Error("run had too few completed rounds, faults or stamps")
	}
	return total
}

// A fenceTeam is an independent group of two clients and five servers.
type fenceTeam struct {
	t       *testing.T
	w       fenceScenario
	draw    *rand.Rand
	servers []*realServer
	clients [2]fenceClient
	stamped atomic.Int64
}

// A fenceClient is a Locker with its own proxy to each server.
type fenceClient struct {
	*Locker
	links []*redisproc.Proxy
}

func newFenceTeam(t *testing.T, w fenceScenario, number uint64) *fenceTeam {
	t.Helper()
	team := &fenceTeam{t: t, w: w, draw: rand.New(rand.NewPCG(number, 8))}
	for range 5 {
		team.servers = append(team.servers, startServer(t, redisproc.Options{}))
	}
	for i := range team.clients {
		c := &team.clients[i]
		var nodes []Node
		for _, s := range team.servers {
			link := proxyTo(t, s)
			c.links = append(c.links, link)
			o := s.options
			o.Addr = link.Addr()
			nodes = append(nodes, stampCounter{Redis(&o), &team.stamped})
		}
		cfg := w.cfg
		cfg.Backoff = func(int) time.Duration { return 5 * time.Millisecond }
		late := clock.NewSkewed(1)
		late.Step(time.Since(late.Now().Wall()) - w.late)
		if cfg.Clock = clock.Clock(late); i == 0 {
			cfg.Clock = clock.System{}
		}
		c.Locker = newServerLocker(t, nodes, cfg)
	}
	return team
}

// run acquires the key once per round, with two nodes unreachable, and checks
// that the fencing tokens increase.
func (f *fenceTeam) run(rounds int) (n fenceTally) {
	var last fence.Token
	before := f.draw.Perm(5)
	for round := range rounds {
		nodes := f.draw.Perm(5) // the first two become unreachable
		if f.w.wipes && round%10 == 5 {
			// Worst case: of the nodes that recorded the last fencing token,
			// only the wiped one is reachable, and the acquiring client's clock
			// is behind.
			nodes = []int{before[2], before[3], before[4], before[0], before[1]}
			f.wipe(f.servers[before[4]])
			n.wiped++
		}
		// Alternate between five rounds with a quarantined node and five
		// without.
		if !f.awaitNodes(f.w.wipes && round%10 == 0) {
			return n
		}
		before = nodes
		pair := nodes[:2]
		for _, i := range pair {
			hold := f.draw.IntN(2) == 0 && round%10 != 4 // held requests arrive eventually, so cut instead before a wipe
			for _, c := range f.clients {
				if hold {
					c.links[i].Hold(redisproc.Both)
				} else {
					c.links[i].Cut()
				}
			}
		}
		lease, attempts, err := f.grant(f.clients[round%2].Locker)
		if err == nil && attempts > 1 {
			n.again++
		}
		switch {
		case err == nil && lease.Fence() <= last:
			f.t.Errorf("round %d: got fencing token %d, want more than %d", round, lease.Fence(), last)
			fallthrough
		case err == nil:
			n.granted++
			last = lease.Fence()
			// With the short TTL, the lease may expire first on a busy machine.
			if err := lease.Release(context.Background()); err != nil && !f.w.wipes {
				f.t.Errorf("round %d: release: %v", round, err)
			}
		case f.w.wipes && errors.Is(err, ErrNoQuorum) && countQuarantined(err) > 0:
			n.refused++
		default:
			f.t.Errorf("round %d: %v", round, err)
		}
		for _, i := range pair {
			for _, c := range f.clients {
				c.links[i].Heal()
			}
		}
	}
	n.stamped = int(f.stamped.Load())
	for _, c := range f.clients {
		for _, link := range c.links {
			happened := link.Tally()
			n.faults += happened.Cut + happened.Held
		}
	}
	return n
}

// grant acquires "k". It retries while the previous holder's keys remain on
// nodes that were unreachable, but does not wait for a quarantine to end.
func (f *fenceTeam) grant(l *Locker) (lease *Lease, attempts int, err error) {
	ctx, cancel := context.WithTimeout(context.Background(), hangTimeout)
	defer cancel()
	for {
		attempts++
		lease, err = l.TryAcquire(ctx, "k")
		if err == nil || ctx.Err() != nil || countQuarantined(err) > 0 && errors.Is(err, ErrNoQuorum) {
			return lease, attempts, err
		}
		time.Sleep(5 * time.Millisecond)
	}
}

// countQuarantined returns the number of quarantined nodes in err's votes.
func countQuarantined(err error) (count int) {
	var failure *AttemptError
	if errors.As(err, &failure) {
		for _, v := range failure.Votes {
			if v.Quarantined > 0 {
				count++
			}
		}
	}
	return count
}

// awaitNodes waits until all nodes reply to both clients and, if voting is set,
// are out of quarantine. It reports whether that happened in time.
func (f *fenceTeam) awaitNodes(voting bool) bool {
	ctx, cancel := context.WithTimeout(context.Background(), hangTimeout)
	defer cancel()
	for _, c := range f.clients {
		for !c.nodesReady(ctx, voting) {
			if ctx.Err() != nil {
				f.t.Error("timed out waiting for the nodes to recover")
				return false
			}
			time.Sleep(time.Millisecond)
		}
	}
	return true
}

// nodesReady reports whether all nodes reply and, if voting is set, may vote.
// It sends a request, because an idle lane may not have noticed a cut
// connection.
func (c fenceClient) nodesReady(ctx context.Context, voting bool) bool {
	seen, err := c.Inspect(ctx, "k")
	if err != nil {
		return false
	}
	for i, v := range seen.Votes {
		if v.Err != nil || voting && c.nodeError(i, c.clock.Now()) != nil {
			return false
		}
	}
	return true
}

// wipe kills s and restarts it without its data.
func (f *fenceTeam) wipe(s *realServer) {
	ctx, cancel := context.WithTimeout(context.Background(), hangTimeout)
	defer cancel()
	if err := s.Kill(); err != nil {
		f.t.Error(err)
	}
	if err := s.Restart(ctx, redisproc.Wipe); err != nil {
		f.t.Error(err)
	}
}

// A stampCounter is a Node that counts the OpStamp operations sent to it.
type stampCounter struct {
	Node
	count *atomic.Int64
}

func (n stampCounter) Connect(ctx context.Context, limit time.Duration) (Conn, error) {
	c, err := n.Node.Connect(ctx, limit)
	if err != nil {
		return nil, err
	}
	return stampCounterConn{c, n.count}, nil
}

type stampCounterConn struct {
	Conn
	count *atomic.Int64
}

func (c stampCounterConn) Send(ctx context.Context, flight []*Op) error {
	for _, op := range flight {
		if op.Kind == OpStamp {
			c.count.Add(1)
		}
	}
	return c.Conn.Send(ctx, flight)
}

// The Lua scripts on a real server and their Go equivalents on the fake server
// must pass the same cases.
func TestFenceScripts(t *testing.T) {
	t.Run("real server", func(t *testing.T) {
		t.Parallel()
		checkFenceScripts(t, startServer(t, redisproc.Options{}).admin)
	})
	t.Run("in memory", func(t *testing.T) {
		checkFenceScripts(t, newRespClient(t, newRespServer(t, respfake.Options{})))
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
	for key, held := range map[string]string{name: p.lock, counterKey(name): p.counter} {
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
	p.counter, counter = get(counterKey(name))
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

func fenceCases(now int64) map[OpKind][]fenceCase {
	cases := map[OpKind][]fenceCase{
		OpAcquire: {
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
		OpStamp: {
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
		OpExtend: {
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
		cases[OpAcquire] = append(cases[OpAcquire],
			fenceCase{"free" + name, pair{absentValue, broken}, acquireArgs(now), int64(-1), pair{absentValue, broken}, "0" + ttls, nil},
			fenceCase{"own" + name, pair{"t", broken}, acquireArgs(now), int64(-1), pair{"t", broken}, "1" + ttls, nil})
		reply := int64(-1)
		if len(broken) > 15 { // numeric, and above the fencing token
			reply = 0
		}
		cases[OpStamp] = append(cases[OpStamp],
			fenceCase{"own" + name, pair{"t", broken}, stampArgs(now), reply, pair{"t", broken}, "1" + ttls, nil})
		if broken == "9007199254740991" { // the largest valid fencing token
			ttls = " 9"
		}
		cases[OpExtend] = append(cases[OpExtend],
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
			got, err := rdb.Eval(ctx, redisnode.Scripts[kind].Source, keys, args...).Result()
			if err != nil {
				t.Fatal(err)
			}
			if kind == OpAcquire {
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
				if kind != OpExtend {
					want = []any{want}
				}
				for range 2 {
					if got := run(t, []string{"k", counterKey("k")}, test.args); !reflect.DeepEqual(got, want) {
						t.Errorf("got reply %#v, want %#v", got, want)
					}
					check(t, "k", test)
					if test.again != nil {
						want = []any{test.again}
					}
				}
			})
		}
		if kind == OpExtend {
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
						keys, counters = append(keys, name), append(counters, counterKey(name))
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
	keys := []string{"a", "b", "c", counterKey("a"), counterKey("b"), counterKey("c")}
	args := []any{"t", longTime, now, "u", longTime, now - 1, "v", longTime, now - 2, longerTime}
	for _, test := range []struct {
		key, held string
		want      any
	}{
		{"d", "anything", int64(3)},
		{counterKey("a"), digits(now - 1), int64(3)},
		{counterKey("a"), digits(now), []any{now + 1, now - 1, now - 2}},
		{counterKey("b"), "five", []any{now, int64(-1), now - 2}},
		{"b", "u", []any{now, int64(-1), now - 2}},
		{"c", "other", []any{now, now - 1, "other"}},
	} {
		rdb.FlushAll(ctx)
		rdb.Set(ctx, test.key, test.held, 0)
		got, err := rdb.Eval(ctx, redisnode.Scripts[OpAcquire].Source, keys, args...).Result()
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
		got, err := rdb.Eval(ctx, redisnode.Scripts[OpAcquire].Source, []string{"k", counterKey("k")}, args...).Result()
		if err != nil {
			t.Fatal(err)
		}
		fence = expandAcquireReply(got, args).([]any)[0].(int64)
		if stored := rdb.Get(ctx, counterKey("k")).Val(); stored != digits(fence) {
			t.Errorf("script returned %d but stored %s", fence, stored)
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

// A script call takes its key layout from its first operation, so fenced and
// unfenced operations of one kind must never share a batch.
func TestFencedAndUnfencedLeasesShareNodes(t *testing.T) {
	servers, nodes := startServers(t, 3)
	cfg := realServerConfig()
	cfg.Fenced = true
	fenced := newServerLocker(t, nodes, cfg)
	unfenced, err := fenced.WithoutFencing().WithTTL(cfg.TTL)
	if err != nil {
		t.Fatal(err)
	}
	var counters []string
	var workers errgroup.Group
	for i := range 32 {
		l, key, wantFence := unfenced, fmt.Sprint("k", i), i%2 == 0
		if wantFence {
			l, counters = fenced, append(counters, counterKey(key))
		}
		workers.Go(func() error {
			var last fence.Token
			for range 20 {
				number, err := useEveryOperation(t.Context(), l, key)
				if err != nil {
					return err
				}
				if wantFence && number <= last || !wantFence && number != 0 {
					return fmt.Errorf("%s: got fencing token %d after %d", key, number, last)
				}
				last = number
			}
			return nil
		})
	}
	if err := workers.Wait(); err != nil {
		t.Fatal(err)
	}
	mustCloseLocker(t, unfenced)
	slices.Sort(counters)
	for _, s := range servers {
		if keys := slices.Sorted(slices.Values(s.keys(t))); !slices.Equal(keys, counters) {
			t.Errorf("%s has keys %q, want only the counters of the fenced keys", s.Addr(), keys)
		}
	}
}

// useEveryOperation acquires, extends, hands over and releases key, and returns
// the lease's fencing token.
func useEveryOperation(ctx context.Context, l *Locker, key string) (fence.Token, error) {
	lease, err := l.Acquire(ctx, key)
	if err != nil {
		return 0, err
	}
	if err := lease.Extend(ctx, l.ttl); err != nil {
		return 0, err
	}
	token, err := lease.HandOver()
	if err != nil {
		return 0, err
	}
	if lease, err = l.TakeOver(ctx, key, token); err != nil {
		return 0, err
	}
	return lease.Fence(), lease.Release(ctx)
}
