package browser

import (
	"database/sql"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"net/http/httputil"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	_ "github.com/jackc/pgx/v5/stdlib" // registers the "pgx" driver

	"github.com/quorumlock/quorumlock/clock"
	"github.com/quorumlock/quorumlock/idempotency/pgstore"
	"github.com/quorumlock/quorumlock/internal/harness/pgproc"
)

// latency delays the response to an order. Otherwise a quick handler's confirmation would replace
// the form before the second click.
const latency = 1500 * time.Millisecond

type middleware = func(http.Handler) http.Handler

// A site is two instances of a shop behind a load balancer.
type site struct {
	url      string
	db       *sql.DB
	canceled atomic.Int64 // orders whose request the browser canceled

	mu    sync.Mutex     // guards posts
	posts map[string]int // by user
}

// user stands in for authentication.
func user(r *http.Request) string { return r.URL.Query().Get("user") }

// startSite calls protect once for each instance, with that instance's pool.
func startSite(t *testing.T, protect func(*sql.DB) (middleware, error)) *site {
	pgproc.Require(t)
	postgres, err := pgproc.Start(t.Context())
	must(t, err)
	t.Cleanup(func() { postgres.Close() })
	connect := func() *sql.DB {
		db, err := sql.Open("pgx", postgres.DSN("postgres"))
		must(t, err)
		db.SetMaxIdleConns(8)
		t.Cleanup(func() { db.Close() })
		return db
	}
	s := &site{db: connect(), posts: map[string]int{}}
	_, err = s.db.Exec("CREATE TABLE orders (id serial, customer text)") // no unique key hides a duplicate
	must(t, err)

	var hosts []string
	for range 2 {
		db := connect()
		wrap, err := protect(db)
		must(t, err)
		instance := httptest.NewServer(wrap(createOrder(db)))
		t.Cleanup(instance.Close)
		hosts = append(hosts, instance.Listener.Addr().String())
	}
	mux := http.NewServeMux()
	mux.Handle("POST /checkout", s.balancer(hosts))
	mux.HandleFunc("GET /checkout", func(w http.ResponseWriter, _ *http.Request) {
		io.WriteString(w, `<!doctype html><form method="post"><input name="product" value="42"><button id="buy">Buy</button></form>`)
	})
	mux.HandleFunc("GET /orders/{id}", func(w http.ResponseWriter, r *http.Request) { fmt.Fprint(w, "order ", r.PathValue("id")) })
	front := httptest.NewServer(mux)
	t.Cleanup(front.Close)
	s.url = front.URL
	return s
}

// balancer sends each user's requests to hosts in turn, and passes on cancellations.
func (s *site) balancer(hosts []string) http.Handler {
	return &httputil.ReverseProxy{
		Rewrite: func(r *httputil.ProxyRequest) {
			s.mu.Lock()
			defer s.mu.Unlock()
			s.posts[user(r.In)]++
			r.Out.URL.Scheme = "http"
			r.Out.URL.Host = hosts[s.posts[user(r.In)]%len(hosts)]
		},
		ModifyResponse: func(response *http.Response) error {
			return clock.Sleep(response.Request.Context(), clock.System{}, latency)
		},
		ErrorHandler: func(w http.ResponseWriter, r *http.Request, err error) {
			if r.Context().Err() != nil {
				s.canceled.Add(1)
			}
			http.Error(w, err.Error(), http.StatusBadGateway)
		},
	}
}

// createOrder returns a handler that makes a slow call, and then writes with the request's context.
func createOrder(db *sql.DB) http.HandlerFunc {
	return func(w http.ResponseWriter, r *http.Request) {
		takes, _ := time.ParseDuration(r.FormValue("takes"))
		time.Sleep(takes)
		queryRow := db.QueryRowContext
		if tx := pgstore.Tx(r.Context()); tx != nil {
			queryRow = tx.QueryRowContext
		}
		var id string
		if err := queryRow(r.Context(), "INSERT INTO orders (customer) VALUES ($1) RETURNING id", user(r)).Scan(&id); err != nil {
			http.Error(w, err.Error(), http.StatusInternalServerError)
			return
		}
		http.Redirect(w, r, "/orders/"+id, http.StatusSeeOther)
	}
}

// form returns the URL of a customer's form, whose handler takes the given time.
func (s *site) form(customer int, takes time.Duration) string {
	return fmt.Sprintf("%s/checkout?user=%d&takes=%v", s.url, customer, takes)
}

// orders lists a customer's orders, as in "order 1, order 7".
func (s *site) orders(t *testing.T, customer int) string {
	var list sql.NullString
	must(t, s.db.QueryRow("SELECT string_agg('order ' || id, ', ' ORDER BY id) FROM orders WHERE customer = $1", fmt.Sprint(customer)).Scan(&list))
	return list.String
}
