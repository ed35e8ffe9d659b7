package redisnode

import (
	"errors"
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/quorumlock/quorumlock/internal/harness/nodetest"
	"github.com/quorumlock/quorumlock/internal/harness/poll"
	"github.com/quorumlock/quorumlock/internal/harness/redisproc"
	"github.com/quorumlock/quorumlock/internal/stored"
	"github.com/quorumlock/quorumlock/quorum"
	"github.com/quorumlock/quorumlock/redlock/internal/batchtest"
	"github.com/quorumlock/quorumlock/redlock/internal/fair"
	"github.com/quorumlock/quorumlock/redlock/node"
)

// A twin is a real server whose clock stands still, and the in-memory model of it.
// Every change is made to both, and fails the test unless they then agree on replies,
// keys, expiry times and notifications.
type twin struct {
	t          *testing.T
	server     *realServer
	conn       node.Conn
	subscriber node.FairConn // listens on the channel "live"; nil if the user may not publish

	model  nodetest.Keys
	now    time.Time
	refuse error    // the error with which the server rejects writes
	log    []string // the latest changes
}

const twinFlag = "flag"

// newTwin starts a twin. If acl is not empty, the connection has only those rights.
func newTwin(t *testing.T, protocol int, flagKey string, acl ...string) *twin {
	redisproc.RequireClock(t)
	o := redisproc.Options{SkewedClock: true}
	if !redisproc.IsBefore(t, 7) {
		o.Args = []string{"--enable-debug-command", "local"}
	}
	s := startServer(t, o)
	s.do(t, "debug", "set-active-expire", 0) // Redis 8 may otherwise delete a key in its last millisecond
	w := &twin{t: t, server: s, model: nodetest.Keys{}}
	s.options.Protocol = protocol
	if acl != nil {
		s.useACLUser(t, acl...)
	} else {
		w.subscriber = batchtest.Connect(t, s.node(), hangTimeout).(node.FairConn)
		w.must(w.subscriber.Subscribe(t.Context(), "live"))
	}
	n, err := Bind(s.node(), Binding{FlagKey: flagKey})
	w.must(err)
	w.conn = batchtest.Connect(t, n, hangTimeout)

	// Valkey reads the wall clock once per millisecond and extrapolates in between, so
	// stop it at the start of a millisecond.
	w.now = time.Now().Truncate(time.Millisecond)
	w.must(s.FreezeClock(w.now))
	w.step(time.Hour)
	return w
}

func (w *twin) must(err error) {
	w.t.Helper()
	if err != nil {
		w.t.Fatal(err)
	}
}

// step moves the clock.
func (w *twin) step(d time.Duration) {
	w.t.Helper()
	w.now = w.now.Add(d)
	w.must(w.server.StepClock(d))
	poll.Equal(w.t, "the server's clock", w.now.UnixMilli(), func() int64 { return w.server.admin.Time(w.t.Context()).Val().UnixMilli() })
	w.compareKeys(fmt.Sprint("step ", d))
}

// put replaces a key as another program would. It deletes the key if v is zero.
func (w *twin) put(key string, v nodetest.Value) {
	w.t.Helper()
	w.server.do(w.t, "del", key)
	delete(w.model, key)
	if v.List {
		w.server.do(w.t, "rpush", key, "item")
	} else if v.Text != "" {
		w.server.do(w.t, "set", key, v.Text)
	}
	if v.Until != 0 {
		w.server.do(w.t, "pexpireat", key, v.Until)
	}
	if v != (nodetest.Value{}) {
		w.model[key] = v
	}
	w.compareKeys(fmt.Sprintf("put %q %+v", key, v))
}

// send executes ops as one batch, and returns them with the IDs that were notified.
func (w *twin) send(ops ...node.Op) (batch []*node.Op, notified []string) {
	w.t.Helper()
	var publish nodetest.Publisher
	var want []string
	if w.subscriber != nil {
		publish = func(channel, id string) bool {
			if channel == "live" {
				want = append(want, id)
			}
			return channel == "live"
		}
	}
	batch = batchtest.Send(w.t, w.conn, slices.Clone(ops)...)
	for i, op := range ops {
		w.log = append(w.log, fmt.Sprintf("%d/%d: %v %q %s ttl=%v counter=%q fair=%v shared=%v restore=%v %+v",
			i+1, len(ops), op.Kind, op.Key, string(op.Token), op.TTL, op.Counter, op.Fair, op.Shared, op.Restore, op.Waiter))
		if got, want := describeReply(batch[i].Reply), describeReply(w.model.Execute(&op, w.now, w.refuse, publish)); got != want {
			w.fail("reply", got, want)
		}
	}
	if w.subscriber != nil {
		w.server.do(w.t, "publish", "live", "end")
		for id, err := w.subscriber.Receive(); id != "end"; id, err = w.subscriber.Receive() {
			w.must(err)
			notified = append(notified, id)
		}
	}
	isProbe := func(id string) bool { return id == "live" }
	if w.refuse != nil { // the script runs until its first write, but the model does not start it
		notified, want = slices.DeleteFunc(notified, isProbe), slices.DeleteFunc(want, isProbe)
	}
	if !slices.Equal(notified, want) {
		w.fail("notifications", notified, want)
	}
	w.compareKeys("sent")
	return batch, slices.DeleteFunc(notified, isProbe)
}

func describeReply(r node.Reply) string {
	return fmt.Sprintf("%v nothing=%v holder=%q fence=%d remaining=%v err=%v ticket=%d ahead=%d listing=%#v",
		r.Vote, r.Nothing, string(r.Holder), int64(r.Fence), r.Remaining, r.Err != nil, r.Ticket, r.Ahead, r.Listing)
}

// compareKeys also makes both sides delete expired keys, which would otherwise return
// when the clock steps back.
func (w *twin) compareKeys(change string) {
	w.t.Helper()
	w.log = append(w.log, change)
	const dump = `local all = {}
		for _, key in ipairs(ARGV) do redis.call('EXISTS', key) end
		for i, key in ipairs(redis.call('KEYS', '*')) do
			all[i] = {key, redis.call('MGET', key)[1] or '', redis.call('PTTL', key)}
		end
		return all`
	args := []any{"eval", dump, 0, twinFlag}
	for key := range w.model {
		args = append(args, key)
		w.model.Find(key, w.now)
	}
	got := nodetest.Keys{}
	for _, row := range w.server.do(w.t, args...).([]any) {
		row := row.([]any)
		v := nodetest.Value{Text: row[1].(string), List: row[1] == ""}
		if pttl := row[2].(int64); pttl >= 0 {
			v.Until = w.now.UnixMilli() + pttl
		}
		got[row[0].(string)] = v
	}
	if _, modeled := w.model[twinFlag]; !modeled {
		delete(got, twinFlag)
	}
	if !maps.Equal(got, w.model) {
		w.fail("keys", fmt.Sprintf("%#v", got), fmt.Sprintf("%#v", w.model))
	}
}

func (w *twin) fail(what string, server, model any) {
	w.t.Helper()
	w.t.Fatalf("%s after\n\t%s\nserver: %v\nmodel:  %v", what, strings.Join(w.log[max(0, len(w.log)-12):], "\n\t"), server, model)
}

// The simulator and the tests on in-memory nodes rely on the model.
func TestFairScriptMatchesModel(t *testing.T) {
	for seed, test := range []struct {
		name     string
		protocol int
		flag     string
		acl      []string
	}{
		{"RESP2", 2, "", nil},
		{"RESP3 with flag", 3, twinFlag, nil},
		{"no right to publish", 2, "", slices.Concat(batchtest.ACLRequired, batchtest.ACLFenced, batchtest.ACLOptional)},
	} {
		t.Run(test.name, func(t *testing.T) {
			t.Parallel()
			w, rng := newTwin(t, test.protocol, test.flag, test.acl...), rand.New(rand.NewPCG(uint64(seed), 1))
			keys, steps := []string{"a", "b é", "{c}d"}, 2000
			if testing.Short() {
				steps = 400
			}
			for range steps {
				key := pick(rng, keys...)
				switch n := rng.IntN(100); {
				case n < 15:
					w.step(pick[time.Duration](rng, 1, 100, 100, 200, 300, 300, 1000, 2300, 5000) * time.Millisecond)
				case n < 18 && test.flag == "": // the flag would expire before the queues
					w.step(-pick[time.Duration](rng, 100, 1000, 7000) * time.Millisecond)
				case n < 21:
					until := w.now.UnixMilli() + 500
					w.put(pick(rng, key, node.QueueKey(key)), pick(rng, nodetest.Value{}, nodetest.Value{Text: "data", Until: until}, nodetest.Value{List: true, Until: until}))
				default:
					ops := w.randomBatch(rng, keys)
					w.send(ops...)
					w.send(ops...)
				}
			}
		})
	}
}

func TestFairScriptNamesQueuesLikeClient(t *testing.T) {
	clients, _ := redisproc.StartRedis(t)
	rng := rand.New(rand.NewPCG(1, 2))
	keys := []string{strings.Repeat("{", 1024)}
	for range 2000 {
		var key string
		for range 1 + rng.IntN(8) {
			key += pick(rng, "{", "}", "a", "\x00", string([]byte{byte(rng.Uint32())}))
		}
		keys = append(keys, key)
	}
	script := queueSource + "for i, key in ipairs(ARGV) do ARGV[i] = queueKey(key) end return ARGV"
	names, err := clients[0].Eval(t.Context(), script, nil, keys).StringSlice()
	if err != nil {
		t.Fatal(err)
	}
	for i, key := range keys {
		if want := node.QueueKey(key); names[i] != want {
			t.Fatalf("queue of %q = %q, want %q", key, names[i], want)
		}
	}
}

func pick[T any](rng *rand.Rand, from ...T) T { return from[rng.IntN(len(from))] }

// randomBatch returns a batch that a lane could send: it is sorted by kind, and has
// either one exclusive operation or several shared ones for each key.
func (w *twin) randomBatch(rng *rand.Rand, keys []string) (ops []node.Op) {
	fenced := rng.IntN(3) == 0
	for _, key := range keys {
		shared, n := !fenced && rng.IntN(2) == 0, rng.IntN(2)
		if shared {
			n = rng.IntN(4)
		}
		for range n {
			op := node.Op{
				Kind: pick(rng, node.OpAcquire, node.OpAcquire, node.OpAcquire, node.OpExtend, node.OpRelease, node.OpRelease, node.OpInspect), Key: key,
				Token: pick[node.Token](rng, "t1", "t2 a name", "t3 naïve 名"), TTL: pick[time.Duration](rng, 100, 1000, 3000) * time.Millisecond,
				Fair: shared || rng.IntN(8) > 0, Shared: shared,
			}
			if fenced && op.Kind != node.OpInspect {
				op.Counter, op.CounterTTL, op.Fence = stored.Counter(key), time.Minute, 7
			}
			if op.Kind == node.OpAcquire && rng.IntN(8) == 0 {
				op.Restore = true
			} else if op.Kind == node.OpAcquire && rng.IntN(4) > 0 || op.Kind == node.OpRelease && op.Fair && rng.IntN(3) == 0 {
				op.Waiter = &node.Waiter{
					ID: pick(rng, "live.1", "live.2", "live.3", "live.11", "dead.1", "dead.2"), Name: pick(rng, "", "a b", "é%s"),
					Ticket: pick[int64](rng, 1, 5, 6, fair.MaxTicket), Fixed: rng.IntN(2) == 0, Listens: rng.IntN(3) > 0,
				}
			}
			// A connection reports the last millisecond of a key as 1 ms.
			if now := w.now.UnixMilli(); op.Kind != node.OpInspect || w.model[key].Until != now && w.model[node.QueueKey(key)].Until != now {
				ops = append(ops, op)
			}
		}
	}
	slices.SortStableFunc(ops, func(a, b node.Op) int { return int(a.Kind) - int(b.Kind) })
	return ops
}

// The operations below act on the key "k". TTLs are in milliseconds.

func readerOp(kind node.OpKind, token node.Token, ttl time.Duration) node.Op {
	return node.Op{Kind: kind, Key: "k", Token: token, TTL: ttl * time.Millisecond, Fair: true, Shared: true}
}

func writerOp(kind node.OpKind, token node.Token, ttl time.Duration) node.Op {
	return node.Op{Kind: kind, Key: "k", Token: token, TTL: ttl * time.Millisecond, Fair: true}
}

// waiting adds a listening waiter to op.
func waiting(op node.Op, id string) node.Op {
	op.Waiter = &node.Waiter{ID: id, Ticket: 1, Listens: true}
	return op
}

func restoring(op node.Op) node.Op {
	op.Restore = true
	return op
}

// want sends op and checks its vote, followed by the IDs that it notified.
func (w *twin) want(op node.Op, want string) node.Reply {
	w.t.Helper()
	batch, notified := w.send(op)
	if got := strings.Join(append([]string{batch[0].Reply.Vote.String()}, notified...), " "); got != want {
		w.t.Fatalf("%v %s: got %s, want %s", op.Kind, string(op.Token), got, want)
	}
	return batch[0].Reply
}

// wantReaders checks the readers' tokens and remaining times.
func (w *twin) wantReaders(want string) {
	w.t.Helper()
	var got []string
	for _, r := range w.model.Readers("k", w.now) { // the server has the same keys
		got = append(got, fmt.Sprint(string(r.Token), "=", r.Remaining))
	}
	if strings.Join(got, " ") != want {
		w.t.Fatalf("readers: got %q, want %q", got, want)
	}
}

// everyFairOp returns one operation for each action of the script.
func everyFairOp() (ops []node.Op) {
	for _, op := range []func(node.OpKind, node.Token, time.Duration) node.Op{readerOp, writerOp} {
		acquire := op(node.OpAcquire, "x", 9000)
		ops = append(ops, acquire, waiting(acquire, "live.1"), waiting(acquire, "live.2"), restoring(acquire), op(node.OpExtend, "x", 9000),
			op(node.OpRelease, "x", 0), waiting(op(node.OpRelease, "x", 0), "live.2"), waiting(op(node.OpRelease, "x", 0), "live.1"))
	}
	return ops
}

func TestFairScriptRules(t *testing.T) {
	t.Parallel()
	const ms = time.Millisecond
	w := newTwin(t, 2, twinFlag)
	for name, rule := range map[string]func(){
		"rewriting keeps every deadline": func() {
			w.want(readerOp(node.OpAcquire, "a", 9000), "granted")
			w.step(1000 * ms)
			w.want(readerOp(node.OpAcquire, "b c é", 100), "granted")
			w.want(readerOp(node.OpExtend, "b c é", 200), "granted")
			w.wantReaders("a=8s b c é=200ms")
			w.want(readerOp(node.OpRelease, "b c é", 0), "granted")
			w.step(8000 * ms)
			w.want(writerOp(node.OpAcquire, "w", 1000), "denied")
		},
		"a reader lasts through its last millisecond": func() {
			op := readerOp(node.OpAcquire, "a", 100)
			op.TTL -= ms / 2
			w.want(op, "granted")
			w.step(100 * ms)
			w.want(readerOp(node.OpAcquire, "b", 5), "granted")
			w.wantReaders("a=0s b=5ms")
		},
		"the longest TTL is exact": func() {
			w.want(readerOp(node.OpAcquire, "a", maxTTLLimit/ms), "granted")
			for range 5 {
				w.step(maxTTLLimit - ms)
				w.want(readerOp(node.OpExtend, "a", maxTTLLimit/ms), "granted")
			}
			w.wantReaders(fmt.Sprint("a=", maxTTLLimit))
		},
		"extend never shortens": func() {
			w.want(readerOp(node.OpAcquire, "a", 9000), "granted")
			w.want(readerOp(node.OpExtend, "a", 100), "granted")
			w.wantReaders("a=9s")
		},
		"extend never revives": func() {
			w.want(readerOp(node.OpExtend, "a", 100), "denied")
			w.want(readerOp(node.OpAcquire, "a", 100), "granted")
			w.want(readerOp(node.OpAcquire, "b", 9000), "granted")
			w.step(101 * ms)
			w.want(readerOp(node.OpExtend, "a", 9000), "denied")
			w.wantReaders("b=8.899s")
		},
		"release removes only its entry": func() {
			for _, token := range []node.Token{"a", "ab", "b", "ab"} {
				w.want(readerOp(node.OpAcquire, token, 1000), "granted")
			}
			w.want(readerOp(node.OpRelease, "a", 0), "granted")
			w.want(readerOp(node.OpRelease, "a", 0), "denied")
			w.want(writerOp(node.OpRelease, "b", 0), "denied")
			w.wantReaders("ab=1s b=1s")
		},
		"the key ends with its last reader": func() {
			w.want(readerOp(node.OpAcquire, "a", 1000), "granted")
			w.want(readerOp(node.OpAcquire, "b", 9000), "granted")
			w.want(readerOp(node.OpRelease, "b", 0), "granted")
			w.step(1000 * ms)
			w.want(writerOp(node.OpAcquire, "w", 1000), "denied")
			w.step(ms)
			w.want(writerOp(node.OpAcquire, "w", 1000), "granted")
		},
		"clock steps affect readers like other keys": func() {
			w.want(readerOp(node.OpAcquire, "a", 1000), "granted")
			w.step(-time.Hour)
			w.want(readerOp(node.OpAcquire, "b", 1000), "granted")
			w.wantReaders("a=1h0m1s b=1s")
			w.step(time.Hour)
			w.want(readerOp(node.OpExtend, "b", 1000), "denied")
			w.want(readerOp(node.OpAcquire, "c", 2000), "granted")
			w.wantReaders("a=1s c=2s")
		},
		"other values in the lock key are kept": func() {
			until, readers := w.now.UnixMilli()+1000, stored.ReadersHeader+"50\n50 x\n"
			for _, v := range []nodetest.Value{
				{Text: "token", Until: until}, {Text: "data"}, {List: true}, {Text: readers},
				{Text: strings.Replace(readers, "v1", "v2", 1), Until: until}, {Text: stored.ReadersHeader + "50", Until: until},
			} {
				w.put("k", v)
				for _, op := range everyFairOp() {
					batch, _ := w.send(op)
					leaves := op.Kind == node.OpRelease && op.Waiter != nil
					if w.model["k"] != v || !leaves && batch[0].Reply.Vote != quorum.Denied {
						w.fail("lock key", w.model["k"], v)
					}
				}
			}
		},
		"other values in the queue and flag keys are kept": func() {
			for _, key := range []string{node.QueueKey("k"), twinFlag} {
				for _, v := range []nodetest.Value{{Text: "token", Until: w.now.UnixMilli() + 1000}, {List: true}, {Text: stored.QueueHeader + "50\n"}} {
					w.put(key, v)
					for _, op := range everyFairOp() {
						w.send(op)
						if w.model[key] != v {
							w.fail(key, w.model[key], v)
						}
					}
					w.want(waiting(writerOp(node.OpAcquire, "w", 1000), "live.1"), "granted")
					w.want(waiting(writerOp(node.OpRelease, "w", 0), "live.1"), "granted")
					w.want(writerOp(node.OpRelease, "w", 0), "granted")
				}
				w.put(key, nodetest.Value{})
			}
		},
		"the queue leaves readers alone": func() {
			w.want(readerOp(node.OpAcquire, "a", 9000), "granted")
			w.want(waiting(writerOp(node.OpAcquire, "w", 1000), "live.1"), "denied")
			w.want(waiting(readerOp(node.OpAcquire, "b", 1000), "live.2"), "denied")
			w.want(restoring(writerOp(node.OpAcquire, "w", 1000)), "denied")
			w.want(restoring(readerOp(node.OpAcquire, "c", 1000)), "granted")
			w.want(waiting(writerOp(node.OpRelease, "w", 0), "live.1"), "granted live.2")
			w.wantReaders("a=9s c=1s")
		},
		"a release reserves the key for the first live waiter": func() {
			w.want(writerOp(node.OpAcquire, "a", 9000), "granted")
			for _, id := range []string{"dead.1", "live.1", "live.2"} {
				w.want(waiting(writerOp(node.OpAcquire, "w", 1000), id), "denied")
			}
			w.want(writerOp(node.OpRelease, "a", 0), "granted live.1")
			w.step(node.TurnTime)
			w.want(writerOp(node.OpAcquire, "b", 1000), "denied")
			w.want(waiting(writerOp(node.OpAcquire, "w", 1000), "live.2"), "denied")
			w.step(2 * ms)
			w.want(waiting(writerOp(node.OpAcquire, "w", 1000), "live.2"), "granted")
		},
		"dead waiters are dropped once they are silent": func() {
			acquire := writerOp(node.OpAcquire, "w", 1000)
			wantAhead := func(op node.Op, want int32) {
				w.t.Helper()
				if got := w.want(op, "denied").Ahead; got != want {
					w.t.Errorf("%s has %d waiters ahead, want %d", op.Waiter.ID, got, want)
				}
			}
			w.want(writerOp(node.OpAcquire, "a", 9000), "granted")
			wantAhead(waiting(acquire, "dead.1"), 0)
			wantAhead(waiting(acquire, "dead.2"), 1)
			w.step(node.TurnTime - ms)
			wantAhead(waiting(acquire, "live.1"), 2)
			w.step(ms)
			wantAhead(waiting(acquire, "live.1"), 0)
			w.step(node.TurnTime)
			wantAhead(waiting(acquire, "live.2"), 1)
		},
		"waiters that do not listen share one turn's time": func() {
			acquire := writerOp(node.OpAcquire, "w", 1000)
			polling := func(id string) node.Op {
				op := waiting(acquire, id)
				op.Waiter.Listens = false
				return op
			}
			w.want(writerOp(node.OpAcquire, "a", 9000), "granted")
			for _, op := range []node.Op{polling("dead.1"), polling("dead.2"), polling("polls.1"), waiting(acquire, "live.1")} {
				w.want(op, "denied")
			}
			w.want(writerOp(node.OpRelease, "a", 0), "granted live.1")
			w.step(node.TurnTime)
			w.want(polling("polls.1"), "denied")
			w.step(2 * ms)
			if got := w.model.Waiters("k", w.now); len(got) != 2 {
				w.t.Errorf("the queue has %v, want the two live waiters", got)
			}
			w.want(polling("polls.1"), "granted")
		},
		"MaxReaders": func() {
			var ops []node.Op
			for i := range node.MaxReaders {
				ops = append(ops, readerOp(node.OpAcquire, node.Token(fmt.Sprint(i)), 1000))
			}
			w.send(ops...)
			if r := w.want(readerOp(node.OpAcquire, "a", 1000), "denied"); r.Err != node.ErrTooManyReaders {
				w.t.Errorf("got %v, want ErrTooManyReaders", r.Err)
			}
			w.want(readerOp(node.OpAcquire, "7", 1000), "granted")
			w.want(readerOp(node.OpExtend, "7", 2000), "granted")
			w.want(readerOp(node.OpRelease, "8", 0), "granted")
			w.want(readerOp(node.OpAcquire, "a", 1000), "granted")
		},
		"MaxWaiters": func() {
			ops := []node.Op{writerOp(node.OpAcquire, "a", 9000)}
			for i := range node.MaxWaiters + 2 {
				ops = append(ops, waiting(writerOp(node.OpAcquire, "w", 1000), fmt.Sprint("live.", i)))
			}
			batch, _ := w.send(ops...)
			if n, r := len(w.model.Waiters("k", w.now)), batch[len(ops)-1].Reply; n != node.MaxWaiters || r.Ahead != node.MaxWaiters || r.Ticket != node.MaxWaiters+1 {
				w.t.Errorf("the queue has %d waiters, and the last reply is %+v", n, r)
			}
			w.want(writerOp(node.OpRelease, "a", 0), "granted live.0")
		},
		"a flushed script is sent again": func() {
			for _, op := range []node.Op{readerOp(node.OpAcquire, "a", 1000), readerOp(node.OpExtend, "a", 2000), readerOp(node.OpRelease, "a", 0)} {
				w.server.do(w.t, "script", "flush")
				w.want(op, "granted")
			}
		},
		"a full node lets readers extend and release": func() {
			w.want(readerOp(node.OpAcquire, "a", 1000), "granted")
			w.want(readerOp(node.OpAcquire, "b", 1000), "granted")
			w.want(waiting(writerOp(node.OpAcquire, "w", 1000), "live.1"), "denied")
			w.server.do(w.t, "config", "set", "maxmemory", "1")
			defer w.server.do(w.t, "config", "set", "maxmemory", "0")
			w.refuse = errors.New("OOM")
			w.want(restoring(readerOp(node.OpAcquire, "c", 1000)), "unknown")
			w.want(waiting(writerOp(node.OpAcquire, "w", 1000), "live.2"), "unknown")
			w.want(readerOp(node.OpExtend, "a", 2000), "granted")
			w.want(readerOp(node.OpRelease, "b", 0), "granted")
			w.wantReaders("a=2s")
			w.want(readerOp(node.OpRelease, "a", 0), "granted live.1")
		},
	} {
		t.Run(name, func(t *testing.T) {
			w.t, w.model, w.refuse, w.log = t, nodetest.Keys{}, nil, nil
			w.server.do(t, "flushall")
			rule()
		})
	}
}

// With a running clock, rounding errors could add up over many rewrites.
func TestRewritesNeverShortenReader(t *testing.T) {
	t.Parallel()
	s := startServer(t, redisproc.Options{})
	c := batchtest.Connect(t, s.node(), hangTimeout)
	batchtest.Send(t, c, readerOp(node.OpAcquire, "a", 3_600_000))
	// The order of the two readings makes the first a lower bound, and the second an upper one.
	const sum = " return now[1] * 1000 + math.floor(now[2] / 1000) + ttl"
	before := s.do(t, "eval", "local now = redis.call('TIME') local ttl = redis.call('PTTL', 'k')"+sum, 0).(int64)
	batchtest.Send(t, c, slices.Repeat([]node.Op{readerOp(node.OpAcquire, "b", 60_000), readerOp(node.OpExtend, "b", 60_000), readerOp(node.OpRelease, "b", 0)}, 1000)...)
	if after := s.do(t, "eval", "local ttl = redis.call('PTTL', 'k') local now = redis.call('TIME')"+sum, 0).(int64); after < before {
		t.Errorf("the reader expires %d ms earlier", before-after)
	}
}
