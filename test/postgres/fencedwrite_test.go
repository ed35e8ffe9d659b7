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

// updateStock and inFencedTx are the recipe in docs/locks.md.
func updateStock(ctx context.Context, locker *redlock.Locker, db *sql.DB, product int64, compute func(available int) int) error {
	return locker.WithMaxWait(time.Minute).Do(ctx, fmt.Sprint("stock:", product), func(ctx context.Context, lease *redlock.Lease) error {
		var available int
		err := inFencedTx(ctx, db, lease, func(tx *sql.Tx) error {
			return tx.QueryRowContext(ctx, "SELECT available FROM stock WHERE product = $1", product).Scan(&available)
		})
		if err != nil {
			return err
		}
		available = compute(available) // may be slow
		return inFencedTx(ctx, db, lease, func(tx *sql.Tx) error {
			_, err := tx.ExecContext(ctx, "UPDATE stock SET available = $1 WHERE product = $2", available, product)
			return err
		})
	})
}

func inFencedTx(ctx context.Context, db *sql.DB, lease *redlock.Lease, f func(*sql.Tx) error) error {
	tx, err := db.BeginTx(ctx, nil)
	if err != nil {
		return err
	}
	defer tx.Rollback()
	if err := fence.Table("fence").Claim(ctx, tx, lease.Key(), lease.Fence()); err != nil {
		return err // fence.ErrStale if a newer lease has claimed the key
	}
	if err := f(tx); err != nil {
		return err
	}
	return tx.Commit()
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

// The first holder loses its lock after its read, and writes between the second's read and write.
func TestFencedWriteRecipeLosesNoUpdate(t *testing.T) {
	db, nodes := documentedStock(t), redlocktest.NewNodes(3)
	first, second := nodes.Locker(t, fencedWriteConfig), nodes.Locker(t, fencedWriteConfig)
	secondRead, firstEnded := make(chan struct{}), make(chan struct{})
	markRead := sync.OnceFunc(func() { close(secondRead) })
	var successor sync.WaitGroup
	err := updateStock(t.Context(), first, db, 42, func(available int) int {
		nodes.Lose("lock:stock:42")
		successor.Go(func() {
			defer markRead()
			wantErr(t, "the second holder", updateStock(t.Context(), second, db, 42, func(available int) int {
				markRead()
				<-firstEnded
				return available - 1
			}), nil)
		})
		<-secondRead
		return available - 1
	})
	close(firstEnded)
	successor.Wait()
	wantErr(t, "the first holder", err, fence.ErrStale)
	wantAvailable(t, db, 9)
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
