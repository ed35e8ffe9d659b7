package httpguard_test

import (
	"crypto/sha256"
	"fmt"
	"io"
	"net/http"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/quorumlock/quorumlock/fingerprint"
	"github.com/quorumlock/quorumlock/httpguard"
	"github.com/quorumlock/quorumlock/httpguard/internal/guardtest"
	"github.com/quorumlock/quorumlock/idempotency"
	"github.com/quorumlock/quorumlock/internal/harness/bubble"
)

func oneOperation(*http.Request) string { return "cancel" }

func bodyOnly(s *fingerprint.Scheme, _ *http.Request, body []byte) (fingerprint.Print, error) {
	return s.Sum(body), nil
}

func TestKeyMatchesOnlyThePathThatWasSent(t *testing.T) {
	for name, cfg := range map[string]httpguard.IdempotentConfig{
		"default":     {},
		"Operation":   {Operation: oneOperation},
		"Fingerprint": {Fingerprint: bodyOnly},
		"both":        {Operation: oneOperation, Fingerprint: bodyOnly},
		"Redact":      {Redact: func(r *httpguard.Response) { *r = httpguard.Response{Status: r.Status, Header: r.Header, Body: r.Body} }},
		"Current":     {Current: func(_ *http.Request, r httpguard.Response) (httpguard.Response, error) { return r, nil }},
	} {
		for _, paths := range [][2]string{
			{"/orders/7/cancel", "/shipments/7/cancel"}, {"/7/cancel", "/orders/7/cancel"}, {"/orders/7/cancel", "/7/cancel"},
		} {
			t.Run(name+paths[0]+paths[1], func(t *testing.T) {
				s := guardtest.NewService(t, cfg, idempotency.Config{})
				guardtest.IsOrder(t, s.PostTo(paths[0]), false)
				guardtest.WantProblem(t, s.PostTo(paths[1]), http.StatusUnprocessableEntity, "mismatch")
				guardtest.IsOrder(t, s.PostTo(paths[0]), true)
			})
		}
	}
}

func TestStrippedPathsDifferOnRealServer(t *testing.T) {
	guardtest.ForEachProtocol(t, func(t *testing.T, http2 bool) {
		for _, aliases := range []bool{false, true} {
			s := guardtest.NewService(t, httpguard.IdempotentConfig{KeylessWindow: time.Hour, PathAliases: aliases}, idempotency.Config{})
			server := guardtest.Serve(t, guardtest.Mounted(s.Handler), http2)
			guardtest.IsOrder(t, guardtest.Send(t, server, "POST", "/orders/7/cancel", "{}"), false)
			guardtest.IsOrder(t, guardtest.Send(t, server, "POST", "/shipments/7/cancel", "{}"), aliases)
			guardtest.IsOrder(t, guardtest.Send(t, server, "POST", "/shipments/7/cancel", "{}"), true)

			guardtest.IsOrder(t, guardtest.Send(t, server, "POST", "/orders/7/cancel", "{}", "Idempotency-Key", "k1"), false)
			second := guardtest.Send(t, server, "POST", "/shipments/7/cancel", "{}", "Idempotency-Key", "k1")
			if aliases {
				guardtest.IsOrder(t, second, true)
			} else {
				guardtest.WantProblem(t, second, http.StatusUnprocessableEntity, "mismatch")
			}
		}
	})
}

func TestPathAliasesApplyToExistingRecords(t *testing.T) {
	s := guardtest.NewService(t, httpguard.IdempotentConfig{}, idempotency.Config{})
	guardtest.IsOrder(t, s.PostTo("/orders/7/cancel"), false)
	s.Handler = guardtest.IdempotentOn(t, s.Guard, httpguard.IdempotentConfig{PathAliases: true}, s.Create)
	guardtest.IsOrder(t, s.PostTo("/shipments/7/cancel"), true)
	guardtest.IsOrder(t, s.PostTo("/shipments/8/cancel"), false)
}

func TestSpellingsOfOnePathMatch(t *testing.T) {
	s := guardtest.NewService(t, httpguard.IdempotentConfig{Operation: oneOperation, Fingerprint: bodyOnly}, idempotency.Config{})
	guardtest.IsOrder(t, s.PostTo("/orders/%C3%A9/a"), false)
	for _, target := range []string{"/orders/%c3%a9/%61", "/orders/é/a", "http://shop.test/orders/%C3%A9/a", "/orders/%C3%A9/a?b"} {
		guardtest.IsOrder(t, s.PostTo(target), true)
	}
	for _, target := range []string{"/orders/%C3%A9%2Fa", "/orders/%C3%A9/a/", "/orders/%C3%A9/b"} {
		guardtest.WantProblem(t, s.PostTo(target), http.StatusUnprocessableEntity, "mismatch")
	}
}

func TestRequestWithoutRequestURIHasPathOfURL(t *testing.T) {
	s := guardtest.NewService(t, httpguard.IdempotentConfig{Operation: oneOperation, Fingerprint: bodyOnly}, idempotency.Config{})
	post := func(path string) guardtest.Answer {
		r := guardtest.Keyed("k1", "{}")
		r.RequestURI, r.URL.Path = "", path
		return guardtest.Record(s.Handler, r)
	}
	guardtest.IsOrder(t, post("/a"), false)
	guardtest.IsOrder(t, s.PostTo("/a"), true)
	guardtest.WantProblem(t, post("/b"), http.StatusUnprocessableEntity, "mismatch")
}

func TestTombstoneMatchesOnlyItsPath(t *testing.T) {
	s := guardtest.NewService(t, httpguard.IdempotentConfig{MaxResponse: 20}, idempotency.Config{})
	s.Create = func(w http.ResponseWriter, r *http.Request) { io.WriteString(w, strings.Repeat("x", 100)) }
	s.PostTo("/orders/7/cancel")
	guardtest.WantProblem(t, s.PostTo("/shipments/7/cancel"), http.StatusUnprocessableEntity, "mismatch")
	guardtest.WantProblem(t, s.PostTo("/orders/7/cancel"), http.StatusConflict, "replay-unavailable")
}

func TestPathDoesNotCountTowardMaxResponse(t *testing.T) {
	size := len(httpguard.Response{
		Status: http.StatusCreated, Header: http.Header{"Content-Type": {"application/json"}, "Location": {"/orders/o1"}},
		Body: []byte(`{"orderId":"o1"}`),
	}.Result().Response)
	s := guardtest.NewService(t, httpguard.IdempotentConfig{MaxResponse: int64(size)}, idempotency.Config{MaxResponse: size})
	guardtest.IsOrder(t, s.PostTo("/orders/7/cancel"), false)
	guardtest.IsOrder(t, s.PostTo("/orders/7/cancel"), true)
	guardtest.WantProblem(t, s.PostTo("/shipments/7/cancel"), http.StatusUnprocessableEntity, "mismatch")
}

// CompleteTx stores what Execution.Completion returns.
func TestResultThatHandlerStoresMatchesOnlyItsPath(t *testing.T) {
	s := guardtest.NewService(t, httpguard.IdempotentConfig{}, idempotency.Config{})
	s.Create = func(w http.ResponseWriter, r *http.Request) {
		result := httpguard.Response{Status: http.StatusAccepted}.Result()
		if _, err := s.Store.Complete(r.Context(), httpguard.RunOf(r.Context()).Completion(result)); err != nil {
			t.Error(err)
		}
	}
	s.PostTo("/orders/7/cancel")
	guardtest.WantProblem(t, s.PostTo("/shipments/7/cancel"), http.StatusUnprocessableEntity, "mismatch")
	if a := s.PostTo("/orders/7/cancel"); a.Status != http.StatusAccepted {
		t.Errorf("got %d, want the stored 202", a.Status)
	}
}

func TestReconciledResultMatchesOnlyPathOfItsRetry(t *testing.T) {
	s := guardtest.NewService(t, httpguard.IdempotentConfig{}, idempotency.Config{Reconciler: guardtest.Happened})
	s.Create = guardtest.Answers(http.StatusBadGateway)
	s.PostTo("/orders/7/cancel")
	guardtest.IsOrder(t, s.PostTo("/orders/7/cancel"), true)
	guardtest.WantProblem(t, s.PostTo("/shipments/7/cancel"), http.StatusUnprocessableEntity, "mismatch")
}

func TestOtherPathDuringExecution(t *testing.T) {
	for wait, want := range map[time.Duration]string{0: "409 in-progress", time.Minute: "422 mismatch"} {
		bubble.Test(t, func(t *testing.T) {
			s := guardtest.NewService(t, httpguard.IdempotentConfig{Wait: wait, KeylessWindow: time.Minute}, idempotency.Config{})
			s.Create = func(w http.ResponseWriter, r *http.Request) {
				time.Sleep(2 * time.Second)
				guardtest.Created(w, r)
			}
			var all sync.WaitGroup
			defer all.Wait()
			all.Go(func() { guardtest.IsOrder(t, s.PostTo("/orders/7/cancel"), false) })
			for _, path := range []string{"/orders/7/cancel", "/shipments/7/cancel"} {
				all.Go(func() {
					guardtest.IsOrder(t, guardtest.Record(guardtest.Mounted(s.Handler), guardtest.Request("POST", path, "{}")), false)
				})
			}
			time.Sleep(time.Second)
			if wait > 0 {
				all.Go(func() { guardtest.IsOrder(t, s.PostTo("/orders/7/cancel"), true) })
			}
			if got := guardtest.ProblemName(s.PostTo("/shipments/7/cancel")); got != want {
				t.Errorf("Wait %v: got %s, want %s", wait, got, want)
			}
		})
	}
}

func TestOtherPathDoesNotRunAfterUnknownOutcome(t *testing.T) {
	s := guardtest.NewService(t, httpguard.IdempotentConfig{}, idempotency.Config{})
	s.Create = guardtest.Answers(http.StatusBadGateway)
	s.PostTo("/orders/7/cancel")
	guardtest.WantProblem(t, s.PostTo("/shipments/7/cancel"), http.StatusConflict, "outcome-unknown")
}

func TestKeylessRequestsDifferByWhatRewriteAdds(t *testing.T) {
	cfg := httpguard.IdempotentConfig{KeylessWindow: time.Hour, Operation: oneOperation, Fingerprint: bodyOnly}
	s := guardtest.NewService(t, cfg, idempotency.Config{})
	for _, tenant := range []string{"/a", "/b"} {
		r := guardtest.Request("POST", "/orders", "{}")
		r.URL.Path = tenant + r.URL.Path
		guardtest.IsOrder(t, guardtest.Record(s.Handler, r), false)
	}
}

func TestKeylessRecordKeepsItsNameUnlessPathWasRewritten(t *testing.T) {
	cfg := httpguard.IdempotentConfig{KeylessWindow: time.Hour, Operation: oneOperation, Fingerprint: bodyOnly}
	scheme, err := fingerprint.New(fingerprint.Config{})
	if err != nil {
		t.Fatal(err)
	}
	for _, target := range []string{"/a?b", "/%61%2f", "/é", "//a/../b", "http://shop.test/a", "http://shop.test", "*"} {
		s := guardtest.NewService(t, cfg, idempotency.Config{})
		r := guardtest.Request("POST", target, "{}")
		guardtest.IsOrder(t, guardtest.Record(s.Handler, r), false)
		sum := sha256.Sum256(fmt.Appendf(nil, "POST %s %s", r.URL.EscapedPath(), scheme.Sum([]byte("{}"))))
		key := idempotency.Key{Operation: "cancel", Principal: "u1", Value: fmt.Sprintf("\x1fkeyless-%x", sum)}
		if _, _, err := s.Guard.Lookup(t.Context(), key); err != nil {
			t.Errorf("%s: %v", target, err)
		}
	}
}
