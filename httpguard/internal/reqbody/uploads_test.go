package reqbody_test

import (
	"net/http"
	"net/http/httptest"
	"os"
	"testing"
	"time"

	"github.com/quorumlock/quorumlock/fingerprint"
	"github.com/quorumlock/quorumlock/httpguard"
	"github.com/quorumlock/quorumlock/httpguard/internal/guardtest"
	"github.com/quorumlock/quorumlock/httpguard/internal/reqbody"
	"github.com/quorumlock/quorumlock/idempotency"
	"github.com/quorumlock/quorumlock/idempotency/memstore"
)

func TestMiddlewareRemovesUploadsOfItsCopies(t *testing.T) {
	dir := t.TempDir()
	t.Setenv("TMPDIR", dir)
	wantFiles := func(t *testing.T, want int) {
		t.Helper()
		if files, err := os.ReadDir(dir); err != nil || len(files) != want {
			t.Errorf("got %d temporary files (%v), want %d", len(files), err, want)
		}
	}
	once := func(h http.Handler) http.Handler {
		return guardtest.SubmitOnceOn(t, guardtest.NewMemoryLock(), httpguard.SubmitConfig{}, h)
	}
	idempotent := func(h http.Handler) http.Handler {
		return guardtest.IdempotentOn(t, guardtest.NewGuard(t, memstore.New(nil), idempotency.Config{}), httpguard.IdempotentConfig{KeylessWindow: time.Hour}, h)
	}
	for name, c := range map[string]struct {
		wrap func(http.Handler) http.Handler
		key  []string
	}{
		"SubmitOnce":        {once, nil},
		"SubmitOnce, keyed": {once, []string{"k1"}},
		"Idempotent":        {idempotent, nil},
		"Idempotent, keyed": {idempotent, []string{"k1"}},
	} {
		t.Run(name, func(t *testing.T) {
			for _, end := range []http.HandlerFunc{guardtest.Created, guardtest.Panics} {
				r := guardtest.UploadRequest(t)
				r.Header["Idempotency-Key"] = c.key
				parsed := false
				guardtest.Recorded(c.wrap(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
					parsed = r.ParseMultipartForm(0) == nil
					wantFiles(t, 1)
					end(w, r)
				})), r)
				if !parsed {
					t.Error("the form was not parsed")
				}
				wantFiles(t, 0)
			}
		})
	}
	t.Run("form of outer middleware", func(t *testing.T) {
		r := guardtest.UploadRequest(t)
		r.ParseMultipartForm(0)
		reqbody.ServeCopy(http.HandlerFunc(guardtest.Created), httptest.NewRecorder(), r.WithContext(t.Context()))
		wantFiles(t, 1)
	})
}

func TestIdempotentRemovesUploadsThatCallbacksParse(t *testing.T) {
	dir := t.TempDir()
	t.Setenv("TMPDIR", dir)
	parse := func(r *http.Request) string {
		if err := r.ParseMultipartForm(0); err != nil {
			t.Error(err)
		}
		return "orders"
	}
	parseAndSum := func(s *fingerprint.Scheme, r *http.Request, _ []byte) (fingerprint.Print, error) {
		return s.Sum([]byte(parse(r))), nil
	}
	for name, cfg := range map[string]httpguard.IdempotentConfig{"Operation": {Operation: parse}, "Fingerprint": {Fingerprint: parseAndSum}} {
		for _, end := range []http.HandlerFunc{guardtest.Created, guardtest.Panics} {
			s := guardtest.NewService(t, cfg, idempotency.Config{})
			s.Create = func(w http.ResponseWriter, r *http.Request) {
				r.ParseMultipartForm(0)
				end(w, r)
			}
			r := guardtest.UploadRequest(t)
			r.Header.Set("Idempotency-Key", "k1")
			guardtest.Recorded(s.Handler, r)
			if left, err := os.ReadDir(dir); err != nil || len(left) != 0 || s.Runs.Load() != 1 {
				t.Errorf("%s: %d runs left %v (%v), want one run and no files", name, s.Runs.Load(), left, err)
			}
		}
	}
}
