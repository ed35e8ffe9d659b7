package recorder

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

// IsEchoOrGin reports whether w belongs to Echo or Gin, which may write an error after the middleware
// returns. Like http.ResponseController, it looks through wrappers, such as that of Echo 5's Gzip.
func IsEchoOrGin(w http.ResponseWriter) bool {
	switch w := w.(type) {
	case echoWriter, ginWriter:
		return true
	case interface{ Unwrap() http.ResponseWriter }:
		return IsEchoOrGin(w.Unwrap())
	}
	return false
}

// RetractSuccess breaks the connection if a handler whose transaction failed wrote a success
// directly to Gin's writer w. That status cannot be replaced, but it is usually still in the
// server's buffer, so the client never receives it.
func RetractSuccess(w http.ResponseWriter) {
	gin, ok := w.(interface {
		ginWriter
		Written() bool
		Status() int
	})
	if ok && gin.Written() && gin.Status() < http.StatusBadRequest {
		http.NewResponseController(w).SetWriteDeadline(time.Unix(1, 0))
	}
}
