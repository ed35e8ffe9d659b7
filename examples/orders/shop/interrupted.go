package shop

import "net/http"

// failInterrupted answers 503 instead of 202 if a duplicate stops waiting because its context is canceled,
// as at shutdown. Most clients take 202 for success, but retry a 503.
func failInterrupted(next http.Handler) http.HandlerFunc {
	return func(w http.ResponseWriter, r *http.Request) {
		next.ServeHTTP(&interruptedWriter{ResponseWriter: w, request: r}, r)
	}
}

type interruptedWriter struct {
	http.ResponseWriter
	request  *http.Request
	replaced bool // the 503 was sent, so the body of the 202 is dropped
}

func (w *interruptedWriter) WriteHeader(status int) {
	if status != http.StatusAccepted || w.request.Context().Err() == nil {
		w.ResponseWriter.WriteHeader(status)
		return
	}
	w.replaced = true
	w.Header().Del("Content-Length")
	w.Header().Del("Location")
	const detail = "the wait for the original request was interrupted; retry with the same Idempotency-Key, if you sent one"
	NewProblem(http.StatusServiceUnavailable, "interrupted", detail).send(w.ResponseWriter)
}

func (w *interruptedWriter) Write(b []byte) (int, error) {
	if w.replaced {
		return len(b), nil
	}
	return w.ResponseWriter.Write(b)
}
