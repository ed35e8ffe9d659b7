// Package recorder withholds a handler's response until it has been stored or committed.
package recorder

import (
	"bytes"
	"errors"
	"net/http"
	"strconv"
	"time"
)

// A writer is an http.ResponseWriter that buffers a response so that it can
// be stored before the client receives it. Once the body exceeds limit bytes,
// the response cannot be stored and is streamed to the client instead.
//
// The buffered response is sent as the handler wrote it. The writer adds no Content-Length or
// Content-Type, because outer middleware may compress the body.
//
// The writer has no Unwrap or Hijack method, because either would let the client see a response
// that may still change. With Unwrap, flushing the underlying writer could even send the default
// status 200 while the handler's 201 is still buffered.
//
// Flushing a buffered response sends nothing but reports success, because some
// frameworks panic if a flush fails.
type writer struct {
	w      http.ResponseWriter // the underlying writer, which sends to the client
	before http.Header         // a copy of w's headers from before the handler ran
	header http.Header         // headers that the handler modifies
	limit  int64               // the most body bytes to buffer: MaxResponse

	status         int          // the response's HTTP status code; zero until it is set
	implied        bool         // the handler set no status, so the underlying writer's Write sends the default 200
	snapshot       http.Header  // the handler's headers when the status was set; these are sent and stored
	declaredLength int64        // Content-Length set by the handler, or -1
	countedLength  int64        // body bytes passed to Write, to check against declaredLength
	body           bytes.Buffer // the part of the body that has not been sent
	flushedAt      int          // body length at the handler's first Flush, to repeat it when sending; or -1
	sent           bool         // the response is no longer withheld: sending it to the client has started

	answered      bool // the handler has written a status or a body
	failedLate    bool // a later status was 500, as from middleware that has recovered a panic
	discardWrites bool // the guard has written a problem, to which a router must not append
	passThrough   bool // the handler panicked or wrote nothing, so later calls bypass the buffer

	neverStream bool // fail writes beyond limit, because the response must wait for a commit
	overflowed  bool // a write has failed because the response must wait for a commit but exceeds MaxResponse
}

// A Recorder is the middleware's view of a response. The handler gets only its Writer, because
// frameworks probe a writer for methods such as Status.
type Recorder struct{ writer }

// New returns a Recorder that withholds a response from w for storing, but streams one beyond limit bytes.
func New(w http.ResponseWriter, limit int64) *Recorder {
	return &Recorder{writer{w: w, before: w.Header().Clone(), header: w.Header().Clone(), limit: limit, declaredLength: -1, flushedAt: -1}}
}

// NewTx returns a Recorder that withholds a response until its transaction ends. Writes beyond limit fail.
func NewTx(w http.ResponseWriter, limit int64) *Recorder {
	r := New(w, limit)
	r.neverStream = true
	return r
}

// Writer returns the writer for the handler.
func (r *Recorder) Writer() http.ResponseWriter { return &r.writer }

// A State describes a response.
type State struct {
	Status     int         // zero if none is set
	Header     http.Header // the headers when the status was set
	Limit      int64       // as passed to New or NewTx
	Silent     bool        // the handler has neither written nor flushed
	Sent       bool        // sending has begun, which before Finish means that the limit was exceeded
	Overflowed bool        // the response has exceeded the limit, and a write has failed
	Truncated  bool        // the body is shorter than its Content-Length
	FailedLate bool        // a later status was 500, as from middleware that has recovered a panic
}

// State returns what the handler has done so far.
func (r *Recorder) State() State {
	return State{r.status, r.snapshot, r.limit, r.isSilent(), r.sent, r.overflowed, r.isTruncated(), r.failedLate}
}

// DiscardWrites ignores further writes, so that a router cannot append to the guard's problem.
func (r *Recorder) DiscardWrites() { r.discardWrites = true }

var errResponseTooLarge = errors.New("httpguard: the response is larger than MaxResponse")

// Header returns the headers that the handler modifies, or the underlying writer's once buffering is bypassed.
func (r *writer) Header() http.Header {
	if r.passThrough {
		return r.w.Header()
	}
	return r.header
}

// WriteHeader records the first final status, and sends no later one. Informational responses, such
// as 103 Early Hints, are sent immediately and are not stored.
func (r *writer) WriteHeader(status int) {
	if r.passThrough {
		r.w.WriteHeader(status)
		return
	}
	if r.status != 0 {
		r.failedLate = r.failedLate || status == http.StatusInternalServerError
		return
	}
	switch {
	case status >= 100 && status < 200 && status != http.StatusSwitchingProtocols:
		applyHeaderDiff(r.w.Header(), r.before, r.header)
		r.w.WriteHeader(status)
		applyHeaderDiff(r.w.Header(), r.header, r.before)
	case status < 200 || status > 999:
		panic("httpguard: invalid status " + strconv.Itoa(status))
	default:
		r.answered = true
		r.setStatus(status)
	}
}

// setStatus records status, a snapshot of the current headers, and any Content-Length in them.
func (r *writer) setStatus(status int) {
	r.status = status
	r.snapshot = r.header.Clone()
	if n, err := strconv.ParseInt(r.header.Get("Content-Length"), 10, 64); err == nil && n >= 0 {
		r.declaredLength = n
	}
}

// Write buffers p. Beyond MaxResponse, it streams the response instead, or fails if that must wait for a commit.
func (r *writer) Write(p []byte) (int, error) {
	switch {
	case r.passThrough:
		return r.w.Write(p)
	case r.discardWrites:
		return len(p), nil
	}
	r.answered = true
	r.setDefaultStatus()
	if !BodyAllowed(r.status) {
		return 0, http.ErrBodyNotAllowed
	}
	if len(p) == 0 {
		r.implied = false // an empty write commits the current headers
	}
	r.countedLength += int64(len(p))
	if r.declaredLength >= 0 && r.countedLength > r.declaredLength {
		return 0, http.ErrContentLength // buffering p would make the server reject the whole body
	}
	switch {
	case r.sent:
		return r.w.Write(p)
	case int64(r.body.Len())+int64(len(p)) <= r.limit:
		return r.body.Write(p)
	case r.neverStream:
		r.overflowed = true
		return 0, errResponseTooLarge
	}
	if err := r.sendBuffered(); err != nil {
		return 0, err
	}
	return r.w.Write(p)
}

// setDefaultStatus sets the status to 200 if the handler has not set one.
func (r *writer) setDefaultStatus() {
	if r.status == 0 {
		r.setStatus(http.StatusOK)
		r.implied = true
	}
}

// sendBuffered sends the status, headers and buffered body to the client.
func (r *writer) sendBuffered() error {
	r.sent = true
	applyHeaderDiff(r.w.Header(), r.before, r.snapshot)
	if !r.implied { // otherwise let Write set the status, so outer middleware can sniff the type
		r.w.WriteHeader(r.status)
	}
	body := r.body.Bytes()
	r.body = bytes.Buffer{} // free the buffer: the handler may run much longer
	if r.flushedAt >= 0 {
		// Reproduce the handler's flush, so that the server omits
		// Content-Length and sniffs the type only from the preceding bytes.
		if err := WriteBody(r.w, body[:r.flushedAt]); err != nil {
			return err
		}
		http.NewResponseController(r.w).Flush() // harmless if unsupported
		body = body[r.flushedAt:]
	}
	return WriteBody(r.w, body)
}

// WriteBody writes body unless it is empty, because some responses do not permit a body.
func WriteBody(w http.ResponseWriter, body []byte) error {
	if len(body) == 0 {
		return nil
	}
	_, err := w.Write(body)
	return err
}

// isTruncated reports whether the buffered body is shorter than its Content-Length.
func (r *writer) isTruncated() bool {
	return BodyAllowed(r.status) && int64(r.body.Len()) < r.declaredLength
}

// isSilent reports whether the handler has neither written nor flushed a response.
func (r *writer) isSilent() bool { return !r.answered && r.flushedAt < 0 }

// Abort discards the buffered response of a handler that panicked. It passes later writes to the
// client, because a router that recovers from the panic writes its error to the handler's writer.
func (r *Recorder) Abort() {
	r.passThrough = true
	if r.neverStream { // the transaction is rolled back
		RetractSuccess(r.w)
	}
	discarded := r.answered && !r.sent
	if discarded && IsEchoOrGin(r.w) {
		// Echo and Gin saw the handler write, so they may add no error. Send 500, or the client
		// gets 200.
		r.w.WriteHeader(http.StatusInternalServerError)
	}
}

// Finish sends any unsent part of the response after the handler returns. If the handler has
// neither written nor flushed, it sends no status, because a router may still write an error.
func (r *Recorder) Finish() {
	if r.isSilent() {
		applyHeaderDiff(r.w.Header(), r.before, r.header)
		r.passThrough = true
		return
	}
	r.setDefaultStatus()
	if !r.sent {
		r.sendBuffered() // ignore the error: the client may have disconnected
	}
	// Headers set after the status was written take effect only as trailers.
	applyHeaderDiff(r.w.Header(), r.snapshot, r.header)
}

// Response returns the handler's response for storing, with the headers that filter selects. complete
// is false if the body exceeded the limit and was streamed, or is shorter than its Content-Length.
func (r *Recorder) Response(filter func(before, after http.Header) http.Header) (status int, header http.Header, body []byte, complete bool) {
	r.setDefaultStatus()
	header = filter(r.before, r.snapshot)
	if kind := r.sniffContentType(); kind != "" {
		header.Set("Content-Type", kind)
	}
	if r.declaredLength >= 0 {
		header.Set("Content-Length", strconv.FormatInt(r.declaredLength, 10))
	}
	if r.flushedAt >= 0 {
		header.Set("Transfer-Encoding", "chunked")
	}
	return r.status, header, r.body.Bytes(), !r.sent && !r.isTruncated()
}

// sniffContentType returns the type that net/http or compression middleware will
// detect, or "" if none, so that replays have the same type.
func (r *writer) sniffContentType() string {
	first := r.body.Bytes()
	if r.flushedAt >= 0 {
		first = first[:min(r.flushedAt, len(first))]
	}
	encoding := r.snapshot.Get("Content-Encoding")
	outerEncoding := r.implied && encoding == r.before.Get("Content-Encoding")
	encoded := encoding != "" && !outerEncoding
	_, typed := r.snapshot["Content-Type"]
	if typed || encoded || len(first) == 0 {
		return ""
	}
	return http.DetectContentType(first)
}

// FlushError flushes a response that is being streamed. Otherwise it only records the offset of the
// first flush, so that the response is later sent without a computed Content-Length, as if flushed.
func (r *writer) FlushError() error {
	switch {
	case r.sent, r.passThrough:
		return http.NewResponseController(r.w).Flush()
	case r.flushedAt < 0:
		r.flushedAt = r.body.Len()
	}
	return nil
}

// Flush flushes a response that is being streamed. A buffered one is still withheld.
func (r *writer) Flush() { r.FlushError() }

// SetReadDeadline sets the underlying writer's read deadline for http.ResponseController.
func (r *writer) SetReadDeadline(t time.Time) error {
	return http.NewResponseController(r.w).SetReadDeadline(t)
}

// SetWriteDeadline sets the underlying writer's write deadline for http.ResponseController.
func (r *writer) SetWriteDeadline(t time.Time) error {
	return http.NewResponseController(r.w).SetWriteDeadline(t)
}

// BodyAllowed reports whether a response with status may have a body (RFC 9110, section 6.4.1).
func BodyAllowed(status int) bool {
	return status >= 200 && status != http.StatusNoContent && status != http.StatusNotModified
}
