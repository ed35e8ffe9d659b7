package routers

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"net/http/httptrace"
	"os/exec"
	"slices"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/hashicorp/go-retryablehttp"

	"github.com/quorumlock/quorumlock/httpguard"
	"github.com/quorumlock/quorumlock/idempotency"
	"github.com/quorumlock/quorumlock/internal/harness/proc"
)

// failOnce returns a handler that passes the first POST to fault, and answers others with 201.
func failOnce(t *testing.T, fault http.HandlerFunc) http.Handler {
	var posts atomic.Int64
	t.Cleanup(func() {
		if posts.Load() == 0 && !t.Skipped() {
			t.Error("the fault did not occur")
		}
	})
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		io.Copy(io.Discard, r.Body)
		if r.Method == "POST" && posts.Add(1) == 1 {
			fault(w, r)
			return
		}
		w.WriteHeader(201)
	})
}

func loseResponse(http.ResponseWriter, *http.Request) { panic(http.ErrAbortHandler) }

func outlastClient(_ http.ResponseWriter, r *http.Request) { <-r.Context().Done() }

func truncateResponse(w http.ResponseWriter, _ *http.Request) {
	w.Header().Set("Content-Length", "100")
	io.WriteString(w, "order")
}

// finalStatus returns the status of a complete response, or zero.
func finalStatus(response *http.Response, err error) int {
	if err != nil {
		return 0
	}
	defer response.Body.Close()
	if _, err := io.Copy(io.Discard, response.Body); err != nil {
		return 0
	}
	return response.StatusCode
}

// A client posts an order with a key, and returns the final status or zero. The timeout limits
// each attempt.
type client func(t *testing.T, server *httptest.Server, timeout time.Duration) int

// postWithGo uses net/http on a reused connection.
func postWithGo(_ *testing.T, server *httptest.Server, timeout time.Duration) int {
	openIdleConnection(server)
	server.Client().Transport.(*http.Transport).ResponseHeaderTimeout = timeout
	r := must(http.NewRequest("POST", server.URL, strings.NewReader("book")))
	r.Header.Set("Idempotency-Key", "a")
	return finalStatus(server.Client().Do(r))
}

func postWithRetryablehttp(_ *testing.T, server *httptest.Server, timeout time.Duration) int {
	c := retryablehttp.NewClient()
	c.HTTPClient = &http.Client{Transport: server.Client().Transport, Timeout: timeout}
	c.Logger = nil
	c.RetryMax = 100
	c.RetryWaitMax = time.Millisecond
	r := must(retryablehttp.NewRequest("POST", server.URL, []byte("book")))
	r.Header.Set("Idempotency-Key", "a")
	return finalStatus(c.Do(r))
}

func postWithCurl(flags ...string) client {
	return func(t *testing.T, server *httptest.Server, timeout time.Duration) int {
		if testing.Short() {
			t.Skip("slow: curl waits for a second before each retry")
		}
		proc.RequireProgram(t, "curl")
		args := []string{
			"--disable", "--noproxy", "*", "--retry", "100", "--retry-delay", "1", "--max-time", fmt.Sprint(timeout.Seconds()),
			"--output", t.TempDir() + "/body", "--write-out", "%{http_code}", "--header", "Idempotency-Key: a", "--data", "book", server.URL,
		}
		out, err := exec.CommandContext(t.Context(), "curl", append(args, flags...)...).Output()
		if _, failed := errors.AsType[*exec.ExitError](err); failed {
			return 0
		}
		if err != nil {
			t.Fatal(err)
		}
		return must(strconv.Atoi(string(out)))
	}
}

// openIdleConnection leaves a used connection in the pool of server's client.
func openIdleConnection(server *httptest.Server) {
	// On a busy machine, the transport can discard a connection instead of keeping it.
	var idle atomic.Bool
	trace := &httptrace.ClientTrace{PutIdleConn: func(err error) { idle.Store(err == nil) }}
	ctx := httptrace.WithClientTrace(context.Background(), trace)
	for {
		r := must(http.NewRequestWithContext(ctx, "GET", server.URL, nil))
		must(server.Client().Do(r)).Body.Close()
		if idle.Load() || server.EnableHTTP2 {
			return
		}
	}
}

func TestClientsRetryOnlySomeFailures(t *testing.T) {
	faults := []answer[http.HandlerFunc]{{"lost", 0, loseResponse}, {"truncated", 0, truncateResponse}, {"timeout", 0, outlastClient}}
	for _, status := range []int{202, 408, 409, 422, 429, 500, 501, 502, 503, 504, 507} {
		faults = append(faults, answer[http.HandlerFunc]{strconv.Itoa(status), status, func(w http.ResponseWriter, _ *http.Request) {
			w.Header().Set("Retry-After", "0")
			w.WriteHeader(status)
		}})
	}
	for _, c := range []struct {
		name    string
		post    client
		retries string
	}{
		{"Go", postWithGo, "lost"},
		{"retryablehttp", postWithRetryablehttp, "lost timeout 429 500 502 503 504 507"},
		{"curl", postWithCurl(), "timeout 408 429 500 502 503 504"},
		{"curl all errors", postWithCurl("--retry-all-errors"), "lost truncated timeout 408 429 500 502 503 504"},
		{"curl fail all errors", postWithCurl("--fail", "--retry-all-errors"), "lost truncated timeout 408 409 422 429 500 501 502 503 504 507"},
	} {
		for _, fault := range faults {
			t.Run(c.name+"/"+fault.name, func(t *testing.T) {
				t.Parallel()
				timeout := never
				if fault.name == "timeout" {
					if testing.Short() {
						t.Skip("slow: waits for a timeout")
					}
					timeout = time.Second
				}
				want := fault.status
				if slices.Contains(strings.Fields(c.retries), fault.name) {
					want = 201
				}
				server := serveHTTP1(t, failOnce(t, fault.handler))
				if got := c.post(t, server, timeout); got != want {
					t.Errorf("got status %d, want %d", got, want)
				}
			})
		}
	}
}

func TestGoClientRetriesLostResponseOnlyOnReusedConnection(t *testing.T) {
	for _, c := range []struct {
		name, header                  string
		fresh, stream, http2, retries bool
	}{
		{name: "key", header: "Idempotency-Key", retries: true},
		{name: "prefixed key", header: "X-Idempotency-Key", retries: true},
		{name: "other header", header: "Request-Id"},
		{name: "new connection", header: "Idempotency-Key", fresh: true},
		{name: "no GetBody", header: "Idempotency-Key", stream: true},
		{name: "HTTP2", header: "Idempotency-Key", http2: true},
	} {
		t.Run(c.name, func(t *testing.T) {
			serve := serveHTTP1
			if c.http2 {
				serve = serveHTTP2
			}
			var server *httptest.Server
			server = serve(t, failOnce(t, func(http.ResponseWriter, *http.Request) { server.CloseClientConnections() }))
			if !c.fresh {
				openIdleConnection(server)
			}
			r := must(http.NewRequest("POST", server.URL, strings.NewReader("book")))
			r.Header.Set(c.header, "a")
			if c.stream {
				r.GetBody = nil
			}
			want := 0
			if c.retries {
				want = 201
			}
			if got := finalStatus(server.Client().Do(r)); got != want {
				t.Errorf("got status %d, want %d", got, want)
			}
		})
	}
}

// A watchedStore calls claimed after each claim.
type watchedStore struct {
	idempotency.Store
	claimed func()
}

func (s watchedStore) Claim(ctx context.Context, r idempotency.ClaimRequest) (idempotency.Claim, error) {
	defer s.claimed()
	return s.Store.Claim(ctx, r)
}

// newImpatientGateway returns a handler that answers the first request with 504 while one instance
// runs it, and passes retries to another. The run ends after a retry has found it in progress.
func newImpatientGateway(s *service, wait time.Duration) http.Handler {
	started := make(chan struct{})
	running, finish := context.WithCancel(s.t.Context())
	create := http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if s.purchase(r.Context()) == 1 {
			close(started)
		}
		<-running.Done()
		w.WriteHeader(201)
	})
	guard := must(idempotency.New(watchedStore{s.store, finish}, idempotency.Config{}))
	first := s.middleware()(create)
	second := must(httpguard.Idempotent(guard, httpguard.IdempotentConfig{Principal: alice, Wait: wait}))(create)

	var original sync.WaitGroup
	s.t.Cleanup(original.Wait)
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if s.runs.Load() > 0 {
			second.ServeHTTP(w, r)
			return
		}
		original.Go(func() { first.ServeHTTP(httptest.NewRecorder(), r) })
		<-started
		w.WriteHeader(504)
	})
}

func TestWaitGivesRetryingClientsTheFirstResponse(t *testing.T) {
	for name, post := range map[string]client{"retryablehttp": postWithRetryablehttp, "curl": postWithCurl()} {
		for wait, want := range map[time.Duration]int{0: 409, never: 201} {
			t.Run(name+"/"+wait.String(), func(t *testing.T) {
				s := newMemoryService(t, idempotency.Config{ExecTimeout: never})
				if got := post(t, serveHTTP1(t, newImpatientGateway(s, wait)), never); got != want {
					t.Errorf("got status %d, want %d", got, want)
				}
				s.checkEffects(1, 0)
			})
		}
	}
}
