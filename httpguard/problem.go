package httpguard

import (
	"encoding/json"
	"fmt"
	"math"
	"net/http"
	"net/url"
	"strconv"
	"time"
)

// defaultDocs has a heading for each problem's name.
const defaultDocs = "https://github.com/quorumlock/quorumlock/blob/main/docs/http.md"

// problem is an answer that is not the handler's: problem details as in RFC 9457,
// which for programs differ in their type and for people in their detail.
type problem struct {
	status     int
	name       string // the fragment of its type
	title      string
	detail     string // says whether to send the request again
	retryAfter time.Duration
	location   string // where the result is or will be, if there is such a place
	hangUp     bool   // the rest of the body is not going to be read
}

// write answers with p. docs is the page that the type is on.
func (p problem) write(w http.ResponseWriter, docs string) {
	kind := docs + "#" + p.name
	body, err := json.Marshal(struct {
		Type   string `json:"type"`
		Title  string `json:"title"`
		Status int    `json:"status"`
		Detail string `json:"detail"`
	}{kind, p.title, p.status, p.detail})
	if err != nil {
		panic(err) // strings and a number
	}
	h := w.Header()
	h.Set("Content-Type", "application/problem+json")
	if p.status < 400 {
		h.Set("Content-Type", "application/json") // nothing has gone wrong
	}
	h.Set("Cache-Control", "no-store")
	h.Add("Link", "<"+kind+`>; rel="describedby"`)
	if p.location != "" {
		h.Set("Location", p.location)
	}
	if p.retryAfter > 0 {
		h.Set("Retry-After", strconv.Itoa(ceilSeconds(p.retryAfter)))
	}
	if p.hangUp {
		h.Set("Connection", "close")
	}
	w.WriteHeader(p.status)
	w.Write(body)
}

// ceilSeconds rounds d up to whole seconds, at least one, so that clients do not
// retry too early.
func ceilSeconds(d time.Duration) int {
	return max(1, int((min(d, math.MaxInt64-time.Second)+time.Second-1)/time.Second))
}

// resolveDocsURL validates and returns the URL of the page that documents problem
// types, or the default if configured is empty.
func resolveDocsURL(configured string) (string, error) {
	if configured == "" {
		return defaultDocs, nil
	}
	u, err := url.Parse(configured)
	if err != nil || !u.IsAbs() || u.Fragment != "" {
		return "", fmt.Errorf("DocsURL is %q: want an absolute URL without a fragment, such as %s", configured, defaultDocs)
	}
	return u.String(), nil
}

func principalMissingProblem() problem {
	return problem{
		status: http.StatusForbidden, name: "principal-missing", title: "Not logged in",
		detail: "The request has no user. Log in and send it again.",
	}
}

// bodyTooLargeProblem returns the problem for a body that exceeds limit. It closes
// an HTTP/1 connection, where the unread body blocks later requests, but not a
// multiplexed one, where other requests can continue.
func bodyTooLargeProblem(r *http.Request, limit int64) problem {
	return problem{
		status: http.StatusRequestEntityTooLarge, name: "body-too-large", title: "The body is too large",
		detail: fmt.Sprintf("The body may have %d bytes. Nothing has been done; do not send it again as it is.", limit),
		hangUp: r.ProtoMajor < 2,
	}
}
