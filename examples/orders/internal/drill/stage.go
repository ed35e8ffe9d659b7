package drill

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/jackc/pgx/v5"
	"github.com/redis/go-redis/v9"

	"github.com/quorumlock/quorumlock/examples/orders/internal/local"
	"github.com/quorumlock/quorumlock/examples/orders/shop"
)

// stepTimeout is the timeout for each step of a drill. It allows for 100 orders
// queuing for one lock on a busy machine.
const stepTimeout = 2 * time.Minute

// lease is the duration of locks and of leases on idempotency records in
// drills. It is short so that crash recovery is fast.
const lease = time.Second

// A stage is the isolated environment of one drill: a schema, Redis servers, a
// payment provider and instances.
type stage struct {
	*local.World
	ctx       context.Context
	flags     []string // passed to every instance
	db        *pgx.Conn
	schema    string
	instances []*local.Instance
	gates     []string // files created by startBlocking
	turn      atomic.Uint32
	said      []string // lines for the report
}

var schemas atomic.Int32

// A failure is the panic value that aborts a drill. attempt recovers it.
type failure struct{ error }

func must(err error) {
	if err != nil {
		panic(failure{err})
	}
}

func failf(format string, args ...any) { panic(failure{fmt.Errorf(format, args...)}) }

// logf adds a line to the drill's report.
func (s *stage) logf(format string, args ...any) {
	s.said = append(s.said, fmt.Sprintf(format, args...))
}

// perform runs drill on a new stage and returns its report lines.
func perform(ctx context.Context, dsn string, drill func(*stage)) (said []string, err error) {
	ctx, cancel := context.WithTimeout(ctx, 10*stepTimeout)
	defer cancel()
	s := &stage{ctx: ctx, flags: []string{"-lock-ttl", lease.String(), "-lease", lease.String()}}
	err = attempt(func() {
		s.open(dsn)
		drill(s)
	})
	if err != nil {
		err = fmt.Errorf("%w%s", err, s.lastLines())
	}
	return s.said, errors.Join(err, s.close())
}

// attempt calls do and converts a failure panic into an error.
func attempt(do func()) (err error) {
	defer func() {
		switch caught := recover().(type) {
		case nil:
		case failure:
			err = caught.error
		default:
			panic(caught)
		}
	}()
	do()
	return nil
}

// async runs do in a goroutine and returns a channel for its result. do must
// return when the drill's context is canceled.
func (s *stage) async(do func() response) <-chan response {
	answered := make(chan response, 1)
	go func() {
		var a response
		if err := attempt(func() { a = do() }); err != nil {
			a = response{err: err}
		}
		answered <- a
	}()
	return answered
}

// together makes n concurrent calls to do and returns their results.
func together(n int, do func(n int) response) []response {
	answers, errs := make([]response, n), make([]error, n)
	var all sync.WaitGroup
	for i := range n {
		all.Go(func() { errs[i] = attempt(func() { answers[i] = do(i) }) })
	}
	all.Wait()
	must(errors.Join(errs...))
	return answers
}

func (s *stage) open(dsn string) {
	s.schema = fmt.Sprintf("orders_drill_%d_%d", time.Now().UnixNano(), schemas.Add(1))
	var err error
	// Avoid SET search_path, which a pooler would pass on to other clients.
	s.db, err = pgx.Connect(s.ctx, within(dsn, s.schema))
	must(err)
	// If a pooler ignores search_path, the drill would alter the real tables.
	if s.number("SELECT (current_setting('search_path') = $1)::int", s.schema) != 1 {
		failf("the server ignored search_path: drills need a direct connection to PostgreSQL")
	}
	s.exec("CREATE SCHEMA " + s.schema)
	s.exec(shop.Statement("schema"))
	s.World, err = local.New(s.ctx, within(dsn, s.schema))
	must(err)
}

// within returns dsn with search_path set to schema.
func within(dsn, schema string) string {
	switch {
	case !strings.Contains(dsn, "://"):
		return dsn + " search_path=" + schema
	case strings.Contains(dsn, "?"):
		return dsn + "&search_path=" + schema
	}
	return dsn + "?search_path=" + schema
}

func (s *stage) close() error {
	for _, i := range s.instances {
		i.Kill()
	}
	var errs []error
	for _, gate := range s.gates {
		errs = append(errs, os.RemoveAll(gate))
	}
	if s.World != nil {
		errs = append(errs, s.World.Close())
	}
	if s.db != nil {
		ctx, cancel := context.WithTimeout(context.WithoutCancel(s.ctx), stepTimeout)
		defer cancel()
		_, err := s.db.Exec(ctx, "DROP SCHEMA IF EXISTS "+s.schema+" CASCADE")
		errs = append(errs, err, s.db.Close(ctx))
	}
	return errors.Join(errs...)
}

// end shuts down all instances gracefully.
func (s *stage) end() {
	together(len(s.instances), func(n int) response { s.instances[n].Close(); return response{} })
}

// lastLines returns the last four log lines of each instance, for failure
// reports.
func (s *stage) lastLines() string {
	var b strings.Builder
	for _, i := range s.instances {
		lines := i.Lines(func(local.Line) bool { return true })
		for _, line := range lines[max(0, len(lines)-4):] {
			text, _ := json.Marshal(line)
			fmt.Fprintf(&b, "\n    %s", text)
		}
	}
	return b.String()
}

// start starts an instance with the stage's flags followed by the given flags.
func (s *stage) start(flags ...string) *local.Instance {
	name := string(rune('a' + len(s.instances)))
	args := append(append(append([]string{"instance", "-name", name}, s.Flags()...), s.flags...), flags...)
	// Repeated -locks flags accumulate, so remove the default flag if the drill
	// passes its own.
	if i := slices.Index(args, "-locks"); slices.Contains(args[i+2:], "-locks") {
		args = slices.Delete(args, i, i+2)
	}
	ctx, cancel := context.WithTimeout(s.ctx, stepTimeout)
	defer cancel()
	i, err := local.StartInstance(ctx, nil, args...)
	must(err)
	s.instances = append(s.instances, i)
	return i
}

// startBlocking starts an instance whose first request to reach point blocks there
// until proceed is called. Unlike a stopped instance, it keeps renewing its leases.
func (s *stage) startBlocking(point string, flags ...string) (i *local.Instance, proceed func()) {
	gate, err := os.CreateTemp("", "orders-gate-")
	must(err)
	s.gates = append(s.gates, gate.Name())
	must(gate.Close())
	i = s.start(append([]string{"-at", point, "-do", "block", "-gate", gate.Name()}, flags...)...)
	return i, func() { must(os.Remove(gate.Name())) }
}

func (s *stage) exec(statements string, args ...any) {
	_, err := s.db.Exec(s.ctx, statements, args...)
	must(err)
}

func (s *stage) stock(product int64, pieces int) {
	must(local.Stock(s.ctx, s.DSN, product, pieces, 1999))
}

// number runs a query that returns one integer.
func (s *stage) number(statement string, args ...any) (n int) {
	must(s.db.QueryRow(s.ctx, statement, args...).Scan(&n))
	return n
}

func (s *stage) pause(d time.Duration) {
	select {
	case <-s.ctx.Done():
		must(s.ctx.Err())
	case <-time.After(d):
	}
}

// until polls a condition until it is true, and fails the drill on timeout.
func (s *stage) until(what string, is func() bool) {
	for deadline := time.Now().Add(stepTimeout); !is(); s.pause(20 * time.Millisecond) {
		if time.Now().After(deadline) {
			failf("timed out after %v waiting until %s", stepTimeout, what)
		}
	}
}

// reached waits for instance i to reach its fault injection point. If i does
// not reach it in time, the drill fails, because the fault was never injected.
func (s *stage) reached(i *local.Instance) {
	ctx, cancel := context.WithTimeout(s.ctx, stepTimeout)
	defer cancel()
	if _, err := i.Await(ctx, func(l local.Line) bool { return l["msg"] == "reached" }); err != nil {
		failf("fault injection point not reached: %w", err)
	}
}

// strict makes new instances respond with 503 if Redis is unavailable, so that
// a timeout cannot bypass the layer under test.
func (s *stage) strict() { s.flags = append(s.flags, "-redis-down", "refuse") }

// count returns the number of log lines whose named field equals value.
func (s *stage) count(name string, value any) (n int) {
	for _, i := range s.instances {
		n += len(i.Lines(func(l local.Line) bool { return l[name] == value }))
	}
	return n
}

// redis returns a new client for addr. The caller must close it.
func (s *stage) redis(addr string) *redis.Client { return redis.NewClient(&redis.Options{Addr: addr}) }

// leftovers returns the Redis keys that have no TTL or an excessive one. The marker key is permanent.
func (s *stage) leftovers() (left []string) {
	for _, node := range append(s.Locks[:len(s.Locks):len(s.Locks)], s.Records) {
		c := s.redis(node.Addr().String())
		defer c.Close()
		keys, err := c.Keys(s.ctx, "*").Result()
		must(err)
		for _, key := range keys {
			ends, err := c.PTTL(s.ctx, key).Result()
			must(err)
			lock := strings.HasPrefix(key, "lock:stock:") && !strings.Contains(key, ":fence")
			excessive := lock && ends > 5*time.Second || ends > 25*time.Hour
			if ends == -1 || excessive && key != "lock:quorumlock:marker" {
				left = append(left, fmt.Sprintf("%s (TTL %v)", key, ends))
			}
		}
	}
	return left
}

// checkConsistency fails the drill if an invariant is violated or a Redis key has a
// missing or excessive TTL.
func (s *stage) checkConsistency() {
	found, err := s.violations()
	must(err)
	if len(found) > 0 {
		failf("invariant violations: %v", found)
	}
	if left := s.leftovers(); len(left) > 0 {
		failf("Redis keys with a missing or excessive TTL: %v", left)
	}
}

func (s *stage) violations() (found []shop.Violation, err error) {
	var rows []byte
	if err := s.db.QueryRow(s.ctx, shop.Statement("check"), time.Time{}).Scan(&rows); err != nil {
		return nil, err
	}
	return found, json.Unmarshal(rows, &found)
}
