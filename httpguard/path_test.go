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
	"github.com/quorumlock/quorumlock/idempotency"
	"github.com/quorumlock/quorumlock/internal/bubble"
)

// mounted serves h as it is, and behind StripPrefix under /orders and /shipments.
func mounted(h http.Handler) http.Handler {
	mux := http.NewServeMux()
	mux.Handle("/", h)
	for _, prefix := range []string{"/orders", "/shipments"} {
		mux.Handle(prefix+"/", http.StripPrefix(prefix, h))
	}
	return mux
}

// postTo posts to target with key k1, through the mounts of s.
func (s *service) postTo(target string) answer {
	r := request("POST", target, "{}")
	r.Header.Set("Idempotency-Key", "k1")
	return record(mounted(s.handler), r)
}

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
				s := newService(t, cfg, idempotency.Config{})
				isOrder(t, s.postTo(paths[0]), false)
				wantProblem(t, s.postTo(paths[1]), http.StatusUnprocessableEntity, "mismatch")
				isOrder(t, s.postTo(paths[0]), true)
			})
		}
	}
}

func TestStrippedPathsDifferOnRealServer(t *testing.T) {
	forEachProtocol(t, func(t *testing.T, http2 bool) {
		for _, aliases := range []bool{false, true} {
			s := newService(t, httpguard.IdempotentConfig{KeylessWindow: time.Hour, PathAliases: aliases}, idempotency.Config{})
			server := serve(t, mounted(s.handler), http2)
			isOrder(t, send(t, server, "POST", "/orders/7/cancel", "{}"), false)
			isOrder(t, send(t, server, "POST", "/shipments/7/cancel", "{}"), aliases)
			isOrder(t, send(t, server, "POST", "/shipments/7/cancel", "{}"), true)

			isOrder(t, send(t, server, "POST", "/orders/7/cancel", "{}", "Idempotency-Key", "k1"), false)
			second := send(t, server, "POST", "/shipments/7/cancel", "{}", "Idempotency-Key", "k1")
			if aliases {
				isOrder(t, second, true)
			} else {
				wantProblem(t, second, http.StatusUnprocessableEntity, "mismatch")
			}
		}
	})
}

func TestPathAliasesApplyToExistingRecords(t *testing.T) {
	s := newService(t, httpguard.IdempotentConfig{}, idempotency.Config{})
	isOrder(t, s.postTo("/orders/7/cancel"), false)
	s.handler = idempotentOn(t, s.guard, httpguard.IdempotentConfig{PathAliases: true}, s.create)
	isOrder(t, s.postTo("/shipments/7/cancel"), true)
	isOrder(t, s.postTo("/shipments/8/cancel"), false)
}

func TestSpellingsOfOnePathMatch(t *testing.T) {
	s := newService(t, httpguard.IdempotentConfig{Operation: oneOperation, Fingerprint: bodyOnly}, idempotency.Config{})
	isOrder(t, s.postTo("/orders/%C3%A9/a"), false)
	for _, target := range []string{"/orders/%c3%a9/%61", "/orders/é/a", "http://shop.test/orders/%C3%A9/a", "/orders/%C3%A9/a?b"} {
		isOrder(t, s.postTo(target), true)
	}
	for _, target := range []string{"/orders/%C3%A9%2Fa", "/orders/%C3%A9/a/", "/orders/%C3%A9/b"} {
		wantProblem(t, s.postTo(target), http.StatusUnprocessableEntity, "mismatch")
	}
}

func TestRequestWithoutRequestURIHasPathOfURL(t *testing.T) {
	s := newService(t, httpguard.IdempotentConfig{Operation: oneOperation, Fingerprint: bodyOnly}, idempotency.Config{})
	post := func(path string) answer {
		r := keyed("k1", "{}")
		r.RequestURI, r.URL.Path = "", path
		return record(s.handler, r)
	}
	isOrder(t, post("/a"), false)
	isOrder(t, s.postTo("/a"), true)
	wantProblem(t, post("/b"), http.StatusUnprocessableEntity, "mismatch")
}

func TestTombstoneMatchesOnlyItsPath(t *testing.T) {
	s := newService(t, httpguard.IdempotentConfig{MaxResponse: 20}, idempotency.Config{})
	s.create = func(w http.ResponseWriter, r *http.Request) { io.WriteString(w, strings.Repeat("x", 100)) }
	s.postTo("/orders/7/cancel")
	wantProblem(t, s.postTo("/shipments/7/cancel"), http.StatusUnprocessableEntity, "mismatch")
	wantProblem(t, s.postTo("/orders/7/cancel"), http.StatusConflict, "replay-unavailable")
}

func TestPathDoesNotCountTowardMaxResponse(t *testing.T) {
	size := len(httpguard.Response{
		Status: http.StatusCreated, Header: http.Header{"Content-Type": {"application/json"}, "Location": {"/orders/o1"}},
		Body: []byte(`{"orderId":"o1"}`),
	}.Result().Response)
	s := newService(t, httpguard.IdempotentConfig{MaxResponse: int64(size)}, idempotency.Config{MaxResponse: size})
	isOrder(t, s.postTo("/orders/7/cancel"), false)
	isOrder(t, s.postTo("/orders/7/cancel"), true)
	wantProblem(t, s.postTo("/shipments/7/cancel"), http.StatusUnprocessableEntity, "mismatch")
}

// CompleteTx stores what Execution.Completion returns.
func TestResultThatHandlerStoresMatchesOnlyItsPath(t *testing.T) {
	s := newService(t, httpguard.IdempotentConfig{}, idempotency.Config{})
	s.create = func(w http.ResponseWriter, r *http.Request) {
		result := httpguard.Response{Status: http.StatusAccepted}.Result()
		if _, err := s.store.Complete(r.Context(), httpguard.RunOf(r.Context()).Completion(result)); err != nil {
			t.Error(err)
		}
	}
	s.postTo("/orders/7/cancel")
	wantProblem(t, s.postTo("/shipments/7/cancel"), http.StatusUnprocessableEntity, "mismatch")
	if a := s.postTo("/orders/7/cancel"); a.status != http.StatusAccepted {
		t.Errorf("got %d, want the stored 202", a.status)
	}
}

func TestReconciledResultMatchesOnlyPathOfItsRetry(t *testing.T) {
	s := newService(t, httpguard.IdempotentConfig{}, idempotency.Config{Reconciler: happened})
	s.create = answers(http.StatusBadGateway)
	s.postTo("/orders/7/cancel")
	isOrder(t, s.postTo("/orders/7/cancel"), true)
	wantProblem(t, s.postTo("/shipments/7/cancel"), http.StatusUnprocessableEntity, "mismatch")
}

func TestOtherPathDuringExecution(t *testing.T) {
	for wait, want := range map[time.Duration]string{0: "409 in-progress", time.Minute: "422 mismatch"} {
		bubble.Test(t, func(t *testing.T) {
			s := newService(t, httpguard.IdempotentConfig{Wait: wait, KeylessWindow: time.Minute}, idempotency.Config{})
			s.create = func(w http.ResponseWriter, r *http.Request) {
				time.Sleep(2 * time.Second)
				created(w, r)
			}
			var all sync.WaitGroup
			defer all.Wait()
			all.Go(func() { isOrder(t, s.postTo("/orders/7/cancel"), false) })
			for _, path := range []string{"/orders/7/cancel", "/shipments/7/cancel"} {
				all.Go(func() { isOrder(t, record(mounted(s.handler), request("POST", path, "{}")), false) })
			}
			time.Sleep(time.Second)
			if wait > 0 {
				all.Go(func() { isOrder(t, s.postTo("/orders/7/cancel"), true) })
			}
			if got := problemName(s.postTo("/shipments/7/cancel")); got != want {
				t.Errorf("Wait %v: got %s, want %s", wait, got, want)
			}
		})
	}
}

func TestOtherPathDoesNotRunAfterUnknownOutcome(t *testing.T) {
	s := newService(t, httpguard.IdempotentConfig{}, idempotency.Config{})
	s.create = answers(http.StatusBadGateway)
	s.postTo("/orders/7/cancel")
	wantProblem(t, s.postTo("/shipments/7/cancel"), http.StatusConflict, "outcome-unknown")
}

func TestKeylessRequestsDifferByWhatRewriteAdds(t *testing.T) {
	cfg := httpguard.IdempotentConfig{KeylessWindow: time.Hour, Operation: oneOperation, Fingerprint: bodyOnly}
	s := newService(t, cfg, idempotency.Config{})
	for _, tenant := range []string{"/a", "/b"} {
		r := request("POST", "/orders", "{}")
		r.URL.Path = tenant + r.URL.Path
		isOrder(t, record(s.handler, r), false)
	}
}

func TestKeylessRecordKeepsItsNameUnlessPathWasRewritten(t *testing.T) {
	cfg := httpguard.IdempotentConfig{KeylessWindow: time.Hour, Operation: oneOperation, Fingerprint: bodyOnly}
	scheme, err := fingerprint.New(fingerprint.Config{})
	if err != nil {
		t.Fatal(err)
	}
	for _, target := range []string{"/a?b", "/%61%2f", "/é", "//a/../b", "http://shop.test/a", "http://shop.test", "*"} {
		s := newService(t, cfg, idempotency.Config{})
		r := request("POST", target, "{}")
		isOrder(t, record(s.handler, r), false)
		sum := sha256.Sum256(fmt.Appendf(nil, "POST %s %s", r.URL.EscapedPath(), scheme.Sum([]byte("{}"))))
		key := idempotency.Key{Operation: "cancel", Principal: "u1", Value: fmt.Sprintf("\x1fkeyless-%x", sum)}
		if _, _, err := s.guard.Lookup(t.Context(), key); err != nil {
			t.Errorf("%s: %v", target, err)
		}
	}
}
