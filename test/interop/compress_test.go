package interop

import (
	"bytes"
	"fmt"
	"io"
	"maps"
	"net/http"
	"net/http/httptest"
	"slices"
	"strings"
	"testing"

	"github.com/klauspost/compress/gzhttp"
	"github.com/klauspost/compress/gzip"
	"github.com/klauspost/compress/zstd"

	"github.com/quorumlock/quorumlock/httpguard"
	"github.com/quorumlock/quorumlock/idempotency"
	"github.com/quorumlock/quorumlock/idempotency/memstore"
)

func idempotent(t *testing.T, next http.Handler) http.Handler {
	t.Helper()
	guard, err := idempotency.New(memstore.New(nil), idempotency.Config{})
	if err != nil {
		t.Fatal(err)
	}
	wrap, err := httpguard.Idempotent(guard, httpguard.IdempotentConfig{Principal: func(*http.Request) string { return "u1" }})
	if err != nil {
		t.Fatal(err)
	}
	return wrap(next)
}

func serve(t *testing.T, h http.Handler, http2 bool) *httptest.Server {
	t.Helper()
	s := httptest.NewUnstartedServer(h)
	s.EnableHTTP2 = http2
	if http2 {
		s.StartTLS()
	} else {
		s.Start()
	}
	t.Cleanup(s.Close)
	return s
}

// post sends a request and returns the response and its decompressed body.
func post(t *testing.T, s *httptest.Server, accept, key string, body io.Reader, header ...string) (res *http.Response, text string) {
	t.Helper()
	r, err := http.NewRequestWithContext(t.Context(), "POST", s.URL+"/orders", body)
	if err != nil {
		t.Fatal(err)
	}
	r.Header.Set("Accept-Encoding", accept)
	if key != "" {
		r.Header.Set("Idempotency-Key", key)
	}
	for i := 0; i < len(header); i += 2 {
		r.Header.Set(header[i], header[i+1])
	}
	if res, err = s.Client().Do(r); err != nil {
		t.Fatal(err)
	}
	defer res.Body.Close()
	sent, err := io.ReadAll(res.Body)
	if err != nil {
		t.Fatalf("%v after %d bytes of %v", err, len(sent), res.Header)
	}
	switch res.Header.Get("Content-Encoding") {
	case "gzip":
		z, err := gzip.NewReader(bytes.NewReader(sent))
		if err != nil {
			t.Fatal(err)
		}
		sent, err = io.ReadAll(z)
		if err != nil {
			t.Fatal(err)
		}
	case "zstd":
		z, err := zstd.NewReader(nil)
		if err != nil {
			t.Fatal(err)
		}
		defer z.Close()
		if sent, err = z.DecodeAll(sent, nil); err != nil {
			t.Fatal(err)
		}
	}
	return res, string(sent)
}

// Adding Idempotent behind compression middleware must not change the response,
// whether original or replayed.
func TestIdempotentPreservesResponseCompression(t *testing.T) {
	tea := strings.Repeat("<p>tea ", 5000)
	for name, handler := range map[string]http.HandlerFunc{
		"short": func(w http.ResponseWriter, r *http.Request) { io.WriteString(w, "<p>tea") },
		"long":  func(w http.ResponseWriter, r *http.Request) { io.WriteString(w, tea) },
		"with Content-Type": func(w http.ResponseWriter, r *http.Request) {
			w.Header().Set("Content-Type", "application/json")
			w.WriteHeader(http.StatusCreated)
			fmt.Fprintf(w, "%q", tea)
		},
		"with Content-Length": func(w http.ResponseWriter, r *http.Request) {
			w.Header().Set("Content-Length", fmt.Sprint(len(tea)))
			io.WriteString(w, tea)
		},
		"flushed": func(w http.ResponseWriter, r *http.Request) {
			io.WriteString(w, tea)
			http.NewResponseController(w).Flush()
			io.WriteString(w, tea)
		},
		"image": func(w http.ResponseWriter, r *http.Request) {
			w.Header().Set("Content-Type", "image/png")
			io.WriteString(w, tea)
		},
		"no content": func(w http.ResponseWriter, r *http.Request) { w.WriteHeader(http.StatusNoContent) },
	} {
		for _, http2 := range []bool{false, true} {
			for _, accept := range []string{"gzip", "zstd", "identity"} {
				without := serve(t, gzhttp.GzipHandler(handler), http2)
				with := serve(t, gzhttp.GzipHandler(idempotent(t, handler)), http2)
				want, wantText := post(t, without, accept, "", strings.NewReader("{}"))
				for _, replayed := range []string{"", "true"} {
					got, text := post(t, with, accept, "k1", strings.NewReader("{}"))
					if got.Header.Get("Idempotent-Replayed") != replayed {
						t.Errorf("%s: Idempotent-Replayed %q, want %q", name, got.Header.Get("Idempotent-Replayed"), replayed)
					}
					a, b := maps.Clone(got.Header), maps.Clone(want.Header)
					for _, h := range []http.Header{a, b} {
						delete(h, "Idempotent-Replayed")
						delete(h, "Date")
					}
					if text != wantText || got.StatusCode != want.StatusCode || !maps.EqualFunc(a, b, slices.Equal) {
						t.Errorf("%s, %s, HTTP/2 %t, replayed %q: got %d %v, %d bytes\nwant %d %v, %d bytes", name, accept, http2, replayed,
							got.StatusCode, a, len(text), want.StatusCode, b, len(wantText))
					}
				}
			}
		}
	}
}

// httpguard cannot decompress zstd, so it compares such bodies byte for byte.
// Different bytes must produce the not-comparable problem rather than a
// mismatch.
func TestZstdBodies(t *testing.T) {
	z, err := zstd.NewWriter(nil)
	if err != nil {
		t.Fatal(err)
	}
	defer z.Close()
	s := serve(t, idempotent(t, http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {})), false)
	body := z.EncodeAll([]byte(`{"skuId":1}`), nil)
	other := z.EncodeAll([]byte(`{"skuId": 1}`), nil)
	for n, c := range []struct {
		body []byte
		want string
	}{{body, ""}, {body, ""}, {other, "#not-comparable"}} {
		_, text := post(t, s, "identity", "k1", bytes.NewReader(c.body), "Content-Type", "application/json", "Content-Encoding", "zstd")
		if !strings.Contains(text, c.want) || c.want == "" && text != "" {
			t.Errorf("request %d: unexpected response body: %s", n, text)
		}
	}
}
