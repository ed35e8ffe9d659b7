// Package serve runs one production instance of the shop. It parses flags,
// opens connections and serves HTTP with graceful shutdown.
package serve

import (
	"context"
	"database/sql"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"net/http"
	"os"
	"time"

	"github.com/jackc/pgx/v5"
	"github.com/redis/go-redis/v9"

	"github.com/quorumlock/quorumlock/examples/orders/internal/measure"
	"github.com/quorumlock/quorumlock/examples/orders/internal/partner"
	"github.com/quorumlock/quorumlock/examples/orders/shop"
	"github.com/quorumlock/quorumlock/examples/orders/timeouts"
	"github.com/quorumlock/quorumlock/httpguard"
	"github.com/quorumlock/quorumlock/idempotency/pgstore"
	"github.com/quorumlock/quorumlock/idempotency/redisstore"
	"github.com/quorumlock/quorumlock/redlock"
	"github.com/quorumlock/quorumlock/tracelog"
)

// Parts holds the connection settings of an instance.
type Parts struct {
	DB     *pgx.ConnConfig // PostgreSQL connection settings
	Locks  redlock.Config  // settings for product and double-submit locks
	Client *http.Client    // client for the payment provider
}

// Hooks modify an instance's configuration during startup. The drills use them
// to inject faults. Nil hooks are skipped.
type Hooks struct {
	Parts func(*Parts)       // called before connections are opened
	Shop  func(*shop.Config) // called before the shop is created
}

// Run serves requests until ctx is canceled, then waits up to 10 seconds for
// running requests and jobs to finish.
func Run(ctx context.Context, s Settings, hooks Hooks) error {
	log := slog.New(slog.NewJSONHandler(os.Stdout, nil)).With("instance", s.Name)
	db, err := databaseConfig(s.DB)
	if err != nil {
		return err
	}
	locks, err := s.lockConfig()
	if err != nil {
		return err
	}
	p := &Parts{DB: db, Locks: locks, Client: &http.Client{Timeout: s.Lease / 2}}
	if hooks.Parts != nil {
		hooks.Parts(p)
	}

	pool := openPool(p.DB, 20)
	defer pool.Close()
	if _, err := pool.ExecContext(ctx, shop.Statement("schema")); err != nil {
		return fmt.Errorf("create shop tables: %w", err)
	}
	measure, err := measure.New(pool)
	if err != nil {
		return err
	}
	p.Locks.Trace = redlock.Join(p.Locks.Trace, measure.Lock())
	p.Locks.Trace = redlock.Join(p.Locks.Trace, &redlock.Trace{Quarantined: tracelog.Lock(log).Quarantined})
	locker, err := redlock.Dial(s.Locks, p.Locks)
	if err != nil {
		return fmt.Errorf("-locks: %w", err)
	}
	defer closeLocker(locker)
	clicks := locker
	if s.RedisDown == "database" {
		if clicks, err = redlock.Dial(s.Locks, clickConfig(p.Locks)); err != nil {
			return fmt.Errorf("-locks: %w", err)
		}
		defer closeLocker(clicks)
	}

	c := shop.Config{
		DB: pool, Log: log, Submit: httpguard.Quorum(clicks), Locks: locker, Place: shop.Place,
		Pay: partner.Client(p.Client, s.Partner, s.PartnerIDs), AskOnce: !s.PartnerIDs,
		NeedRedis: s.RedisDown == "refuse", Lease: s.Lease,
		Checked: func(found []shop.Violation, err error) {
			if err != nil {
				log.Error("cannot check invariants", "err", err)
			}
			if len(found) > 0 {
				log.Error("invariants broken", "found", found)
			}
		},
	}
	if s.Records == "postgres" {
		// Use a separate pool so that lease renewals do not queue behind
		// orders.
		own := openPool(p.DB, 5)
		defer own.Close()
		records, err := pgstore.New(own, pgstore.Config{})
		if err != nil {
			return err
		}
		if _, err := own.ExecContext(ctx, records.Schema()); err != nil {
			return fmt.Errorf("create idempotency table: %w", err)
		}
		c.Records, c.CompleteTx = records, records.CompleteTx
	} else {
		options, err := redis.ParseURL(s.Records)
		if err != nil {
			return fmt.Errorf("-records: %w", err)
		}
		options.ContextTimeoutEnabled = true
		client := redis.NewClient(options)
		defer client.Close()
		c.Records = redisstore.New(client, redisstore.Config{})
	}
	if hooks.Shop != nil {
		hooks.Shop(&c)
	}

	measure.Shop(&c)
	service, err := shop.New(c)
	if err != nil {
		return err
	}
	listener, err := net.Listen("tcp", s.Listen)
	if err != nil {
		return fmt.Errorf("-listen: %w", err)
	}
	log.Info("listening", "addr", listener.Addr().String())
	watch := measure.Watch(locker)
	return serve(ctx, listener, measure.Handler(service, watch), service.Wait, service.Work, watch.Run)
}

// closeLocker closes locker within a second. Unreleased locks expire with their TTL.
func closeLocker(locker *redlock.Locker) {
	ctx, cancel := context.WithTimeout(context.Background(), time.Second)
	defer cancel()
	locker.Close(ctx)
}

// openPool returns a pool of up to size connections, which stay open while idle.
func openPool(config *pgx.ConnConfig, size int) *sql.DB {
	pool := timeouts.OpenDB(config)
	pool.SetMaxOpenConns(size)
	pool.SetMaxIdleConns(size)
	return pool
}

// databaseConfig parses dsn and sets a connect timeout. It also sets statement,
// lock and idle transaction timeouts unless dsn specifies them.
func databaseConfig(dsn string) (*pgx.ConnConfig, error) {
	config, err := pgx.ParseConfig(dsn)
	if err != nil {
		return nil, errors.New("invalid -db: want a DSN such as postgres://user:password@host:5432/shop")
	}
	for name, value := range map[string]string{
		"statement_timeout": "5s", "lock_timeout": "3s", "idle_in_transaction_session_timeout": "10s",
	} {
		if _, set := config.RuntimeParams[name]; !set {
			config.RuntimeParams[name] = value
		}
	}
	config.ConnectTimeout = 5 * time.Second
	return config, nil
}
