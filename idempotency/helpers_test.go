package idempotency_test

import (
	"context"
	"errors"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/quorumlock/quorumlock/clock"
	"github.com/quorumlock/quorumlock/idempotency"
	"github.com/quorumlock/quorumlock/idempotency/memstore"
)

var (
	order = idempotency.Key{Operation: "orders", Principal: "u1001", Value: "req-001"}
	asked = idempotency.Request{Key: order, Fingerprint: "v1:x"}
)

func guard(t testing.TB, s idempotency.Store, c idempotency.Config) *idempotency.Guard {
	t.Helper()
	if c.Clock == nil {
		c.Clock = clock.NewSkewed(1) // follows virtual time under synctest
	}
	g, err := idempotency.New(s, c)
	if err != nil {
		t.Fatal(err)
	}
	return g
}

func memory() *memstore.Store { return memstore.New(clock.NewSkewed(1)) }

// counter counts executions.
type counter struct{ n atomic.Int32 }

func (c *counter) runs() int { return int(c.n.Load()) }

// answering returns a Func that sleeps for d and then returns text.
func (c *counter) answering(text string, d time.Duration) idempotency.Func {
	return func(context.Context, *idempotency.Execution) (idempotency.Result, error) {
		c.n.Add(1)
		time.Sleep(d)
		return idempotency.Result{Response: []byte(text)}, nil
	}
}

// failing returns a Func that fails with err.
func (c *counter) failing(err error) idempotency.Func {
	return func(context.Context, *idempotency.Execution) (idempotency.Result, error) {
		c.n.Add(1)
		return idempotency.Result{}, err
	}
}

// interrupted simulates a process that claims the key order and crashes. It
// returns once the lease has expired.
func interrupted(t *testing.T, s idempotency.Store) {
	t.Helper()
	c, err := s.Claim(t.Context(), idempotency.ClaimRequest{
		Key: order, Fingerprint: asked.Fingerprint, Owner: idempotency.NewToken(),
		Lease: 15 * time.Second, Retention: 24 * time.Hour, Holder: "gone/1",
	})
	if err != nil || c.Outcome != idempotency.Created {
		t.Fatalf("%v, %v", c.Outcome, err)
	}
	time.Sleep(15 * time.Second)
}

func state(t *testing.T, s idempotency.Store) idempotency.State {
	t.Helper()
	r, err := s.Get(t.Context(), order)
	if errors.Is(err, idempotency.ErrNotFound) {
		return 0
	}
	if err != nil {
		t.Fatal(err)
	}
	return r.State
}

// attempt calls Do in a new goroutine and recovers any panic, as an HTTP server
// does. It returns Do's Info and error, and the panic value.
func attempt(t *testing.T, g *idempotency.Guard, fn idempotency.Func) (info idempotency.Info, panicked any, err error) {
	t.Helper()
	done := make(chan struct{})
	go func() {
		defer close(done)
		defer func() { panicked = recover() }()
		_, info, err = g.Do(t.Context(), asked, fn)
	}()
	<-done
	return info, panicked, err
}

// stubReconciler returns a Reconciler that records its calls and returns v and err.
func stubReconciler(v idempotency.Verdict, err error, asked *[]idempotency.Record) idempotency.Reconciler {
	return func(_ context.Context, r idempotency.Record) (idempotency.Verdict, error) {
		*asked = append(*asked, r)
		return v, err
	}
}

var errCut = errors.New("connection reset")

// A fault is a failure injected into a store call.
type fault uint8

const (
	fine         fault = iota
	requestLost        // the call fails without reaching the store
	replyLost          // the call is applied, then fails with a connection error
	hanging            // the call hangs without reaching the store
	hangingAfter       // the call is applied, then hangs
	late               // the call is applied long after the caller has timed out
)

func (f fault) String() string {
	return [...]string{"no fault", "request lost", "reply lost", "hang before applying", "hang after applying", "applied late"}[f]
}

// lateness is the delay of a late call: longer than any store timeout and
// shorter than a lease.
const lateness = 4 * time.Second

// faultyStore wraps a store to simulate one process's unreliable connection to it.
// After die is called, no call reaches the store.
type faultyStore struct {
	idempotency.Store
	fails func(call int, step string) fault // selects the fault for each call
	takes func(step string) time.Duration   // one-way latency

	under sync.WaitGroup // late calls still in flight

	mu    sync.Mutex // guards the fields below
	calls int
	dead  bool
}

func (w *faultyStore) die() {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.dead = true
}

func (w *faultyStore) number() (int, bool) {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.calls++
	return w.calls, w.dead
}

// pass performs call with w's latency and faults.
func pass[T any](ctx context.Context, w *faultyStore, step string, call func(context.Context) (T, error)) (none T, _ error) {
	n, dead := w.number()
	f := fine
	if w.fails != nil {
		f = w.fails(n, step)
	}
	if dead {
		f = requestLost
	}
	travel := func() error {
		if w.takes == nil {
			return nil
		}
		return clock.Sleep(ctx, clock.NewSkewed(1), w.takes(step))
	}
	if err := travel(); err != nil {
		return none, err
	}
	switch f {
	case requestLost:
		return none, errCut
	case late:
		w.under.Go(func() {
			time.Sleep(lateness)
			call(context.WithoutCancel(ctx))
		})
		fallthrough
	case hanging:
		<-ctx.Done()
		return none, ctx.Err()
	}
	answer, err := call(ctx)
	if err := travel(); err != nil {
		return none, err
	}
	switch f {
	case replyLost:
		return none, errCut
	case hangingAfter:
		<-ctx.Done()
		return none, ctx.Err()
	}
	return answer, err
}

// passErr is like pass for a call that returns only an error.
func passErr(ctx context.Context, w *faultyStore, step string, call func(context.Context) error) error {
	_, err := pass(ctx, w, step, func(ctx context.Context) (struct{}, error) { return struct{}{}, call(ctx) })
	return err
}

func (w *faultyStore) Claim(ctx context.Context, r idempotency.ClaimRequest) (idempotency.Claim, error) {
	return pass(ctx, w, "claim", func(ctx context.Context) (idempotency.Claim, error) { return w.Store.Claim(ctx, r) })
}

func (w *faultyStore) Renew(ctx context.Context, r idempotency.RenewRequest) error {
	return passErr(ctx, w, "renew", func(ctx context.Context) error { return w.Store.Renew(ctx, r) })
}

func (w *faultyStore) Complete(ctx context.Context, r idempotency.CompleteRequest) (idempotency.Completion, error) {
	return pass(ctx, w, "complete", func(ctx context.Context) (idempotency.Completion, error) { return w.Store.Complete(ctx, r) })
}

func (w *faultyStore) MarkUnknown(ctx context.Context, r idempotency.UnknownRequest) error {
	return passErr(ctx, w, "unknown", func(ctx context.Context) error { return w.Store.MarkUnknown(ctx, r) })
}

func (w *faultyStore) Abandon(ctx context.Context, r idempotency.AbandonRequest) error {
	return passErr(ctx, w, "abandon", func(ctx context.Context) error { return w.Store.Abandon(ctx, r) })
}
