package postgres

import (
	"context"
	"testing"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgxpool"

	"github.com/quorumlock/quorumlock/idempotency"
	"github.com/quorumlock/quorumlock/idempotency/pgstore"
)

type tenantKey struct{}

// A tenantPool gives each transaction the tenant of its context, as for row-level security.
type tenantPool struct{ *pgxpool.Pool }

func (p tenantPool) Begin(ctx context.Context) (pgx.Tx, error) {
	tx, err := p.Pool.Begin(ctx)
	if tenant, ok := ctx.Value(tenantKey{}).(string); ok && err == nil {
		_, err = tx.Exec(ctx, "SELECT set_config('app.tenant', $1, true)", tenant)
	}
	return tx, err
}

func TestExpiredKeyRunsWithSettingsOfWrappedPool(t *testing.T) {
	s := newShop(t, txDriver{name: "pgxpool"})
	config := pgstore.TxConfig{Table: s.schema + ".idempotency_record", StoreTimeout: waitTimeout}
	g, err := pgstore.NewTxGuardPgx(t.Context(), tenantPool{s.pool(t, 1).native}, config)
	must(t, err)
	for _, tenant := range []string{"first", "second"} {
		ctx := context.WithValue(t.Context(), tenantKey{}, tenant)
		result, info, err := g.Do(ctx, requestFor("k"), func(ctx context.Context, _ *idempotency.Execution) (r idempotency.Result, err error) {
			err = txQueryRow(ctx, "SELECT current_setting('app.tenant')::bytea").Scan(&r.Response)
			return r, err
		})
		if err != nil || !info.Ran || string(result.Response) != tenant {
			t.Errorf("got tenant %q, %+v and error %v, want a run as %q", result.Response, info, err, tenant)
		}
		s.expire(t, g, "k")
	}
}
