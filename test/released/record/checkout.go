package main

import (
	"context"
	"database/sql"
	"errors"
	"fmt"
	"net/http"

	"github.com/redis/go-redis/v9"

	"github.com/quorumlock/quorumlock/idempotency"
	"github.com/quorumlock/quorumlock/idempotency/pgstore"
	"github.com/quorumlock/quorumlock/idempotency/redisstore"
	"github.com/quorumlock/quorumlock/test/released/scene"
)

func recordTx(ctx context.Context, file string) error {
	return recordPostgres(ctx, file, func(ctx context.Context, db *sql.DB) error { return storeTx(ctx, db, false) })
}

func recordSealedTx(ctx context.Context, file string) error {
	return recordPostgres(ctx, file, func(ctx context.Context, db *sql.DB) error { return storeTx(ctx, db, true) })
}

// recordMarkedTx is like recordTx, on a server with a synchronous standby.
func recordMarkedTx(ctx context.Context, file string) error {
	return scene.WithStandby(ctx, func(db *sql.DB, dsn string) error {
		if err := storeTx(ctx, db, false); err != nil {
			return err
		}
		return dumpDatabase(ctx, dsn, file)
	})
}

// storeTx creates the records of a transactional guard, with and without keys.
func storeTx(ctx context.Context, db *sql.DB, sealed bool) error {
	if _, err := db.ExecContext(ctx, scene.OrdersSchema); err != nil {
		return err
	}
	guard, err := scene.TxGuard(ctx, db, sealed)
	if err != nil {
		return err
	}
	checkout, err := scene.Checkout(guard, "then")
	if err != nil {
		return err
	}
	return errors.Join(
		sendRequests(checkout, 201, scene.Committed),
		sendRequests(checkout, 402, scene.Rejected),
		sendRequests(checkout, 500, scene.SelfCommitted),
		sendRequests(scene.WithoutKey(checkout), 201, scene.Keyless...),
		sendRequests(scene.WithoutKey(checkout), 500, scene.SelfCommitted),
		guard.Wait(ctx),
	)
}

func recordAdvisoryLock(ctx context.Context, file string) error {
	return withPostgres(ctx, func(db *sql.DB, _ string) error {
		guard, err := scene.TxGuard(ctx, db, false)
		if err != nil {
			return err
		}
		defer guard.Wait(ctx)
		lock, err := scene.ObserveLock(ctx, guard)
		if err != nil {
			return err
		}
		return saveJSON(lock, file)
	})
}

func recordKeylessPostgres(ctx context.Context, file string) error {
	return recordPostgres(ctx, file, func(ctx context.Context, db *sql.DB) error {
		store, err := pgstore.New(db, pgstore.Config{})
		if err != nil {
			return err
		}
		if _, err := db.ExecContext(ctx, store.Schema()); err != nil {
			return err
		}
		return storeKeyless(store)
	})
}

func recordKeylessRedis(ctx context.Context, file string) error {
	return recordRedis(ctx, file, func(_ context.Context, client *redis.Client) error {
		return storeKeyless(redisstore.New(client, redisstore.Config{}))
	})
}

func storeKeyless(store idempotency.Store) error {
	guard, err := scene.StoreGuard(store)
	if err != nil {
		return err
	}
	checkout, err := scene.Checkout(guard, "then")
	if err != nil {
		return err
	}
	keyless := scene.WithoutKey(checkout)
	strippedErr := sendRequests(http.StripPrefix("/orders", keyless), 201, scene.Committed)
	return errors.Join(sendRequests(keyless, 201, scene.Keyless...), sendRequests(keyless, 500, scene.Failed), strippedErr)
}

// sendRequests sends each request to handler, and fails unless it gets the given status.
func sendRequests(handler http.Handler, status int, requests ...scene.Request) error {
	for _, r := range requests {
		if resp := r.Send(handler, r.Body); resp.Code != status {
			return fmt.Errorf("%s: got %d %s, want %d", r.Name, resp.Code, resp.Body, status)
		}
	}
	return nil
}
