// Package ginguard is a recipe for using httpguard with Gin. Copy this file into your service.
package ginguard

import (
	"bufio"
	"cmp"
	"context"
	"mime/multipart"
	"net"
	"net/http"

	"github.com/gin-gonic/gin"

	"github.com/quorumlock/quorumlock/httpguard"
	"github.com/quorumlock/quorumlock/idempotency"
)

type contextKey struct{}

// Idempotent returns [httpguard.Idempotent] as Gin middleware, with user in place of cfg.Principal.
// Install it after Recovery, compression and authentication, and before middleware that renders
// c.Errors. Both c and c.Request.Context() carry the guard's transaction.
func Idempotent(guard *idempotency.Guard, cfg httpguard.IdempotentConfig, user func(*gin.Context) string) (gin.HandlerFunc, error) {
	cfg.Principal = func(r *http.Request) string {
		return user(r.Context().Value(contextKey{}).(*gin.Context))
	}
	protect, err := httpguard.Idempotent(guard, cfg)
	if err != nil {
		return nil, err
	}
	return func(c *gin.Context) {
		var ran, answered bool
		var uploads multipart.Form
		defer uploads.RemoveAll() // after the functions of pgstore.AfterCommit
		handler := protect(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			defer restoreRequest(c, c.Request, &uploads)
			ran = true
			answered = runHandlers(c, w, r)
		}))
		ctx := context.WithValue(c.Request.Context(), contextKey{}, c)
		handler.ServeHTTP(c.Writer, c.Request.WithContext(ctx))
		if !ran {
			c.Abort() // Gin would otherwise run the handlers after a replay or a problem
		}
		if !ran || answered {
			c.Writer.WriteHeaderNow() // outer middleware must not change the status of an empty response
		}
	}, nil
}

// runHandlers runs the rest of the chain with the guard's writer and request. It reports whether
// the guard received a response.
func runHandlers(c *gin.Context, w http.ResponseWriter, r *http.Request) bool {
	c.Request = r
	if httpguard.RunOf(r.Context()) == nil {
		c.Next()
		return false
	}
	for key, value := range map[string]any{ // for handlers that pass c as a context
		"quorumlock.run":         r.Context().Value("quorumlock.run"),
		"quorumlock.transaction": r.Context().Value("quorumlock.transaction"),
		"quorumlock.parent":      [2]context.Context{c, r.Context()},
	} {
		earlier, _ := c.Get(key)
		defer c.Set(key, earlier)
		c.Set(key, value)
	}
	outer := c.Writer
	inner := &writer{ResponseWriter: outer, guard: w, size: -1}
	// Recovery sets no status if it takes a panic for a broken connection, so Gin would send 200.
	fallback := http.StatusInternalServerError
	defer func() {
		c.Writer = outer
		outer.WriteHeader(fallback) // Gin sends this only if nothing replaces it
	}()
	c.Writer = inner
	earlierErrors := len(c.Errors)
	c.Next()
	fallback = inner.Status()

	unrenderedError := len(c.Errors) > earlierErrors && inner.Status() < http.StatusBadRequest
	gaveUp := inner.status == 0 && r.Context().Err() != nil
	if !unrenderedError && !gaveUp {
		inner.WriteHeaderNow()
	}
	return inner.Written()
}

// restoreRequest puts original back, and saves the uploads of its copy, which net/http cannot see.
func restoreRequest(c *gin.Context, original *http.Request, uploads *multipart.Form) {
	if form := c.Request.MultipartForm; form != nil && form != original.MultipartForm {
		*uploads = *form
	}
	c.Request = original
}

// A writer is a gin.ResponseWriter that writes to the guard. Like Gin's own, it holds back the
// status until the first write.
type writer struct {
	gin.ResponseWriter // supplies CloseNotify, Pusher and the default status

	guard  http.ResponseWriter
	status int // zero until a handler chooses one
	size   int // -1 until the status is written
}

func (w *writer) Header() http.Header         { return w.guard.Header() }
func (w *writer) Unwrap() http.ResponseWriter { return w.guard }
func (w *writer) Status() int                 { return cmp.Or(w.status, w.ResponseWriter.Status()) }
func (w *writer) Size() int                   { return w.size }
func (w *writer) Written() bool               { return w.size >= 0 }

func (w *writer) WriteHeader(status int) {
	if status < http.StatusOK && status != http.StatusSwitchingProtocols { // c.Redirect passes -1; Gin sends no hints
		return
	}
	if w.Written() {
		w.guard.WriteHeader(status) // the guard rolls back after Recovery's 500
		return
	}
	w.status = status
}

func (w *writer) WriteHeaderNow() {
	if !w.Written() {
		w.size = 0
		w.guard.WriteHeader(w.Status())
	}
}

func (w *writer) Write(p []byte) (int, error) {
	w.WriteHeaderNow()
	n, err := w.guard.Write(p)
	w.size += n
	return n, err
}

func (w *writer) WriteString(s string) (int, error) { return w.Write([]byte(s)) }

func (w *writer) Flush() {
	w.WriteHeaderNow()
	http.NewResponseController(w.guard).Flush()
}

func (w *writer) Hijack() (net.Conn, *bufio.ReadWriter, error) {
	return nil, nil, http.ErrNotSupported
}
