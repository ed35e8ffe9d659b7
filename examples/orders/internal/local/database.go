// Package local runs the shop and its dependencies on one machine: a database,
// Redis nodes, a payment provider, service instances and a load balancer.
package local

import (
	"context"

	"github.com/quorumlock/quorumlock/examples/internal/localdb"
)

// A Database is a PostgreSQL server; see [localdb.Database].
type Database = localdb.Database

// StartDatabase calls [localdb.Start].
func StartDatabase(ctx context.Context, dsn string) (*Database, error) {
	return localdb.Start(ctx, dsn)
}
