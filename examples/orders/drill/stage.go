package drill

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/jackc/pgx/v5"
	"github.com/redis/go-redis/v9"

	"github.com/quorumlock/quorumlock/examples/orders/local"
	"github.com/quorumlock/quorumlock/examples/orders/shop"
)

// patience is how long anything may take before a drill gives it up. On a busy machine a
// hundred orders that wait for one lock take a while.
const patience = 2 * time.Minute

// leases of the lock and of records in drills, so that nobody waits long for the dead.
const lease = time.Second

// stage is a shop of its own for one drill: tables, Redis, partner and instances.
type stage struct {
	*local.World
	ctx       context.Context
	flags     []string // for every instance
	db        *pgx.Conn
	schema    string
	instances []*local.Instance
	turn      atomic.Uint32
	said      []string // what the drill has found out
}

var schemas atomic.Int32

// failure ends a drill from wherever it is; attempt catches it.
type failure struct{ error }

func must(err error) {
	if err != nil {
		panic(failure{err})
	}
}

func failf(format string, args ...any) { panic(failure{fmt.Errorf(format, args...)}) }

// say adds to what is reported.
func (s *stage) say(format string, args ...any) {
	s.said = append(s.said, fmt.Sprintf(format, args...))
}

// perform runs a drill on a stage of its own.
func perform(ctx context.Context, dsn string, drill func(*stage)) (said []string, err error) {
	ctx, cancel := context.WithTimeout(ctx, 10*patience)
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

// attempt runs do and returns the failure that has ended it, if any.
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

// aside does something meanwhile. It ends with the drill.
func (s *stage) aside(do func() answer) <-chan answer {
	answered := make(chan answer, 1)
	go func() {
		var a answer
		if err := attempt(func() { a = do() }); err != nil {
			a = answer{err: err}
		}
		answered <- a
	}()
	return answered
}

// together does something n times at once.
func together(n int, do func(n int) answer) []answer {
	answers, errs := make([]answer, n), make([]error, n)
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
	s.db, err = pgx.Connect(s.ctx, dsn)
	must(err)
	s.exec("CREATE SCHEMA " + s.schema + "; SET search_path = " + s.schema)
	s.exec(shop.Statement("schema"))
	s.World, err = local.New(within(dsn, s.schema))
	must(err)
}

// within is dsn with another schema.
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
	if s.World != nil {
		errs = append(errs, s.World.Close())
	}
	if s.db != nil {
		ctx, cancel := context.WithTimeout(context.WithoutCancel(s.ctx), patience)
		defer cancel()
		_, err := s.db.Exec(ctx, "DROP SCHEMA IF EXISTS "+s.schema+" CASCADE")
		errs = append(errs, err, s.db.Close(ctx))
	}
	return errors.Join(errs...)
}

// end has every instance finish what it does.
func (s *stage) end() {
	together(len(s.instances), func(n int) answer { s.instances[n].Close(); return answer{} })
}

// lastLines are the ends of the instances' logs, for who wonders.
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

// start starts an instance with more flags than those of the stage.
func (s *stage) start(flags ...string) *local.Instance {
	name := string(rune('a' + len(s.instances)))
	args := append(append(append([]string{"instance", "-name", name}, s.Flags()...), s.flags...), flags...)
	// Repeated -locks flags accumulate, but a drill's list replaces the default.
	if i := slices.Index(args, "-locks"); slices.Contains(args[i+2:], "-locks") {
		args = slices.Delete(args, i, i+2)
	}
	ctx, cancel := context.WithTimeout(s.ctx, patience)
	defer cancel()
	i, err := local.StartInstance(ctx, nil, args...)
	must(err)
	s.instances = append(s.instances, i)
	return i
}

func (s *stage) exec(statements string, args ...any) {
	_, err := s.db.Exec(s.ctx, statements, args...)
	must(err)
}

func (s *stage) stock(product int64, pieces int) {
	must(local.Stock(s.ctx, s.DSN, product, pieces, 1999))
}

// number is what a statement counts.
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

// until waits for something to be so.
func (s *stage) until(what string, is func() bool) {
	for deadline := time.Now().Add(patience); !is(); s.pause(20 * time.Millisecond) {
		if time.Now().After(deadline) {
			failf("not in %v: %s", patience, what)
		}
	}
}

// reached waits until an instance has come to its point. A drill whose point is never
// reached has shown nothing, and fails.
func (s *stage) reached(i *local.Instance) {
	ctx, cancel := context.WithTimeout(s.ctx, patience)
	defer cancel()
	if _, err := i.Await(ctx, func(l local.Line) bool { return l["msg"] == "reached" }); err != nil {
		failf("the point was not reached: %w", err)
	}
}

// strict has instances refuse what they cannot guard: a drill that is about a layer wants it
// to be there.
func (s *stage) strict() { s.flags = append(s.flags, "-redis-down", "refuse") }

// count is how many requests had this in their line of the log.
func (s *stage) count(name string, value any) (n int) {
	for _, i := range s.instances {
		n += len(i.Lines(func(l local.Line) bool { return l[name] == value }))
	}
	return n
}

// redis is a client for one of the nodes.
func (s *stage) redis(addr string) *redis.Client { return redis.NewClient(&redis.Options{Addr: addr}) }

// leftovers are keys in Redis that would stay too long: without an end, or locks that
// have outlived their lease.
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
			if ends == -1 || lock && ends > 5*time.Second || ends > 25*time.Hour {
				left = append(left, fmt.Sprintf("%s for %v", key, ends))
			}
		}
	}
	return left
}

// agree checks what must hold after everything: the books, and nothing left in Redis
// beyond its time.
func (s *stage) agree() {
	found, err := s.books()
	must(err)
	if len(found) > 0 {
		failf("the books do not agree: %v", found)
	}
	if left := s.leftovers(); len(left) > 0 {
		failf("left in Redis: %v", left)
	}
}

func (s *stage) books() (found []shop.Violation, err error) {
	var rows []byte
	if err := s.db.QueryRow(s.ctx, shop.Statement("check"), time.Time{}).Scan(&rows); err != nil {
		return nil, err
	}
	return found, json.Unmarshal(rows, &found)
}
