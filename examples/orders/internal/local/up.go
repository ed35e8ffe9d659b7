package local

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/quorumlock/quorumlock/examples/orders/internal/page"
)

// instances is the number of service processes that Up starts.
const instances = 3

// Up runs the shop, its dependencies and the demo page until ctx is canceled.
// If dsn is empty, it also starts a database. It writes instructions and
// request logs to out.
func Up(ctx context.Context, dsn, listen string, out io.Writer) (err error) {
	// Listen first to fail fast if the address is in use.
	listener, err := net.Listen("tcp", listen)
	if err != nil {
		return fmt.Errorf("-listen: %w", err)
	}
	defer listener.Close()
	db, err := StartDatabase(ctx, dsn)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, db.Close()) }()
	fmt.Fprintf(out, "PostgreSQL  %s\n", db.From)
	world, err := New(ctx, db.DSN)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, world.Close()) }()
	fmt.Fprintf(out, "Redis       %d nodes for locks and 1 for idempotency records, all embedded\n", len(world.Locks))

	supervisor := &supervisor{flags: world.Flags(), running: make([]*Instance, instances), out: out}
	defer supervisor.all.Wait()
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	if err := supervisor.start(ctx); err != nil {
		return err
	}
	for product, pieces := range map[int64]int{42: 100, 43: 1} {
		if err := Stock(ctx, db.DSN, product, pieces, 1999); err != nil {
			return err
		}
	}
	door := &Door{Timeout: 10 * time.Second, Addrs: supervisor.addrs}
	demo, err := newDemo("http://"+dialAddr(listener.Addr()), world, supervisor)
	if err != nil {
		return err
	}
	defer func() {
		ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), time.Second)
		defer cancel()
		demo.close(ctx)
	}()
	supervisor.hear(demo.heard)
	child := &page.Child{}
	defer child.Close()
	explained, err := page.Handler(child, true)
	if err != nil {
		return err
	}
	mux := http.NewServeMux()
	mux.Handle("/", door.Handler())
	for _, path := range []string{"/{$}", "/page/", "/scene"} {
		mux.Handle(path, localOnly(explained))
	}
	mux.Handle("/demo/", localOnly(demo.handler()))
	server := &http.Server{Handler: mux, ReadHeaderTimeout: 5 * time.Second}
	ended := make(chan error, 1)
	go func() { ended <- server.Serve(listener) }()
	defer server.Close()
	fmt.Fprintf(out, welcome, listener.Addr(), db.DSN)
	select {
	case err := <-ended:
		return err
	case <-ctx.Done():
		return nil
	}
}

// dialAddr returns the address that local clients should dial to reach addr.
func dialAddr(addr net.Addr) string {
	at := addr.(*net.TCPAddr)
	if at.IP.IsUnspecified() {
		return fmt.Sprintf("127.0.0.1:%d", at.Port)
	}
	return at.String()
}

const welcome = `
Open http://%[1]s in a browser to see what each layer does.

The shop starts with 100 items of product 42. Send this request twice:

  curl -i http://%[1]s/orders -H 'X-User: u1001' -H 'Idempotency-Key: req-001' \
    -H 'Content-Type: application/json' -d '{"productId":42,"quantity":1}'

For "orders check", "settle" and "resume":  export DATABASE_URL='%[2]s'
Press Ctrl-C to stop. The log below shows how each layer handles each request.

`

// A supervisor starts the instances and restarts them when they exit.
type supervisor struct {
	flags []string
	out   io.Writer
	all   sync.WaitGroup // one goroutine for each instance; Up waits

	mu      sync.Mutex // guards the fields below, and out
	running []*Instance
	heard   func(Line) // optional callback for each log line
}

func (c *supervisor) hear(heard func(Line)) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.heard = heard
}

// named returns the running instance with the given name, or nil.
func (c *supervisor) named(name string) *Instance {
	c.mu.Lock()
	defer c.mu.Unlock()
	for n, i := range c.running {
		if nameOf(n) == name {
			return i
		}
	}
	return nil
}

func (c *supervisor) names() []string {
	c.mu.Lock()
	defer c.mu.Unlock()
	names := []string{}
	for n, i := range c.running {
		if i != nil {
			names = append(names, nameOf(n))
		}
	}
	return names
}

func nameOf(n int) string { return string(rune('a' + n)) }

// start launches the instances and waits until each has started or failed.
// Canceling ctx ends the wait and stops the instances.
func (c *supervisor) start(ctx context.Context) error {
	first := make(chan error, instances)
	for n := range instances {
		c.all.Go(func() { c.supervise(ctx, n, first) })
	}
	var errs []error
	for range instances {
		select {
		case err := <-first:
			errs = append(errs, err)
		case <-ctx.Done(): // supervise sends nothing if ctx was already canceled
			return ctx.Err()
		}
	}
	return errors.Join(errs...)
}

// supervise runs instance n and restarts it until ctx is canceled. It sends the
// result of the initial start to first.
func (c *supervisor) supervise(ctx context.Context, n int, first chan<- error) {
	name := nameOf(n)
	for again := false; ctx.Err() == nil; again = true {
		i, err := StartInstance(ctx, c.tell, append([]string{"serve", "-name", name}, c.flags...)...)
		if !again {
			first <- err
		}
		if err != nil {
			if !again {
				return
			}
			c.tell(Line{"instance": name, "msg": "cannot start", "err": err.Error()})
		} else {
			c.set(n, i)
			select {
			case <-ctx.Done():
				i.Close()
			case <-i.Ended():
				c.tell(Line{"instance": name, "msg": "exited, restarting", "err": fmt.Sprint(i.Err())})
			}
			c.set(n, nil)
		}
		select {
		case <-ctx.Done():
		case <-time.After(500 * time.Millisecond):
		}
	}
}

func (c *supervisor) set(n int, i *Instance) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.running[n] = i
}

func (c *supervisor) addrs() []string {
	c.mu.Lock()
	defer c.mu.Unlock()
	var addrs []string
	for _, i := range c.running {
		if i != nil {
			addrs = append(addrs, i.Addr)
		}
	}
	return addrs
}

// tell passes a log line to the callback and prints it in human-readable form,
// beginning with the instance, status and route.
func (c *supervisor) tell(line Line) {
	if line["msg"] == "listening" {
		return
	}
	var rest []string
	for name, value := range line {
		switch name {
		case "time", "level", "msg", "instance", "status", "route", "request":
		default:
			rest = append(rest, fmt.Sprintf("%s=%v", name, value))
		}
	}
	slices.Sort(rest)
	about := line["msg"]
	if about == "request" {
		about = fmt.Sprintf("%v %v", line["status"], line["route"])
	}
	c.mu.Lock()
	heard := c.heard
	c.mu.Unlock()
	if heard != nil {
		heard(line)
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	fmt.Fprintf(c.out, "%v  %v  %s\n", line["instance"], about, strings.Join(rest, " "))
}
