// Package shopdb holds the code that sqlc generates from query.sql and schema.sql.
package shopdb
