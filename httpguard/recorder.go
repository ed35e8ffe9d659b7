package httpguard

import (
	"bytes"
	"net/http"
	"strconv"
	"time"
)

// recorder is what a handler writes to, so that its answer can be stored before
// the client sees it. An answer with more than limit bytes cannot be kept, and from
// there on goes to the client as it is written.
//
// What is kept back is sent later as the handler has sent it, and nothing is added: how
// long it is, and of which type, is for whoever is further out to say, who may compress
// it.
//
// It has neither Unwrap nor Hijack: through those the client would see an answer that
// may come out differently. With Unwrap a Flush even sends a 200 ahead of the handler's
// 201. Its own Flush says that all is well, as there are frameworks that panic otherwise.
type recorder struct {
	w      http.ResponseWriter
	before http.Header // of w, before the handler
	header http.Header // the handler's
	limit  int64

	status   int         // of the answer; 0 as long as there is none
	implied  bool        // the handler has not written it
	answered http.Header // as they were when the status was written
	declared int64       // the length that the handler has promised; -1 if it has not
	written  int64       // bytes of the body so far
	body     bytes.Buffer
	flushed  int  // how much of the body there was at the first Flush; -1 without one
	sent     bool // the answer has begun to go to the client
}

func newRecorder(w http.ResponseWriter, limit int64) *recorder {
	return &recorder{w: w, before: w.Header().Clone(), header: w.Header().Clone(), limit: limit, declared: -1, flushed: -1}
}

// Header implements http.ResponseWriter.
func (r *recorder) Header() http.Header { return r.header }

// WriteHeader implements http.ResponseWriter. The first one counts. Information such
// as early hints goes to the client at once and is not stored.
func (r *recorder) WriteHeader(status int) {
	switch {
	case r.status != 0:
	case status >= 100 && status < 200 && status != http.StatusSwitchingProtocols:
		applyHeaderDiff(r.w.Header(), r.before, r.header)
		r.w.WriteHeader(status)
		applyHeaderDiff(r.w.Header(), r.header, r.before)
	case status < 200 || status > 999:
		panic("httpguard: invalid status " + strconv.Itoa(status))
	default:
		r.status = status
		r.answered = r.header.Clone()
		if n, err := strconv.ParseInt(r.header.Get("Content-Length"), 10, 64); err == nil && n >= 0 {
			r.declared = n
		}
	}
}

// Write implements http.ResponseWriter.
func (r *recorder) Write(p []byte) (int, error) {
	r.setDefaultStatus()
	if !bodyAllowed(r.status) {
		return 0, http.ErrBodyNotAllowed
	}
	if len(p) == 0 {
		r.implied = false // the headers are as they are now
	}
	if r.written += int64(len(p)); r.declared >= 0 && r.written > r.declared {
		return 0, http.ErrContentLength // or the client would get nothing of what came before
	}
	switch {
	case r.sent:
		return r.w.Write(p)
	case int64(r.body.Len())+int64(len(p)) <= r.limit:
		return r.body.Write(p)
	}
	if err := r.sendBuffered(); err != nil {
		return 0, err
	}
	return r.w.Write(p)
}

// setDefaultStatus sets the status to 200 if the handler has not set one.
func (r *recorder) setDefaultStatus() {
	if r.status == 0 {
		r.WriteHeader(http.StatusOK)
		r.implied = true
	}
}

// sendBuffered sends the status, headers and buffered body to the client.
func (r *recorder) sendBuffered() error {
	r.sent = true
	applyHeaderDiff(r.w.Header(), r.before, r.answered)
	if !r.implied { // else it comes with the body, of which somebody may still guess the type
		r.w.WriteHeader(r.status)
	}
	body := r.body.Bytes()
	r.body = bytes.Buffer{} // it may be large, and the handler may go on for long
	if r.flushed >= 0 {
		// After a Flush the server no longer adds a length, and a type only to what came before.
		if err := writeBody(r.w, body[:r.flushed]); err != nil {
			return err
		}
		http.NewResponseController(r.w).Flush() // where it cannot be done, nothing is lost
		body = body[r.flushed:]
	}
	return writeBody(r.w, body)
}

// writeBody writes body unless it is empty, because some responses do not permit a
// body.
func writeBody(w http.ResponseWriter, body []byte) error {
	if len(body) == 0 {
		return nil
	}
	_, err := w.Write(body)
	return err
}

// finish sends the answer, or what is left of it, once the handler is done.
func (r *recorder) finish() {
	r.setDefaultStatus()
	if !r.sent {
		r.sendBuffered() // the client may have gone, and nobody else is to be told
	}
	// What has been set since the status was written counts for trailers alone.
	applyHeaderDiff(r.w.Header(), r.answered, r.header)
}

// response is the answer as it is stored, once the handler is done. complete is
// false if there was more of it than that.
func (r *recorder) response(listed map[string]bool) (response Response, complete bool) {
	r.setDefaultStatus()
	response = Response{r.status, storedHeader(r.before, r.answered, listed), r.body.Bytes()}
	if kind := r.sniffContentType(); kind != "" {
		response.Header.Set("Content-Type", kind)
	}
	if r.declared >= 0 {
		response.Header.Set("Content-Length", strconv.FormatInt(r.declared, 10))
	}
	if r.flushed >= 0 {
		response.Header.Set("Transfer-Encoding", "chunked")
	}
	return response, !r.sent
}

// sniffContentType returns the type that net/http or compression middleware will
// detect, or "" if none, so that replays have the same type.
func (r *recorder) sniffContentType() string {
	first := r.body.Bytes()
	if r.flushed >= 0 {
		first = first[:min(r.flushed, len(first))]
	}
	encoding := r.answered.Get("Content-Encoding")
	byOthers := r.implied && encoding == r.before.Get("Content-Encoding")
	if _, typed := r.answered["Content-Type"]; typed || len(first) == 0 || encoding != "" && !byOthers {
		return ""
	}
	return http.DetectContentType(first)
}

// FlushError sends nothing of an answer that is still to be stored. The client gets the
// headers of one that was flushed all the same: its length was not known when it began.
func (r *recorder) FlushError() error {
	switch {
	case r.sent:
		return http.NewResponseController(r.w).Flush()
	case r.flushed < 0:
		r.flushed = r.body.Len()
	}
	return nil
}

// Flush implements http.Flusher.
func (r *recorder) Flush() { r.FlushError() }

// SetReadDeadline implements what http.ResponseController asks for.
func (r *recorder) SetReadDeadline(t time.Time) error {
	return http.NewResponseController(r.w).SetReadDeadline(t)
}

// SetWriteDeadline implements what http.ResponseController asks for.
func (r *recorder) SetWriteDeadline(t time.Time) error {
	return http.NewResponseController(r.w).SetWriteDeadline(t)
}
