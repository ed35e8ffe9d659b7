package httpguard

import (
	"bufio"
	"bytes"
	"fmt"
	"io"
	"net/http"
	"net/textproto"
	"strconv"

	"github.com/quorumlock/quorumlock/httpguard/internal/recorder"
	"github.com/quorumlock/quorumlock/idempotency"
)

// A Response is an HTTP response that [Idempotent] stores and replays.
type Response struct {
	// Status is the HTTP status code, from 200 to 999.
	Status int

	// Header holds the response headers. Only those permitted by
	// [IdempotentConfig.StoreHeaders] or stored by default are replayed.
	Header http.Header

	// Body is the complete response body.
	Body []byte
}

// Result encodes r for storage by an [idempotency.Guard]. Pass the result to [idempotency.Happened]
// in a Reconciler, or use it to complete the record in the handler's own transaction. Control
// characters other than tab in header values are replaced with spaces.
func (r Response) Result() idempotency.Result {
	var b bytes.Buffer
	fmt.Fprintf(&b, "%s %d\r\n", format, r.Status)
	header := make(http.Header, len(r.Header))
	for name, values := range r.Header {
		for _, value := range values {
			header[name] = append(header[name], replaceControlChars(value))
		}
	}
	header.Write(&b) // sorts by name; writing to a buffer cannot fail
	b.WriteString("\r\n")
	b.Write(r.Body)
	return idempotency.Result{Response: b.Bytes()}
}

// replaceControlChars replaces control characters other than tab with spaces. A
// stored header that contained them could not be parsed.
func replaceControlChars(value string) string {
	b := []byte(value)
	for i, c := range b {
		isControl := c < ' ' || c == 0x7f
		if isControl && c != '\t' {
			b[i] = ' '
		}
	}
	return string(b)
}

// Send writes r to w and returns any write error. It does not modify r.
//
// If r.Header contains Content-Length, the value sent is len(r.Body). Otherwise Send does not set
// that header, because compression middleware may change the length.
func (r Response) Send(w http.ResponseWriter) error {
	for name, values := range r.Header {
		w.Header()[name] = values
	}
	if recorder.BodyAllowed(r.Status) {
		if _, declared := r.Header["Content-Length"]; declared {
			w.Header().Set("Content-Length", strconv.Itoa(len(r.Body)))
		}
		if _, typed := w.Header()["Content-Type"]; !typed {
			w.Header()["Content-Type"] = nil // disable content sniffing
		}
	}
	w.WriteHeader(r.Status)
	return recorder.WriteBody(w, r.Body)
}

// format starts each stored response. It identifies Result's encoding, which resembles HTTP/1.1.
const format = "response/1"

// decodeResponse parses the Response stored in result.
func decodeResponse(result idempotency.Result) (Response, error) {
	text := textproto.NewReader(bufio.NewReader(bytes.NewReader(result.Response)))
	line, err := text.ReadLine()
	if err != nil {
		return Response{}, fmt.Errorf("%w: %w", idempotency.ErrNotReplayable, err)
	}
	var r Response
	if n, _ := fmt.Sscanf(line, format+" %d", &r.Status); n != 1 || r.Status < 200 || r.Status > 999 {
		return Response{}, fmt.Errorf("%w: stored response starts with %q: want %s and a status code", idempotency.ErrNotReplayable, line, format)
	}
	header, err := text.ReadMIMEHeader()
	if err != nil {
		return Response{}, fmt.Errorf("%w: %w", idempotency.ErrNotReplayable, err)
	}
	r.Header = http.Header(header)
	r.Body, err = io.ReadAll(text.R)
	return r, err
}
