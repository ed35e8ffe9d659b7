package recorder_test

import (
	"io"
	"maps"
	"net/http"
	"net/http/httptrace"
	"net/textproto"
	"runtime"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/quorumlock/quorumlock/httpguard"
	"github.com/quorumlock/quorumlock/httpguard/internal/guardtest"
	"github.com/quorumlock/quorumlock/idempotency"
)

// With a key, the response is buffered and keeps its status despite a flush.
// Without a key, it is streamed.
func TestOptionalInterfacesOfTheWriter(t *testing.T) {
	guardtest.ForEachProtocol(t, func(t *testing.T, http2 bool) {
		s := guardtest.NewService(t, httpguard.IdempotentConfig{}, idempotency.Config{})
		seen := make(chan struct{})
		s.Create = func(w http.ResponseWriter, r *http.Request) {
			control := http.NewResponseController(w)
			if err := control.SetWriteDeadline(time.Now().Add(time.Minute)); err != nil {
				t.Errorf("SetWriteDeadline: %v", err)
			}
			if err := control.SetReadDeadline(time.Now().Add(time.Minute)); err != nil {
				t.Errorf("SetReadDeadline: %v", err)
			}
			w.Header().Set("Link", "</style.css>; rel=preload")
			w.WriteHeader(http.StatusEarlyHints)
			w.Header().Del("Link")
			w.WriteHeader(http.StatusCreated)
			io.WriteString(w, "begun")
			err := control.Flush()
			if _, keyed := r.Header["Idempotency-Key"]; keyed {
				if _, flusher := w.(http.Flusher); !flusher || err != nil { // some frameworks panic otherwise
					t.Errorf("with a key: Flusher %t, Flush returned %v", flusher, err)
				}
			} else {
				if err != nil {
					t.Errorf("without a key: Flush returned %v", err)
				}
				<-seen
			}
			io.WriteString(w, " and done")
			if httpguard.RunOf(r.Context()) != nil {
				w.WriteHeader(http.StatusInternalServerError) // ignored: the status is already set
			}
		}
		server := guardtest.Serve(t, s.Handler, http2)
		var hints []string
		ctx := httptrace.WithClientTrace(t.Context(), &httptrace.ClientTrace{
			Got1xxResponse: func(code int, h textproto.MIMEHeader) error {
				hints = append(hints, h.Get("Link"))
				return nil
			},
		})
		for _, replayed := range []string{"", "true"} {
			hints = nil
			a, err := guardtest.TrySend(ctx, server, "POST", "/orders", strings.NewReader("{}"), "Idempotency-Key", "k1")
			if err != nil || a.Status != 201 || a.Body != "begun and done" || a.Header.Get("Idempotent-Replayed") != replayed ||
				a.Header.Get("Link") != "" {
				t.Errorf("%d %q %v, %v", a.Status, a.Body, a.Header, err)
			}
			if first := replayed == ""; first != slices.Equal(hints, []string{"</style.css>; rel=preload"}) {
				t.Errorf("early hints %q, replayed %q", hints, replayed)
			}
		}

		r, err := http.NewRequestWithContext(t.Context(), "POST", server.URL+"/orders", strings.NewReader("{}"))
		if err != nil {
			t.Fatal(err)
		}
		res, err := server.Client().Do(r)
		if err != nil {
			t.Fatal(err)
		}
		defer res.Body.Close()
		begun := make([]byte, 5)
		if _, err := io.ReadFull(res.Body, begun); err != nil || string(begun) != "begun" {
			t.Errorf("%q, %v", begun, err)
		}
		close(seen) // the handler is still running
		rest, _ := io.ReadAll(res.Body)
		if string(rest) != " and done" || res.StatusCode != 201 {
			t.Errorf("%d …%q", res.StatusCode, rest)
		}
	})
}

// The memory measurement covers the whole process, including the client.
func TestLargeResponseIsStreamedAndNotStored(t *testing.T) {
	const size = 256 << 20
	s := guardtest.NewService(t, httpguard.IdempotentConfig{}, idempotency.Config{})
	s.Create = func(w http.ResponseWriter, r *http.Request) {
		w.Header().Set("Location", "/orders/o1")
		w.WriteHeader(http.StatusCreated)
		if n, err := io.Copy(w, io.LimitReader(guardtest.Zeros{}, size)); n != size || err != nil {
			t.Errorf("wrote %d, %v", n, err)
		}
	}
	server := guardtest.Serve(t, s.Handler, false)
	r, err := http.NewRequestWithContext(t.Context(), "POST", server.URL+"/orders", strings.NewReader("{}"))
	if err != nil {
		t.Fatal(err)
	}
	for name, value := range map[string]string{"User": "u1", "Idempotency-Key": "k1", "Content-Type": "application/json"} {
		r.Header.Set(name, value)
	}
	var before, after runtime.MemStats
	runtime.ReadMemStats(&before)
	res, err := server.Client().Do(r)
	if err != nil {
		t.Fatal(err)
	}
	defer res.Body.Close()
	if n, err := io.Copy(io.Discard, res.Body); n != size || err != nil || res.StatusCode != http.StatusCreated {
		t.Errorf("%d with %d bytes, %v", res.StatusCode, n, err)
	}
	runtime.ReadMemStats(&after)
	if grown := after.Sys - before.Sys; grown > 64<<20 {
		t.Errorf("memory grew by %d MiB", grown>>20)
	}
	again := guardtest.Send(t, server, "POST", "/orders", "{}", "Idempotency-Key", "k1")
	guardtest.WantProblem(t, again, http.StatusConflict, "replay-unavailable")
	if again.Header.Get("Location") != "/orders/o1" || s.Runs.Load() != 1 {
		t.Errorf("Location %q, %d runs", again.Header.Get("Location"), s.Runs.Load())
	}
}

// Trailers are sent with the first response but are not stored.
func TestTrailersGoToTheFirstClient(t *testing.T) {
	guardtest.ForEachProtocol(t, func(t *testing.T, http2 bool) {
		s := guardtest.NewService(t, httpguard.IdempotentConfig{}, idempotency.Config{})
		s.Create = func(w http.ResponseWriter, r *http.Request) {
			w.Header().Set("Trailer", "Sum")
			io.WriteString(w, "body")
			w.Header().Set("Sum", "1")
			w.Header().Set(http.TrailerPrefix+"Late", "2")
			w.Header().Set("Content-Language", "de") // ignored: set after the body and not a trailer
		}
		server := guardtest.Serve(t, s.Handler, http2)
		for _, want := range []http.Header{{"Sum": {"1"}, "Late": {"2"}}, nil} {
			r, err := http.NewRequestWithContext(t.Context(), "POST", server.URL, strings.NewReader("{}"))
			if err != nil {
				t.Fatal(err)
			}
			r.Header.Set("User", "u1")
			r.Header.Set("Idempotency-Key", "k1")
			res, err := server.Client().Do(r)
			if err != nil {
				t.Fatal(err)
			}
			body, err := io.ReadAll(res.Body)
			res.Body.Close()
			if err != nil || string(body) != "body" || !maps.EqualFunc(res.Trailer, want, slices.Equal) || res.Header.Get("Content-Language") != "" {
				t.Errorf("%q %v, trailer %v, %v; want trailer %v", body, res.Header, res.Trailer, err, want)
			}
		}
	})
}

// Early Hints headers must not leak into a problem that replaces the handler's
// response.
func TestEarlyHintsDoNotLeakIntoProblem(t *testing.T) {
	s := guardtest.NewService(t, httpguard.IdempotentConfig{StrictPersist: true}, idempotency.Config{})
	s.Store.Set(guardtest.Dead, "complete")
	s.Create = func(w http.ResponseWriter, r *http.Request) {
		w.Header().Set("Link", "</style.css>; rel=preload")
		w.WriteHeader(http.StatusEarlyHints)
	}
	server := guardtest.Serve(t, s.Handler, false)
	guardtest.WantProblem(t, guardtest.Send(t, server, "POST", "/orders", "{}", "Idempotency-Key", "k1"), http.StatusServiceUnavailable, "store-unavailable")
}

// The sniffed Content-Type of first responses and replays is the same as
// without the middleware.
func TestContentTypeSniffingIsPreserved(t *testing.T) {
	for name, c := range map[string]struct {
		create http.HandlerFunc
		want   string
	}{
		"sniffed": {func(w http.ResponseWriter, _ *http.Request) { io.WriteString(w, "<html>") }, "text/html; charset=utf-8"},
		"none": {func(w http.ResponseWriter, _ *http.Request) {
			w.Header()["Content-Type"] = nil
			io.WriteString(w, "<html>")
		}, ""},
		"encoded": {func(w http.ResponseWriter, _ *http.Request) {
			w.Header().Set("Content-Encoding", "br")
			io.WriteString(w, "<html>")
		}, ""},
		"no body":    {func(w http.ResponseWriter, _ *http.Request) {}, ""},
		"no content": {func(w http.ResponseWriter, _ *http.Request) { w.WriteHeader(204) }, ""},
	} {
		s := guardtest.NewService(t, httpguard.IdempotentConfig{}, idempotency.Config{})
		s.Create = c.create
		server := guardtest.Serve(t, s.Handler, false)
		for range 2 {
			a := guardtest.Send(t, server, "POST", "/orders", "{}", "Idempotency-Key", "k1")
			if got := a.Header.Get("Content-Type"); got != c.want {
				t.Errorf("%s: %q, want %q", name, got, c.want)
			}
		}
	}
}
