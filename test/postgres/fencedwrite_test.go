package postgres

import (
	"context"
	"database/sql"
	"fmt"
	"sync"
	"testing"
	"time"

	"github.com/quorumlock/quorumlock/fence"
	"github.com/quorumlock/quorumlock/redlock"
	"github.com/quorumlock/quorumlock/redlocktest"
)

// updateStock is the recipe in docs/locks.md.
func updateStock(ctx context.Context, locker *redlock.Locker, db *sql.DB, product int64, compute func(available int) int) error {
	key := fmt.Sprint("stock:", product)
	return locker.WithMaxWait(time.Minute).Do(ctx, key, func(ctx context.Context, lease *redlock.Lease) error {
		tx, err := db.BeginTx(ctx, nil)
		if err != nil {
			return err
		}
		defer tx.Rollback()
		if err := fence.Table("fence").Claim(ctx, tx, key, lease.Fence()); err != nil {
			return err // fence.ErrStale if a newer lease has written
		}
		var available int
		if err := tx.QueryRowContext(ctx, "SELECT available FROM stock WHERE product = $1", product).Scan(&available); err != nil {
			return err
		}
		if _, err := tx.ExecContext(ctx, "UPDATE stock SET available = $1 WHERE product = $2", compute(available), product); err != nil {
			return err
		}
		return tx.Commit()
	})
}

// fencedWriteConfig has a long TTL, so that no renewal notices a lost lock during a test.
var fencedWriteConfig = redlock.Config{KeyPrefix: "lock:", Fenced: true, TTL: time.Hour, MaxTTL: time.Hour}

// documentedStock returns a database with the manual's tables and ten items of product 42.
func documentedStock(t *testing.T) *sql.DB {
	return database(t, sqlSnippet(t, "../../docs/locks.md")+"INSERT INTO stock VALUES (42, 10)")
}

func wantAvailable(t *testing.T, db *sql.DB, want int64) {
	t.Helper()
	if got := queryInt(t, db, "SELECT available FROM stock"); got != want {
		t.Errorf("%d items are available, want %d", got, want)
	}
}

func sellOne(available int) int { return available - 1 }

// The first holder loses its lock between its read and its write.
func TestFencedWriteRecipeLosesNoUpdate(t *testing.T) {
	db, nodes := documentedStock(t), redlocktest.NewNodes(3)
	first, second := nodes.Locker(t, fencedWriteConfig), nodes.Locker(t, fencedWriteConfig)
	ctx, cancel := context.WithTimeout(t.Context(), waitTimeout)
	defer cancel()
	var successor sync.WaitGroup
	defer successor.Wait()
	const written = "SELECT available = 9 FROM stock"
	const blocked = "SELECT count(*) > 0 FROM pg_locks WHERE relation = 'fence'::regclass AND cardinality(pg_blocking_pids(pid)) > 0"
	err := updateStock(ctx, first, db, 42, func(available int) int {
		nodes.Lose("lock:stock:42")
		successor.Go(func() {
			if err := updateStock(ctx, second, db, 42, sellOne); err != nil {
				t.Errorf("the second holder: %v", err)
			}
		})
		until(t, ctx, db, "SELECT ("+written+") OR ("+blocked+")")
		return available - 1
	})
	successor.Wait()
	wantErr(t, "the first holder", err, redlock.ErrLost)
	wantAvailable(t, db, 8)
}

func TestFencedWriteRecipeRejectsStaleHolder(t *testing.T) {
	db := documentedStock(t)
	locker := redlocktest.NewNodes(3).Locker(t, fencedWriteConfig)
	must(t, updateStock(t.Context(), locker, db, 42, sellOne))
	_, err := db.ExecContext(t.Context(), "UPDATE fence SET last = 2 * last") // a newer lease has written
	must(t, err)
	wantErr(t, "the stale holder", updateStock(t.Context(), locker, db, 42, sellOne), fence.ErrStale)
	wantAvailable(t, db, 9)
}
