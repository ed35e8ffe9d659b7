package httpguard

import (
	"net/http"
	"time"
)

// Echo and Gin write a handler's error after the middleware has returned. Until then, a failure
// looks like a success without a body, so the guard must recognize their response writers.
type (
	echoWriter interface { // matches Echo's response writer
		Before(func())
		After(func())
	}
	ginWriter interface{ WriteHeaderNow() } // matches Gin's response writer
)

// errRouterSilence reports that a handler behind Echo or Gin wrote no response. It is stored as the
// reason for an unknown outcome, so it must be short.
const errRouterSilence = mistake("wrote no response inside the guard, and Echo and Gin can send an error later: use the recipe in quorumlock's examples/routers, before your error middleware")

// isEchoOrGin reports whether w belongs to Echo or Gin, which may write an error after the middleware
// returns. Like http.ResponseController, it looks through wrappers, such as that of Echo 5's Gzip.
func isEchoOrGin(w http.ResponseWriter) bool {
	switch w := w.(type) {
	case echoWriter, ginWriter:
		return true
	case interface{ Unwrap() http.ResponseWriter }:
		return isEchoOrGin(w.Unwrap())
	}
	return false
}

// retractSuccess breaks the connection if a handler whose transaction failed wrote a success
// directly to Gin's writer w. That status cannot be replaced, but it is usually still in the
// server's buffer, so the client never receives it.
func retractSuccess(w http.ResponseWriter) {
	gin, ok := w.(interface {
		ginWriter
		Written() bool
		Status() int
	})
	if ok && gin.Written() && gin.Status() < http.StatusBadRequest {
		http.NewResponseController(w).SetWriteDeadline(time.Unix(1, 0))
	}
}
