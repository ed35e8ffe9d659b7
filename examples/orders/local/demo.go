package local

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/jackc/pgx/v5"
	"github.com/redis/go-redis/v9"

	"github.com/quorumlock/quorumlock/cmd/redlock-bench/embedded"
	"github.com/quorumlock/quorumlock/internal/proc"
	"github.com/quorumlock/quorumlock/redlock"
)

// demo is what the page does to the shop, below /demo/: it sends orders, and kills what they
// rest on. It must be reached from this machine only; see here.
type demo struct {
	url    string // of the door
	world  *World
	crew   *crew
	locker *redlock.Locker // which knows who may vote
	trying sync.Mutex      // held while layers are away

	mu    sync.Mutex     // guards what follows, and the nodes of world
	dead  map[int]string // nodes, and where they were
	ended bool
	runs  []*Run

	looking  sync.Mutex // guards what follows: nothing else waits for who looks
	state    State
	lookedAt time.Time
}

// Bounds of what the page can ask for.
const (
	mostAtOnce = 100
	mostRuns   = 8
	standstill = 5 * time.Second
)

func newDemo(url string, world *World, crew *crew) (*demo, error) {
	var addrs []string
	for _, node := range world.Locks {
		addrs = append(addrs, "redis://"+node.Addr().String())
	}
	locker, err := redlock.Dial(addrs, redlock.Config{KeyPrefix: "lock:", Fenced: true, TTL: 3 * time.Second, MaxTTL: 6 * time.Second})
	if err != nil {
		return nil, err
	}
	return &demo{url: url, world: world, crew: crew, locker: locker, dead: map[int]string{}}, nil
}

// close leaves the nodes to those who have started them.
func (d *demo) close(ctx context.Context) error {
	d.mu.Lock()
	d.ended = true
	for n := range d.dead {
		d.world.Locks[n] = nil // it is closed
	}
	d.mu.Unlock()
	return d.locker.Close(ctx)
}

func (d *demo) handler() http.Handler {
	mux := http.NewServeMux()
	mux.HandleFunc("GET /demo/state", func(w http.ResponseWriter, r *http.Request) { reply(w, d.look(r.Context())) })
	mux.HandleFunc("POST /demo/orders", take(d.order))
	mux.HandleFunc("POST /demo/node", take(d.node))
	mux.HandleFunc("POST /demo/instance", take(d.instance))
	mux.HandleFunc("POST /demo/forget", take(d.forget))
	mux.HandleFunc("POST /demo/layers", d.without)
	return mux
}

// wanted is what was wrong with a request: 400.
type wanted string

func (w wanted) Error() string { return "want " + string(w) }

// take reads a request's JSON and answers with what becomes of it.
func take[T any](do func(context.Context, T) error) http.HandlerFunc {
	return func(w http.ResponseWriter, r *http.Request) {
		var v T
		in := json.NewDecoder(http.MaxBytesReader(w, r.Body, 1<<12))
		in.DisallowUnknownFields()
		err := in.Decode(&v)
		if err != nil {
			err = wanted(fmt.Sprintf("JSON such as the page sends: %v", err))
		} else {
			err = do(r.Context(), v)
		}
		var wrong wanted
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

// Orders are requests that are sent at once, all alike.
type Orders struct {
	User     string `json:"user"`
	Key      string `json:"key"` // "": none
	Quantity int    `json:"quantity"`
	Times    int    `json:"times"`
}

// order sends them to the door, as clients do.
func (d *demo) order(ctx context.Context, o Orders) error {
	if o.Times < 1 || o.Times > mostAtOnce || o.User == "" || len(o.User) > 64 || len(o.Key) > 64 {
		return wanted(fmt.Sprintf("times from 1 to %d, a user, and texts of at most 64 bytes", mostAtOnce))
	}
	d.begin(o)
	ctx, cancel := context.WithTimeout(ctx, 20*time.Second)
	defer cancel()
	errs := make([]error, o.Times)
	var all sync.WaitGroup
	for n := range errs {
		all.Go(func() { errs[n] = d.send(ctx, o) })
	}
	all.Wait()
	return errors.Join(errs...)
}

func (d *demo) send(ctx context.Context, o Orders) error {
	body := fmt.Sprintf(`{"productId":42,"quantity":%d}`, o.Quantity)
	r, err := http.NewRequestWithContext(ctx, http.MethodPost, d.url+"/orders", strings.NewReader(body))
	if err != nil {
		return err
	}
	r.Header = http.Header{"X-User": {o.User}, "Content-Type": {"application/json"}}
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

// Node says which node of the lock is to be killed, or started again where it was, empty.
type Node struct {
	Node int `json:"node"` // from 1
}

func (d *demo) node(_ context.Context, n Node) error {
	d.mu.Lock()
	defer d.mu.Unlock()
	i := n.Node - 1
	if i < 0 || i >= len(d.world.Locks) || d.ended {
		return wanted(fmt.Sprintf("a node from 1 to %d", len(d.world.Locks)))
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

// Process says what is to become of an instance: kill or stop, which is for a while.
type Process struct {
	Name string `json:"name"`
	Do   string `json:"do"`
}

func (d *demo) instance(_ context.Context, p Process) error {
	i := d.crew.named(p.Name)
	switch {
	case i == nil:
		return wanted("an instance that runs: a, b or c")
	case p.Do == "kill":
		i.Kill() // the page looks once it is gone, and before the crew has started another
		return nil
	case p.Do == "stop":
		if err := proc.Stop(i.Process()); errors.Is(err, errors.ErrUnsupported) {
			return errors.New("this system cannot stop a process for a while")
		} else if err != nil {
			return err
		}
		time.AfterFunc(standstill, func() { proc.Continue(i.Process()) }) // fails harmlessly if it has exited
		return nil
	}
	return wanted("do: kill or stop")
}

// Record is one of an idempotency key.
type Record struct {
	User string `json:"user"`
	Key  string `json:"key"`
}

// forget has Redis forget an answer, as it does when it is restarted.
func (d *demo) forget(ctx context.Context, r Record) error {
	client := redis.NewClient(&redis.Options{Addr: d.world.Records.Addr().String()})
	defer client.Close()
	return client.Del(ctx, "idem:orders:"+r.User+":"+r.Key).Err()
}

// State is how things are: what the page shows beside the requests.
type State struct {
	Runs      []*Run      `json:"runs"` // the newest first
	Orders    int         `json:"orders"`
	Stock     int         `json:"stock"`
	Charges   int         `json:"charges"`
	Nodes     []NodeState `json:"nodes"`
	Instances []string    `json:"instances"` // those that run
}

// NodeState is a node as a locker sees it.
type NodeState struct {
	Up    bool    `json:"up"`
	Votes bool    `json:"votes"`
	Wait  float64 `json:"wait"` // for how many seconds it will not vote
}

// look asks the database and the nodes, once a second however many look.
func (d *demo) look(ctx context.Context) State {
	d.looking.Lock()
	defer d.looking.Unlock()
	if time.Since(d.lookedAt) > time.Second {
		d.ask(ctx)
		d.lookedAt = time.Now()
	}
	state := d.state
	state.Instances = d.crew.names()
	d.mu.Lock()
	defer d.mu.Unlock()
	state.Runs = slices.Clone(d.runs)
	return state
}

func (d *demo) ask(ctx context.Context) {
	ctx, cancel := context.WithTimeout(ctx, 2*time.Second)
	defer cancel()
	if conn, err := pgx.Connect(ctx, d.world.DSN); err == nil { // else the last numbers stay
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
