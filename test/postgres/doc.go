// Package postgres tests packages fence and pgstore on a PostgreSQL server that
// the tests start.
package postgres
