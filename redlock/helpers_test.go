package redlock

import (
	"context"
	"fmt"
	"net"
	"os/exec"
	"runtime"
	"runtime/debug"
	"slices"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"
	"github.com/redis/go-redis/v9/maintnotifications"

	"github.com/quorumlock/quorumlock/clock"
	"github.com/quorumlock/quorumlock/internal/harness/nodetest"
	"github.com/quorumlock/quorumlock/internal/harness/redisproc"
	"github.com/quorumlock/quorumlock/internal/harness/respfake"
	"github.com/quorumlock/quorumlock/redlock/internal/flighttest"
	"github.com/quorumlock/quorumlock/redlock/internal/redisnode"
)

// memNodes returns n in-memory nodes, both as their concrete type, for
// injecting faults, and as arguments for New.
func memNodes(n int) ([]*nodetest.Node, []Node) {
	var mem []*nodetest.Node
	var nodes []Node
	for i := range n {
		mem = append(mem, nodetest.New(fmt.Sprintf("n%d", i+1)))
		nodes = append(nodes, mem[i])
	}
	return mem, nodes
}

// clientPaths returns one client's network paths to the nodes, in the same two forms
// as memNodes.
func clientPaths(mem []*nodetest.Node) (ways []*nodetest.Way, nodes []Node) {
	for _, n := range mem {
		w := n.Way()
		ways, nodes = append(ways, w), append(nodes, w)
	}
	return ways, nodes
}

// newLocker returns a Locker for use in a synctest bubble. It is closed when
// the test ends.
func newLocker(t testing.TB, nodes []Node, cfg Config) *Locker {
	t.Helper()
	if cfg.Clock == nil {
		cfg.Clock = positiveClock{clock.NewSkewed(1), t}
	}
	l, err := New(nodes, cfg)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		ctx, cancel := context.WithTimeout(context.Background(), time.Minute)
		defer cancel()
		l.Close(ctx)
	})
	return l
}

// A positiveClock fails a test that sets a timer for zero or less. In a synctest
// bubble, Go 1.26's race detector can crash if two goroutines receive from expired
// timers at the same time, and users' tests run the Locker in bubbles.
type positiveClock struct {
	*clock.Skewed
	t testing.TB
}

type positiveTimer struct {
	clock.Timer
	t testing.TB
}

func (c positiveClock) NewTimer(d time.Duration) clock.Timer {
	checkPositive(c.t, d)
	return positiveTimer{c.Skewed.NewTimer(d), c.t}
}

func (p positiveTimer) Reset(d time.Duration) {
	checkPositive(p.t, d)
	p.Timer.Reset(d)
}

func checkPositive(t testing.TB, d time.Duration) {
	if d <= 0 {
		_, file, line, _ := runtime.Caller(2)
		t.Errorf("%s:%d sets a timer for %v", file, line, d)
	}
}

// holders returns the digest of key's token on each node, or "-" if the node
// has none, separated by spaces.
func holders(mem []*nodetest.Node, key string) string {
	var all []string
	for _, n := range mem {
		h := n.Holder(key).Digest()
		if h == "" {
			h = "-"
		}
		all = append(all, h)
	}
	return strings.Join(all, " ")
}

// heldOn counts the nodes that hold token for key.
func heldOn(mem []*nodetest.Node, key string, token Token) int {
	count := 0
	for _, n := range mem {
		if n.Holder(key) == token {
			count++
		}
	}
	return count
}

// lockKeysOn returns the keys on n, excluding fence counters.
func lockKeysOn(n *nodetest.Node) []string {
	return slices.DeleteFunc(n.Keys(), func(key string) bool { return strings.Contains(key, fenceMark) })
}

// goroutines counts the goroutines that Lockers have started.
func goroutines() int {
	buf := make([]byte, 1<<22)
	stacks := string(buf[:runtime.Stack(buf, true)])
	return strings.Count(stacks, "created by golang.org/x/sync/errgroup.") + strings.Count(stacks, "created by context.")
}

// raceEnabled reports whether the race detector is enabled.
func raceEnabled() bool {
	info, ok := debug.ReadBuildInfo()
	return ok && slices.Contains(info.Settings, debug.BuildSetting{Key: "-race", Value: "true"})
}

// doForms runs fn under the key "k" with each method that takes a function.
var doForms = map[string]func(ctx context.Context, l *Locker, fn func(context.Context) error) error{
	"Do": func(ctx context.Context, l *Locker, fn func(context.Context) error) error {
		return l.Do(ctx, "k", func(ctx context.Context, _ *Lease) error { return fn(ctx) })
	},
	"TryDo": func(ctx context.Context, l *Locker, fn func(context.Context) error) error {
		return l.TryDo(ctx, "k", func(ctx context.Context, _ *Lease) error { return fn(ctx) })
	},
	"DoAll": func(ctx context.Context, l *Locker, fn func(context.Context) error) error {
		return l.DoAll(ctx, []string{"k", "l"}, func(ctx context.Context, _ Leases) error { return fn(ctx) })
	},
}

func noWork(context.Context) error { return nil }

// A traceRecorder records Trace events.
type traceRecorder struct {
	mu     sync.Mutex // guards the fields below
	events []any
	errs   []error
}

// trace returns a Trace that records its events in d.
func (d *traceRecorder) trace() *Trace {
	return &Trace{
		Acquired: func(e AcquireEvent) { d.record(e, e.Err) },
		Extended: func(e ExtendEvent) { d.record(e, e.Err) },
		Lost:     func(e LostEvent) { d.record(e, e.Err) },
		Released: func(e ReleaseEvent) { d.record(e, e.Err) },
		Node:     func(e NodeEvent) { d.record(e, e.Err) },
	}
}

func (d *traceRecorder) record(event any, err error) {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.events = append(d.events, event)
	if err != nil {
		d.errs = append(d.errs, fmt.Errorf("%T: %w", event, err))
	}
}

// read returns the number of recorded events and the errors that they carried.
func (d *traceRecorder) read() (events int, errs []error) {
	d.mu.Lock()
	defer d.mu.Unlock()
	return len(d.events), d.errs
}

// text formats all recorded events and errors with several fmt verbs, so that
// tests can search for leaked secrets.
func (d *traceRecorder) text() (all string) {
	d.mu.Lock()
	defer d.mu.Unlock()
	for _, e := range d.events {
		all += fmt.Sprintf("%v\n%+v\n%#v\n", e, e, e)
	}
	for _, err := range d.errs {
		all += formatErrorTree(err)
	}
	return all
}

// formatErrorTree formats err and every error that it wraps with several fmt verbs, so
// that tests can search for leaked secrets.
func formatErrorTree(err error) string {
	all := fmt.Sprintf("%v\n%+v\n%#v\n%q\n", err, err, err, err)
	switch err := err.(type) {
	case interface{ Unwrap() error }:
		if cause := err.Unwrap(); cause != nil {
			all += formatErrorTree(cause)
		}
	case interface{ Unwrap() []error }:
		for _, cause := range err.Unwrap() {
			all += formatErrorTree(cause)
		}
	}
	return all
}

// Helpers for sending a single flight (a batch of operations), shared with the
// tests of package redisnode.
var (
	dialConn      = flighttest.Connect
	mustSend      = flighttest.Send
	flightOf      = flighttest.Of
	formatReplies = flighttest.FormatReplies
	acquireOp     = flighttest.Acquire
	extendOp      = flighttest.Extend
	inspectOp     = flighttest.Inspect
	releaseOp     = flighttest.Release
)

const connLimit = flighttest.Limit

// hangTimeout is the timeout for operations on real servers. It is only meant to
// detect hangs, not to test latency.
const hangTimeout = 2 * time.Minute

// realServerConfig returns a Config for real servers, with timeouts long enough for a
// heavily loaded machine.
func realServerConfig() Config {
	return Config{DurableNodes: true, AllowUnidentified: true, TTL: 20 * time.Second, NodeTimeout: 5 * time.Second, Clock: clock.System{}}
}

// A realServer is a Redis process together with an unrestricted admin client.
type realServer struct {
	*redisproc.Server
	options redis.Options // used by the Locker
	admin   *redis.Client
}

// startServer starts a server that runs until the test ends. It skips the test
// if no server can be started on this machine.
func startServer(t testing.TB, o redisproc.Options) *realServer {
	t.Helper()
	redisproc.Require(t)
	ctx, cancel := context.WithTimeout(context.Background(), hangTimeout)
	defer cancel()
	s, err := redisproc.Start(ctx, o)
	if err != nil {
		t.Fatal(err)
	}
	r := &realServer{Server: s, options: redis.Options{Addr: s.Addr(), DialTimeout: hangTimeout}}
	r.admin = redis.NewClient(&redis.Options{
		Addr: s.Addr(), PoolSize: 1, PipelinePoolSize: -1, ReadTimeout: hangTimeout, DisableIdentity: true,
		MaintNotificationsConfig: &maintnotifications.Config{Mode: maintnotifications.ModeDisabled},
	})
	t.Cleanup(func() {
		r.admin.Close()
		if err := s.Close(); err != nil {
			t.Error(err)
		}
	})
	return r
}

// startServers starts n servers with default options.
func startServers(t testing.TB, n int) (servers []*realServer, nodes []Node) {
	t.Helper()
	for range n {
		s := startServer(t, redisproc.Options{})
		servers, nodes = append(servers, s), append(nodes, s.node())
	}
	return servers, nodes
}

// node returns a Node that connects with s.options.
func (s *realServer) node() Node { return Redis(&s.options) }

// proxyTo starts a proxy to s that runs until the test ends.
func proxyTo(t testing.TB, s *realServer) *redisproc.Proxy {
	t.Helper()
	p, err := redisproc.NewProxy(s.Addr())
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(p.Close)
	return p
}

// do runs a command on the admin client and fails the test on error.
func (s *realServer) do(t testing.TB, args ...any) any {
	t.Helper()
	got, err := s.admin.Do(context.Background(), args...).Result()
	if err != nil && err != redis.Nil {
		t.Fatalf("%v: %v", args, err)
	}
	return got
}

// keys returns all keys in the database that the Locker uses.
func (s *realServer) keys(t testing.TB) (keys []string) {
	t.Helper()
	_, err := s.admin.Pipelined(context.Background(), func(p redis.Pipeliner) error {
		p.Do(context.Background(), "select", s.options.DB)
		return nil
	})
	if err != nil {
		t.Fatal(err)
	}
	keys, err = s.admin.Keys(context.Background(), "*").Result()
	if err != nil {
		t.Fatal(err)
	}
	return keys
}

// conns counts the server's connections, excluding the admin client's.
func (s *realServer) conns(t testing.TB) int {
	t.Helper()
	list, err := s.admin.ClientList(context.Background()).Result()
	if err != nil {
		t.Fatal(err)
	}
	return strings.Count(list, "\n") - 1
}

// newServerLocker returns a Locker for real servers. It is closed when the test ends.
func newServerLocker(t testing.TB, nodes []Node, cfg Config) *Locker {
	t.Helper()
	l, err := New(nodes, cfg)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { mustCloseLocker(t, l) })
	return l
}

// mustCloseLocker closes l and fails the test on error. All of l's nodes must be up.
func mustCloseLocker(t testing.TB, l *Locker) {
	t.Helper()
	ctx, cancel := context.WithTimeout(context.Background(), hangTimeout)
	defer cancel()
	if err := l.Close(ctx); err != nil {
		t.Errorf("close: %v", err)
	}
}

// eventually polls report until it returns want, and fails the test on timeout.
func eventually[T comparable](t testing.TB, what string, want T, report func() T) {
	t.Helper()
	deadline := time.Now().Add(hangTimeout)
	for {
		got := report()
		if got == want {
			return
		}
		if time.Now().After(deadline) {
			t.Errorf("%s: got %v, want %v", what, got, want)
			return
		}
		time.Sleep(5 * time.Millisecond)
	}
}

// freePort returns a currently unused TCP port on host. It does not reserve the
// port.
func freePort(t testing.TB, host string) (port string, ok bool) {
	t.Helper()
	l, err := net.Listen("tcp", net.JoinHostPort(host, "0"))
	if err != nil {
		return "", false
	}
	defer l.Close()
	_, port, err = net.SplitHostPort(l.Addr().String())
	return port, err == nil
}

// serverVersion returns the major version of the server binary that tests use.
// It returns 7 for Valkey, which is compatible with Redis 7.2.
func serverVersion(t testing.TB) int {
	t.Helper()
	redisproc.Require(t)
	binary, err := redisproc.Find()
	if err != nil {
		t.Fatal(err)
	}
	out, err := exec.Command(binary, "--version").Output() // Redis server v=6.0.16 sha=…
	if err != nil {
		t.Fatal(err)
	}
	if !strings.HasPrefix(string(out), "Redis") {
		return 7
	}
	_, version, _ := strings.Cut(string(out), "v=")
	major, _, _ := strings.Cut(version, ".")
	n, err := strconv.Atoi(major)
	if err != nil {
		t.Fatalf("cannot parse the version of %s: %s", binary, out)
	}
	return n
}

// clusterModeOptions returns options for a server in cluster mode. The cluster bus port
// defaults to the client port plus 10,000, which may be out of range. It is not
// configurable before Redis 7, so older servers get a low enough client port.
func clusterModeOptions(t testing.TB) redisproc.Options {
	t.Helper()
	o := redisproc.Options{Args: []string{"--cluster-enabled", "yes"}}
	for range 1000 {
		port, ok := freePort(t, "127.0.0.1")
		n, err := strconv.Atoi(port)
		switch {
		case !ok || err != nil:
			t.Fatal("no free port")
		case serverVersion(t) >= 7:
			o.Args = append(o.Args, "--cluster-port", port)
			return o
		case n <= 55535:
			o.Port = n
			return o
		}
	}
	t.Fatal("no free port is low enough to allow a cluster bus port")
	return o
}

// newRespServer returns an in-memory Redis server with Go versions of the lock
// scripts, for use in a synctest bubble. It is closed when the test ends.
func newRespServer(t testing.TB, o respfake.Options) *respfake.Server {
	t.Helper()
	s := respfake.New(o)
	t.Cleanup(s.Close)
	s.SetInfo("uptime_in_seconds", "1000000") // long enough not to be quarantined
	s.Script(redisnode.Scripts[OpAcquire].Source, acquireInGo)
	s.Script(redisnode.Scripts[OpStamp].Source, stampInGo)
	s.Script(redisnode.Scripts[OpRelease].Source, releaseInGo)
	s.Script(redisnode.Scripts[OpExtend].Source, extendInGo)
	return s
}

// respOptions returns client options for s. The index i gives each server in a
// test a distinct address.
func respOptions(s *respfake.Server, i int) *redis.Options {
	return &redis.Options{Addr: fmt.Sprint("127.0.0.1:", 7001+i), Dialer: s.Dialer()}
}

// respNodes returns n in-memory Redis servers and a Node for each.
func respNodes(t testing.TB, n int, o respfake.Options) ([]*respfake.Server, []Node) {
	t.Helper()
	var servers []*respfake.Server
	var nodes []Node
	for i := range n {
		s := newRespServer(t, o)
		servers = append(servers, s)
		nodes = append(nodes, Redis(respOptions(s, i)))
	}
	return servers, nodes
}

// releaseInGo implements release.lua.
func releaseInGo(tx *respfake.Tx, keys, argv []string) any {
	ours, reply := compareFakeTokens(tx, keys, argv)
	tx.Del(ours...)
	if len(ours) == len(keys) {
		return len(ours)
	}
	return reply
}

// acquireInGo implements acquire.lua.
func acquireInGo(tx *respfake.Tx, keys, argv []string) any {
	counterTTL, _ := strconv.Atoi(argv[len(argv)-1])
	var reply []any
	n, asProposed := len(keys)/2, 0
	for i := range n {
		lock, counter, argv := keys[i], keys[n+i], argv[3*i:]
		held := tx.MGet(lock)[0]
		count, ok := readFakeCounter(tx, counter)
		ttl, _ := strconv.Atoi(argv[1])
		proposed, _ := strconv.ParseInt(argv[2], 10, 64)
		switch {
		case held != nil && held != argv[0]:
			reply = append(reply, held)
		case !ok, held != nil && count == 0:
			reply = append(reply, -1)
		case held != nil:
			reply = append(reply, count)
		case tx.Set(lock, argv[0], respfake.SetOptions{NX: true, TTL: time.Duration(ttl) * time.Millisecond}):
			count = max(count+1, min(proposed, time.Now().Add(time.Second).UnixMicro()))
			tx.Set(counter, strconv.FormatInt(count, 10), respfake.SetOptions{TTL: time.Duration(counterTTL) * time.Millisecond})
			reply = append(reply, count)
			if count == proposed {
				asProposed++
			}
		default:
			reply = append(reply, 0)
		}
	}
	if asProposed == n {
		return n
	}
	return reply
}

// stampInGo implements stamp.lua.
func stampInGo(tx *respfake.Tx, keys, argv []string) any {
	counterTTL, _ := strconv.Atoi(argv[len(argv)-1])
	var reply []any
	n := len(keys) / 2
	for i := range n {
		lock, counter, argv := keys[i], keys[n+i], argv[2*i:]
		held := tx.MGet(lock)[0]
		count, small := readFakeCounter(tx, counter)
		text, _ := tx.MGet(counter)[0].(string)
		fence, _ := strconv.ParseInt(argv[1], 10, 64)
		switch {
		case held == nil:
			reply = append(reply, 0)
		case held != argv[0]:
			reply = append(reply, held)
		case text == "", strings.Trim(text, "0123456789") != "":
			reply = append(reply, -1)
		case !small, count > fence:
			reply = append(reply, 0)
		default:
			tx.Set(counter, argv[1], respfake.SetOptions{TTL: time.Duration(counterTTL) * time.Millisecond})
			reply = append(reply, 1)
		}
	}
	return reply
}

// readFakeCounter returns the value of a fence counter, or 0 if it does not
// exist. It reports false if the value is not a number or is too large.
func readFakeCounter(tx *respfake.Tx, counter string) (int64, bool) {
	text, isText := tx.MGet(counter)[0].(string)
	if !isText {
		return 0, tx.Type(counter) == "none"
	}
	n, err := strconv.ParseUint(text, 10, 53)
	return int64(n), err == nil && n < 1<<53-1
}

// extendInGo implements extend.lua.
func extendInGo(tx *respfake.Tx, keys, argv []string) any {
	n := len(argv) / 2
	locks, counters := keys[:n], keys[n:]
	ours, reply := compareFakeTokens(tx, locks, argv)
	for i, key := range locks {
		ttl, err := strconv.ParseInt(argv[n+i], 10, 64)
		if err != nil {
			return err
		}
		if reply[i] == 1 && tx.PTTL(key) < ttl {
			tx.PExpire(key, ttl)
		}
		if reply[i] == 1 && len(counters) > 0 {
			text, _ := tx.MGet(counters[i])[0].(string)
			if _, err := strconv.ParseUint(text, 10, 53); err == nil {
				ms, _ := strconv.ParseInt(argv[2*n], 10, 64)
				tx.PExpire(counters[i], ms)
			}
		}
	}
	if len(ours) == n {
		return n
	}
	return reply
}

// compareFakeTokens implements the token check of release.lua and extend.lua.
// It returns the keys whose tokens match, and the script's reply for each key.
func compareFakeTokens(tx *respfake.Tx, keys, tokens []string) (ours []string, reply []any) {
	for i, held := range tx.MGet(keys...) {
		switch held {
		case tokens[i]:
			ours = append(ours, keys[i])
			reply = append(reply, 1)
		case nil:
			reply = append(reply, 0)
		default:
			reply = append(reply, held)
		}
	}
	return ours, reply
}

// newRespClient returns a go-redis client for s that is independent of any Locker.
func newRespClient(t testing.TB, s *respfake.Server) *redis.Client {
	t.Helper()
	rdb := redis.NewClient(&redis.Options{
		Addr: "127.0.0.1:6379", Dialer: s.Dialer(), PoolSize: 1, PipelinePoolSize: -1, DisableIdentity: true,
		MaintNotificationsConfig: &maintnotifications.Config{Mode: maintnotifications.ModeDisabled},
	})
	t.Cleanup(func() { rdb.Close() })
	return rdb
}

// flushScripts flushes the script cache of each server.
func flushScripts(t testing.TB, servers ...*respfake.Server) {
	t.Helper()
	for _, s := range servers {
		rdb := newRespClient(t, s)
		if err := rdb.ScriptFlush(context.Background()).Err(); err != nil {
			t.Fatal(err)
		}
		rdb.Close()
	}
}

// keysOn returns the keys in database 0 of s.
func keysOn(s *respfake.Server) (keys []string) {
	s.Do(0, func(tx *respfake.Tx) { keys = tx.Keys() })
	return keys
}

// tokenOn returns the value of key on s, or "" if there is none.
func tokenOn(s *respfake.Server, key string) (token Token) {
	s.Do(0, func(tx *respfake.Tx) {
		text, _, _ := tx.Get(key)
		token = Token(text)
	})
	return token
}

// leftoverKeys returns all keys on the servers, each labeled with its node number.
func leftoverKeys(servers []*respfake.Server) (left []string) {
	for i, s := range servers {
		for _, key := range keysOn(s) {
			left = append(left, fmt.Sprintf("node %d: %q", i+1, key))
		}
	}
	return left
}

// commandCount returns how many times s has processed any of the named commands.
func commandCount(s *respfake.Server, commands ...string) int { return len(s.Log(commands...)) }

// commandsIn returns the distinct command names in entries, sorted.
func commandsIn(entries []respfake.Entry) []string {
	var all []string
	for _, e := range entries {
		all = append(all, e.Name)
	}
	slices.Sort(all)
	return slices.Compact(all)
}

// A shortConn closes after a set number of bytes has been read from it, even in
// the middle of a reply.
type shortConn struct {
	net.Conn
	left int // bytes until it closes; negative means no limit
}

func (c *shortConn) Read(b []byte) (int, error) {
	if c.left < 0 {
		return c.Conn.Read(b)
	}
	if c.left == 0 {
		c.Conn.Close()
		return 0, net.ErrClosed
	}
	n, err := c.Conn.Read(b[:min(len(b), c.left)])
	c.left -= n
	return n, err
}
