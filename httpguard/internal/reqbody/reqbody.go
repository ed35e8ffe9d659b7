// Package reqbody buffers a request's body, so that a middleware and its handler can both read it,
// and deletes the uploads that a copy of a request leaves behind.
package reqbody

import (
	"bufio"
	"bytes"
	"errors"
	"io"
	"net/http"
	"reflect"
)

// Buffer reads r's body and returns it with a copy of r from which it can be read again. It
// reads at most limit bytes, regardless of Content-Length. On error it returns r itself.
func Buffer(w http.ResponseWriter, r *http.Request, limit int64) ([]byte, *http.Request, error) {
	if r.ContentLength > limit {
		return nil, r, &http.MaxBytesError{Limit: limit}
	}
	var body []byte
	var err error
	if outer, ok := r.Body.(*Body); ok && outer.Len() == len(outer.all) && outer.Size() <= limit {
		body = outer.all // share the buffer of an outer middleware
	} else if r.Body != nil { // may be nil unless the request came from an http.Server
		body, err = io.ReadAll(http.MaxBytesReader(w, r.Body, limit))
	}
	closed := errors.Is(err, http.ErrBodyReadAfterClose)
	empty := err == nil && len(body) == 0
	if closed || empty {
		hadBody := closed || r.ContentLength > 0
		body, err = recoverConsumedBody(r, hadBody, limit)
	}
	if err != nil {
		return nil, r, err
	}
	buffered := r.WithContext(r.Context())
	// Do not set GetBody, or http.Transport would resend a proxied request that has a key.
	buffered.Body = New(body)
	buffered.ContentLength = int64(len(body))
	buffered.TransferEncoding = nil
	return body, buffered, nil
}

// A Body is a request body that is held in memory.
type Body struct {
	*bytes.Reader
	all []byte // the whole body, however much of it has been read
}

// New returns a Body that reads data.
func New(data []byte) *Body { return &Body{bytes.NewReader(data), data} }

func (*Body) Close() error { return nil }

// Rewind lets the handler read the body from the start, after the user's Operation or Fingerprint function
// may have read buffered. If that function has replaced r.Body, the replacement stays unless it is at EOF.
func Rewind(r *http.Request, buffered *Body) {
	if r.Body != buffered && r.Body != nil {
		rest := bufio.NewReader(r.Body)
		if _, err := rest.Peek(1); err != io.EOF {
			r.Body = struct {
				io.Reader
				io.Closer
			}{rest, r.Body}
			return
		}
	}
	buffered.Reset(buffered.all)
	r.Body = buffered
}

// RewindUnlessReplaced lets the handler read the body after a custom Operation: it
// calls Rewind if r.Body is still buffered or is an http.MaxBytesReader. It keeps any other
// replacement: the handler may rely on its type, and it may be empty on purpose.
func RewindUnlessReplaced(r *http.Request, buffered *Body) {
	if r.Body == buffered || reflect.TypeOf(r.Body) == limitedBodyType {
		Rewind(r, buffered)
	}
}

var limitedBodyType = reflect.TypeOf(http.MaxBytesReader(nil, nil, 0))

// ErrConsumed indicates that outer middleware has read the body.
var ErrConsumed = errors.New("httpguard: request body already consumed")

// recoverConsumedBody rebuilds a body that outer middleware has parsed as a form. Otherwise all
// such requests would look empty, and thus equal. It fails if r had a body that cannot be rebuilt.
func recoverConsumedBody(r *http.Request, hadBody bool, limit int64) ([]byte, error) {
	body := []byte(r.PostForm.Encode())
	switch {
	case r.MultipartForm != nil, len(body) == 0 && hadBody:
		return nil, ErrConsumed
	case int64(len(body)) > limit:
		return nil, &http.MaxBytesError{Limit: limit}
	}
	return body, nil
}
