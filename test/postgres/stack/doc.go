// Package stack tests the setup that docs/stores.md describes, as it is deployed:
// several processes with a fenced Locker, both HTTP middlewares, pgstore behind
// PgBouncer, and telemetry. It requires Redis, PostgreSQL and PgBouncer.
package stack
