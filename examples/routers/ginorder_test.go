package routers

import (
	"net/http"
	"testing"
	"time"

	"github.com/gin-gonic/gin"

	"github.com/quorumlock/quorumlock/examples/routers/ginguard"
	"github.com/quorumlock/quorumlock/httpguard"
	"github.com/quorumlock/quorumlock/idempotency/pgstore"
)

// renderErrors and placeOrder are the Gin functions in README.md.

func renderErrors(c *gin.Context) {
	c.Next()
	if len(c.Errors) > 0 && !c.Writer.Written() {
		c.JSON(http.StatusInternalServerError, gin.H{"error": "try again"})
	}
}

func placeOrder(c *gin.Context) {
	ctx := c.Request.Context()
	_, err := pgstore.Tx(ctx).ExecContext(ctx, "INSERT INTO orders (customer) VALUES ($1)", c.GetString("user"))
	if err != nil {
		c.Error(err) // rolls back, so a retry runs
		return
	}
	c.JSON(http.StatusCreated, gin.H{"status": "placed"})
}

func TestGinHandlerFromREADMEPlacesOneOrder(t *testing.T) {
	s := newTxService(t)
	config := httpguard.IdempotentConfig{Required: true, Wait: 10 * time.Second}
	protect := must(ginguard.Idempotent(s.guard, config, func(c *gin.Context) string { return c.GetString("user") }))
	router := gin.New()
	router.Use(func(c *gin.Context) { c.Set("user", "alice") })
	router.POST("/orders", protect, renderErrors, placeOrder)
	order := func(want int) {
		t.Helper()
		if got := send(t, router, newOrder(s.key, "{}")); got.status != want {
			t.Errorf("got %+v, want status %d", got, want)
		}
	}

	order(http.StatusInternalServerError) // the table is missing
	must(s.db.Exec("CREATE TABLE orders (customer text)"))
	defer s.db.Exec("DROP TABLE orders")
	order(http.StatusCreated)
	order(http.StatusCreated)
	var orders int
	if err := s.db.QueryRow("SELECT count(*) FROM orders").Scan(&orders); err != nil || orders != 1 {
		t.Errorf("got %d orders and error %v, want 1 order", orders, err)
	}
}
