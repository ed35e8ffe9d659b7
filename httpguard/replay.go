package httpguard

import (
	"bytes"
	"io"
	"net/http"
	"strconv"
	"strings"

	"github.com/quorumlock/quorumlock/httpguard/internal/normalize"
	"github.com/quorumlock/quorumlock/idempotency"
)

// encodeResponse returns the recorded response in its stored form. If the response is too large,
// truncated or gRPC, the result is a tombstone, which keeps only the status and the Location header.
func (x *exchange) encodeResponse() idempotency.Result {
	filter := func(before, after http.Header) http.Header { return storedHeader(before, after, x.allowed) }
	status, header, body, complete := x.rec.Response(filter)
	response := Response{status, header, body}
	if x.Redact != nil {
		response.Body = bytes.Clone(response.Body) // Redact must not alter the first client's response
		x.Redact(&response)
	}
	result := response.Result()
	fits := complete && int64(len(result.Response)) <= x.MaxResponse
	if fits && !isGRPC(x.rec.State().Header) {
		return result
	}
	tombstone := Response{Status: response.Status, Header: http.Header{}}
	if location := response.Header.Get("Location"); location != "" {
		tombstone.Header.Set("Location", location)
	}
	result = tombstone.Result()
	result.Tombstone = true
	return result
}

// replay writes the stored response to the client.
func (x *exchange) replay(result idempotency.Result) {
	response, err := decodeResponse(result)
	if err != nil {
		x.fail(replayUnavailableProblem(""))
		return
	}
	if x.Current != nil {
		if response, err = x.Current(x.r, response); err != nil {
			x.fail(x.notCurrentProblem())
			return
		}
	}
	// Filter the headers again: responses stored by a Reconciler or by the
	// handler's own transaction have not been filtered.
	length, flushed := response.Header["Content-Length"], response.Header["Transfer-Encoding"] != nil
	response.Header = storedHeader(nil, response.Header, x.allowed)
	if length != nil {
		response.Header["Content-Length"] = length
	}
	coding := response.Header.Get("Content-Encoding")
	if !decompressIfRefused(&response, x.r, x.MaxResponse) {
		p := replayUnavailableProblem(response.Header.Get("Location"))
		p.detail = "The request was already processed. To get its response, repeat it with Accept-Encoding: " + coding
		x.fail(p)
		return
	}
	x.w.Header().Set(x.ReplayHeader, "true")
	response.Send(x.w) // ignore the error: the client may have disconnected
	if flushed {       // omit Content-Length, as the original response did
		http.NewResponseController(x.w).Flush()
	}
}

// decompressIfRefused decompresses the body of stored, to at most limit bytes, if r refuses its
// encoding. If it reports false, stored must not be sent.
func decompressIfRefused(stored *Response, r *http.Request, limit int64) bool {
	coding := strings.ToLower(strings.Join(stored.Header["Content-Encoding"], ","))
	if coding == "" || coding == "identity" || len(stored.Body) == 0 || acceptsEncoding(r, coding) {
		return true
	}
	out, ok := normalize.Decompressor(coding, stored.Body)
	if !ok { // without this Vary, the handler may send its encoding to every client
		return !strings.Contains(strings.ToLower(strings.Join(stored.Header["Vary"], ",")), "accept-encoding")
	}
	plain, err := io.ReadAll(http.MaxBytesReader(nil, io.NopCloser(out), limit))
	stored.Body = plain
	stored.Header.Del("Content-Encoding")
	stored.Header.Del("Etag") // it identifies the compressed bytes
	return err == nil
}

// acceptsEncoding reports whether r accepts the lowercase coding; see RFC 9110, section 12.5.3.
func acceptsEncoding(r *http.Request, coding string) bool {
	lines := r.Header["Accept-Encoding"]
	accepted := len(lines) == 0
	for entry := range strings.SplitSeq(strings.ToLower(strings.Join(lines, ",")), ",") {
		name, weight, _ := strings.Cut(entry, ";")
		q, err := strconv.ParseFloat(strings.Trim(weight, " \tq="), 64)
		switch strings.TrimPrefix(strings.TrimSpace(name), "x-") {
		case strings.TrimPrefix(coding, "x-"):
			return err != nil || q > 0
		case "*":
			accepted = err != nil || q > 0
		}
	}
	return accepted
}
