package routers

import (
	"io"
	"net/http"
	"testing"

	"github.com/labstack/echo/v4"
	"github.com/labstack/echo/v4/middleware"

	"github.com/quorumlock/quorumlock/examples/routers/echo4guard"
	"github.com/quorumlock/quorumlock/httpguard"
)

func newEcho4(s *service, h echo.HandlerFunc) http.Handler {
	if s.guard == nil {
		return newEcho4With(s, h)
	}
	user := func(c echo.Context) string { return c.Get("user").(string) }
	return newEcho4With(s, h, must(echo4guard.Idempotent(s.guard, httpguard.IdempotentConfig{KeylessWindow: s.window}, user)))
}

func newEcho4With(s *service, h echo.HandlerFunc, adapter ...echo.MiddlewareFunc) *echo.Echo {
	e := echo.New()
	e.Logger.SetOutput(io.Discard)
	e.Use(middleware.RequestLoggerWithConfig(middleware.RequestLoggerConfig{
		HandleError: true, LogStatus: true, LogError: true,
		BeforeNextFunc: func(c echo.Context) {
			c.Set("user", c.Request().Header.Get("X-User"))
			c.Set("request", c.Request())
			c.Set("response", c.Response())
		},
		LogValuesFunc: func(c echo.Context, v middleware.RequestLoggerValues) error {
			restored := c.Get("request") == c.Request() && c.Get("response") == c.Response()
			s.logged.Store(logEntry{v.Status, v.Error != nil, restored})
			return nil
		},
	}))
	e.Use(middleware.Recover())
	e.Use(adapter...)
	e.Any("/orders", func(c echo.Context) error {
		s.purchase(c.Request().Context())
		return h(c)
	})
	return e
}

func wrapInEcho4(s *service, h http.HandlerFunc) http.Handler {
	return newEcho4(s, echo.WrapHandler(h))
}

var echo4Answers = []answer[echo.HandlerFunc]{
	{"JSON", 201, func(c echo.Context) error { return c.JSON(201, "order") }},
	{"NoContent", 204, func(c echo.Context) error { return c.NoContent(204) }},
	{"Redirect", 303, func(c echo.Context) error { return c.Redirect(303, "/1") }},
	{"HTTPError", 402, func(echo.Context) error { return echo.NewHTTPError(402, "card declined") }},
	{"ErrForbidden", 403, func(echo.Context) error { return echo.ErrForbidden }},
	{"plain error", 500, func(echo.Context) error { return errDeclined }},
	{"bind error", 400, func(c echo.Context) error { return c.Bind(new([]int)) }},
	{"render error", 500, func(c echo.Context) error { return c.JSON(201, make(chan int)) }},
	{"error after response", 201, func(c echo.Context) error {
		c.String(201, "order")
		return errDeclined
	}},
}

func TestEcho4KeepsAnswers(t *testing.T) { testAnswers(t, newEcho4, echo4Answers) }

func TestEcho4KeepsAnswersBehindGzip(t *testing.T) {
	testAnswers(t, func(s *service, h echo.HandlerFunc) http.Handler {
		e := newEcho4(s, h).(*echo.Echo)
		e.Pre(middleware.Gzip())
		return e
	}, echo4Answers)
}

func TestEcho4RendersCustomErrorOnce(t *testing.T) {
	testAnswers(t, func(s *service, h echo.HandlerFunc) http.Handler {
		e := newEcho4(s, h).(*echo.Echo)
		e.HTTPErrorHandler = func(err error, c echo.Context) {
			if !c.Response().Committed {
				c.String(402, err.Error())
			}
		}
		return e
	}, []answer[echo.HandlerFunc]{{"plain error", 402, func(echo.Context) error { return errDeclined }}})
}

func TestEcho4WrapMiddlewareDoesNotStoreSilence(t *testing.T) {
	for _, a := range []answer[echo.HandlerFunc]{
		{"HTTPError", 402, func(echo.Context) error { return echo.NewHTTPError(402, "card declined") }},
		{"plain error", 500, func(echo.Context) error { return errDeclined }},
		{"success", 200, func(echo.Context) error { return nil }},
	} {
		forEachGuard(t, a.name, func(t *testing.T, s *service) {
			checkNotStored(t, s, newEcho4With(s, a.handler, echo.WrapMiddleware(s.middleware())), a.status)
			checkReasonNamesRecipes(t, s)
		})
	}
}

func TestEcho4WrapMiddlewareReportsPanic(t *testing.T) {
	for name, h := range map[string]echo.HandlerFunc{
		"before writing": func(echo.Context) error { panic(errDeclined) },
		"after writing": func(c echo.Context) error {
			c.String(201, "order")
			panic(errDeclined)
		},
	} {
		forEachGuard(t, name, func(t *testing.T, s *service) {
			checkNotStored(t, s, newEcho4With(s, h, echo.WrapMiddleware(s.middleware())), 500)
		})
	}
}

func TestEcho4WrapMiddlewareKeepsFailuresBehindGzip(t *testing.T) {
	for _, a := range []answer[echo.HandlerFunc]{
		{"HTTPError", 402, func(echo.Context) error { return echo.NewHTTPError(402, "card declined") }},
		{"panic after writing", 500, func(c echo.Context) error {
			c.String(201, "order")
			panic(errDeclined)
		}},
	} {
		forEachGuard(t, a.name, func(t *testing.T, s *service) {
			checkNotStored(t, s, newEcho4With(s, a.handler, middleware.Gzip(), echo.WrapMiddleware(s.middleware())), a.status)
		})
	}
}

func TestEcho4UsesStatusAfterHint(t *testing.T) {
	for _, a := range echo4Answers {
		forEachGuard(t, a.name, func(t *testing.T, s *service) {
			checkFirstAndRetry(t, s, newEcho4(s, func(c echo.Context) error {
				c.Response().Writer.WriteHeader(http.StatusEarlyHints)
				c.Response().WriteHeader(http.StatusEarlyHints)
				return a.handler(c)
			}), a.status)
		})
	}
}
