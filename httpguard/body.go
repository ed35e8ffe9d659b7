package httpguard

import (
	"errors"
	"fmt"
	"net/http"

	"github.com/quorumlock/quorumlock/httpguard/internal/reqbody"
)

// bufferOrReject reads r's body, of at most limit bytes, and returns it with a copy of r from which
// it can be read again. On error it sends a problem, whose type links to docs, and reports false.
func bufferOrReject(w http.ResponseWriter, r *http.Request, limit int64, docs string) ([]byte, *http.Request, bool) {
	body, r, err := reqbody.Buffer(w, r, limit)
	if err != nil {
		bodyProblem(r, err).write(w, r, docs)
	}
	return body, r, err == nil
}

// bodyProblem returns the problem for a body that is too large, already consumed or unreadable.
func bodyProblem(r *http.Request, err error) problem {
	var tooLong *http.MaxBytesError
	if errors.As(err, &tooLong) {
		return bodyTooLargeProblem(r, tooLong.Limit)
	}
	if errors.Is(err, reqbody.ErrConsumed) {
		return misconfiguredProblem()
	}
	return problem{
		status: http.StatusBadRequest, name: "body-unreadable", title: "The request body could not be read",
		detail: "The request body was truncated or malformed, so the request was not processed. Retry the request.",
	}
}

// bodyTooLargeProblem returns the 413 for a body that exceeds limit. It closes an HTTP/1 connection, where
// the unread body blocks later requests, but not a multiplexed one, where other requests can continue.
func bodyTooLargeProblem(r *http.Request, limit int64) problem {
	return problem{
		status: http.StatusRequestEntityTooLarge, name: "body-too-large", title: "The request body is too large",
		detail:    fmt.Sprintf("The request body exceeds the limit of %d bytes, so the request was not processed. Reduce its size before retrying.", limit),
		closeConn: r.ProtoMajor < 2,
	}
}
