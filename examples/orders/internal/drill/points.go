package drill

import (
	"context"
	"crypto/rand"
	"fmt"
	"iter"
	"net/http"
	"os"
	"path"
	"strings"
	"sync/atomic"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/quorumlock/quorumlock/idempotency"
	"github.com/quorumlock/quorumlock/redlock"
)

// A point is a place between two steps of an order where a drill can inject a
// fault. Points are detected through hooks on the locker, the idempotency
// store, SQL statements and payment requests.
type point struct {
	name, there string // the point's name, and the state that a crash leaves behind
	worker      bool   // reached by a background worker rather than a request
}

var points = []point{
	{"claimed", "idempotency record in progress", false},
	{"locked", "record in progress, lock held", false},
	{"inserted", "order inserted but not committed", false},
	{"stocked", "stock updated but not committed", false},
	{"journalled", "journal written but not committed", false},
	{"committed", "order committed, lock held", false},
	{"released", "order committed, lock released", false},
	{"completed", "record completed, response not sent", false},
	{"paying", "PAYING, provider not yet called", true},
	{"charged", "PAYING, customer charged", true},
	{"paid", "PAID, event not sent", true},
	{"sent", "event sent but not marked as sent", true},
}

// A trap injects a fault the first time that the process reaches a given point.
type trap struct {
	point string
	do    string        // kill, stop, block or wait
	pause time.Duration // for wait
	gate  string        // for block: a file whose removal ends the fault
	shut  atomic.Bool
}

// reach triggers the trap if point matches and the trap has not yet fired. It
// logs before injecting the fault, so the drill can verify that the point was
// reached.
func (t *trap) reach(point string) {
	if point != t.point || t.shut.Swap(true) {
		return
	}
	fmt.Printf("{\"msg\":\"reached\",\"point\":%q}\n", point)
	switch t.do {
	case "kill":
		if self, err := os.FindProcess(os.Getpid()); err == nil {
			self.Kill()
		}
		select {} // block until the signal is delivered
	case "stop":
		stopSelf()
	case "block":
		for _, err := os.Stat(t.gate); err == nil; _, err = os.Stat(t.gate) {
			time.Sleep(10 * time.Millisecond)
		}
	default:
		time.Sleep(t.pause)
	}
}

func (t *trap) lockTrace() *redlock.Trace {
	return &redlock.Trace{
		Acquired: func(e redlock.AcquireEvent) {
			if e.Err == nil && strings.HasPrefix(e.Key, "stock:") {
				t.reach("locked")
			}
		},
		Released: func(e redlock.ReleaseEvent) {
			if strings.HasPrefix(e.Key, "stock:") {
				t.reach("released")
			}
		},
	}
}

type sqlKey struct{}

// journal marks a connection whose order transaction is ready to commit.
const journal = "journalled"

// TraceQueryStart implements pgx.QueryTracer.
func (t *trap) TraceQueryStart(ctx context.Context, _ *pgx.Conn, data pgx.TraceQueryStartData) context.Context {
	return context.WithValue(ctx, sqlKey{}, data.SQL)
}

// TraceQueryEnd implements pgx.QueryTracer.
func (t *trap) TraceQueryEnd(ctx context.Context, conn *pgx.Conn, data pgx.TraceQueryEndData) {
	statement, _ := ctx.Value(sqlKey{}).(string)
	if data.Err != nil {
		return
	}
	switch notes := conn.PgConn().CustomData(); {
	case strings.HasPrefix(statement, "INSERT INTO orders"):
		if data.CommandTag.RowsAffected() == 1 {
			t.reach("inserted")
		}
	case strings.HasPrefix(statement, `UPDATE "product_stock"`), strings.HasPrefix(statement, "UPDATE product_stock SET available"):
		t.reach("stocked")
	case strings.HasPrefix(statement, "INSERT INTO stock_journal"):
		notes[journal] = true
		t.reach("journalled")
	case statement == "commit" && notes[journal] != nil:
		delete(notes, journal)
		t.reach("committed")
	case strings.Contains(statement, "INSERT INTO payments"):
		t.reach("paying")
	case strings.Contains(statement, "INSERT INTO outbox"):
		t.reach("paid")
	case strings.Contains(statement, "INSERT INTO parcels"):
		t.reach("sent")
	}
}

// trappedStore adds the "claimed" and "completed" points to an idempotency
// store.
type trappedStore struct {
	idempotency.Store
	trap *trap
}

// Claim implements idempotency.Store.
func (s trappedStore) Claim(ctx context.Context, r idempotency.ClaimRequest) (idempotency.Claim, error) {
	c, err := s.Store.Claim(ctx, r)
	if err == nil && (c.Outcome == idempotency.Created || c.Outcome == idempotency.Takeover) {
		s.trap.reach("claimed")
	}
	return c, err
}

// Complete implements idempotency.Store.
func (s trappedStore) Complete(ctx context.Context, r idempotency.CompleteRequest) (idempotency.Completion, error) {
	c, err := s.Store.Complete(ctx, r)
	if err == nil {
		s.trap.reach("completed")
	}
	return c, err
}

// List implements idempotency.Lister, which embedding alone would hide from the
// shop's sweeps. A store that is not a Lister appears empty.
func (s trappedStore) List(ctx context.Context, f idempotency.Filter) iter.Seq2[idempotency.Record, error] {
	if lister, ok := s.Store.(idempotency.Lister); ok {
		return lister.List(ctx, f)
	}
	return func(func(idempotency.Record, error) bool) {}
}

// transport returns a payment transport that adds the "charged" point. If
// freshIDs is true, it gives each request a random payment ID.
func (t *trap) transport(freshIDs bool) http.RoundTripper {
	return roundTripper(func(r *http.Request) (*http.Response, error) {
		if freshIDs {
			r = r.Clone(r.Context())
			r.URL.Path = path.Dir(r.URL.Path) + "/" + rand.Text()
		}
		res, err := http.DefaultTransport.RoundTrip(r)
		if err == nil && res.StatusCode == http.StatusOK {
			t.reach("charged")
		}
		return res, err
	})
}

type roundTripper func(*http.Request) (*http.Response, error)

// RoundTrip implements http.RoundTripper.
func (f roundTripper) RoundTrip(r *http.Request) (*http.Response, error) { return f(r) }
