// Package routers tests the recipes in its subdirectories, and the clients that retry against them.
// The tests share one package so that they need only one binary and one PostgreSQL server.
package routers
