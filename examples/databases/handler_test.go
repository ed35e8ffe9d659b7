package databases

import (
	"crypto/rand"
	"database/sql"
	"net/http"
	"net/http/httptest"
	"os"
	"strings"
	"testing"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/stdlib"
)

// newDatabase creates a database with the given tables, and drops it after the test.
func newDatabase(t *testing.T, tables string) *sql.DB {
	t.Helper()
	url := os.Getenv("TEST_DATABASE_URL")
	if url == "" {
		t.Skip("set TEST_DATABASE_URL to a PostgreSQL server for tests")
	}
	config, err := pgx.ParseConfig(url)
	if err != nil {
		t.Fatal(err)
	}
	execute := func(db *sql.DB, statements string) {
		if _, err := db.Exec(statements); err != nil {
			t.Fatal(err)
		}
	}
	admin := stdlib.OpenDB(*config)
	t.Cleanup(func() { admin.Close() })

	config.Database = "test_" + strings.ToLower(rand.Text())
	execute(admin, "CREATE DATABASE "+config.Database)
	db := stdlib.OpenDB(*config)
	t.Cleanup(func() {
		db.Close()
		execute(admin, "DROP DATABASE "+config.Database)
	})
	execute(db, tables)
	return db
}

func TestRetryPlacesOneOrder(t *testing.T) {
	db := newDatabase(t, "CREATE TABLE purchase (customer text)")
	handler, err := ordersHandler(t.Context(), db, func(*http.Request) string { return "alice" })
	if err != nil {
		t.Fatal(err)
	}
	for range 2 {
		r := httptest.NewRequest("POST", "/orders", nil)
		r.Header.Set("Idempotency-Key", "order-1")
		w := httptest.NewRecorder()
		handler.ServeHTTP(w, r)
		if w.Code != http.StatusCreated {
			t.Fatalf("got %d %s, want 201", w.Code, w.Body)
		}
	}
	var orders int
	err = db.QueryRow("SELECT count(*) FROM purchase").Scan(&orders)
	if err != nil || orders != 1 {
		t.Errorf("got %d orders and error %v, want 1 order", orders, err)
	}
}
