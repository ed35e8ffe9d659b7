package databases

import (
	"context"
	"database/sql"
	"errors"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"gorm.io/driver/postgres"
	"gorm.io/gorm"
	"gorm.io/gorm/clause"
	"gorm.io/gorm/logger"

	"github.com/quorumlock/quorumlock/idempotency/pgstore"
	"github.com/quorumlock/quorumlock/internal/harness/poll"
)

type order struct {
	ID       int64
	Customer string
	Items    []item
}

type item struct{ ID, OrderID int64 }

type audit struct{ OrderID int64 }

func newOrder() *order { return &order{Customer: "alice", Items: []item{{}}} }

// AfterCreate is a hook of GORM. It rejects an order without a customer, and audits the others.
func (o *order) AfterCreate(tx *gorm.DB) error {
	if o.Customer == "" {
		return errInjected
	}
	return tx.Create(&audit{o.ID}).Error
}

func createOrder(db *gorm.DB) error { return db.Create(newOrder()).Error }

func createRejectedOrder(db *gorm.DB) error { return db.Create(&order{}).Error }

// newGORMShop lets GORM open the pool, as a service does.
func newGORMShop(t *testing.T, config gorm.Config) (*shop, *gorm.DB) {
	s := newShop(t)
	config.Logger = logger.Discard
	db := must(gorm.Open(postgres.Open(s.dsn), &config))
	pool := must(db.DB())
	t.Cleanup(func() { pool.Close() })
	pool.SetMaxOpenConns(4)
	s.guard = must(pgstore.NewTxGuard(t.Context(), pool, pgstore.TxConfig{}))
	return s, db
}

func TestGORMJoinsTransaction(t *testing.T) {
	configs := map[string]gorm.Config{
		"default":                {},
		"PrepareStmt":            {PrepareStmt: true},
		"SkipDefaultTransaction": {SkipDefaultTransaction: true},
	}
	uses := map[string]func(*gorm.DB) error{
		"Create":   createOrder,
		"generics": func(db *gorm.DB) error { return gorm.G[order](db).Create(db.Statement.Context, newOrder()) },
		"new session": func(db *gorm.DB) error {
			return createOrder(db.Session(&gorm.Session{NewDB: true}))
		},
		"several calls": func(db *gorm.DB) error {
			placed := &order{Customer: "alice"}
			var found order
			err := errors.Join(
				db.Save(placed).Error,
				db.Model(placed).Association("Items").Append([]item{{}, {}}),
				db.Clauses(clause.Locking{Strength: "UPDATE"}).Preload("Items").First(&found, placed.ID).Error,
			)
			if err != nil {
				return err
			}
			return db.Delete(&found.Items[1]).Error
		},
		"nested Transaction": func(db *gorm.DB) error {
			return db.Transaction(func(tx *gorm.DB) error {
				return errors.Join(tx.Transaction(createOrder), expectError(tx.Transaction(createRejectedOrder), errInjected))
			})
		},
		"failed Transaction": func(db *gorm.DB) error {
			err := db.Transaction(func(tx *gorm.DB) error {
				return errors.Join(createOrder(tx), tx.Create(&item{OrderID: -1}).Error)
			})
			if sqlState(err) != "23503" {
				return errors.Join(errors.New("want a violated foreign key"), err)
			}
			return createOrder(db)
		},
	}
	for setting, config := range configs {
		for name, use := range uses {
			t.Run(setting+"/"+name, func(t *testing.T) {
				s, db := newGORMShop(t, config)
				s.checkJoins(func(ctx context.Context) error { return use(gormFor(ctx, db)) }, "orders", "items", "audits")
			})
		}
	}
}

func TestGORMSessionsOwnConnPoolOrdersTwice(t *testing.T) {
	s, db := newGORMShop(t, gorm.Config{})
	s.checkOrdersTwice(func(ctx context.Context) error {
		session := db.WithContext(ctx)
		session.ConnPool = pgstore.Tx(ctx)
		return createOrder(session)
	})
}

func TestGORMConnectionOrdersTwice(t *testing.T) {
	s, db := newGORMShop(t, gorm.Config{})
	s.checkOrdersTwice(func(ctx context.Context) error { return gormFor(ctx, db).Connection(createOrder) })
}

func TestGORMSessionWithoutContextBreaksSharedHandle(t *testing.T) {
	s, db := newGORMShop(t, gorm.Config{})
	s.post("order", func(ctx context.Context) error {
		session := db.Session(&gorm.Session{})
		session.Statement.ConnPool = pgstore.Tx(ctx)
		return createOrder(session)
	}, 201)
	if err := expectError(createOrder(db), sql.ErrTxDone); err != nil {
		t.Error(err)
	}
}

func TestGORMBeginFailsAndEndsGuardsTransaction(t *testing.T) {
	for name, end := range map[string]func(*gorm.DB) *gorm.DB{"Commit": (*gorm.DB).Commit, "Rollback": (*gorm.DB).Rollback} {
		t.Run(name, func(t *testing.T) {
			s, db := newGORMShop(t, gorm.Config{})
			got := s.post("order", func(ctx context.Context) error {
				tx := gormFor(ctx, db).Begin()
				defer end(tx)
				if err := expectError(createOrder(tx), gorm.ErrInvalidTransaction); err != nil {
					t.Error(err)
				}
				return nil
			}, 500)
			if !strings.Contains(got.body, "handler-failed") {
				t.Errorf("got %q, want handler-failed", got.body)
			}
			s.checkRows(0, "orders")
		})
	}
}

func TestGORMKeepsFailedWritesOnlyUnderGuard(t *testing.T) {
	for name, c := range map[string]struct {
		config gorm.Config
		write  func(*gorm.DB) error
	}{
		"hook outside Transaction": {write: createRejectedOrder},
		"DisableNestedTransaction": {
			config: gorm.Config{DisableNestedTransaction: true},
			write:  func(db *gorm.DB) error { return db.Transaction(createRejectedOrder) },
		},
		"shorter context": {write: func(db *gorm.DB) error {
			ctx, cancel := context.WithCancel(db.Statement.Context)
			defer cancel()
			return db.WithContext(ctx).Transaction(func(tx *gorm.DB) error {
				defer cancel()
				return createRejectedOrder(tx)
			})
		}},
	} {
		t.Run(name, func(t *testing.T) {
			s, db := newGORMShop(t, c.config)
			ignoreFailure := func(ctx context.Context) error { return expectError(c.write(gormFor(ctx, db)), errInjected) }
			s.unguarded().post("order", ignoreFailure, 201)
			s.checkRows(0, "orders")
			s.post("order", ignoreFailure, 201)
			s.checkRows(1, "orders")
		})
	}
}

func TestGORMTransactionIgnoresIsolationLevel(t *testing.T) {
	s, db := newGORMShop(t, gorm.Config{})
	var level string
	s.post("order", func(ctx context.Context) error {
		return gormFor(ctx, db).Transaction(func(tx *gorm.DB) error {
			return tx.Raw("SHOW transaction_isolation").Scan(&level).Error
		}, &sql.TxOptions{Isolation: sql.LevelSerializable})
	}, 201)
	if level != "read committed" {
		t.Errorf("got %q, want the guard's level", level)
	}
}

// GORM caches a statement before it has a connection to prepare it on. A transaction that uses
// the cache then waits for that statement, and keeps its own connection meanwhile.
func TestGORMPreparedSessionDeadlocksFullPool(t *testing.T) {
	s, db := newGORMShop(t, gorm.Config{PrepareStmt: true})
	must(db.DB()).SetMaxOpenConns(1)
	cache := db.ConnPool.(*gorm.PreparedStmtDB).Stmts
	const query = "SELECT 1"
	s.post("order", func(ctx context.Context) error {
		var worker sync.WaitGroup
		defer worker.Wait()
		waiting, giveUp := context.WithCancel(ctx)
		defer giveUp()
		worker.Go(func() { db.WithContext(waiting).Exec(query) })
		if !poll.BecomesTrue(func() bool { return slices.Contains(cache.Keys(), query) }) {
			return errors.New("the worker did not begin to prepare its statement")
		}
		if err := gormFor(ctx, db).Exec(query).Error; err != nil { // bypasses the cache
			return err
		}

		time.AfterFunc(200*time.Millisecond, giveUp)
		gormFor(ctx, db).Session(&gorm.Session{PrepareStmt: true}).Exec(query)
		if waiting.Err() == nil {
			return errors.New("the prepared session did not wait for the worker")
		}
		return nil
	}, 201)
}
