package databases

import (
	"context"

	"github.com/jackc/pgx/v5"

	"github.com/quorumlock/quorumlock/examples/databases/shopdb"
	"github.com/quorumlock/quorumlock/idempotency/pgstore"
)

// queriesFor returns queries in the guard's transaction, or q if ctx has none.
func queriesFor(ctx context.Context, q *shopdb.Queries) *shopdb.Queries {
	if tx := pgstore.TxPgx[pgx.Tx](ctx); tx != nil {
		return q.WithTx(tx)
	}
	return q
}
