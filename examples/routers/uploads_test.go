package routers

import (
	"context"
	"io"
	"mime/multipart"
	"net/http"
	"os"
	"strings"
	"testing"

	"github.com/gin-gonic/gin"
	echo4 "github.com/labstack/echo/v4"
	echo5 "github.com/labstack/echo/v5"

	"github.com/quorumlock/quorumlock/httpguard"
	"github.com/quorumlock/quorumlock/idempotency/pgstore"
	"github.com/quorumlock/quorumlock/redlock"
	"github.com/quorumlock/quorumlock/redlocktest"
)

// newUpload returns an order with a file. The test fails unless it has one run, and leaves no
// temporary file.
func newUpload(t *testing.T, s *service) *http.Request {
	dir := t.TempDir()
	t.Setenv("TMPDIR", dir)
	t.Cleanup(func() {
		if left := must(os.ReadDir(dir)); len(left) != 0 || s.runs.Load() != 1 {
			t.Errorf("%d runs left %v, want one run and no files", s.runs.Load(), left)
		}
	})
	var body strings.Builder
	form := multipart.NewWriter(&body)
	io.WriteString(must(form.CreateFormFile("file", "order.txt")), "a book")
	form.Close()
	r := newOrder(s.key, body.String())
	r.Header.Set("Content-Type", form.FormDataContentType())
	return r
}

func parseToDisk(t *testing.T, r *http.Request) {
	if err := r.ParseMultipartForm(0); err != nil || len(must(os.ReadDir(os.TempDir()))) != 1 {
		t.Errorf("the upload is not in a temporary file: %v", err)
	}
}

// submitOnce returns h behind the duplicate guard, which copies the request.
func submitOnce(s *service, h http.HandlerFunc) http.HandlerFunc {
	locker := httpguard.Quorum(redlocktest.NewNodes(1).Locker(s.t, redlock.Config{}))
	return must(httpguard.SubmitOnce(locker, httpguard.SubmitConfig{Principal: alice}))(h).ServeHTTP
}

// uploadRouters adds to routers those that copy the request again inside the guard.
var uploadRouters = map[string]func(*service, http.HandlerFunc) http.Handler{
	"chi": newChi, "echo4": wrapInEcho4, "echo5": wrapInEcho5, "gin": wrapInGin,
	"SubmitOnce": func(s *service, h http.HandlerFunc) http.Handler { return newChi(s, submitOnce(s, h)) },
	"echo4 copy": func(s *service, h http.HandlerFunc) http.Handler {
		return newEcho4(s, func(c echo4.Context) error {
			c.SetRequest(c.Request().Clone(c.Request().Context()))
			return echo4.WrapHandler(h)(c)
		})
	},
	"echo5 copy": func(s *service, h http.HandlerFunc) http.Handler {
		return newEcho5(s, func(c *echo5.Context) error {
			c.SetRequest(c.Request().Clone(c.Request().Context()))
			return echo5.WrapHandler(h)(c)
		})
	},
	"gin copy": func(s *service, h http.HandlerFunc) http.Handler {
		return newGin(s, func(c *gin.Context) {
			c.Request = c.Request.Clone(c.Request.Context())
			h(c.Writer, c.Request)
		})
	},
}

func TestRecipesRemoveUploads(t *testing.T) {
	for name, newRouter := range uploadRouters {
		for _, way := range []string{"success", "panic", "unguarded"} {
			if name == "chi" && way == "unguarded" {
				continue // only chi itself copies this request
			}
			forEachGuard(t, name+"/"+way, func(t *testing.T, s *service) {
				r := newUpload(t, s)
				if way == "unguarded" {
					r.Method = "PUT"
				}
				send(t, newRouter(s, func(_ http.ResponseWriter, r *http.Request) {
					parseToDisk(t, r)
					if way == "panic" {
						panic(errDeclined)
					}
				}), r)
			})
		}
	}
}

func TestRecipesKeepUploadsForAfterCommit(t *testing.T) {
	for name, newRouter := range uploadRouters {
		for _, way := range []string{"keyed", "windowed", "unrecorded"} {
			t.Run(name+"/"+way, func(t *testing.T) {
				s := newTxService(t)
				r := newUpload(t, s)
				r.Header.Set("X-User", s.key)
				if way != "keyed" {
					r.Header.Del("Idempotency-Key")
				}
				if way == "windowed" {
					s.window = never
				}
				var content []byte
				got := send(t, newRouter(s, func(w http.ResponseWriter, r *http.Request) {
					parseToDisk(t, r)
					pgstore.AfterCommit(r.Context(), func(context.Context) {
						file := must(r.MultipartForm.File["file"][0].Open())
						defer file.Close()
						content = must(io.ReadAll(file))
					})
					w.WriteHeader(201)
				}), r)
				if got.status != 201 || string(content) != "a book" {
					t.Errorf("got %+v, and read %q after the commit", got, content)
				}
			})
		}
	}
}

func TestHandlerThatOutlivesGuardLeavesNoUploads(t *testing.T) {
	s := newTxService(t)
	var late *http.Request
	send(t, newChi(s, func(_ http.ResponseWriter, r *http.Request) { late = r }), newUpload(t, s))
	submitOnce(s, func(_ http.ResponseWriter, r *http.Request) { parseToDisk(t, r) })(nil, late)
	if late.MultipartForm != nil || len(must(io.ReadAll(late.Body))) != 0 {
		t.Error("the form was not parsed on a copy")
	}
}
