package routers

import (
	"io"
	"net/http"
	"syscall"
	"testing"

	"github.com/gin-gonic/gin"

	"github.com/quorumlock/quorumlock/examples/routers/ginguard"
	"github.com/quorumlock/quorumlock/httpguard"
)

func ginRecipe(s *service) gin.HandlerFunc {
	if s.guard == nil {
		return (*gin.Context).Next
	}
	user := func(c *gin.Context) string { return c.GetString("user") }
	return must(ginguard.Idempotent(s.guard, httpguard.IdempotentConfig{KeylessWindow: s.window}, user))
}

// keepGinWriter is a faulty adapter: its handlers write past the guard.
func keepGinWriter(s *service) gin.HandlerFunc {
	protect := s.middleware()
	return func(c *gin.Context) {
		protect(http.HandlerFunc(func(_ http.ResponseWriter, r *http.Request) {
			c.Request = r
			c.Next()
		})).ServeHTTP(c.Writer, c.Request)
		c.Abort()
	}
}

func renderGinErrors(c *gin.Context) {
	c.Next()
	if len(c.Errors) > 0 && !c.Writer.Written() {
		c.JSON(402, c.Errors.Errors())
	}
}

func newGinWith(s *service, h gin.HandlerFunc, middleware ...gin.HandlerFunc) http.Handler {
	router := gin.New()
	router.Use(func(c *gin.Context) {
		c.Set("user", c.GetHeader("X-User"))
		w, r := c.Writer, c.Request
		c.Next()
		s.logged.Store(logEntry{c.Writer.Status(), len(c.Errors) > 0, c.Writer == w && c.Request == r})
	})
	router.Use(gin.RecoveryWithWriter(nil))
	router.Use(middleware...)
	router.Any("/orders", func(c *gin.Context) { s.purchase(c.Request.Context()) }, h)
	return router
}

func newGin(s *service, h gin.HandlerFunc) http.Handler {
	return newGinWith(s, h, ginRecipe(s), renderGinErrors)
}

func wrapInGin(s *service, h http.HandlerFunc) http.Handler { return newGin(s, gin.WrapF(h)) }

var ginAnswers = []answer[gin.HandlerFunc]{
	{"JSON", 201, func(c *gin.Context) { c.JSON(201, "order") }},
	{"Status", 201, func(c *gin.Context) { c.Status(201) }},
	{"Status twice", 402, func(c *gin.Context) {
		c.Status(201)
		c.Status(402)
	}},
	{"header after Status", 201, func(c *gin.Context) {
		c.Status(201)
		c.Header("Location", "/1")
	}},
	{"panic after Status", 500, func(c *gin.Context) {
		c.Status(201)
		panic(errDeclined)
	}},
	{"WriteString", 200, func(c *gin.Context) { c.Writer.WriteString("order") }},
	{"Stream", 200, func(c *gin.Context) {
		c.Stream(func(w io.Writer) bool {
			io.WriteString(w, "order")
			return c.Writer.Size() < 10
		})
	}},
	{"Redirect", 303, func(c *gin.Context) { c.Redirect(303, "/1") }},
	{"Abort", 200, (*gin.Context).Abort},
	{"AbortWithStatus", 403, func(c *gin.Context) { c.AbortWithStatus(403) }},
	{"AbortWithStatusJSON", 409, func(c *gin.Context) { c.AbortWithStatusJSON(409, "sold out") }},
	{"AbortWithError", 502, func(c *gin.Context) { c.AbortWithError(502, errDeclined) }},
	{"bind error", 400, func(c *gin.Context) { c.BindJSON(new([]int)) }},
	{"Error after response", 201, func(c *gin.Context) {
		c.JSON(201, "order")
		c.Error(errDeclined)
	}},
}

// ginErrors leave the response to renderGinErrors.
var ginErrors = []answer[gin.HandlerFunc]{
	{"Error", 402, func(c *gin.Context) { c.Error(errDeclined) }},
	{"Error after Status", 402, func(c *gin.Context) {
		c.Status(200)
		c.Error(errDeclined)
	}},
	{"render error", 402, func(c *gin.Context) { c.JSON(200, make(chan int)) }},
}

func TestGinKeepsAnswers(t *testing.T) {
	testAnswers(t, newGin, ginAnswers)
	testAnswers(t, newGin, ginErrors)
}

func TestGinKeepsAnswersBehindErrorRenderer(t *testing.T) {
	testAnswers(t, func(s *service, h gin.HandlerFunc) http.Handler {
		return newGinWith(s, h, renderGinErrors, ginRecipe(s))
	}, ginAnswers)
}

func TestGinDoesNotStoreUnrenderedError(t *testing.T) {
	for _, a := range ginErrors {
		forEachGuard(t, a.name+"/outer renderer", func(t *testing.T, s *service) {
			checkNotStored(t, s, newGinWith(s, a.handler, renderGinErrors, ginRecipe(s)), a.status)
		})
		forEachGuard(t, a.name+"/no renderer", func(t *testing.T, s *service) {
			checkNotStored(t, s, newGinWith(s, a.handler, ginRecipe(s)), 200)
		})
	}
}

func TestGinReportsPanicThatRecoveryIgnores(t *testing.T) {
	for _, err := range []error{syscall.ECONNRESET, http.ErrAbortHandler} {
		forEachGuard(t, err.Error(), func(t *testing.T, s *service) {
			checkNotStored(t, s, newGin(s, func(*gin.Context) { panic(err) }), 500)
		})
	}
}

func TestGinAdapterThatKeepsWriterStoresNothing(t *testing.T) {
	for _, a := range ginAnswers {
		forEachGuard(t, a.name, func(t *testing.T, s *service) {
			router := newGinWith(s, a.handler, keepGinWriter(s))
			if !s.transactional() {
				checkNotStored(t, s, router, a.status)
				if a.status != 500 { // a panic has its own reason
					checkReasonNamesRecipes(t, s)
				}
				return
			}
			for range 2 {
				if got := send(t, router, newOrder(s.key, "{}")); got.succeeded() {
					t.Errorf("got %+v after a rollback", got)
				}
			}
			s.checkEffects(2, 0)
		})
	}
}

func TestGinAdapterThatKeepsWriterRetractsSuccessAfterPanic(t *testing.T) {
	s := newTxService(t)
	router := newGinWith(s, func(c *gin.Context) {
		c.JSON(201, "order")
		panic(errDeclined)
	}, keepGinWriter(s))
	if got := send(t, router, newOrder(s.key, "{}")); got.succeeded() {
		t.Errorf("got %+v after a rollback", got)
	}
	s.checkEffects(1, 0)
}
