package serve

import (
	"testing"

	"github.com/quorumlock/quorumlock/examples/orders/shop"
	"github.com/quorumlock/quorumlock/internal/harness/poll"
)

// A pooler reuses sessions, which may have cached that a table does not exist.
func TestSchemaSeesTablesCreatedWhileItWaits(t *testing.T) {
	dsn := server.DSN(newDatabase(t))
	db, reused := connect(t, dsn), connect(t, dsn)
	reused.SetMaxOpenConns(1)
	failed := begin(t, reused)
	execute(t, failed, shop.Statement("schema"))
	failed.Rollback()
	execute(t, reused, "DO $$ BEGIN IF to_regclass('product_stock') IS NOT NULL THEN RETURN; END IF; END $$")

	first := begin(t, db)
	execute(t, first, shop.Statement("schema"))
	second := make(chan error, 1)
	go func() {
		_, err := reused.ExecContext(t.Context(), shop.Statement("schema"))
		second <- err
	}()
	poll.Until(t, "the second start is blocked", func() bool {
		return query(t, db, "SELECT EXISTS (SELECT FROM pg_locks WHERE NOT granted)") == "true"
	})
	if err := first.Commit(); err != nil {
		t.Fatal(err)
	}
	if err := <-second; err != nil {
		t.Error(err)
	}
}
