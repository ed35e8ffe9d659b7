package routers

import (
	"context"
	"database/sql"
	"errors"
	"net/http"
	"strings"
	"testing"

	"github.com/gin-gonic/gin"

	"github.com/quorumlock/quorumlock/httpguard"
	"github.com/quorumlock/quorumlock/idempotency/pgstore"
	"github.com/quorumlock/quorumlock/redlock"
	"github.com/quorumlock/quorumlock/redlocktest"
)

// forEachGinContext runs test with a function that serves one request to a handler, with and
// without Gin's ContextWithFallback.
func forEachGinContext(t *testing.T, test func(t *testing.T, s *service, serve func(gin.HandlerFunc) reply)) {
	for name, fallback := range map[string]bool{"default": false, "ContextWithFallback": true} {
		t.Run(name, func(t *testing.T) {
			s := newTxService(t)
			test(t, s, func(h gin.HandlerFunc) reply {
				router := gin.New()
				router.ContextWithFallback = fallback
				router.Use(func(c *gin.Context) {
					c.Set("user", "alice")
					c.Next()
					if pgstore.Tx(c) != nil || httpguard.RunOf(c) != nil {
						t.Error("outer middleware sees the finished transaction")
					}
				})
				router.POST("/orders", ginRecipe(s), h)
				return send(t, router, newOrder(s.key, "{}"))
			})
		})
	}
}

func TestGinContextCarriesTransaction(t *testing.T) {
	forEachGinContext(t, func(t *testing.T, s *service, serve func(gin.HandlerFunc) reply) {
		events := 0
		for rows, status := range []int{http.StatusInternalServerError, http.StatusCreated} {
			got := serve(func(c *gin.Context) {
				s.purchase(c)
				pgstore.AfterCommit(c, func(ctx context.Context) {
					events++
					s.checkEffects(2, 1)
					if pgstore.Tx(ctx) != nil {
						t.Error("the function of AfterCommit has a transaction")
					}
				})
				if run := httpguard.RunOf(c); run == nil || run.Key.Value != s.key {
					t.Errorf("got run %v, want that of the request", run)
				}
				c.Status(status)
			})
			if got.status != status || events != rows {
				t.Errorf("got %+v and %d events, want status %d and %d", got, events, status, rows)
			}
			s.checkEffects(int64(rows+1), int64(rows))
		}
	})
}

func TestGinContextCopyHasFinishedTransaction(t *testing.T) {
	forEachGinContext(t, func(t *testing.T, _ *service, serve func(gin.HandlerFunc) reply) {
		var background *gin.Context
		serve(func(c *gin.Context) {
			background = c.Copy()
			c.Status(http.StatusCreated)
		})
		if _, err := pgstore.Tx(background).Exec("SELECT 1"); !errors.Is(err, sql.ErrTxDone) {
			t.Errorf("got error %v, want ErrTxDone", err)
		}
	})
}

func TestGinContextTakesLocksOnlyThroughHold(t *testing.T) {
	forEachGinContext(t, func(t *testing.T, s *service, serve func(gin.HandlerFunc) reply) {
		locker := redlocktest.NewNodes(3).Locker(t, redlock.Config{TTL: never, MaxTTL: never, NodeTimeout: never / 5})
		for name, lock := range map[string]func(*gin.Context){
			"Acquire": func(c *gin.Context) { locker.Acquire(c, "stock") },
			"Acquire with a timeout": func(c *gin.Context) {
				ctx, cancel := context.WithTimeout(c, never)
				defer cancel()
				locker.Acquire(ctx, "stock")
			},
			"Tx inside a detached Do": func(c *gin.Context) {
				locker.Do(context.WithoutCancel(c), "stock", func(ctx context.Context, _ *redlock.Lease) error {
					s.purchase(ctx)
					return nil
				})
			},
		} {
			got := serve(func(c *gin.Context) {
				lock(c)
				s.purchase(c)
				c.Status(http.StatusCreated)
			})
			if got.status != http.StatusInternalServerError || !strings.Contains(got.body, "pgstore.Hold") {
				t.Fatalf("%s: got %+v, want a 500 that names pgstore.Hold", name, got)
			}
		}
		s.runs.Store(0)
		got := serve(func(c *gin.Context) {
			if _, err := pgstore.Hold(c, locker, "stock"); err != nil {
				t.Error(err)
			}
			if err := locker.Do(context.WithoutCancel(c), "rates", func(context.Context, *redlock.Lease) error { return nil }); err != nil {
				t.Error(err)
			}
			s.purchase(c)
			c.Status(http.StatusCreated)
		})
		if got.status != http.StatusCreated {
			t.Errorf("got %+v with Hold, want 201", got)
		}
		s.checkEffects(1, 1)
	})
}
