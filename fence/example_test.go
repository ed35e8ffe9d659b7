package fence_test

import (
	"context"
	"database/sql"
	"errors"
	"fmt"

	"github.com/redis/go-redis/v9"

	"github.com/quorumlock/quorumlock/fence"
)

func ExampleGate() {
	var gate fence.Gate // protects available
	available := 10
	take := func(t fence.Token) error {
		return gate.Do(t, func() error {
			available--
			return nil
		})
	}

	// The holder of token 41 is paused until its lease expires. The next
	// holder, with token 42, writes first.
	fmt.Println("42:", take(42))
	fmt.Println("41:", take(41))
	fmt.Println("left:", available)
	// Output:
	// 42: <nil>
	// 41: fence: stale fencing token: write with token 41, highest seen is 42
	// left: 9
}

// After claiming a resource, a transaction can read and write it freely. Begin
// the transaction with the lease's context so that it is rolled back if the
// lease is lost. The table must already exist; see fence.Schema.
func ExampleTable_Claim() {
	const fences = fence.Table("shop.fence")

	take := func(ctx context.Context, db *sql.DB, t fence.Token) error {
		tx, err := db.BeginTx(ctx, nil)
		if err != nil {
			return err
		}
		defer tx.Rollback()
		if err := fences.Claim(ctx, tx, "stock:42", t); err != nil {
			return err
		}
		var available int
		err = tx.QueryRowContext(ctx, "SELECT available FROM product_stock WHERE product_id = 42").Scan(&available)
		if err != nil {
			return err
		}
		if available == 0 {
			return errors.New("sold out")
		}
		_, err = tx.ExecContext(ctx, "UPDATE product_stock SET available = $1 WHERE product_id = 42", available-1)
		if err != nil {
			return err
		}
		return tx.Commit()
	}
	_ = take // call with lease.Context() and lease.Fence()
}

func ExampleRow_Update() {
	take := func(ctx context.Context, tx *sql.Tx, t fence.Token, product int64, n int) error {
		stock := fence.Row{Table: "product_stock", Where: "product_id = $1", Args: []any{product}}
		err := stock.Update(ctx, tx, t, "available = available - $2", "available >= $2", n)
		switch {
		case errors.Is(err, fence.ErrStale):
			return fmt.Errorf("lock no longer held: %w", err)
		case errors.Is(err, fence.ErrCondition):
			return fmt.Errorf("sold out: %w", err)
		case errors.Is(err, fence.ErrNoRow):
			return fmt.Errorf("no such product: %w", err)
		}
		return err
	}
	_ = take
}

// This example uses a custom UPDATE statement because it needs a RETURNING
// clause.
func ExampleRow_Refusal() {
	take := func(ctx context.Context, tx *sql.Tx, t fence.Token, product int64) (left int, err error) {
		err = tx.QueryRowContext(ctx, `
			UPDATE product_stock SET available = available - 1, last_fence = $1
			WHERE product_id = $2 AND available >= 1 AND last_fence < $1
			RETURNING available`, t, product).Scan(&left)
		if errors.Is(err, sql.ErrNoRows) {
			stock := fence.Row{Table: "product_stock", Where: "product_id = $1", Args: []any{product}}
			return 0, stock.Refusal(ctx, tx, t)
		}
		return left, err
	}
	_ = take
}

func ExampleRedis() {
	client := redis.NewClient(&redis.Options{Addr: "10.0.0.9:6379"})
	guard := fence.Redis(func(ctx context.Context, script string, keys []string, args ...any) (any, error) {
		return redis.NewScript(script).Run(ctx, client, keys, args...).Result()
	})

	raise := func(ctx context.Context, t fence.Token) error {
		if err := guard.Claim(ctx, "{price:42}:fence", t); err != nil {
			return err
		}
		price, err := client.Get(ctx, "{price:42}").Int()
		if err != nil {
			return err
		}
		_, err = guard.Run(ctx, "{price:42}:fence", t, "return redis.call('SET', KEYS[2], ARGV[2])",
			[]string{"{price:42}"}, price+1)
		return err
	}
	_ = raise
}
