// Package echo4guard is a recipe for using httpguard with Echo 4. Copy this file into your service.
package echo4guard

import (
	"context"
	"mime/multipart"
	"net/http"

	"github.com/labstack/echo/v4"

	"github.com/quorumlock/quorumlock/httpguard"
	"github.com/quorumlock/quorumlock/idempotency"
)

type contextKey struct{}

// Idempotent returns [httpguard.Idempotent] as Echo middleware, with user in place of cfg.Principal.
// Install it after Recover, Gzip and authentication, and before middleware that translates errors.
//
// It renders a handler's error inside the guard, and then returns the error for loggers. A custom
// HTTPErrorHandler must therefore do nothing if the response is committed, as the default one does.
func Idempotent(guard *idempotency.Guard, cfg httpguard.IdempotentConfig, user func(echo.Context) string) (echo.MiddlewareFunc, error) {
	cfg.Principal = func(r *http.Request) string {
		return user(r.Context().Value(contextKey{}).(echo.Context))
	}
	protect, err := httpguard.Idempotent(guard, cfg)
	if err != nil {
		return nil, err
	}
	return func(next echo.HandlerFunc) echo.HandlerFunc {
		return func(c echo.Context) (err error) {
			var uploads multipart.Form
			defer uploads.RemoveAll() // after the functions of pgstore.AfterCommit
			handler := protect(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
				defer restoreRequest(c, c.Request(), &uploads)
				err = runHandler(c, next, w, r)
			}))
			ctx := context.WithValue(c.Request().Context(), contextKey{}, c)
			handler.ServeHTTP(c.Response(), c.Request().WithContext(ctx))
			return err
		}
	}, nil
}

// runHandler calls next with the guard's writer and request, and completes its response.
func runHandler(c echo.Context, next echo.HandlerFunc, w http.ResponseWriter, r *http.Request) error {
	c.SetRequest(r)
	if httpguard.RunOf(r.Context()) == nil {
		return next(c)
	}
	defer c.SetResponse(c.Response())
	response := startResponse(c, w, httpguard.RunOf(r.Context()))
	if err := next(c); err != nil {
		c.Error(err)
		return err
	}
	// A handler that was canceled may have given up, so its silence is not a success.
	if !response.Committed && r.Context().Err() == nil {
		response.WriteHeader(http.StatusOK)
	}
	if response.Status < http.StatusOK && !c.Response().Committed {
		return c.NoContent(http.StatusInternalServerError) // Echo may have dropped a status after the hint
	}
	return nil
}

// startResponse gives c a new response, and another after each hint such as 103. Echo takes a hint
// for the final status and drops the real one, so a body in the old response has an unknown status.
func startResponse(c echo.Context, w http.ResponseWriter, run *httpguard.Run) *echo.Response {
	response := echo.NewResponse(hintDropper{w}, c.Echo())
	response.Status = http.StatusOK // Echo starts each request with this status
	response.Before(func() {
		if response.Status < http.StatusOK {
			response.After(func() { run.Means(httpguard.Ambiguous) })
			startResponse(c, w, run)
		}
	})
	c.SetResponse(response)
	return response
}

// A hintDropper keeps hints from the response outside the guard, which would take one as final too.
type hintDropper struct{ http.ResponseWriter }

func (w hintDropper) Unwrap() http.ResponseWriter { return w.ResponseWriter }
func (w hintDropper) Flush()                      { http.NewResponseController(w.ResponseWriter).Flush() }

func (w hintDropper) WriteHeader(status int) {
	if status >= http.StatusOK {
		w.ResponseWriter.WriteHeader(status)
	}
}

// restoreRequest puts original back, and saves the uploads of its copy, which net/http cannot see.
func restoreRequest(c echo.Context, original *http.Request, uploads *multipart.Form) {
	if form := c.Request().MultipartForm; form != nil && form != original.MultipartForm {
		*uploads = *form
	}
	c.SetRequest(original)
}
