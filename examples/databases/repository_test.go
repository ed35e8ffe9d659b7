package databases

import (
	"context"
	"database/sql"
	"errors"
	"testing"

	"github.com/jackc/pgx/v5"

	"github.com/quorumlock/quorumlock/idempotency/pgstore"
)

// An execFunc executes a statement in a repository's transaction.
type execFunc func(statement string) error

// A repository is inTx or inTxPgx, without the driver's types.
type repository func(ctx context.Context, work func(execFunc) error) error

func (r repository) placeOrder(ctx context.Context) error {
	return r(ctx, func(exec execFunc) error { return exec(insertOrder) })
}

func sqlRepository(s *shop) repository {
	return func(ctx context.Context, work func(execFunc) error) error {
		return inTx(ctx, s.db, func(tx *sql.Tx) error {
			return work(func(statement string) error {
				_, err := tx.ExecContext(ctx, statement)
				return err
			})
		})
	}
}

func pgxRepository(s *shop) repository {
	return func(ctx context.Context, work func(execFunc) error) error {
		return inTxPgx(ctx, s.pool, func(tx pgx.Tx) error {
			return work(func(statement string) error {
				_, err := tx.Exec(ctx, statement)
				return err
			})
		})
	}
}

func forEachRepository(t *testing.T, test func(*shop, repository)) {
	t.Run("sql", func(t *testing.T) {
		s := newShop(t)
		test(s, sqlRepository(s))
	})
	t.Run("pgx", func(t *testing.T) {
		s := newPgxShop(t)
		test(s, pgxRepository(s))
	})
}

func TestRepositoryJoinsTransaction(t *testing.T) {
	forEachRepository(t, func(s *shop, repo repository) { s.checkJoins(repo.placeOrder, "orders") })
}

func TestRepositoryWithSeparateTransactionOrdersTwice(t *testing.T) {
	forEachRepository(t, func(s *shop, repo repository) {
		s.checkOrdersTwice(func(context.Context) error { return repo.placeOrder(context.Background()) })
	})
}

func TestRepositoryUndoesOnlyItsFailedCall(t *testing.T) {
	for name, fail := range map[string]func(exec execFunc, cancel func()) error{
		"error":            func(execFunc, func()) error { return errInjected },
		"panic":            func(execFunc, func()) error { panic(errInjected) },
		"failed statement": func(exec execFunc, _ func()) error { return exec("SELECT 1/0") },
		"ignored failure": func(exec execFunc, _ func()) error {
			exec("SELECT 1/0")
			return nil
		},
		"ended context": func(_ execFunc, cancel func()) error {
			cancel()
			return nil
		},
	} {
		t.Run(name, func(t *testing.T) {
			forEachRepository(t, func(s *shop, repo repository) {
				callAndFail := func(ctx context.Context) {
					ctx, cancel := context.WithCancel(ctx)
					defer cancel()
					defer func() {
						if p := recover(); p != nil && p != errInjected {
							panic(p)
						}
					}()
					err := repo(ctx, func(exec execFunc) error {
						if err := exec(insertOrder); err != nil {
							s.t.Error(err)
						}
						return fail(exec, cancel)
					})
					if err == nil {
						s.t.Error("the failed call returned nil")
					}
				}
				op := func(ctx context.Context) error {
					err := repo.placeOrder(ctx)
					callAndFail(ctx)
					return errors.Join(err, repo.placeOrder(ctx))
				}
				s.post("order", op, 201)
				s.checkRows(2, "orders")
				s.unguarded().post("order", op, 201)
				s.checkRows(4, "orders")
			})
		})
	}
}

// The savepoints share a name, so one that an inner call left behind would hide the outer one.
func TestRepositoryUndoesNestedCalls(t *testing.T) {
	forEachRepository(t, func(s *shop, repo repository) {
		s.post("order", func(ctx context.Context) error {
			return expectError(repo(ctx, func(exec execFunc) error {
				if err := errors.Join(exec(insertOrder), repo.placeOrder(ctx)); err != nil {
					return err
				}
				return repo(ctx, func(execFunc) error { return errInjected })
			}), errInjected)
		}, 201)
		s.checkRows(0, "orders")
	})
}

func TestRepositoryMissesDeferredConstraint(t *testing.T) {
	forEachRepository(t, func(s *shop, repo repository) {
		s.post("order", func(ctx context.Context) error {
			return repo(ctx, func(exec execFunc) error {
				return exec("SET CONSTRAINTS ALL DEFERRED; INSERT INTO items (order_id) VALUES (-1)")
			})
		}, 503)
		s.checkRows(0, "items")
	})
}

func TestPgxNestedTransactionKeepsWritesIfContextEnds(t *testing.T) {
	s := newPgxShop(t)
	s.post("order", func(ctx context.Context) error {
		ctx, cancel := context.WithCancel(ctx)
		defer cancel()
		return expectError(pgx.BeginFunc(ctx, pgstore.TxPgx[pgx.Tx](ctx), func(tx pgx.Tx) error {
			defer cancel()
			_, err := tx.Exec(ctx, insertOrder)
			return err
		}), context.Canceled)
	}, 201)
	s.checkRows(1, "orders")
}
