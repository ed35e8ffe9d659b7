-- name: CreateOrder :one
INSERT INTO orders (customer) VALUES ($1) RETURNING *;

-- name: ImportOrders :copyfrom
INSERT INTO orders (customer) VALUES ($1);
