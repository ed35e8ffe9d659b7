// Package shop implements POST /orders and payment processing. It is meant to be copied.
//
// An order passes through a double-submit guard, an idempotency key check, a lock and one transaction. The
// transaction guarantees correctness; the other layers reduce load and improve responses. To follow an
// order, read order.go, place.go, pay.go and work.go.
package shop

import (
	"context"
	"database/sql"
	"embed"
	"errors"
	"log/slog"
	"net/http"
	"net/url"
	"time"

	"github.com/quorumlock/quorumlock/fence"
	"github.com/quorumlock/quorumlock/fingerprint"
	"github.com/quorumlock/quorumlock/httpguard"
	"github.com/quorumlock/quorumlock/idempotency"
	"github.com/quorumlock/quorumlock/redlock"
)

const (
	operation     = "orders"         // names POST /orders in idempotency records
	execTimeout   = 30 * time.Second // how long an order may keep renewing its record
	keylessWindow = 3 * time.Second  // how long the same order without a key counts as a second click
)

// Config holds the dependencies and settings of a [Shop]. All instances must use the same settings.
type Config struct {
	DB      *sql.DB           // PostgreSQL database with the tables in schema.sql
	Log     *slog.Logger      // receives request logs and worker errors
	Submit  httpguard.Locker  // blocks double submits without an idempotency key; BestEffort, unless NeedRedis is set
	Records idempotency.Store // stores the first response for each idempotency key; sweeps need an [idempotency.Lister]
	Place   Placer            // writes the order; normally [Place]
	Pay     Partner           // charges the customer
	Locks   interface {       // serializes the orders for each product; normally a *redlock.Locker
		TryAcquire(ctx context.Context, key string) (*redlock.Lease, error)
		Acquire(ctx context.Context, key string) (*redlock.Lease, error)
	}

	NeedRedis bool          // respond with 503 if Redis is unavailable, instead of relying on the database
	AskOnce   bool          // for providers without payment IDs: mark the order UNCLEAR instead of retrying
	Lease     time.Duration // how long a crashed instance blocks an idempotency key, payment or event

	Trace   *idempotency.Trace                             // optional hooks for idempotency events
	Decided func(*http.Request, httpguard.Decision, error) // optional hook for double-submit decisions
	Checked func([]Violation, error)                       // called every 10s with the result of [Shop.Check]

	// CompleteTx, if set, completes the idempotency record in the order's transaction. Records must be stored in DB.
	CompleteTx func(context.Context, *sql.Tx, *idempotency.Execution, idempotency.Result) error
}

// A Placer writes an order in tx and returns the response. It returns a [*Problem] to reject the order, or
// [fence.ErrStale] to request a retry with a new lease.
type Placer func(ctx context.Context, tx *sql.Tx, o Order, token fence.Token) (httpguard.Response, error)

// A Shop is one instance of the order service.
type Shop struct {
	Config
	http.Handler

	guard *idempotency.Guard // nil unless New created the Shop
}

// New returns a Shop, or an error if c is invalid.
func New(c Config) (*Shop, error) {
	if c.DB == nil || c.Log == nil || c.Place == nil || c.Pay == nil || c.Locks == nil || c.Checked == nil || c.Lease <= 0 {
		return nil, errors.New("shop: Config requires DB, Log, Place, Pay, Locks, Checked and a positive Lease")
	}
	s := &Shop{Config: c}
	once, err1 := httpguard.SubmitOnce(c.Submit, httpguard.SubmitConfig{
		Principal:   func(r *http.Request) string { return orderOf(r).User },
		Intent:      func(r *http.Request, _ []byte) []byte { return []byte(orderOf(r).Print) },
		RequireLock: c.NeedRedis, Decided: c.Decided,
	})
	guard, err2 := idempotency.New(c.Records, idempotency.Config{
		Lease: c.Lease, ExecTimeout: execTimeout, Reconciler: s.reconcile, Trace: c.Trace,
		StoreTimeout: 250 * time.Millisecond, // an outage delays each request by twice this timeout
		UnknownRetry: time.Second,            // short, because the orders table can always resolve the outcome
	})
	idempotent, err3 := httpguard.Idempotent(guard, httpguard.IdempotentConfig{
		Principal: func(r *http.Request) string { return orderOf(r).User },
		Operation: func(*http.Request) string { return operation },
		Fingerprint: func(_ *fingerprint.Scheme, r *http.Request, _ []byte) (fingerprint.Print, error) {
			return orderOf(r).Print, nil
		},
		Statuses:    httpguard.Accepted,
		StatusURL:   func(_ *http.Request, k idempotency.Key) string { return "/orders?key=" + url.QueryEscape(k.Value) },
		RunDegraded: !c.NeedRedis,
		// Most clients take 202 for success, so outwait an original that crashes at the last moment.
		Wait:          execTimeout + c.Lease + time.Second,
		KeylessWindow: keylessWindow,
	})
	if err := errors.Join(err1, err2, err3); err != nil {
		return nil, err
	}
	s.guard = guard
	mux := http.NewServeMux()
	mux.Handle("POST /orders", login(readOrder(once(idempotent(http.HandlerFunc(s.create))))))
	mux.Handle("POST /orders/{id}/cancel", login(s.cancel))
	mux.Handle("GET /orders/{id}", login(s.show("order-now", notFound)))
	mux.Handle("GET /orders", login(s.show("order-now", s.explainMissingOrder)))
	mux.Handle("GET /stock/{id}", s.show("stock-now", notFound))
	mux.Handle("GET /readyz", s.show("ready", notFound))
	mux.HandleFunc("GET /healthz", func(http.ResponseWriter, *http.Request) {})
	s.Handler = s.logged(mux)
	return s, nil
}

// Wait blocks until no order or call to Records is in progress, or returns the error of ctx. Call it after
// the server and [Shop.Work] have stopped, and before closing Records. s must come from [New].
func (s *Shop) Wait(ctx context.Context) error { return s.guard.Wait(ctx) }

//go:embed *.sql
var statements embed.FS

// Statement returns the embedded file name+".sql", or panics if it is missing. "schema" creates the tables.
func Statement(name string) string {
	text, err := statements.ReadFile(name + ".sql")
	if err != nil {
		panic(err)
	}
	return string(text)
}
