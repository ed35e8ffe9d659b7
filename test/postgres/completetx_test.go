package postgres

import (
	"context"
	"database/sql"
	"errors"
	"sync/atomic"
	"testing"
	"time"

	"github.com/quorumlock/quorumlock/idempotency"
	"github.com/quorumlock/quorumlock/idempotency/pgstore"
)

const (
	orders   = "CREATE TABLE orders (id text)" // no unique constraint: only the idempotency record prevents duplicates
	howMany  = "SELECT count(*) FROM orders"
	complete = idempotency.StateSuccess
	running  = idempotency.StateInProgress
)

var o1001 = idempotency.Result{Response: []byte("o1001")}

// insertOrder returns an operation that inserts an order and completes its record
// in the same transaction. If before is not nil, it is called just before
// CompleteTx.
func insertOrder(t *testing.T, db *sql.DB, s *pgstore.Store, level sql.IsolationLevel, before func(tx *sql.Tx)) idempotency.Func {
	return func(ctx context.Context, ex *idempotency.Execution) (idempotency.Result, error) {
		ctx = context.WithoutCancel(ctx) // simulate an operation that ignores cancellation
		tx, err := db.BeginTx(ctx, &sql.TxOptions{Isolation: level})
		must(t, err)
		defer tx.Rollback()
		_, err = tx.ExecContext(ctx, "INSERT INTO orders VALUES ('o1001')")
		must(t, err)
		if before != nil {
			before(tx)
		}
		if err := s.CompleteTx(ctx, tx, ex, o1001); err != nil {
			return idempotency.Result{}, err
		}
		return o1001, tx.Commit()
	}
}

func inState(t *testing.T, s *pgstore.Store, want idempotency.State) {
	t.Helper()
	r, err := s.Get(t.Context(), order)
	if err != nil || r.State != want {
		t.Errorf("record state = %v, %v; want %v", r.State, err, want)
	}
}

func TestCompleteTxIsAtomicWithEffect(t *testing.T) {
	db, s := newStore(t, orders)
	g := guard(t, s, idempotency.Config{})
	_, info, err := g.Do(t.Context(), orderRequest, insertOrder(t, db, s, sql.LevelReadCommitted, func(*sql.Tx) {
		inState(t, s, running)
	}))
	if err != nil || !info.Stored {
		t.Errorf("%+v, %v", info, err)
	}
	inState(t, s, complete)
	var runs atomic.Int32
	if r, info, err := g.Do(t.Context(), orderRequest, respondWith(&runs, "")); err != nil || !info.Replayed || string(r.Response) != "o1001" || runs.Load() != 0 {
		t.Errorf("retry: %q, %+v, %v, %d executions", r.Response, info, err, runs.Load())
	}

	// A rollback discards both the order and the completion.
	again := orderRequest
	again.Key.Value = "req-002"
	_, info, err = g.Do(t.Context(), again, func(ctx context.Context, ex *idempotency.Execution) (idempotency.Result, error) {
		tx, err := db.BeginTx(ctx, nil)
		must(t, err)
		_, err = tx.ExecContext(ctx, "INSERT INTO orders VALUES ('o1002')")
		must(t, err)
		must(t, s.CompleteTx(ctx, tx, ex, o1001))
		must(t, tx.Rollback())
		return idempotency.Result{}, idempotency.NoEffect(errors.New("rolled back"))
	})
	if !info.Stored {
		t.Errorf("%+v, %v", info, err)
	}
	_, err = s.Get(t.Context(), again.Key)
	wantErr(t, "after the rollback", err, idempotency.ErrNotFound)
	if n := queryInt(t, db, howMany); n != 1 {
		t.Errorf("%d orders, want 1", n)
	}
}

// The first owner stalls before its commit until its lease expires. The new
// owner finds no order and executes the operation. CompleteTx must then fail
// for the first owner, because only its rollback prevents a duplicate order.
func TestStaleOwnerEffectIsRolledBack(t *testing.T) {
	for _, level := range levels {
		t.Run(level.String(), func(t *testing.T) {
			db, s := newStore(t, orders)
			next := guard(t, s, idempotency.Config{Reconciler: func(ctx context.Context, _ idempotency.Record) (idempotency.Verdict, error) {
				if queryInt(t, db, howMany) > 0 {
					return idempotency.Happened(o1001), nil
				}
				return idempotency.DidNotHappen(), nil
			}})
			_, info, err := guard(t, s, idempotency.Config{}).Do(t.Context(), orderRequest, insertOrder(t, db, s, level, func(*sql.Tx) {
				must(t, elapse(db)(t.Context(), order, time.Minute))
				_, info, err := next.Do(t.Context(), orderRequest, insertOrder(t, db, s, level, nil))
				if err != nil || info.Outcome != idempotency.Takeover || !info.Ran || !info.Stored {
					t.Errorf("new owner: %+v, %v", info, err)
				}
			}))
			if level == levels[0] {
				wantErr(t, "stale owner", err, idempotency.ErrLeaseLost)
			} else if sqlState(err) != serialization {
				t.Errorf("stale owner: %v, want SQLSTATE %s", err, serialization)
			}
			if info.Stored {
				t.Errorf("stale owner: %+v", info)
			}
			if n := queryInt(t, db, howMany); n != 1 {
				t.Errorf("%d orders, want 1", n)
			}
			inState(t, s, complete)
		})
	}
}

// A retry that arrives between CompleteTx and the end of its transaction
// blocks, then sees the transaction's outcome, even if the lease has expired.
func TestClaimWaitsForUncommittedCompletion(t *testing.T) {
	for name, c := range map[string]struct {
		commit bool
		want   idempotency.Outcome
	}{"commit": {true, idempotency.Replay}, "rollback": {false, idempotency.Takeover}} {
		t.Run(name, func(t *testing.T) {
			db, s := newStore(t, orders)
			_, _, err := guard(t, s, idempotency.Config{}).Do(t.Context(), orderRequest, func(ctx context.Context, ex *idempotency.Execution) (idempotency.Result, error) {
				must(t, elapse(db)(ctx, order, time.Minute))
				tx := begin(t, db, sql.LevelReadCommitted)
				must(t, s.CompleteTx(ctx, tx.Tx, ex, o1001))
				answer := make(chan idempotency.Claim)
				go func() {
					got, err := s.Claim(ctx, idempotency.ClaimRequest{
						Key: order, Fingerprint: printOfX, Owner: "next", Lease: time.Minute, Retention: time.Hour,
					})
					if err != nil {
						t.Error(err)
					}
					answer <- got
				}()
				waitForBlocked(t, db, tx.pid)
				if c.commit {
					must(t, tx.Commit())
				} else {
					must(t, tx.Rollback())
				}
				if got := <-answer; got.Outcome != c.want {
					t.Errorf("got outcome %v, want %v", got.Outcome, c.want)
				}
				return o1001, nil
			})
			must(t, err)
		})
	}
}

// waitForBlocked polls until some session is blocked by the backend with the given PID.
func waitForBlocked(t *testing.T, db *sql.DB, pid int) {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), waitTimeout)
	defer cancel()
	tick := time.NewTicker(time.Millisecond)
	defer tick.Stop()
	for waiting := false; !waiting; <-tick.C {
		must(t, db.QueryRowContext(ctx,
			"SELECT EXISTS (SELECT FROM pg_stat_activity WHERE $1 = ANY (pg_blocking_pids(pid)))", pid).Scan(&waiting))
	}
}

// The commit succeeds but its reply is lost, so the execution has an unknown
// outcome. A retry must replay the committed result.
func TestRetryReplaysAfterLostCommitReply(t *testing.T) {
	var lose atomic.Bool
	db, s := newStore(t, orders, dropReply(&lose))
	g := guard(t, s, idempotency.Config{})
	_, info, err := g.Do(t.Context(), orderRequest, func(ctx context.Context, ex *idempotency.Execution) (idempotency.Result, error) {
		tx, err := db.BeginTx(ctx, nil)
		must(t, err)
		_, err = tx.ExecContext(ctx, "INSERT INTO orders VALUES ('o1001')")
		must(t, err)
		must(t, s.CompleteTx(ctx, tx, ex, o1001))
		lose.Store(true)
		return o1001, tx.Commit()
	})
	if err == nil || lose.Load() {
		t.Fatalf("the reply to COMMIT was not dropped: %+v, %v", info, err)
	}
	inState(t, s, complete)
	var runs atomic.Int32
	r, info, err := g.Do(t.Context(), orderRequest, respondWith(&runs, ""))
	if err != nil || string(r.Response) != "o1001" || !info.Replayed || runs.Load() != 0 {
		t.Errorf("retry: %q, %+v, %v, %d executions", r.Response, info, err, runs.Load())
	}
	if n := queryInt(t, db, howMany); n != 1 {
		t.Errorf("%d orders, want 1", n)
	}
}

// CompleteTx fails if the record was taken over, was marked unknown, has
// expired or is already complete, as it is after a commit whose reply was lost.
func TestCompleteTxRequiresOwnedRecordInProgress(t *testing.T) {
	for name, meanwhile := range map[string]func(t *testing.T, db *sql.DB, s *pgstore.Store, ex *idempotency.Execution){
		"taken over": func(t *testing.T, db *sql.DB, s *pgstore.Store, _ *idempotency.Execution) {
			must(t, elapse(db)(t.Context(), order, time.Minute))
			got, err := s.Claim(t.Context(), idempotency.ClaimRequest{
				Key: order, Fingerprint: printOfX, Owner: "next", Lease: time.Minute, Retention: time.Hour,
			})
			if err != nil || got.Outcome != idempotency.Takeover {
				t.Fatalf("%v, %v", got.Outcome, err)
			}
		},
		"marked unknown": func(t *testing.T, _ *sql.DB, s *pgstore.Store, ex *idempotency.Execution) {
			must(t, s.MarkUnknown(t.Context(), idempotency.UnknownRequest{
				Key: order, Owner: ex.Completion(o1001).Owner, Pause: time.Minute, Retention: time.Hour,
			}))
		},
		"already completed": func(t *testing.T, db *sql.DB, s *pgstore.Store, ex *idempotency.Execution) {
			tx := begin(t, db, sql.LevelReadCommitted)
			must(t, s.CompleteTx(t.Context(), tx.Tx, ex, o1001))
			must(t, tx.Commit())
		},
		"expired": func(t *testing.T, db *sql.DB, _ *pgstore.Store, _ *idempotency.Execution) {
			must(t, elapse(db)(t.Context(), order, 25*time.Hour))
		},
	} {
		t.Run(name, func(t *testing.T) {
			db, s := newStore(t, "")
			guard(t, s, idempotency.Config{}).Do(t.Context(), orderRequest, func(ctx context.Context, ex *idempotency.Execution) (idempotency.Result, error) {
				meanwhile(t, db, s, ex)
				tx := begin(t, db, sql.LevelReadCommitted)
				wantErr(t, name, s.CompleteTx(ctx, tx.Tx, ex, idempotency.Result{Response: []byte("late")}), idempotency.ErrLeaseLost)
				return idempotency.Result{}, errors.New("rejected")
			})
		})
	}
}
