package txguard_test

import (
	"context"
	"errors"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/quorumlock/quorumlock/idempotency"
	"github.com/quorumlock/quorumlock/idempotency/pgstore/internal/txguard"
	"github.com/quorumlock/quorumlock/internal/txscope"
)

// A fakeDB is the store of a transactional Guard. It keeps no records, and logs how its
// transactions end.
type fakeDB struct {
	maxConns atomic.Int32
	open     atomic.Int32 // transactions

	claim           func(context.Context) (idempotency.Outcome, error) // if nil, every key is free
	complete        func()                                             // runs before COMMIT is sent
	commit          func(context.Context) error                        // runs as COMMIT
	awaitStandby    func(context.Context) error                        // if set, every claim is a replay that calls it
	rollbackErr     error
	keepsSnapshot   bool
	uninterruptible bool // as with pgx

	mu     sync.Mutex // guards events
	events []string
}

// guard returns a Guard on db, and checks at the end of the test that it left no transaction open.
func (db *fakeDB) guard(t *testing.T, c idempotency.Config) *idempotency.Guard {
	t.Helper()
	g, err := txguard.New(db, c)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		g.Wait(context.Background())
		db.wantOpen(t, 0)
	})
	return g
}

func (db *fakeDB) log(event string) {
	db.mu.Lock()
	defer db.mu.Unlock()
	db.events = append(db.events, event)
}

// logging returns a function for AfterCommit.
func (db *fakeDB) logging(event string) func(context.Context) {
	return func(context.Context) { db.log(event) }
}

func (db *fakeDB) wantEvents(t *testing.T, want string) {
	t.Helper()
	db.mu.Lock()
	defer db.mu.Unlock()
	if got := strings.Join(db.events, " "); got != want {
		t.Errorf("got events %q, want %q", got, want)
	}
}

func (db *fakeDB) wantOpen(t *testing.T, want int32) {
	t.Helper()
	if got := db.open.Load(); got != want {
		t.Errorf("%d transactions are open, want %d", got, want)
	}
}

func (db *fakeDB) MaxConns() int { return int(db.maxConns.Load()) }

func (db *fakeDB) Claim(ctx context.Context, _ idempotency.ClaimRequest, _ []byte, _ func() time.Duration) (txguard.Tx, idempotency.Claim, error) {
	if db.claim != nil {
		if outcome, err := db.claim(ctx); err != nil || outcome != idempotency.Created {
			return nil, idempotency.Claim{Outcome: outcome}, err
		}
	}
	tx, err := db.Begin(ctx)
	if db.awaitStandby != nil {
		return fakeReplayTx{tx, db.awaitStandby}, idempotency.Claim{Outcome: idempotency.Replay}, err
	}
	return tx, idempotency.Claim{Outcome: idempotency.Created}, err
}

func (db *fakeDB) Begin(context.Context) (txguard.Tx, error) {
	db.open.Add(1)
	return &fakeTx{db: db}, nil
}

func (db *fakeDB) Get(context.Context, idempotency.Key) (idempotency.Record, error) {
	return idempotency.Record{}, idempotency.ErrNotFound
}

func (db *fakeDB) DeleteExpired(context.Context, int) (int, error) { return 0, nil }

type fakeTx struct {
	db    *fakeDB
	ended sync.Once
}

func (tx *fakeTx) end(event string) {
	tx.ended.Do(func() {
		tx.db.log(event)
		tx.db.open.Add(-1)
	})
}

func (tx *fakeTx) Handle() any { return tx }

func (tx *fakeTx) KeepsSnapshot(ctx context.Context) (bool, error) {
	return tx.db.keepsSnapshot, ctx.Err()
}

func (tx *fakeTx) Commit(ctx context.Context, _ []byte, check func() error) error {
	return tx.finish(ctx, "commit", check)
}

func (tx *fakeTx) Reject(ctx context.Context, _ []byte, check func() error) error {
	return tx.finish(ctx, "reject", check)
}

func (tx *fakeTx) finish(ctx context.Context, event string, check func() error) error {
	if tx.db.complete != nil {
		tx.db.complete()
	}
	if err := check(); err != nil {
		tx.end("rollback")
		return errors.Join(txscope.ErrRolledBack, err)
	}
	defer tx.end(event)
	if tx.db.commit != nil {
		return tx.db.commit(ctx)
	}
	return nil
}

func (tx *fakeTx) Rollback(context.Context) error {
	tx.end("rollback")
	return tx.db.rollbackErr
}

func (tx *fakeTx) Retain(context.Context) error {
	tx.db.log("retain")
	return nil
}

func (tx *fakeTx) Interrupt() bool {
	if tx.db.uninterruptible {
		return false
	}
	tx.end("rollback")
	return true
}

type fakeReplayTx struct {
	txguard.Tx
	await func(context.Context) error
}

func (tx fakeReplayTx) AwaitStandby(ctx context.Context) error {
	defer tx.Rollback(ctx)
	return tx.await(ctx)
}

func (fakeReplayTx) Retain(context.Context) error { return nil }

// operate runs fn as an operation of g.
func operate(ctx context.Context, g *idempotency.Guard, fn func(context.Context) error) error {
	_, _, err := g.Do(ctx, asked, func(ctx context.Context, _ *idempotency.Execution) (idempotency.Result, error) {
		return idempotency.Result{}, fn(ctx)
	})
	return err
}

func succeed(context.Context) error { return nil }

func failWith(err error) func(context.Context) error {
	return func(context.Context) error { return err }
}

// sleepFor returns an operation that takes d and ignores its context.
func sleepFor(d time.Duration) func(context.Context) error {
	return func(context.Context) error {
		time.Sleep(d)
		return nil
	}
}

func awaitCancel(ctx context.Context) error {
	<-ctx.Done()
	return ctx.Err()
}

func wantError(t *testing.T, err, want error) {
	t.Helper()
	if !errors.Is(err, want) {
		t.Errorf("got error %v, want %v", err, want)
	}
}

func wantElapsed(t *testing.T, begun time.Time, want time.Duration) {
	t.Helper()
	if got := time.Since(begun); got != want {
		t.Errorf("%v has elapsed, want %v", got, want)
	}
}

var (
	order = idempotency.Key{Operation: "orders", Principal: "u1001", Value: "req-001"}
	asked = idempotency.Request{Key: order, Fingerprint: "v1:x"}
)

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
