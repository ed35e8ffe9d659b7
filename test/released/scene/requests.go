package scene

import (
	"bytes"
	"compress/gzip"
	"net/http"
	"net/http/httptest"
	"strings"
	"time"

	"github.com/quorumlock/quorumlock/httpguard"
	"github.com/quorumlock/quorumlock/idempotency"
)

// A Request is one that a client sends with a key, and sends again.
type Request struct {
	Name   string // and its key
	Target string
	Type   string
	Body   string
	Gzip   bool

	// Other is a body of another request, "" where there is none.
	Other string
}

const parts = "--b\r\nContent-Disposition: form-data; name=\"n\"\r\n\r\n1\r\n--b\r\n" +
	"Content-Disposition: form-data; name=\"f\"; filename=\"a.txt\"\r\nContent-Type: text/plain\r\n\r\nsome text\r\n--b--\r\n"

// Requests are of many kinds, since each kind may be compared in a way of its own.
var Requests = []Request{
	{Name: "json", Target: "/orders", Type: "application/json", Body: `{"sku": "a", "n": 1.0}`, Other: `{"sku": "a", "n": 2}`},
	{Name: "json-numbers", Target: "/orders", Type: "application/json", Body: `[1234567890123456789, 1e3, -0.10]`, Other: `[1234567890123456788, 1e3, -0.10]`},
	{Name: "json-text", Target: "/orders", Type: "application/json; charset=utf-8", Body: `{"é": "\u00e9 \ud83d\ude00", "a": null}`, Other: `{"é": "e", "a": null}`},
	{Name: "json-suffix", Target: "/orders", Type: "application/vnd.shop+json", Body: `{"b": {}, "a": []}`, Other: `{"b": []}`},
	{Name: "json-gzip", Target: "/orders", Type: "application/json", Gzip: true, Body: `{"sku": "a"}`, Other: `{"sku": "b"}`},
	{Name: "form", Target: "/orders", Type: "application/x-www-form-urlencoded", Body: "sku=a&n=1&n=2", Other: "sku=a&n=1&n=3"},
	{Name: "multipart", Target: "/orders", Type: "multipart/form-data; boundary=b", Body: parts, Other: strings.Replace(parts, "some", "more", 1)},
	{Name: "text", Target: "/orders", Type: "text/plain", Body: "one\r\n", Other: "two\r\n"},
	{Name: "text-gzip", Target: "/orders", Type: "text/plain", Gzip: true, Body: "one", Other: "two"},
	{Name: "bytes", Target: "/orders", Type: "application/octet-stream", Body: "\x00\xff\x01", Other: "\x00\xff\x02"},
	{Name: "no-type", Target: "/orders", Body: "one", Other: "two"},
	{Name: "no-body", Target: "/orders/7/cancel", Other: "why"},
	{Name: "query", Target: "/orders?b=2&a=1&a=0&c", Type: "application/json", Body: `{}`, Other: `{"a": 1}`},
	{Name: "path", Target: "/orders/a%2Fb/%C3%A9", Type: "application/json", Body: `true`, Other: `false`},
}

// Reencoded holds retries of Requests with the same content but different bytes.
// They match records of format 2 and later.
var Reencoded = []Request{
	{Name: "json-gzip", Target: "/orders", Type: "application/json", Gzip: true, Body: `{ "sku":"a" }`},
	{Name: "form", Target: "/orders", Type: "application/x-www-form-urlencoded", Body: "n=1&n=2&sku=%61"},
	{Name: "multipart", Target: "/orders", Type: "multipart/form-data; boundary=c", Body: strings.ReplaceAll(parts, "--b", "--c")},
	{Name: "text-gzip", Target: "/orders", Type: "text/plain", Body: "one"},
}

// Send has handler answer r, with its own body or another.
func (r Request) Send(handler http.Handler, body string) *httptest.ResponseRecorder {
	if r.Gzip {
		var packed bytes.Buffer
		w := gzip.NewWriter(&packed)
		w.Write([]byte(body))
		w.Close()
		body = packed.String()
	}
	request := httptest.NewRequest("POST", r.Target, strings.NewReader(body))
	request.Header.Set("Idempotency-Key", `"`+r.Name+`"`)
	if r.Type != "" {
		request.Header.Set("Content-Type", r.Type)
	}
	if r.Gzip {
		request.Header.Set("Content-Encoding", "gzip")
	}
	answer := httptest.NewRecorder()
	handler.ServeHTTP(answer, request)
	return answer
}

// Shop answers each request with what it is told to say, once.
func Shop(store idempotency.Store, says string) (http.Handler, error) {
	guard, err := idempotency.New(store, idempotency.Config{Retention: Life, Holder: "a program"})
	if err != nil {
		return nil, err
	}
	once, err := httpguard.Idempotent(guard, httpguard.IdempotentConfig{
		Principal: func(*http.Request) string { return "u1" },
	})
	if err != nil {
		return nil, err
	}
	return once(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		w.Header().Set("Content-Type", "text/plain")
		w.WriteHeader(http.StatusCreated)
		w.Write([]byte(says))
	})), nil
}

// Life is how long records are kept: longer than anybody keeps this test.
const Life = 100 * 365 * 24 * time.Hour
