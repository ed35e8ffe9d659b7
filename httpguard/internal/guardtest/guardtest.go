// Package guardtest has the fixtures that the tests of httpguard and its internal packages share:
// requests and checks of responses, a service with a faulty store, a lock in memory, and bodies.
package guardtest

import (
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"io"
	"log"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/quorumlock/quorumlock/httpguard"
	"github.com/quorumlock/quorumlock/idempotency"
)

// The tests state these defaults and limits themselves, so that they notice a change.
const (
	defaultDocs    = "https://github.com/quorumlock/quorumlock/blob/main/docs/http.md"
	DefaultMessage = "An identical request was just submitted, so this one was not processed. " +
		"Check the result of the first request before you submit it again."
	DefaultTTL   = 5 * time.Second
	DefaultGrace = 30 * time.Second
	MaxCodings   = 5
	MaxParts     = 1000
)

// UserHeader is the Principal function for all tests.
func UserHeader(r *http.Request) string { return r.Header.Get("User") }

// Serve starts a test server for h, using HTTP/2 if http2 is set.
func Serve(t testing.TB, h http.Handler, http2 bool) *httptest.Server {
	t.Helper()
	s := httptest.NewUnstartedServer(h)
	s.Config.ErrorLog = log.New(serverErrorLog{t}, "", 0)
	if http2 {
		s.EnableHTTP2 = true
		s.StartTLS()
		// A spare handshake could outlive the test, and race with the next one's seeding.
		s.Client().Transport.(*http.Transport).MaxConnsPerHost = 1
	} else {
		s.Start()
	}
	t.Cleanup(s.Close)
	return s
}

// serverErrorLog receives the server's error log and fails the test on a
// superfluous WriteHeader call. It ignores panics and aborted connections.
type serverErrorLog struct{ testing.TB }

func (c serverErrorLog) Write(line []byte) (int, error) {
	if bytes.Contains(line, []byte("superfluous")) {
		c.Errorf("%s", line)
	}
	return len(line), nil
}

// Await returns the next value from c, or fails the test after 20 seconds.
func Await[T any](t testing.TB, c <-chan T) (v T) {
	t.Helper()
	select {
	case v = <-c:
	case <-time.After(20 * time.Second):
		t.Fatal("timed out after 20s waiting on channel")
	}
	return v
}

// ForEachProtocol runs test over HTTP/1 and HTTP/2.
func ForEachProtocol(t *testing.T, test func(t *testing.T, http2 bool)) {
	t.Run("http1", func(t *testing.T) { test(t, false) })
	t.Run("http2", func(t *testing.T) { test(t, true) })
}

// Answer is a fully read HTTP response.
type Answer struct {
	Status int
	Header http.Header
	Body   string
	HangUp bool // the server closes the connection
}

// Send sends a JSON request, by default as user u1, and returns the response.
func Send(t testing.TB, s *httptest.Server, method, path, body string, header ...string) Answer {
	t.Helper()
	a, err := TrySend(t.Context(), s, method, path, strings.NewReader(body), header...)
	if err != nil {
		t.Error(err) // not Fatal: send may run outside the test goroutine
	}
	return a
}

func TrySend(ctx context.Context, s *httptest.Server, method, path string, body io.Reader, header ...string) (Answer, error) {
	r, err := http.NewRequestWithContext(ctx, method, s.URL+path, body)
	if err != nil {
		return Answer{}, err
	}
	for i := 0; i < len(header); i += 2 {
		r.Header.Add(header[i], header[i+1])
	}
	if r.Header.Get("User") == "" {
		r.Header.Set("User", "u1")
	}
	r.Header.Set("Content-Type", "application/json")
	client := *s.Client()
	client.CheckRedirect = func(*http.Request, []*http.Request) error { return http.ErrUseLastResponse }
	res, err := client.Do(r)
	if err != nil {
		return Answer{}, err
	}
	defer res.Body.Close()
	text, err := io.ReadAll(res.Body)
	return Answer{res.StatusCode, res.Header, string(text), res.Close}, err
}

// WantProblem checks that a is a problem with the given status and name.
func WantProblem(t testing.TB, a Answer, status int, name string) {
	t.Helper()
	var got struct {
		Type, Title, Detail string
		Status              int
	}
	if err := json.Unmarshal([]byte(a.Body), &got); err != nil {
		t.Errorf("%d %q: %v", a.Status, a.Body, err)
	}
	if a.Status != status || got.Status != status || got.Type != defaultDocs+"#"+name || got.Title == "" || got.Detail == "" {
		t.Errorf("%d %s, want %d and type …#%s", a.Status, a.Body, status, name)
	}
	wantType := "application/problem+json"
	if status < 400 { // the Accepted preset
		wantType = "application/json"
	}
	if kind := a.Header.Get("Content-Type"); kind != wantType {
		t.Errorf("Content-Type %q, want %q", kind, wantType)
	}
	if link := a.Header.Get("Link"); link != "<"+defaultDocs+"#"+name+`>; rel="describedby"` {
		t.Errorf("Link %q", link)
	}
}

type Zeros struct{}

func (Zeros) Read(p []byte) (int, error) {
	clear(p)
	return len(p), nil
}

// Request returns a JSON request from user u1 for calling a handler directly.
func Request(method, path, body string) *http.Request {
	r := httptest.NewRequest(method, path, strings.NewReader(body))
	r.Header.Set("User", "u1")
	r.Header.Set("Content-Type", "application/json")
	return r
}

func Record(h http.Handler, r *http.Request) Answer {
	w := httptest.NewRecorder()
	h.ServeHTTP(w, r)
	return Answer{Status: w.Code, Header: w.Header(), Body: w.Body.String()}
}

// StartRequest serves r in the background, and returns once it has finished or blocked.
func StartRequest(h http.Handler, r *http.Request) <-chan Answer {
	answered := make(chan Answer, 1)
	go func() {
		a, _ := Recorded(h, r)
		answered <- a
	}()
	synctest.Wait()
	return answered
}

// Created responds with status 201 and order o1.
func Created(w http.ResponseWriter, r *http.Request) {
	w.Header().Set("Content-Type", "application/json")
	w.Header().Set("Location", "/orders/o1")
	w.WriteHeader(http.StatusCreated)
	io.WriteString(w, `{"orderId":"o1"}`)
}

// Keyed returns a request from user u1 with the given idempotency key.
func Keyed(key, body string) *http.Request {
	r := Request("POST", "/orders", body)
	r.Header.Set("Idempotency-Key", key)
	return r
}

// IsOrder checks that a is the response written by Created, and that it is
// marked as a replay exactly if replayed is set.
func IsOrder(t testing.TB, a Answer, replayed bool) {
	t.Helper()
	if a.Status != http.StatusCreated || a.Body != `{"orderId":"o1"}` || a.Header.Get("Location") != "/orders/o1" ||
		a.Header.Get("Content-Type") != "application/json" {
		t.Errorf("%d %v %s, want the order", a.Status, a.Header, a.Body)
	}
	want := ""
	if replayed {
		want = "true"
	}
	if got := a.Header.Get("Idempotent-Replayed"); got != want {
		t.Errorf("Idempotent-Replayed is %q, want %q", got, want)
	}
}

// Recorded calls h and returns its response and panic value, if any.
func Recorded(h http.Handler, r *http.Request) (a Answer, panicked any) {
	w := httptest.NewRecorder()
	defer func() {
		panicked = recover()
		a = Answer{Status: w.Code, Header: w.Header(), Body: w.Body.String()}
	}()
	h.ServeHTTP(w, r)
	return a, nil
}

func ProblemName(a Answer) string {
	_, name, _ := strings.Cut(a.Body, "#")
	name, _, _ = strings.Cut(name, `"`)
	return fmt.Sprint(a.Status, " ", name)
}

// Answers returns a handler that responds with status.
func Answers(status int) http.HandlerFunc {
	return func(w http.ResponseWriter, r *http.Request) { http.Error(w, "no", status) }
}

func NewGuard(t testing.TB, store idempotency.Store, cfg idempotency.Config) *idempotency.Guard {
	t.Helper()
	guard, err := idempotency.New(store, cfg)
	if err != nil {
		t.Fatal(err)
	}
	return guard
}

// IdempotentOn wraps next in the Idempotent middleware. Principal defaults to UserHeader.
func IdempotentOn(t testing.TB, guard *idempotency.Guard, cfg httpguard.IdempotentConfig, next http.Handler) http.Handler {
	t.Helper()
	if cfg.Principal == nil {
		cfg.Principal = UserHeader
	}
	wrap, err := httpguard.Idempotent(guard, cfg)
	if err != nil {
		t.Fatal(err)
	}
	return wrap(next)
}

func SubmitOnceOn(t testing.TB, lock httpguard.Locker, cfg httpguard.SubmitConfig, next http.Handler) http.Handler {
	t.Helper()
	if cfg.Principal == nil {
		cfg.Principal = UserHeader
	}
	wrap, err := httpguard.SubmitOnce(lock, cfg)
	if err != nil {
		t.Fatal(err)
	}
	return wrap(next)
}

// order is a handler that signals on Begun and then blocks on End.
type order struct {
	Begun, End chan struct{}
	Runs       atomic.Int64
}

func (o *order) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	o.Runs.Add(1)
	o.Begun <- struct{}{}
	<-o.End
	w.WriteHeader(http.StatusCreated)
	io.WriteString(w, `{"orderId":"o1"}`)
}

func NewOrder() *order { return &order{Begun: make(chan struct{}, 100), End: make(chan struct{})} }

// Slow returns a handler that sleeps for d.
func Slow(d time.Duration) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) { time.Sleep(d) })
}

// Status posts a fixed order to h and returns the status code.
func Status(h http.Handler) int { return Record(h, Request("POST", "/orders", "{}")).Status }

// Click returns an order without a key.
func Click() *http.Request { return Request("POST", "/orders", `{"skuId":1}`) }

// Mounted serves h as it is, and behind StripPrefix under /orders and /shipments.
func Mounted(h http.Handler) http.Handler {
	mux := http.NewServeMux()
	mux.Handle("/", h)
	for _, prefix := range []string{"/orders", "/shipments"} {
		mux.Handle(prefix+"/", http.StripPrefix(prefix, h))
	}
	return mux
}

func Panics(http.ResponseWriter, *http.Request) { panic("bug") }
