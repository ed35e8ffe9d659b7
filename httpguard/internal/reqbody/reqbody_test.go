package reqbody_test

import (
	"bytes"
	"compress/gzip"
	"io"
	"mime/multipart"
	"net"
	"net/http"
	"net/http/httptest"
	"net/http/httptrace"
	"net/url"
	"slices"
	"strings"
	"testing"
	"testing/iotest"
	"time"

	"github.com/quorumlock/quorumlock/httpguard"
	"github.com/quorumlock/quorumlock/httpguard/internal/guardtest"
	"github.com/quorumlock/quorumlock/idempotency"
)

// reading wraps h in middleware that reads the request first, as a CSRF check
// does.
func reading(h http.Handler, read func(r *http.Request)) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		read(r)
		h.ServeHTTP(w, r)
	})
}

func form(body string) *http.Request {
	r := guardtest.Keyed("k1", body)
	r.Header.Set("Content-Type", "application/x-www-form-urlencoded")
	return r
}

// A form parsed by outer middleware is still fingerprinted, and the handler can
// read it.
func TestParsedFormIsFingerprinted(t *testing.T) {
	s := guardtest.NewService(t, httpguard.IdempotentConfig{}, idempotency.Config{})
	s.Create = func(w http.ResponseWriter, r *http.Request) {
		body, err := io.ReadAll(r.Body)
		if err != nil || string(body) != "count=1&skuId=a+b" || r.PostFormValue("skuId") != "a b" {
			t.Errorf("handler got body %q, error %v, form %v", body, err, r.PostForm)
		}
		guardtest.Created(w, r)
	}
	h := reading(s.Handler, func(r *http.Request) { r.FormValue("csrf") })
	guardtest.IsOrder(t, guardtest.Record(h, form("skuId=a+b&count=1")), false)
	guardtest.IsOrder(t, guardtest.Record(h, form("skuId=a+b&count=1")), true)
	guardtest.WantProblem(t, guardtest.Record(h, form("skuId=a+b&count=2")), http.StatusUnprocessableEntity, "mismatch")
}

// Consumed bodies that cannot be reconstructed must not be treated as equal.
func TestConsumedBodyIsRejected(t *testing.T) {
	var files bytes.Buffer
	m := multipart.NewWriter(&files)
	m.WriteField("skuId", "1")
	m.Close()
	parts := guardtest.Keyed("k1", files.String())
	parts.Header.Set("Content-Type", m.FormDataContentType())
	parts.ContentLength = -1
	for name, c := range map[string]struct {
		request *http.Request
		read    func(*http.Request)
	}{
		"read":  {guardtest.Keyed("k1", `{"skuId":1}`), func(r *http.Request) { io.Copy(io.Discard, r.Body) }},
		"parts": {parts, func(r *http.Request) { r.ParseMultipartForm(1 << 20) }},
		"read and closed": {guardtest.Keyed("k1", `{"skuId":1}`), func(r *http.Request) {
			r.ContentLength, r.Body = -1, io.NopCloser(iotest.ErrReader(http.ErrBodyReadAfterClose)) // imitate http.Server
		}},
	} {
		s := guardtest.NewService(t, httpguard.IdempotentConfig{}, idempotency.Config{})
		guardtest.WantProblem(t, guardtest.Record(reading(s.Handler, c.read), c.request), http.StatusInternalServerError, "misconfigured")
		if s.Runs.Load() != 0 {
			t.Errorf("%s: the handler ran", name)
		}
	}
}

// Tests, CGI and cloud function adapters may omit fields that http.Server
// always sets.
func TestRequestWithNilBodyIsAccepted(t *testing.T) {
	s := guardtest.NewService(t, httpguard.IdempotentConfig{}, idempotency.Config{})
	s.Create = func(w http.ResponseWriter, r *http.Request) {
		if body, err := io.ReadAll(r.Body); err != nil || len(body) > 0 {
			t.Errorf("%q, %v", body, err)
		}
		guardtest.Created(w, r)
	}
	h := guardtest.SubmitOnceOn(t, guardtest.NewMemoryLock(), httpguard.SubmitConfig{}, s.Handler)
	bare := func(header http.Header) *http.Request {
		return &http.Request{Method: "POST", URL: &url.URL{Path: "/orders"}, Header: header}
	}
	keyed := http.Header{"User": {"u1"}, "Idempotency-Key": {"k1"}}
	guardtest.IsOrder(t, guardtest.Record(h, bare(keyed)), false)
	guardtest.IsOrder(t, guardtest.Record(h, bare(keyed)), true)
	guardtest.IsOrder(t, guardtest.Record(h, bare(http.Header{"User": {"u1"}})), false)
	if a := guardtest.Record(h, bare(nil)); a.Status != http.StatusForbidden {
		t.Errorf("without headers: %d %s", a.Status, a.Body)
	}
	// Tests often set PostForm without a body.
	form := bare(keyed)
	form.PostForm = url.Values{"skuId": {"1"}}
	guardtest.WantProblem(t, guardtest.Record(h, form), http.StatusUnprocessableEntity, "mismatch")
}

// In HTTP/2, an oversized body must not affect other requests on the
// connection.
func TestOversizedBodyKeepsHTTP2ConnectionOpen(t *testing.T) {
	begun, end := make(chan struct{}), make(chan struct{})
	s := guardtest.NewService(t, httpguard.IdempotentConfig{MaxBody: 1000}, idempotency.Config{})
	s.Create = func(w http.ResponseWriter, r *http.Request) {
		close(begun)
		<-end
		guardtest.Created(w, r)
	}
	server := guardtest.Serve(t, guardtest.SubmitOnceOn(t, guardtest.NewMemoryLock(), httpguard.SubmitConfig{MaxBody: 1000}, s.Handler), true)
	var connections []bool // whether each connection was reused
	ctx := httptrace.WithClientTrace(t.Context(), &httptrace.ClientTrace{
		GotConn: func(c httptrace.GotConnInfo) { connections = append(connections, c.Reused) },
	})
	first := make(chan guardtest.Answer, 1)
	go func() { first <- guardtest.Send(t, server, "POST", "/orders", "{}", "Idempotency-Key", "k1") }()
	guardtest.Await(t, begun)
	for range 3 {
		for _, header := range [][]string{nil, {"Idempotency-Key", "k2"}} {
			for _, body := range []io.Reader{strings.NewReader(strings.Repeat("x", 1001)), io.LimitReader(guardtest.Zeros{}, 2000)} {
				a, err := guardtest.TrySend(ctx, server, "POST", "/orders", body, header...)
				if err != nil {
					t.Fatal(err)
				}
				guardtest.WantProblem(t, a, http.StatusRequestEntityTooLarge, "body-too-large")
			}
		}
	}
	close(end)
	guardtest.IsOrder(t, guardtest.Await(t, first), false)
	if len(connections) != 12 || slices.Contains(connections, false) {
		t.Errorf("a new connection was needed: %v", connections)
	}
}

func TestCompressedBodyIsComparedByContent(t *testing.T) {
	zipped := func(text string) *http.Request {
		r := guardtest.Keyed("k1", guardtest.Gzipped(t, text, gzip.DefaultCompression))
		r.Header.Set("Content-Encoding", "gzip")
		return r
	}
	s := guardtest.NewService(t, httpguard.IdempotentConfig{}, idempotency.Config{})
	guardtest.IsOrder(t, guardtest.Record(s.Handler, zipped(`{"skuId":1}`)), false)
	guardtest.IsOrder(t, guardtest.Record(s.Handler, zipped(`{"skuId":1}`)), true)
	guardtest.WantProblem(t, guardtest.Record(s.Handler, zipped(`{"skuId":2}`)), http.StatusUnprocessableEntity, "mismatch")
	guardtest.WantProblem(t, guardtest.Record(s.Handler, guardtest.Keyed("k1", strings.Repeat("{", 3))), http.StatusBadRequest, "not-canonical")
}

func TestBodyIsReadUpToItsLimit(t *testing.T) {
	o := guardtest.NewOrder()
	close(o.End)
	s := guardtest.Serve(t, guardtest.SubmitOnceOn(t, guardtest.NewMemoryLock(), httpguard.SubmitConfig{MaxBody: 1000}, o), false)
	fits := strings.Repeat("x", 1000)
	for name, body := range map[string]io.Reader{
		"Content-Length over limit": strings.NewReader(fits + "x"),
		"a gigabyte, chunked":       io.LimitReader(guardtest.Zeros{}, 1<<30),
	} {
		a, err := guardtest.TrySend(t.Context(), s, "POST", "/orders", body)
		if err != nil {
			continue // the server closed the connection during the upload
		}
		guardtest.WantProblem(t, a, http.StatusRequestEntityTooLarge, "body-too-large")
		if !a.HangUp {
			t.Errorf("%s: the connection stays open", name)
		}
	}
	if o.Runs.Load() != 0 {
		t.Error("the handler ran")
	}
	if a := guardtest.Send(t, s, "POST", "/orders", fits); a.Status != http.StatusCreated {
		t.Errorf("1000 bytes: %d", a.Status)
	}
}

func TestHandlerReadsTheWholeBody(t *testing.T) {
	s := guardtest.Serve(t, guardtest.SubmitOnceOn(t, guardtest.NewMemoryLock(), httpguard.SubmitConfig{}, http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		body, err := io.ReadAll(r.Body)
		if err != nil || r.ContentLength != int64(len(body)) {
			t.Errorf("%d bytes, ContentLength %d, %v", len(body), r.ContentLength, err)
		}
		w.Write(body)
	})), false)
	a, err := guardtest.TrySend(t.Context(), s, "POST", "/orders", io.MultiReader(strings.NewReader("chun"), strings.NewReader("ked")))
	if err != nil || a.Body != "chunked" {
		t.Errorf("%q, %v", a.Body, err)
	}
}

func TestBodyWithAKeyIsReadUpToItsLimit(t *testing.T) {
	s := guardtest.NewService(t, httpguard.IdempotentConfig{}, idempotency.Config{})
	server := guardtest.Serve(t, s.Handler, false)
	for name, body := range map[string]io.Reader{
		"a gigabyte, chunked":       io.LimitReader(guardtest.Zeros{}, 1<<30),
		"Content-Length over limit": strings.NewReader(strings.Repeat("x", 1<<20+1)),
	} {
		a, err := guardtest.TrySend(t.Context(), server, "POST", "/orders", body, "Idempotency-Key", "k1")
		if err != nil {
			continue // the server closed the connection during the upload
		}
		guardtest.WantProblem(t, a, http.StatusRequestEntityTooLarge, "body-too-large")
		if !a.HangUp {
			t.Errorf("%s: the connection stays open", name)
		}
	}
	if runs, claims := s.Runs.Load(), s.Store.Called("claim"); runs != 0 || claims != 0 {
		t.Errorf("%d runs, %d claims", runs, claims)
	}
	// An excessive Content-Length is rejected without waiting for the body.
	large := dial(t, server)
	io.WriteString(large, "POST /orders HTTP/1.1\r\nHost: x\r\nUser: u1\r\nIdempotency-Key: k2\r\nContent-Length: 1048577\r\n\r\n")
	large.SetReadDeadline(time.Now().Add(20 * time.Second))
	status := make([]byte, len("HTTP/1.1 413 "))
	if _, err := io.ReadFull(large, status); err != nil || string(status) != "HTTP/1.1 413 " {
		t.Errorf("%q, %v", status, err)
	}
	// A body shorter than its Content-Length is rejected.
	conn := dial(t, server)
	io.WriteString(conn, "POST /orders HTTP/1.1\r\nHost: x\r\nUser: u1\r\nIdempotency-Key: k2\r\nContent-Length: 100\r\n\r\nshort")
	conn.CloseWrite()
	text, err := io.ReadAll(conn)
	if err != nil || !strings.HasPrefix(string(text), "HTTP/1.1 400 ") || !strings.Contains(string(text), "#body-unreadable") {
		t.Errorf("%q, %v", text, err)
	}
	if runs, claims := s.Runs.Load(), s.Store.Called("claim"); runs != 0 || claims != 0 {
		t.Errorf("%d runs, %d claims", runs, claims)
	}
}

// dial opens a raw TCP connection to s.
func dial(t *testing.T, s *httptest.Server) *net.TCPConn {
	t.Helper()
	conn, err := net.Dial("tcp", s.Listener.Addr().String())
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { conn.Close() })
	return conn.(*net.TCPConn)
}
