// Package databases holds recipes that make GORM, sqlc, sqlx and a repository write in the
// transactional guard's transaction. Copy them into your service; README.md explains them.
package databases

//go:generate go run github.com/sqlc-dev/sqlc/cmd/sqlc@v1.31.1 generate --file shopdb/sqlc.yaml
