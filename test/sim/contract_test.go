package sim

import (
	"context"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"
	"github.com/redis/go-redis/v9/maintnotifications"

	"github.com/quorumlock/quorumlock/fence"
	"github.com/quorumlock/quorumlock/internal/harness/nodetest"
	"github.com/quorumlock/quorumlock/internal/harness/redisproc"
	"github.com/quorumlock/quorumlock/redlock"
	backend "github.com/quorumlock/quorumlock/redlock/node"
)

// Node operations are implemented in Lua for Redis, and in Go for in-memory and
// simulated nodes. One table tests both so that they cannot diverge.
func TestNodesKeepTheContract(t *testing.T) {
	t.Run("in memory", func(t *testing.T) { keepsContract(t, &inMemory{}) })
	t.Run("redis-server", func(t *testing.T) { keepsContract(t, startReal(t, 0)) }) // REDIS_SERVER overrides the binary
	t.Run("redis-server, RESP 3", func(t *testing.T) { keepsContract(t, startReal(t, 3)) })
}

// A subject is a node implementation under test. TTLs are in units of 100s, so
// the speed of the machine does not affect the results.
type subject interface {
	// prepare replaces the node's data with keys and their fence counters.
	prepare(t *testing.T, keys []prepared)
	send(t *testing.T, batch []*backend.Op)
	// state describes a key's value, TTL and fence counter.
	state(t *testing.T, name string) string
	wall() time.Time
}

const unit = 100 * time.Second

// prepared is the initial state of a key.
type prepared struct {
	name  string
	token string // "[]" for a list; empty if the key does not exist
	units int    // TTL, or zero for none
	count string // fence counter, or empty for none
}

var before = []prepared{
	{"mine", "t", 1, "50"},
	{"long", "t", 6, "50"},
	{"bare", "t", 1, ""},
	{"foreign", "other", 1, "50"},
	{"list", "[]", 0, "50"},
	{"eternal", "t", 0, "50"},
	{"free", "", 0, "50"},
	{"new", "", 0, ""},
	{"broken", "", 0, "x"},
	{"mineBroken", "t", 1, "x"},
	{"full", "", 0, "9007199254740991"},
}

const far = fence.Token(1 << 52) // larger than any clock-based token

func keepsContract(t *testing.T, s subject) {
	acquire := func(key string, f fence.Token) backend.Op {
		return backend.Op{Kind: backend.OpAcquire, Key: key, Token: "t", TTL: 5 * unit, Fence: f}
	}
	of := func(kind backend.OpKind, key string) backend.Op {
		return backend.Op{Kind: kind, Key: key, Token: "t", TTL: 5 * unit}
	}
	stamp := func(key string, f fence.Token) backend.Op {
		return backend.Op{Kind: backend.OpStamp, Key: key, Token: "t", Fence: f}
	}
	swap := func(key string) backend.Op {
		return backend.Op{Kind: backend.OpSwap, Key: key, Previous: "t", Token: "u", TTL: 5 * unit}
	}
	for _, test := range []struct {
		op     backend.Op
		fenced bool
		want   string // reply
		after  string // resulting state, or empty if unchanged
		again  string // reply when op is repeated, or empty if the same
	}{
		{acquire("new", 0), false, "granted", "t 5", ""},
		{acquire("mine", 0), false, "granted", "", ""},
		{acquire("foreign", 0), false, "denied other", "", ""},
		{acquire("list", 0), false, "denied error", "", ""},
		{acquire("eternal", 0), false, "granted", "", ""},
		{of(backend.OpExtend, "mine"), false, "granted", "t 5 count 50", ""},
		{of(backend.OpExtend, "long"), false, "granted", "t 6 count 50", ""},
		{of(backend.OpExtend, "foreign"), false, "denied other", "", ""},
		{of(backend.OpExtend, "new"), false, "denied", "", ""},
		{of(backend.OpExtend, "list"), false, "denied", "", ""},
		{of(backend.OpExtend, "eternal"), false, "granted", "t 5 count 50", ""},
		{of(backend.OpRelease, "mine"), false, "granted", "- count 50", "denied"},
		{of(backend.OpRelease, "foreign"), false, "denied other", "", ""},
		{of(backend.OpRelease, "list"), false, "denied", "", ""},
		{of(backend.OpRelease, "new"), false, "denied", "", ""},
		{of(backend.OpInspect, "mine"), false, "granted t 1", "", ""},
		{of(backend.OpInspect, "foreign"), false, "granted other 1", "", ""},
		{of(backend.OpInspect, "new"), false, "denied", "", ""},
		{swap("mine"), false, "granted", "u 5 count 50", ""},
		{swap("long"), false, "granted", "u 6 count 50", ""},
		{swap("eternal"), false, "granted", "u 5 count 50", ""},
		{swap("foreign"), false, "denied other", "", ""},
		{swap("new"), false, "denied", "", ""},
		{swap("list"), false, "denied", "", ""},

		{swap("mine"), true, "granted", "u 5 count 50 kept", ""},
		{swap("bare"), true, "granted", "u 5", ""},
		{swap("free"), true, "denied", "", ""},
		{acquire("new", 70), true, "granted 70", "t 5 count 70", ""},
		{acquire("free", 70), true, "granted 70", "t 5 count 70", ""},
		{acquire("free", 50), true, "granted 51", "t 5 count 51", ""},
		{acquire("free", 3), true, "granted 51", "t 5 count 51", ""},
		{acquire("free", far), true, "granted clamped", "t 5 count clamped", ""},
		{acquire("mine", 70), true, "granted 50", "", ""},
		{acquire("foreign", 70), true, "denied other", "", ""},
		{acquire("list", 70), true, "denied error", "", ""},
		{acquire("bare", 70), true, "unknown error", "", ""},
		{acquire("broken", 70), true, "unknown error", "", ""},
		{acquire("mineBroken", 70), true, "unknown error", "", ""},
		{acquire("full", 70), true, "unknown error", "", ""},
		{stamp("mine", 60), true, "granted", "t 1 count 60", ""},
		{stamp("mine", 50), true, "granted", "", ""},
		{stamp("mine", 49), true, "denied", "", ""},
		{stamp("foreign", 60), true, "denied other", "", ""},
		{stamp("free", 60), true, "denied", "", ""},
		{stamp("list", 60), true, "denied", "", ""},
		{stamp("bare", 60), true, "unknown error", "", ""},
		{stamp("mineBroken", 60), true, "unknown error", "", ""},
		{of(backend.OpExtend, "mine"), true, "granted", "t 5 count 50 kept", ""},
		{of(backend.OpExtend, "long"), true, "granted", "t 6 count 50 kept", ""},
		{of(backend.OpExtend, "bare"), true, "granted", "t 5", ""},
		{of(backend.OpExtend, "foreign"), true, "denied other", "", ""},
		{of(backend.OpRelease, "mine"), true, "granted", "- count 50", "denied"},
	} {
		name := fmt.Sprint(test.op.Kind, " ", test.op.Key, " ", test.op.Fence)
		if test.fenced {
			name += " fenced"
			test.op.Counter, test.op.CounterTTL = test.op.Key+":c", 9*unit
		}
		t.Run(name, func(t *testing.T) {
			s.prepare(t, before)
			was := s.state(t, test.op.Key)
			want := test.want
			for range 2 {
				op := test.op
				s.send(t, []*backend.Op{&op})
				if got := answer(s, op); got != want {
					t.Errorf("got reply %q, want %q", got, want)
				}
				after := test.after
				if after == "" {
					after = strings.TrimSuffix(was, " kept")
				}
				got := s.state(t, test.op.Key)
				if !strings.HasSuffix(after, " kept") {
					got = strings.TrimSuffix(got, " kept")
				}
				if got != after {
					t.Errorf("got state %q, want %q", got, after)
				}
				if test.again != "" {
					want = test.again
				}
			}
		})
	}
	t.Run("batch", func(t *testing.T) {
		s.prepare(t, before)
		// As in the library, the batch is ordered by kind, and a release is the
		// last operation on its key.
		batch := []backend.Op{
			acquire("new", 70), acquire("free", 70), acquire("foreign", 70),
			stamp("new", 80), stamp("mine", 80), of(backend.OpExtend, "mine"), of(backend.OpExtend, "free"),
			of(backend.OpRelease, "free"), of(backend.OpRelease, "foreign"), of(backend.OpRelease, "bare"),
		}
		var ops []*backend.Op
		for i := range batch {
			batch[i].Counter, batch[i].CounterTTL = batch[i].Key+":c", 9*unit
			ops = append(ops, &batch[i])
		}
		s.send(t, ops)
		var got []string
		for _, op := range batch {
			got = append(got, answer(s, op))
		}
		want := "granted 70; granted 70; denied other; granted; granted; granted; granted; granted; denied other; granted"
		if got := strings.Join(got, "; "); got != want {
			t.Errorf("got reply %s\nwant %s", got, want)
		}
		for name, want := range map[string]string{
			"new": "t 5 count 80 kept", "free": "- count 70 kept", "mine": "t 5 count 80 kept", "bare": "-", "foreign": "other 1 count 50",
		} {
			if got := s.state(t, name); got != want {
				t.Errorf("%s is %q, want %q", name, got, want)
			}
		}
	})
}

// answer formats op's reply.
func answer(s subject, op backend.Op) string {
	words := []string{op.Reply.Vote.String()}
	if op.Reply.Holder != "" {
		words = append(words, string(op.Reply.Holder))
	}
	if op.Reply.Fence != 0 {
		words = append(words, count(s, op.Reply.Fence))
	}
	if op.Reply.Remaining != 0 {
		words = append(words, units(op.Reply.Remaining))
	}
	if op.Reply.Err != nil {
		words = append(words, "error")
	}
	return strings.Join(words, " ")
}

// count formats a fence counter. It returns "clamped" for a value near the
// limit of one second ahead of the node's clock.
func count(s subject, f fence.Token) string {
	if d := int64(f) - s.wall().UnixMicro(); d > -60e6 && d <= 1e6 {
		return "clamped"
	}
	return f.String()
}

func units(d time.Duration) string { return fmt.Sprint(int64((d + unit/2) / unit)) }

// described formats a key's state.
func described(s subject, token string, left time.Duration, counter fence.Token, broken bool, kept time.Duration) string {
	if token == "" {
		token = "-"
	} else if left > 0 {
		token += " " + units(left)
	}
	switch {
	case broken:
		token += " count x"
	case counter != 0:
		token += " count " + count(s, counter)
		if kept > 8*unit { // the counter's TTL was refreshed from 7 units to 9
			token += " kept"
		}
	}
	return token
}

// inMemory is a subject that uses the same keyspace implementation as simulated
// nodes.
type inMemory struct{ node *nodetest.Node }

func (m *inMemory) wall() time.Time { return time.Now() }

func (m *inMemory) prepare(_ *testing.T, keys []prepared) {
	m.node = nodetest.New("n1")
	for _, k := range keys {
		switch k.token {
		case "":
		case "[]":
			m.node.PutList(k.name)
		default:
			m.node.Put(k.name, k.token, time.Duration(k.units)*unit)
		}
		if k.count != "" {
			m.node.Put(k.name+":c", k.count, 7*unit)
		}
	}
}

func (m *inMemory) send(t *testing.T, batch []*backend.Op) {
	conn, err := m.node.Connect(context.Background(), hang)
	if err != nil {
		t.Fatal(err)
	}
	defer conn.Close()
	if err := conn.Send(context.Background(), batch); err != nil {
		t.Fatal(err)
	}
}

func (m *inMemory) state(_ *testing.T, name string) string {
	token, left := m.node.Get(name)
	text, kept := m.node.Get(name + ":c")
	var c fence.Token
	fmt.Sscan(text, &c)
	return described(m, token, left, c, text == "x", kept)
}

// real is a subject backed by a Redis server through redlock.Redis.
type real struct {
	conn  backend.Conn
	admin *redis.Client
}

// hang is the timeout after which a server is considered hung.
const hang = time.Minute

func startReal(t *testing.T, protocol int) *real {
	redisproc.Require(t)
	ctx, cancel := context.WithTimeout(context.Background(), hang)
	defer cancel()
	server, err := redisproc.Start(ctx, redisproc.Options{})
	if err != nil {
		t.Fatal(err)
	}
	options := &redis.Options{Addr: server.Addr(), Protocol: protocol, DialTimeout: hang, MaintNotificationsConfig: &maintnotifications.Config{Mode: maintnotifications.ModeDisabled}}
	admin := redis.NewClient(options)
	conn, err := redlock.Redis(options).Connect(ctx, hang)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		conn.Close()
		admin.Close()
		if err := server.Close(); err != nil {
			t.Error(err)
		}
	})
	return &real{conn, admin}
}

func (r *real) wall() time.Time { return time.Now() }

func (r *real) prepare(t *testing.T, keys []prepared) {
	ctx := context.Background()
	_, err := r.admin.Pipelined(ctx, func(p redis.Pipeliner) error {
		p.FlushAll(ctx)
		for _, k := range keys {
			switch k.token {
			case "":
			case "[]":
				p.LPush(ctx, k.name, "t")
			default:
				p.Set(ctx, k.name, k.token, time.Duration(k.units)*unit)
			}
			if k.count != "" {
				p.Set(ctx, k.name+":c", k.count, 7*unit)
			}
		}
		return nil
	})
	if err != nil {
		t.Fatal(err)
	}
}

func (r *real) send(t *testing.T, batch []*backend.Op) {
	if err := r.conn.Send(context.Background(), batch); err != nil {
		t.Fatal(err)
	}
}

func (r *real) state(_ *testing.T, name string) string {
	ctx := context.Background()
	token := r.admin.Get(ctx, name).Val()
	if r.admin.Type(ctx, name).Val() == "list" {
		token = "[]"
	}
	var c fence.Token
	text := r.admin.Get(ctx, name+":c").Val()
	fmt.Sscan(text, &c)
	return described(r, token, r.admin.PTTL(ctx, name).Val(), c, text == "x", r.admin.PTTL(ctx, name+":c").Val())
}
