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

	"github.com/quorumlock/quorumlock/clock"
	"github.com/quorumlock/quorumlock/fence"
	"github.com/quorumlock/quorumlock/internal/redisproc"
	"github.com/quorumlock/quorumlock/internal/respfake"
	"github.com/quorumlock/quorumlock/redlock/internal/redisnode"
)

func TestFencesWorkOnEveryKindOfServer(t *testing.T) {
	for name, start := range kindsOfServer {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			s := start(t)
			if s.options.Username != "" {
				s.do(t, "acl", "setuser", s.options.Username, forFences[0], forFences[1])
			}
			cfg := patient()
			cfg.Fenced = true
			nodes := []Node{s.node()}
			l, rival := onServers(t, nodes, cfg), onServers(t, nodes, cfg)
			for _, key := range []string{"k", "{a}b", "x{a}", "a\r\nb"} {
				wholeCycle(t, l, rival, key)
			}
			var wg sync.WaitGroup
			for w := range 32 {
				wg.Go(func() { wholeCycle(t, l, rival, fmt.Sprint("k", w)) })
			}
			wg.Wait()
			for _, key := range s.keys(t) {
				f, err := strconv.ParseInt(s.do(t, "get", key).(string), 10, 64)
				if !strings.Contains(key, fenceMark) || err != nil || !fence.Token(f).Valid() {
					t.Errorf("left: %q: %d, %v", key, f, err)
				}
			}
			if n := len(s.keys(t)); n != 4+32 {
				t.Errorf("%d counters", n)
			}
			manyFences(t, dialConn(t, s.node(), hang), func(key string) string { return s.do(t, "get", key).(string) })
		})
	}
}

// wipeTeams is how many teams share the rounds in which nodes lose what they have.
// They mostly wait for quarantines to end: FENCE_TEAMS=1 has one team go through all
// of them, 400 in six minutes.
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

// fenceRounds is how many grants the tests below see, in all.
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

// Grants of one key, one after another, by two clients of which each sees five
// nodes through a network of its own, and one has a clock that is late. Before each
// grant another pair of nodes is out of reach.
func TestFencesRiseWhateverNodesAreOutOfReach(t *testing.T) {
	t.Parallel()
	cfg := patient()
	cfg.Fenced = true
	total := fenceRun(t, fenceScenario{cfg: cfg, late: time.Hour, teams: 1})
	if total.refused > 0 {
		t.Errorf("%d grants were refused", total.refused)
	}
}

// The same, and one node after another loses all it has. That may cost grants
// while it is in quarantine.
func TestFencesRiseWhateverNodesForgetThem(t *testing.T) {
	t.Parallel()
	cfg := Config{Fenced: true, TTL: 900 * time.Millisecond, MaxTTL: 900 * time.Millisecond, NodeTimeout: 225 * time.Millisecond}
	total := fenceRun(t, fenceScenario{cfg: cfg, late: 400 * time.Millisecond, wipes: true, teams: wipeTeams(t)})
	if total.wiped == 0 {
		t.Error("no node was wiped: the test shows nothing")
	}
}

// fenceScenario is what a run is made of.
type fenceScenario struct {
	cfg   Config
	late  time.Duration // how late the second client's clock is
	wipes bool          // every tenth round a node loses all it has
	teams int           // that share the rounds
}

// fenceTally is what has happened in a run.
type fenceTally struct{ granted, again, refused, wiped, stamped, faults int }

func (n fenceTally) String() string {
	return fmt.Sprintf("%d granted, %d of them not at once, %d refused, %d nodes wiped, %d stamps, %d connections cut or flights held",
		n.granted, n.again, n.refused, n.wiped, n.stamped, n.faults)
}

// fenceRun has teams of clients and servers go through the rounds together.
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
		t.Error("the test shows too little")
	}
	return total
}

// fenceTeam is two clients of five servers.
type fenceTeam struct {
	t       *testing.T
	w       fenceScenario
	draw    *rand.Rand
	servers []*realServer
	clients [2]fenceClient
	stamped atomic.Int64
}

// fenceClient is a client with its own way to each server.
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
		c.Locker = onServers(t, nodes, cfg)
	}
	return team
}

// run goes through so many rounds.
func (f *fenceTeam) run(rounds int) (n fenceTally) {
	var last fence.Token
	before := f.draw.Perm(5)
	for round := range rounds {
		nodes := f.draw.Perm(5) // the first two are out of reach
		if f.w.wipes && round%10 == 5 {
			// The worst there is: of the nodes that know the last fence only this one
			// stays in reach, of the client whose clock is late.
			nodes = []int{before[2], before[3], before[4], before[0], before[1]}
			f.wipe(f.servers[before[4]])
			n.wiped++
		}
		// Five rounds with a node in quarantine, and five when it counts again.
		if !f.awaitNodes(f.w.wipes && round%10 == 0) {
			return n
		}
		before = nodes
		pair := nodes[:2]
		for _, i := range pair {
			hold := f.draw.IntN(2) == 0 && round%10 != 4 // what is held arrives in the end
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
			f.t.Errorf("round %d: fence %d after %d", round, lease.Fence(), last)
			fallthrough
		case err == nil:
			n.granted++
			last = lease.Fence()
			// With a short TTL it may come too late on a busy machine.
			if err := lease.Release(context.Background()); err != nil && !f.w.wipes {
				f.t.Errorf("round %d: release: %v", round, err)
			}
		case f.w.wipes && errors.Is(err, ErrNoQuorum) && quarantinedIn(err) > 0:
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

// grant acquires the key. What the client before has left where it was cut off is
// waited for; a quarantine is not.
func (f *fenceTeam) grant(l *Locker) (lease *Lease, attempts int, err error) {
	ctx, cancel := context.WithTimeout(context.Background(), hang)
	defer cancel()
	for {
		attempts++
		lease, err = l.TryAcquire(ctx, "k")
		if err == nil || ctx.Err() != nil || quarantinedIn(err) > 0 && errors.Is(err, ErrNoQuorum) {
			return lease, attempts, err
		}
		time.Sleep(5 * time.Millisecond)
	}
}

// quarantinedIn is how many nodes did not count in a failed attempt because they
// had just restarted.
func quarantinedIn(err error) (count int) {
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

// awaitNodes waits until all nodes answer both clients, and if they are to vote, are
// out of quarantine.
func (f *fenceTeam) awaitNodes(voting bool) bool {
	ctx, cancel := context.WithTimeout(context.Background(), hang)
	defer cancel()
	for _, c := range f.clients {
		for !c.nodesReady(ctx, voting) {
			if ctx.Err() != nil {
				f.t.Error("the nodes do not become well")
				return false
			}
			time.Sleep(time.Millisecond)
		}
	}
	return true
}

// nodesReady asks all nodes for an answer: a lane that has sent nothing since it was cut
// off has not noticed.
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

// wipe has a server lose all it has.
func (f *fenceTeam) wipe(s *realServer) {
	ctx, cancel := context.WithTimeout(context.Background(), hang)
	defer cancel()
	if err := s.Kill(); err != nil {
		f.t.Error(err)
	}
	if err := s.Restart(ctx, redisproc.Wipe); err != nil {
		f.t.Error(err)
	}
}

// stampCounter counts the stamps that go to a node.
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

// What the scripts do with counters is tested on a real server too, and what
// stands for them on a Redis in memory must pass the same tests.
func TestFenceScripts(t *testing.T) {
	t.Run("real server", func(t *testing.T) {
		t.Parallel()
		checkFenceScripts(t, startServer(t, redisproc.Options{}).admin)
	})
	t.Run("in memory", func(t *testing.T) {
		checkFenceScripts(t, bystander(t, newRespServer(t, respfake.Options{})))
	})
}

// What keys may hold besides text.
const (
	absentValue = "(nothing)"
	listValue   = "(list)"
)

// Times are in seconds and far apart, so that it does not matter how long
// anything takes.
const (
	shortTime, longTime, longerTime = 100000, 500000, 900000 // ms
)

// pair is a lock and its counter.
type pair struct{ lock, counter string }

// store has the server hold a pair for the name, and nothing else of it.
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

// readPair is what the server holds for the name, and about for how long, in 100 s.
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

// fenceCase is a script's work on one lock.
type fenceCase struct {
	name   string
	before pair
	args   []any
	want   any
	after  pair
	ttls   string // of lock and counter
	again  any    // what it answers when it is run again; nil: the same
}

// An acquire or a stamp is to give the lock and its counter these times.
func acquireArgs(proposed int64) []any { return []any{"t", longTime, proposed, longerTime} }
func stampArgs(fence int64) []any      { return []any{"t", fence, longerTime} }

func digits(n int64) string { return strconv.FormatInt(n, 10) }

func fenceCases(now int64) map[OpKind][]fenceCase {
	cases := map[OpKind][]fenceCase{
		OpAcquire: {
			{"free", pair{absentValue, absentValue}, acquireArgs(now), now, pair{"t", digits(now)}, "5 9", nil},
			{"free, counted less", pair{absentValue, "7"}, acquireArgs(now), now, pair{"t", digits(now)}, "5 9", nil},
			{"free, counted less by one", pair{absentValue, digits(now - 1)}, acquireArgs(now), now, pair{"t", digits(now)}, "5 9", nil},
			{"free, counted as much", pair{absentValue, digits(now)}, acquireArgs(now), now + 1, pair{"t", digits(now + 1)}, "5 9", nil},
			{"free, counted more", pair{absentValue, digits(now + 1e15)}, acquireArgs(now), now + 1e15 + 1, pair{"t", digits(now + 1e15 + 1)}, "5 9", nil},
			{"free, counted almost as far as it goes", pair{absentValue, "9007199254740990"}, acquireArgs(now),
				int64(9007199254740991), pair{"t", "9007199254740991"}, "5 9", int64(-1)},
			{"free, proposed nothing", pair{absentValue, absentValue}, acquireArgs(0), int64(1), pair{"t", "1"}, "5 9", nil},
			{"free, proposed less than nothing", pair{absentValue, "5"}, acquireArgs(-now), int64(6), pair{"t", "6"}, "5 9", nil},
			{"free, counted from zero", pair{absentValue, "0"}, acquireArgs(now), now, pair{"t", digits(now)}, "5 9", nil},
			{"free, counted with zeros in front", pair{absentValue, "0000000000000000000000007"}, acquireArgs(3), int64(8), pair{"t", "8"}, "5 9", nil},
			{"own", pair{"t", digits(now - 5)}, acquireArgs(now), now - 5, pair{"t", digits(now - 5)}, "1 1", nil},
			{"own, counted more", pair{"t", digits(now + 5)}, acquireArgs(now), now + 5, pair{"t", digits(now + 5)}, "1 1", nil},
			{"own, counted nothing", pair{"t", absentValue}, acquireArgs(now), int64(-1), pair{"t", absentValue}, "1 0", nil},
			{"another's", pair{"other", digits(now - 5)}, acquireArgs(now), "other", pair{"other", digits(now - 5)}, "1 1", nil},
			{"another's, counted nothing", pair{"other", absentValue}, acquireArgs(now), "other", pair{"other", absentValue}, "1 0", nil},
			{"another's, counted what is no number", pair{"other", listValue}, acquireArgs(now), "other", pair{"other", listValue}, "1 0", nil},
			{"no string", pair{listValue, "5"}, acquireArgs(now), int64(0), pair{listValue, "5"}, "0 1", nil},
			{"no string, counted nothing", pair{listValue, absentValue}, acquireArgs(now), int64(0), pair{listValue, absentValue}, "0 0", nil},
		},
		OpStamp: {
			{"own, counted less", pair{"t", digits(now - 5)}, stampArgs(now), int64(1), pair{"t", digits(now)}, "1 9", nil},
			{"own, counted as much", pair{"t", digits(now)}, stampArgs(now), int64(1), pair{"t", digits(now)}, "1 9", nil},
			{"own, counted more", pair{"t", digits(now + 1)}, stampArgs(now), int64(0), pair{"t", digits(now + 1)}, "1 1", nil},
			{"own, counted nothing", pair{"t", absentValue}, stampArgs(now), int64(-1), pair{"t", absentValue}, "1 0", nil},
			{"another's, counted less", pair{"other", digits(now - 5)}, stampArgs(now), "other", pair{"other", digits(now - 5)}, "1 1", nil},
			{"another's, counted as much", pair{"other", digits(now)}, stampArgs(now), "other", pair{"other", digits(now)}, "1 1", nil},
			{"almost the token", pair{"t ", digits(now - 5)}, stampArgs(now), "t ", pair{"t ", digits(now - 5)}, "1 1", nil},
			{"free", pair{absentValue, digits(now - 5)}, stampArgs(now), int64(0), pair{absentValue, digits(now - 5)}, "0 1", nil},
			{"free, counted as much", pair{absentValue, digits(now)}, stampArgs(now), int64(0), pair{absentValue, digits(now)}, "0 1", nil},
			{"no string", pair{listValue, digits(now - 5)}, stampArgs(now), int64(0), pair{listValue, digits(now - 5)}, "0 1", nil},
		},
		OpExtend: {
			{"own", pair{"t", "5"}, []any{"t", longTime, longerTime}, int64(1), pair{"t", "5"}, "5 9", nil},
			{"own, by less", pair{"t", "5"}, []any{"t", 1, longTime}, int64(1), pair{"t", "5"}, "1 5", nil},
			{"own, counted nothing", pair{"t", absentValue}, []any{"t", longTime, longerTime}, int64(1), pair{"t", absentValue}, "5 0", nil},
			{"another's", pair{"other", "5"}, []any{"t", longTime, longerTime}, []any{"other"}, pair{"other", "5"}, "1 1", nil},
			{"free", pair{absentValue, "5"}, []any{"t", longTime, longerTime}, []any{int64(0)}, pair{absentValue, "5"}, "0 1", nil},
			{"no string", pair{listValue, "5"}, []any{"t", longTime, longerTime}, []any{int64(0)}, pair{listValue, "5"}, "0 1", nil},
		},
	}
	for _, broken := range []string{
		listValue, "", " ", " 5", "5 ", "5\n", "5\x00", "\x005", "-3", "+3", "-0", "1.5", "1e5", "0x10", "nan", "inf", "Infinity", "٣", "five", "5,6",
		"1.8e+15", "9007199254740991", "9007199254740992", "9999999999999999", strings.Repeat("9", 400),
	} {
		name := fmt.Sprintf(", counted %.20q", broken)
		ttls := map[bool]string{true: " 0", false: " 1"}[broken == listValue]
		cases[OpAcquire] = append(cases[OpAcquire],
			fenceCase{"free" + name, pair{absentValue, broken}, acquireArgs(now), int64(-1), pair{absentValue, broken}, "0" + ttls, nil},
			fenceCase{"own" + name, pair{"t", broken}, acquireArgs(now), int64(-1), pair{"t", broken}, "1" + ttls, nil})
		reply := int64(-1)
		if len(broken) > 15 { // a number, and a larger one
			reply = 0
		}
		cases[OpStamp] = append(cases[OpStamp],
			fenceCase{"own" + name, pair{"t", broken}, stampArgs(now), reply, pair{"t", broken}, "1" + ttls, nil})
		if broken == "9007199254740991" { // the largest that a lease can have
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
				t.Errorf("it leaves %.50q for %s, want %.50q for %s", p, ttls, test.after, test.ttls)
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
						t.Errorf("it answers %#v, want %#v", got, want)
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
		// All in one call, in two orders: none is another's business.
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
						// They share the last argument, the counters' time to live.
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
						t.Errorf("it answers %#v\nwant %#v", got, want)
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
	t.Run("a client that is ahead", func(t *testing.T) { checkProposalClamp(t, rdb) })
	t.Run("all as proposed", func(t *testing.T) { checkCompactAcquireReply(t, rdb, now) })
}

// expandAcquireReply is what an acquire has answered, one value for each lock. One number for all
// says that each counter is what args propose.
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

// The answer is one number only if all locks are set and all counters are what was
// proposed.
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
			t.Errorf("%q holds %q: it answers %#v, %v, want %#v", test.key, test.held, got, err, test.want)
		}
	}
}

// A proposal counts for a second ahead of the server's clock, and no more.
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
			t.Errorf("it answers %d and stores %s", fence, stored)
		}
		return fence, before, server()
	}
	for _, ahead := range []int64{0, 999_999, 1_000_000} { // the server's clock goes on
		if f, before, _ := grant(ahead); f != before+ahead {
			t.Errorf("proposed %d µs ahead: %d", ahead, f-before)
		}
	}
	for _, ahead := range []int64{3600e6, 1e15, 8e18} {
		if f, before, after := grant(ahead); f < before+1e6 || f > after+1e6 {
			t.Errorf("proposed %d µs ahead: %d after the time before, %d after that afterwards, want a second", ahead, f-before, f-after)
		}
	}
}
