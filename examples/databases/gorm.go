package databases

import (
	"context"

	"gorm.io/gorm"

	"github.com/quorumlock/quorumlock/idempotency/pgstore"
)

// gormFor returns a session in the guard's transaction, or on db's pool if ctx has none.
func gormFor(ctx context.Context, db *gorm.DB) *gorm.DB {
	session := db.WithContext(ctx) // copies the Statement, which all requests share
	if tx := pgstore.Tx(ctx); tx != nil {
		session.Statement.ConnPool = tx
	}
	return session
}
