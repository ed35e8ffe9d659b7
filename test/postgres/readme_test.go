package postgres

import (
	"context"
	"database/sql"
	"log"
	"net/http"
	"os"
	"regexp"
	"sync"
	"testing"
	"time"

	"github.com/quorumlock/quorumlock/httpguard"
	"github.com/quorumlock/quorumlock/idempotency/pgstore"
)

// sqlSnippet returns the first SQL code block in the Markdown file at path.
func sqlSnippet(t *testing.T, path string) string {
	t.Helper()
	text, err := os.ReadFile(path)
	must(t, err)
	match := regexp.MustCompile("(?s)```sql\n(.*?)```").FindSubmatch(text)
	if match == nil {
		t.Fatalf("%s has no SQL code block", path)
	}
	return string(match[1])
}

func TestREADMEConditionalWriteNeverOversells(t *testing.T) {
	db, sell := documentedStock(t), sqlSnippet(t, "../../README.md")
	var buyers sync.WaitGroup
	for range 15 {
		buyers.Go(func() {
			if _, err := db.ExecContext(t.Context(), sell); err != nil {
				t.Error(err)
			}
		})
	}
	buyers.Wait()
	wantAvailable(t, db, 0)
}

// ordersHandler is the recipe in the documentation of package httpguard.
func ordersHandler(ctx context.Context, db *sql.DB, user func(*http.Request) string) (http.Handler, error) {
	guard, err := pgstore.NewTxGuard(ctx, db, pgstore.TxConfig{})
	if err != nil {
		return nil, err
	}
	once, err := httpguard.Idempotent(guard, httpguard.IdempotentConfig{Principal: user, Required: true, Wait: 10 * time.Second})
	if err != nil {
		return nil, err
	}
	return once(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		_, err := pgstore.Tx(r.Context()).ExecContext(r.Context(), "INSERT INTO purchase (customer) VALUES ($1)", user(r))
		if err != nil {
			log.Print(err)
			http.Error(w, "try again", http.StatusInternalServerError) // rolls back
			return
		}
		w.WriteHeader(http.StatusCreated)
	})), nil
}

func TestOrdersRecipePlacesOneOrderPerKey(t *testing.T) {
	db := database(t, "CREATE TABLE purchase (customer text)")
	handler, err := ordersHandler(t.Context(), db, func(*http.Request) string { return "u1001" })
	must(t, err)
	for _, key := range []string{"a", "a", "b", "a"} {
		wantResponse(t, post(handler, key), http.StatusCreated, "")
	}
	if orders := queryInt(t, db, "SELECT count(*) FROM purchase"); orders != 2 {
		t.Errorf("got %d orders, want 2", orders)
	}
}
