package scene

import (
	"context"
	"database/sql"

	"github.com/quorumlock/quorumlock/internal/harness/pgproc"
)

// WithStandby starts a primary and its synchronous standby, calls f with the primary's database,
// and stops both. The caller must have registered the driver "pgx".
func WithStandby(ctx context.Context, f func(db *sql.DB, dsn string) error) error {
	primary, err := pgproc.Start(ctx)
	if err != nil {
		return err
	}
	defer primary.Close()
	dsn := primary.DSN("postgres")
	db, err := sql.Open("pgx", dsn)
	if err != nil {
		return err
	}
	defer db.Close()
	db.SetMaxIdleConns(0) // no connection survives the restart
	if _, err := db.ExecContext(ctx, "ALTER SYSTEM SET synchronous_standby_names = '*'"); err != nil {
		return err
	}
	if err := primary.Restart(ctx); err != nil {
		return err
	}
	standby, err := primary.Standby(ctx)
	if err != nil {
		return err
	}
	defer standby.Close()
	return f(db, dsn)
}
