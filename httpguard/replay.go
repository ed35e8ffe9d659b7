package httpguard

import (
	"bytes"
	"net/http"

	"github.com/quorumlock/quorumlock/idempotency"
)

// encodeResponse returns the recorded response in its stored form. If the response is too large,
// truncated or gRPC, the result is a tombstone, which keeps only the status and the Location header.
func (i *idempotent) encodeResponse(rec *recorder) idempotency.Result {
	response, complete := rec.response(i.allowed)
	if i.Redact != nil {
		response.Body = bytes.Clone(response.Body) // Redact must not alter the first client's response
		i.Redact(&response)
	}
	result := response.Result()
	fits := complete && int64(len(result.Response)) <= i.MaxResponse
	if fits && !isGRPC(rec.snapshot) {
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

// replay writes the stored response to w.
func (i *idempotent) replay(w http.ResponseWriter, r *http.Request, c guardCall, result idempotency.Result) {
	response, err := decodeResponse(result)
	if err != nil {
		replayUnavailableProblem("").write(w, r, i.DocsURL)
		return
	}
	if i.Current != nil {
		if response, err = i.Current(r, response); err != nil {
			c.notCurrentProblem().write(w, r, i.DocsURL)
			return
		}
	}
	// Filter the headers again: responses stored by a Reconciler or by the
	// handler's own transaction have not been filtered.
	length, flushed := response.Header["Content-Length"], response.Header["Transfer-Encoding"] != nil
	response.Header = storedHeader(nil, response.Header, i.allowed)
	if length != nil {
		response.Header["Content-Length"] = length
	}
	coding := response.Header.Get("Content-Encoding")
	if !decompressIfRefused(&response, r, i.MaxResponse) {
		p := replayUnavailableProblem(response.Header.Get("Location"))
		p.detail = "The request was already processed. To get its response, repeat it with Accept-Encoding: " + coding
		p.write(w, r, i.DocsURL)
		return
	}
	w.Header().Set(i.ReplayHeader, "true")
	response.Send(w) // ignore the error: the client may have disconnected
	if flushed {     // omit Content-Length, as the original response did
		http.NewResponseController(w).Flush()
	}
}
