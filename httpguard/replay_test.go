package httpguard_test

import (
	"cmp"
	"io"
	"net/http"
	"strconv"
	"strings"
	"testing"

	"github.com/quorumlock/quorumlock/httpguard"
	"github.com/quorumlock/quorumlock/httpguard/internal/guardtest"
	"github.com/quorumlock/quorumlock/idempotency"
)

func TestReplayHasEncodingThatRetryAccepts(t *testing.T) {
	const limit = 1000
	plain := strings.Repeat("x", limit)
	zipped := guardtest.Gzipped(t, plain, 9)
	wrapped, _ := guardtest.Deflated(t, plain)
	const same, decompressed, refused = "same", "decompressed", "refused"
	for name, c := range map[string]struct {
		coding, body string // gzip and zipped, if empty
		vary         string
		accept       []string
		want         string
	}{
		"no header":        {want: same},
		"named":            {accept: []string{"br, GZIP ; q=0.5"}, want: same},
		"second line":      {accept: []string{"br", "gzip"}, want: same},
		"other name":       {accept: []string{"x-gzip"}, want: same},
		"any":              {accept: []string{"*"}, want: same},
		"only that":        {accept: []string{"gzip, *;q=0"}, want: same},
		"identity":         {accept: []string{"identity"}, want: decompressed},
		"empty header":     {accept: []string{""}, want: decompressed},
		"another":          {accept: []string{"br"}, want: decompressed},
		"weight of zero":   {accept: []string{"gzip;\tQ=0.0"}, want: decompressed},
		"any other":        {accept: []string{"*, gzip;q=0"}, want: decompressed},
		"none":             {accept: []string{"identity, *;q=0"}, want: decompressed},
		"deflate":          {coding: "deflate", body: wrapped, accept: []string{"gzip"}, want: decompressed},
		"large":            {body: guardtest.Gzipped(t, plain+"x", 9), accept: []string{"identity"}, want: refused},
		"large, accepted":  {body: guardtest.Gzipped(t, plain+"x", 9), accept: []string{"gzip"}, want: same},
		"br":               {coding: "br", body: "?", vary: "Origin, Accept-Encoding", accept: []string{"gzip"}, want: refused},
		"br, accepted":     {coding: "br", body: "?", vary: "Accept-Encoding", accept: []string{"br"}, want: same},
		"br for everybody": {coding: "br", body: "?", accept: []string{"gzip"}, want: same},
		"not compressed":   {coding: "identity", body: "?", vary: "Accept-Encoding", accept: []string{"gzip"}, want: same},
		"corrupt":          {body: zipped[:len(zipped)-1], accept: []string{"identity"}, want: refused},
	} {
		t.Run(name, func(t *testing.T) {
			coding, body := cmp.Or(c.coding, "gzip"), cmp.Or(c.body, zipped)
			s := guardtest.NewService(t, httpguard.IdempotentConfig{MaxResponse: limit}, idempotency.Config{})
			s.Create = func(w http.ResponseWriter, r *http.Request) {
				w.Header().Set("Content-Encoding", coding)
				w.Header().Set("Content-Length", strconv.Itoa(len(body)))
				w.Header().Set("ETag", `"1"`)
				w.Header().Set("Location", "/orders/o1")
				w.Header().Set("Vary", c.vary)
				w.WriteHeader(http.StatusCreated)
				io.WriteString(w, body)
			}
			server := guardtest.Serve(t, s.Handler, false)
			server.Client().Transport.(*http.Transport).DisableCompression = true
			check := func(accept []string, want string) {
				t.Helper()
				header := []string{"Idempotency-Key", "k1"}
				for _, line := range accept {
					header = append(header, "Accept-Encoding", line)
				}
				a := guardtest.Send(t, server, "POST", "/orders", "{}", header...)
				got := [3]string{a.Body, a.Header.Get("Content-Encoding"), a.Header.Get("ETag")}
				responses := map[string][3]string{same: {body, coding, `"1"`}, decompressed: {plain}}
				if want == refused {
					guardtest.WantProblem(t, a, http.StatusConflict, "replay-unavailable")
				} else if a.Status != http.StatusCreated || got != responses[want] {
					t.Errorf("Accept-Encoding %q: got %d %q, want 201 %s", accept, a.Status, got, want)
				}
				if a.Header.Get("Location") != "/orders/o1" {
					t.Errorf("Accept-Encoding %q: got %v, want Location", accept, a.Header)
				}
			}
			check([]string{coding}, same)
			check(c.accept, c.want)
			check([]string{coding}, same)
			s.WantRuns(1)
		})
	}
}
