package httpguard_test

import (
	"bytes"
	"cmp"
	"compress/gzip"
	"context"
	"io"
	"maps"
	"net/http"
	"net/http/httptest"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/quorumlock/quorumlock/httpguard"
	"github.com/quorumlock/quorumlock/httpguard/internal/guardtest"
	"github.com/quorumlock/quorumlock/idempotency"
	"github.com/quorumlock/quorumlock/idempotency/memstore"
)

// zipping wraps next in typical compression middleware that ignores
// Content-Length.
func zipping(next http.Handler) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		w.Header().Set("Content-Encoding", "gzip")
		w.Header().Set("Content-Type", "text/plain")
		z := gzip.NewWriter(w)
		defer z.Close()
		next.ServeHTTP(zipped{w, z}, r)
	})
}

type zipped struct {
	http.ResponseWriter
	io.Writer
}

func (z zipped) Write(p []byte) (int, error) { return z.Writer.Write(p) }

// sendRaw sends a request and returns the raw response, without requesting
// compression or decompressing the body.
func sendRaw(t testing.TB, s *httptest.Server, method, path string, header ...string) (*http.Response, []byte) {
	t.Helper()
	r, err := http.NewRequestWithContext(t.Context(), method, s.URL+path, strings.NewReader("{}"))
	if err != nil {
		t.Fatal(err)
	}
	r.Header.Set("User", "u1")
	r.Header.Set("Accept-Encoding", "identity")
	for i := 0; i < len(header); i += 2 {
		r.Header.Set(header[i], header[i+1])
	}
	res, err := s.Client().Do(r)
	if err != nil {
		t.Fatalf("%s %s: %v", method, path, err)
	}
	defer res.Body.Close()
	body, err := io.ReadAll(res.Body)
	if err != nil {
		t.Errorf("%s %s: %v after %d bytes", method, path, err, len(body))
	}
	return res, body
}

// responseHandlers holds a handler for each way of writing a response.
var responseHandlers = map[string]http.HandlerFunc{
	"nothing":         func(w http.ResponseWriter, r *http.Request) {},
	"short":           func(w http.ResponseWriter, r *http.Request) { io.WriteString(w, "<html>") },
	"long":            func(w http.ResponseWriter, r *http.Request) { io.WriteString(w, strings.Repeat("long ", 2000)) },
	"multiple writes": func(w http.ResponseWriter, r *http.Request) { io.WriteString(w, "<ht"); io.WriteString(w, "ml>") },
	"201":             guardtest.Created,
	"204":             func(w http.ResponseWriter, r *http.Request) { w.WriteHeader(http.StatusNoContent) },
	"304":             func(w http.ResponseWriter, r *http.Request) { w.WriteHeader(http.StatusNotModified) },
	"status only":     func(w http.ResponseWriter, r *http.Request) { w.WriteHeader(http.StatusAccepted) },
	"error":           func(w http.ResponseWriter, r *http.Request) { http.Error(w, "no", http.StatusNotFound) },
	"redirect":        func(w http.ResponseWriter, r *http.Request) { http.Redirect(w, r, "/orders/o1", http.StatusSeeOther) },
	"explicit length": func(w http.ResponseWriter, r *http.Request) {
		w.Header().Set("Content-Length", "5000")
		io.WriteString(w, strings.Repeat("x", 5000))
	},
	"flushed": func(w http.ResponseWriter, r *http.Request) {
		w.WriteHeader(http.StatusCreated)
		io.WriteString(w, "<html>")
		http.NewResponseController(w).Flush()
		io.WriteString(w, "flushed")
	},
	"flushed before writing": func(w http.ResponseWriter, r *http.Request) {
		http.NewResponseController(w).Flush()
		io.WriteString(w, "<html>")
	},
	"flushed inside sniffed prefix": func(w http.ResponseWriter, r *http.Request) {
		io.WriteString(w, "<ht")
		http.NewResponseController(w).Flush()
		io.WriteString(w, "ml>")
	},
	"no type": func(w http.ResponseWriter, r *http.Request) {
		w.Header()["Content-Type"] = nil
		io.WriteString(w, "<html>")
	},
	"no date": func(w http.ResponseWriter, r *http.Request) {
		w.Header()["Date"] = nil
		io.WriteString(w, "x")
	},
	"explicit date": func(w http.ResponseWriter, r *http.Request) {
		w.Header().Set("Date", "Mon, 30 Nov 2026 00:00:00 GMT")
		io.WriteString(w, "x")
	},
	"hints": func(w http.ResponseWriter, r *http.Request) {
		w.Header().Set("Link", "</style.css>; rel=preload")
		w.WriteHeader(http.StatusEarlyHints)
		io.WriteString(w, "x")
	},
	"trailers": func(w http.ResponseWriter, r *http.Request) {
		w.Header().Set("Trailer", "Sum")
		io.WriteString(w, "x")
		w.Header().Set("Sum", "1")
	},
	"exceeds Content-Length": func(w http.ResponseWriter, r *http.Request) {
		w.Header().Set("Content-Length", "2")
		io.WriteString(w, "ab")
		io.WriteString(w, "cd") // fails; the client receives only the first write
	},
}

// Idempotent does not change response headers. A replay differs only by
// omitting unstorable headers and adding Idempotent-Replayed.
func TestResponseKeepsHandlerHeaders(t *testing.T) {
	guardtest.ForEachProtocol(t, func(t *testing.T, http2 bool) {
		for name, handler := range responseHandlers {
			if name == "exceeds Content-Length" && http2 {
				continue // the HTTP/2 server sends the excess, and the client rejects it
			}
			s := guardtest.NewService(t, httpguard.IdempotentConfig{}, idempotency.Config{})
			s.Create = handler
			server := guardtest.Serve(t, s.Handler, http2)
			server.Client().CheckRedirect = func(*http.Request, []*http.Request) error { return http.ErrUseLastResponse }
			want, wantBody := sendRaw(t, server, "POST", "/orders")
			for _, what := range []string{"first", "replay"} {
				got, body := sendRaw(t, server, "POST", "/orders", "Idempotency-Key", "k1")
				if !bytes.Equal(body, wantBody) {
					t.Errorf("%s, %s: %q, want %q", name, what, body, wantBody)
				}
				a, b := maps.Clone(got.Header), maps.Clone(want.Header)
				trailer := want.Trailer
				if what == "replay" {
					if a.Get("Idempotent-Replayed") != "true" {
						t.Errorf("%s: %v lacks Idempotent-Replayed", name, a)
					}
					delete(a, "Idempotent-Replayed")
					trailer = nil
				}
				if a.Get("Date") == "" && what == "replay" {
					t.Errorf("%s: replay has no Date header", name)
				}
				if name != "explicit date" || what == "replay" {
					delete(a, "Date")
					delete(b, "Date")
				}
				same := got.ContentLength == want.ContentLength && slices.Equal(got.TransferEncoding, want.TransferEncoding)
				if name == "trailers" && what == "replay" { // a replay has no trailers, so it gets a Content-Length
					same = true
					delete(a, "Content-Length")
					delete(b, "Content-Length")
				}
				if !maps.EqualFunc(a, b, slices.Equal) || !same || got.StatusCode != want.StatusCode ||
					!maps.EqualFunc(got.Trailer, trailer, slices.Equal) {
					t.Errorf("%s, %s: %d %v %d %v trailer %v\nwant: %d %v %d %v trailer %v", name, what,
						got.StatusCode, a, got.ContentLength, got.TransferEncoding, got.Trailer,
						want.StatusCode, b, want.ContentLength, want.TransferEncoding, trailer)
				}
			}
		}
	})
}

// outerMiddleware holds outer middleware that adds headers when a response starts: a
// session cookie with the status, or a Content-Type sniffed from the first
// write.
var outerMiddleware = map[string]func(http.Handler, http.ResponseWriter, *http.Request){
	"session": func(h http.Handler, w http.ResponseWriter, r *http.Request) {
		s := &session{ResponseWriter: w}
		h.ServeHTTP(s, r)
		s.begin()
	},
	"compression": func(h http.Handler, w http.ResponseWriter, r *http.Request) {
		w.Header().Set("Content-Encoding", "upper")
		h.ServeHTTP(guessing{w}, r)
	},
}

type session struct {
	http.ResponseWriter
	begun bool
}

func (s *session) begin() {
	if !s.begun {
		s.begun = true
		s.Header().Add("Set-Cookie", "session=1")
	}
}

func (s *session) WriteHeader(status int) { s.begin(); s.ResponseWriter.WriteHeader(status) }

func (s *session) Write(p []byte) (int, error) { s.begin(); return s.ResponseWriter.Write(p) }

type guessing struct{ http.ResponseWriter }

func (g guessing) Write(p []byte) (int, error) {
	if g.Header().Get("Content-Type") == "" {
		g.Header().Set("Content-Type", http.DetectContentType(p))
	}
	return g.ResponseWriter.Write(bytes.ToUpper(p))
}

func TestResponseKeepsOuterMiddlewareHeaders(t *testing.T) {
	for name, around := range outerMiddleware {
		for how, handler := range responseHandlers {
			if strings.Contains(how, "flushed") || how == "multiple writes" || how == "exceeds Content-Length" {
				continue // these depend on write boundaries, which buffering removes
			}
			s := guardtest.NewService(t, httpguard.IdempotentConfig{}, idempotency.Config{})
			s.Create = handler
			// TimeoutHandler sends the headers as they are when the handler
			// returns.
			server := guardtest.Serve(t, http.TimeoutHandler(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
				around(s.Handler, w, r)
			}), time.Minute, ""), false)
			server.Client().CheckRedirect = func(*http.Request, []*http.Request) error { return http.ErrUseLastResponse }
			want, _ := sendRaw(t, server, "POST", "/orders")
			for _, what := range []string{"first", "replay"} {
				got, _ := sendRaw(t, server, "POST", "/orders", "Idempotency-Key", "k1")
				for _, header := range []string{"Set-Cookie", "Content-Type", "Content-Encoding"} {
					if !slices.Equal(got.Header[header], want.Header[header]) {
						t.Errorf("%s, %s, %s: %s is %q, want %q as without a key", name, how, what, header, got.Header[header], want.Header[header])
					}
				}
			}
		}
	}
}

// Outer middleware may compress any response: the handler's, a replay, or a
// problem from either middleware.
func TestResponsesSurviveCompressionMiddleware(t *testing.T) {
	guardtest.ForEachProtocol(t, func(t *testing.T, http2 bool) {
		s := guardtest.NewService(t, httpguard.IdempotentConfig{MaxBody: 100}, idempotency.Config{})
		s.Create = func(w http.ResponseWriter, r *http.Request) { io.WriteString(w, strings.Repeat("tea ", 5000)) }
		lock := guardtest.NewMemoryLock()
		server := guardtest.Serve(t, zipping(guardtest.SubmitOnceOn(t, lock, httpguard.SubmitConfig{}, s.Handler)), http2)
		read := func(want string, header ...string) {
			t.Helper()
			_, body := sendRaw(t, server, "POST", "/orders", header...)
			z, err := gzip.NewReader(bytes.NewReader(body))
			if err != nil {
				t.Fatal(err)
			}
			if text, err := io.ReadAll(z); err != nil || !strings.Contains(string(text), want) {
				t.Errorf("%.100q, %v; want %s", text, err, want)
			}
		}
		read("tea tea", "Idempotency-Key", "k1")
		read("tea tea", "Idempotency-Key", "k1")
		read("#key-invalid", "Idempotency-Key", `"k1`)
		if _, err := lock.TryAcquire(context.Background(), "submit:u1:POST:/orders:44136fa355b3678a"); err != nil {
			t.Fatal(err)
		}
		lock.Mu.Lock()
		lock.Held["submit:u1:POST:/orders:44136fa355b3678a"].Kept = true
		lock.Mu.Unlock()
		read("#submitted-twice")
	})
}

func TestReplayKeepsBodyAndOmitsUnstorableHeaders(t *testing.T) {
	guardtest.ForEachProtocol(t, func(t *testing.T, http2 bool) {
		const body = "\x00\xff\r\n\r\nresponse/1 200\r\n<html>"
		s := guardtest.NewService(t, httpguard.IdempotentConfig{StoreHeaders: []string{
			"X-Total", "X-Hop", "X-Outer", "Set-Cookie", "date", "traceparent", "proxy-authenticate", "X-B3-TraceId"}}, idempotency.Config{})
		s.Create = func(w http.ResponseWriter, r *http.Request) {
			h := w.Header()
			for name, value := range map[string]string{
				"Content-Type": "application/x-order", "Content-Language": "de", "Content-Encoding": "x", "Content-Disposition": "inline",
				"Content-Location": "/o1", "Location": "/orders/o1", "ETag": `"1"`, "Last-Modified": "Mon, 30 Nov 2026 00:00:00 GMT",
				"Link": "</a>; rel=next", "X-Total": "7",
				"Set-Cookie": "session=secret", "WWW-Authenticate": "Basic", "Proxy-Authenticate": "Basic", "Authorization": "x",
				"Date": "Mon, 30 Nov 2026 00:00:00 GMT", "Age": "1", "Server": "x", "Traceparent": "00-1-1-00", "X-Request-Id": "r1", "X-B3-TraceId": "1",
				"X-Unlisted": "x", "X-Hop": "x", "Connection": "x-hop, x-other", "Idempotent-Replayed": "true",
			} {
				h.Set(name, value)
			}
			h.Add("Vary", "Accept")
			h.Add("Vary", "Accept-Language")
			h.Del("X-Outer-Deleted")
			w.WriteHeader(http.StatusCreated)
			io.WriteString(w, body[:5])
			io.WriteString(w, body[5:])
		}
		outer := http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			w.Header().Set("X-Outer", r.Header.Get("X-Request-Id"))
			w.Header().Set("X-Outer-Deleted", "x")
			w.Header().Set("Content-Language", "en")
			w.Header().Set("Vary", "Origin")
			s.Handler.ServeHTTP(w, r)
		})
		server := guardtest.Serve(t, outer, http2)
		first := guardtest.Send(t, server, "POST", "/orders", "{}", "Idempotency-Key", "k1", "X-Request-Id", "r1")
		again := guardtest.Send(t, server, "POST", "/orders", "{}", "Idempotency-Key", "k1", "X-Request-Id", "r2")
		if first.Status != 201 || again.Status != 201 || first.Body != body || again.Body != body {
			t.Errorf("%d %q, then %d %q", first.Status, first.Body, again.Status, again.Body)
		}
		for _, name := range []string{"Content-Type", "Content-Language", "Content-Encoding", "Content-Disposition", "Content-Location",
			"Location", "ETag", "Last-Modified", "Link", "Vary", "X-Total", "Content-Length"} {
			if a, b := first.Header.Values(name), again.Header.Values(name); len(a) == 0 || !slices.Equal(a, b) {
				t.Errorf("%s is %q, then %q", name, a, b)
			}
		}
		for _, name := range []string{"Set-Cookie", "WWW-Authenticate", "Proxy-Authenticate", "Authorization", "Age", "Server",
			"Traceparent", "X-B3-TraceId", "X-Request-Id", "X-Unlisted", "X-Hop"} {
			if values := again.Header.Values(name); len(values) > 0 {
				t.Errorf("%s is replayed: %q", name, values)
			}
		}
		if first.Header.Get("Set-Cookie") == "" || first.Header.Get("X-Unlisted") == "" || first.Header.Get("X-Outer-Deleted") != "" {
			t.Errorf("first response lacks the handler's header changes: %v", first.Header)
		}
		if again.Header.Get("X-Outer") != "r2" || len(again.Header.Values("Date")) != 1 || again.Header.Get("Date") == "Mon, 30 Nov 2026 00:00:00 GMT" {
			t.Errorf("replay has headers %v, want fresh X-Outer and Date", again.Header)
		}
		if again.Header.Get("Idempotent-Replayed") != "true" {
			t.Error("replay lacks Idempotent-Replayed")
		}
	})
}

// A Content-Type set by outer middleware applies to the first response and to
// replays, unless the handler overrides it.
func TestReplayKeepsOuterContentType(t *testing.T) {
	for name, typed := range map[string]string{"unchanged": "", "set again": "application/json", "overridden": "text/plain"} {
		s := guardtest.NewService(t, httpguard.IdempotentConfig{}, idempotency.Config{})
		s.Create = func(w http.ResponseWriter, _ *http.Request) {
			if typed != "" {
				w.Header().Set("Content-Type", typed)
			}
			io.WriteString(w, "{}")
		}
		server := guardtest.Serve(t, http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			w.Header().Set("Content-Type", "application/json")
			s.Handler.ServeHTTP(w, r)
		}), false)
		for range 2 {
			a := guardtest.Send(t, server, "POST", "/orders", "{}", "Idempotency-Key", "k1")
			if got, want := a.Header.Get("Content-Type"), cmp.Or(typed, "application/json"); got != want {
				t.Errorf("%s: %q, want %q", name, got, want)
			}
		}
	}
}

// Headers from a Reconciler are filtered like those from a handler.
func TestReconciledResponseOmitsUnstorableHeaders(t *testing.T) {
	s := guardtest.NewService(t, httpguard.IdempotentConfig{StoreHeaders: []string{"X-Total"}}, idempotency.Config{
		Reconciler: func(context.Context, idempotency.Record) (idempotency.Verdict, error) {
			return idempotency.Happened(httpguard.Response{
				Status: http.StatusCreated,
				Header: http.Header{"Location": {"/orders/o1"}, "X-Total": {"7"}, "Set-Cookie": {"session=secret"}, "X-Other": {"x"}},
			}.Result()), nil
		},
	})
	s.Create = guardtest.Answers(500)
	s.Post()
	a := s.Post()
	if a.Status != http.StatusCreated || a.Header.Get("Location") == "" || a.Header.Get("X-Total") != "7" ||
		a.Header.Get("Set-Cookie") != "" || a.Header.Get("X-Other") != "" {
		t.Errorf("%d %v", a.Status, a.Header)
	}
}

// Session middleware keeps the outer writer, and sets its cookie there when the handler asks.
func TestHandlerKeepsValuesThatMiddlewareAddedMeanwhile(t *testing.T) {
	for _, name := range []string{"Set-Cookie", "Vary"} {
		for action, test := range map[string]struct {
			change func(http.ResponseWriter)
			want   []string
		}{
			"add":    {func(w http.ResponseWriter) { w.Header().Add(name, "own") }, []string{"early", "session", "own"}},
			"set":    {func(w http.ResponseWriter) { w.Header().Set(name, "own") }, []string{"session", "own"}},
			"delete": {func(w http.ResponseWriter) { w.Header().Del(name) }, []string{"session"}},
			"add before early hints": {func(w http.ResponseWriter) {
				w.Header().Add(name, "own")
				w.WriteHeader(http.StatusEarlyHints)
			}, []string{"early", "session", "own"}},
		} {
			t.Run(name+"/"+action, func(t *testing.T) {
				guard := guardtest.NewGuard(t, memstore.New(nil), idempotency.Config{})
				server := guardtest.Serve(t, http.HandlerFunc(func(outer http.ResponseWriter, r *http.Request) {
					outer.Header().Add(name, "early")
					guardtest.IdempotentOn(t, guard, httpguard.IdempotentConfig{}, http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
						outer.Header().Add(name, "session")
						test.change(w)
						w.WriteHeader(http.StatusCreated)
					})).ServeHTTP(outer, r)
				}), false)
				response, _ := sendRaw(t, server, "POST", "/orders", "Idempotency-Key", "k")
				if got := response.Header[name]; !slices.Equal(got, test.want) {
					t.Errorf("got %q, want %q", got, test.want)
				}
			})
		}
	}
}

func TestReplayKeepsHeadersThatDirectTheClient(t *testing.T) {
	kept := []string{
		"Cache-Control", "Retry-After", "Operation-Location", "HX-Location", "HX-Push-Url", "HX-Redirect", "HX-Refresh", "HX-Replace-Url",
		"HX-Reswap", "HX-Retarget", "HX-Reselect", "HX-Trigger", "HX-Trigger-After-Settle", "HX-Trigger-After-Swap",
	}
	unknown := []string{"X-Api-Key", "HX-Secret"}
	s := guardtest.NewService(t, httpguard.IdempotentConfig{}, idempotency.Config{})
	s.Create = func(w http.ResponseWriter, r *http.Request) {
		for _, name := range kept {
			w.Header().Set(name, "value of "+name)
		}
		for _, name := range unknown {
			w.Header().Set(name, "secret")
		}
		guardtest.Created(w, r)
	}
	guardtest.IsOrder(t, s.Post(), false)
	again := s.Post()
	guardtest.IsOrder(t, again, true)
	for _, name := range kept {
		if got := again.Header.Get(name); got != "value of "+name {
			t.Errorf("the replay's %s is %q", name, got)
		}
	}
	_, stored, err := s.Guard.Lookup(t.Context(), idempotency.Key{Operation: "POST /orders", Principal: "u1", Value: "k1"})
	if err != nil || bytes.Contains(stored.Response, []byte("secret")) {
		t.Errorf("Lookup = %q, %v, want no unknown header", stored.Response, err)
	}
}
