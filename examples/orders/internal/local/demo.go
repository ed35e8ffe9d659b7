package local

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"strings"
	"sync"
	"time"

	"github.com/jackc/pgx/v5"
	"github.com/redis/go-redis/v9"

	"github.com/quorumlock/quorumlock/cmd/redlock-bench/embedded"
	"github.com/quorumlock/quorumlock/internal/harness/proc"
	"github.com/quorumlock/quorumlock/redlock"
)

// demo serves the /demo/ API, which lets the page send orders and kill nodes
// and instances. Its handler must be wrapped with localOnly.
type demo struct {
	url        string // URL of the load balancer
	world      *World
	supervisor *supervisor
	locker     *redlock.Locker // used to audit which nodes can vote
	trying     sync.Mutex      // held while "orders drill layers" runs

	mu    sync.Mutex     // guards dead, ended, runs and world.Locks
	dead  map[int]string // addresses of killed nodes, by index
	ended bool
	runs  []*Run

	looking  sync.Mutex // guards the fields below; separate from mu because queries may be slow
	state    State
	lookedAt time.Time
}

// Limits on the page's actions.
const (
	mostAtOnce = 100
	mostRuns   = 8
	standstill = 5 * time.Second
)

func newDemo(url string, world *World, supervisor *supervisor) (*demo, error) {
	locker, err := redlock.Dial([]string{world.LockURLs()}, redlock.Config{KeyPrefix: "lock:", Fenced: true, TTL: 3 * time.Second, MaxTTL: 6 * time.Second})
	if err != nil {
		return nil, err
	}
	return &demo{url: url, world: world, supervisor: supervisor, locker: locker, dead: map[int]string{}}, nil
}

// close disables the node controls and closes the locker. World.Close stops the
// nodes that are still running.
func (d *demo) close(ctx context.Context) error {
	d.mu.Lock()
	d.ended = true
	for n := range d.dead {
		d.world.Locks[n] = nil // already closed
	}
	d.mu.Unlock()
	return d.locker.Close(ctx)
}

func (d *demo) handler() http.Handler {
	mux := http.NewServeMux()
	mux.HandleFunc("GET /demo/state", func(w http.ResponseWriter, r *http.Request) { reply(w, d.snapshot(r.Context())) })
	mux.HandleFunc("POST /demo/orders", jsonHandler(d.order))
	mux.HandleFunc("POST /demo/node", jsonHandler(d.node))
	mux.HandleFunc("POST /demo/instance", jsonHandler(d.instance))
	mux.HandleFunc("POST /demo/forget", jsonHandler(d.forget))
	mux.HandleFunc("POST /demo/layers", d.without)
	return mux
}

// inputError is a validation error that describes the expected input. It results in
// a 400 response.
type inputError string

func (w inputError) Error() string { return "want " + string(w) }

// jsonHandler returns a handler that decodes the JSON request body and passes it to
// do. The status is 400 for invalid input and 500 for other errors.
func jsonHandler[T any](do func(context.Context, T) error) http.HandlerFunc {
	return func(w http.ResponseWriter, r *http.Request) {
		var v T
		in := json.NewDecoder(http.MaxBytesReader(w, r.Body, 1<<12))
		in.DisallowUnknownFields()
		err := in.Decode(&v)
		if err != nil {
			err = inputError(fmt.Sprintf("a valid JSON request: %v", err))
		} else {
			err = do(r.Context(), v)
		}
		var wrong inputError
		switch {
		case errors.As(err, &wrong):
			http.Error(w, err.Error(), http.StatusBadRequest)
		case err != nil:
			http.Error(w, err.Error(), http.StatusInternalServerError)
		default:
			reply(w, struct{}{})
		}
	}
}

func reply(w http.ResponseWriter, v any) {
	w.Header().Set("Content-Type", "application/json")
	json.NewEncoder(w).Encode(v)
}

// Orders describes a batch of identical order requests to send concurrently.
type Orders struct {
	User     string `json:"user"`     // X-User header
	Key      string `json:"key"`      // Idempotency-Key header; omitted if empty
	Quantity int    `json:"quantity"` // items per order
	Times    int    `json:"times"`    // number of requests, 1 to 100
}

// order sends the batch through the load balancer and waits for the responses.
func (d *demo) order(ctx context.Context, o Orders) error {
	if o.Times < 1 || o.Times > mostAtOnce || o.User == "" || len(o.User) > 64 || len(o.Key) > 64 {
		return inputError(fmt.Sprintf("times from 1 to %d, a user of 1 to 64 bytes, and a key of at most 64 bytes", mostAtOnce))
	}
	id := d.begin(o)
	ctx, cancel := context.WithTimeout(ctx, 20*time.Second)
	defer cancel()
	errs := make([]error, o.Times)
	var all sync.WaitGroup
	for n := range errs {
		all.Go(func() { errs[n] = d.send(ctx, o, id) })
	}
	all.Wait()
	return errors.Join(errs...)
}

func (d *demo) send(ctx context.Context, o Orders, id string) error {
	body := fmt.Sprintf(`{"productId":42,"quantity":%d}`, o.Quantity)
	r, err := http.NewRequestWithContext(ctx, http.MethodPost, d.url+"/orders", strings.NewReader(body))
	if err != nil {
		return err
	}
	r.Header = http.Header{"X-User": {o.User}, "X-Request-Id": {id}, "Content-Type": {"application/json"}}
	if o.Key != "" {
		r.Header.Set("Idempotency-Key", o.Key)
	}
	res, err := transport.RoundTrip(r)
	if err != nil {
		return err
	}
	defer res.Body.Close()
	_, err = io.Copy(io.Discard, res.Body)
	return err
}

// A Node is a request to kill a lock node or, if the node is already down, to
// restart it at the same address with no data.
type Node struct {
	Node int `json:"node"` // node number, starting at 1
}

func (d *demo) node(_ context.Context, n Node) error {
	d.mu.Lock()
	defer d.mu.Unlock()
	i := n.Node - 1
	if i < 0 || i >= len(d.world.Locks) || d.ended {
		return inputError(fmt.Sprintf("a node from 1 to %d", len(d.world.Locks)))
	}
	if addr, dead := d.dead[i]; dead {
		node, err := embedded.Start(embedded.Options{Addr: addr})
		if err != nil {
			return err
		}
		d.world.Locks[i] = node
		delete(d.dead, i)
		return nil
	}
	d.dead[i] = d.world.Locks[i].Addr().String()
	return d.world.Locks[i].Close()
}

// A Process is a request to kill or pause an instance.
type Process struct {
	Name string `json:"name"` // instance name: "a", "b" or "c"
	Do   string `json:"do"`   // "kill", or "stop" to pause for 5 seconds
}

func (d *demo) instance(_ context.Context, p Process) error {
	i := d.supervisor.named(p.Name)
	switch {
	case i == nil:
		return inputError("the name of a running instance: a, b or c")
	case p.Do == "kill":
		i.Kill() // waits for the exit, so the page sees the instance down before it restarts
		return nil
	case p.Do == "stop":
		if err := proc.Stop(i.Process()); errors.Is(err, errors.ErrUnsupported) {
			return errors.New("pausing a process is not supported on this platform")
		} else if err != nil {
			return err
		}
		time.AfterFunc(standstill, func() { proc.Continue(i.Process()) }) // fails harmlessly if it has exited
		return nil
	}
	return inputError("do: kill or stop")
}

// A Record identifies an idempotency record to delete.
type Record struct {
	User string `json:"user"` // user who sent the order
	Key  string `json:"key"`  // idempotency key
}

// forget deletes an idempotency record to simulate data loss in Redis.
func (d *demo) forget(ctx context.Context, r Record) error {
	client := redis.NewClient(&redis.Options{Addr: d.world.Records.Addr().String()})
	defer client.Close()
	return client.Del(ctx, "idem:orders:"+r.User+":"+r.Key).Err()
}

// State is a snapshot of the running shop for the demo page.
type State struct {
	Runs      []*Run      `json:"runs"`      // recent batches, newest first
	Orders    int         `json:"orders"`    // number of orders
	Stock     int         `json:"stock"`     // remaining items of product 42
	Charges   int         `json:"charges"`   // number of successful payments
	Nodes     []NodeState `json:"nodes"`     // status of each lock node
	Instances []string    `json:"instances"` // names of the running instances
}

// NodeState is the status of a lock node, as reported by
// [redlock.Locker.Audit].
type NodeState struct {
	Up    bool    `json:"up"`    // whether the node is reachable
	Votes bool    `json:"votes"` // whether the node counts toward the quorum
	Wait  float64 `json:"wait"`  // remaining quarantine, in seconds
}

// snapshot returns the shop's state. It caches database and node results for one
// second.
func (d *demo) snapshot(ctx context.Context) State {
	d.looking.Lock()
	defer d.looking.Unlock()
	if time.Since(d.lookedAt) > time.Second {
		d.ask(ctx)
		d.lookedAt = time.Now()
	}
	state := d.state
	state.Instances = d.supervisor.names()
	d.mu.Lock()
	defer d.mu.Unlock()
	state.Runs = append([]*Run{}, d.runs...) // never nil, because the page requires an array
	return state
}

func (d *demo) ask(ctx context.Context) {
	ctx, cancel := context.WithTimeout(ctx, 2*time.Second)
	defer cancel()
	if conn, err := pgx.Connect(ctx, d.world.DSN); err == nil { // on error, keep the previous counts
		conn.QueryRow(ctx, `SELECT (SELECT count(*) FROM orders), (SELECT available FROM product_stock WHERE product_id = 42),
			(SELECT count(*) FROM payments WHERE transaction IS NOT NULL)`).Scan(&d.state.Orders, &d.state.Stock, &d.state.Charges)
		conn.Close(ctx)
	}
	if report, err := d.locker.Audit(ctx); err == nil {
		d.state.Nodes = nil
		for _, n := range report.Nodes {
			d.state.Nodes = append(d.state.Nodes, NodeState{Up: n.Facts != nil, Votes: n.Votes, Wait: n.QuarantinedS})
		}
	}
}
