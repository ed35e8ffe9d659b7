package httpguard_test

import (
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"runtime"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/quorumlock/quorumlock/clock"
	"github.com/quorumlock/quorumlock/httpguard"
	"github.com/quorumlock/quorumlock/idempotency"
	"github.com/quorumlock/quorumlock/internal/bubble"
)

func TestKeysAreScopedToPrincipal(t *testing.T) {
	s := newService(t, httpguard.IdempotentConfig{Operation: func(*http.Request) string { return "orders" }}, idempotency.Config{})
	for _, c := range []struct {
		user, key string
		replayed  bool
	}{
		{"u1", "k1", false}, {"u2", "k1", false}, {"u1", "k1", true}, {"u2", "k1", true},
		{"a:b", "c", false}, {"a", "b:c", false},
		{strings.Repeat("u", 300), "k1", false}, {strings.Repeat("u", 299) + "v", "k1", false},
	} {
		r := keyed(c.key, "{}")
		r.Header.Set("User", c.user)
		isOrder(t, record(s.handler, r), c.replayed)
	}
	r := keyed("k1", "{}")
	r.Header.Del("User")
	wantProblem(t, record(s.handler, r), http.StatusForbidden, "principal-missing")
}

// A shortened principal must not collide with another long principal or with
// one that equals its shortened form.
func TestLongPrincipalsDoNotCollide(t *testing.T) {
	s := newService(t, httpguard.IdempotentConfig{}, idempotency.Config{})
	long := strings.Repeat("p", 300)
	digest := sha256.Sum256([]byte(long))
	for n, principal := range []string{long, long + "p", long[:255], fmt.Sprintf("%s ~%x", long[:128], digest)} {
		for again := range 2 {
			r := keyed("k1", `{"skuId":1}`)
			r.Header.Set("User", principal)
			isOrder(t, record(s.handler, r), again > 0)
		}
		if got := s.runs.Load(); got != int64(n+1) {
			t.Errorf("after %q: %d runs, want %d", principal, got, n+1)
		}
	}
}

func TestKeysAreScopedToOperation(t *testing.T) {
	s := newService(t, httpguard.IdempotentConfig{Methods: []string{"POST", "PUT", "PATCH"}}, idempotency.Config{})
	long := "/loc/" + strings.Repeat("x", 400)
	for _, replayed := range []bool{false, true} {
		for _, c := range []struct{ method, path string }{
			{"PATCH", "/loc/123"}, {"PATCH", "/loc/456"}, {"POST", "/loc/123"}, {"PUT", "/loc/123"}, {"PUT", long + "1"}, {"PUT", long + "2"},
		} {
			r := request(c.method, c.path, "{}")
			r.Header.Set("Idempotency-Key", "k1")
			isOrder(t, record(s.handler, r), replayed)
		}
	}
}

// The record is found even if the handler modifies the request.
func TestRequestMutationDoesNotAffectRecord(t *testing.T) {
	s := newService(t, httpguard.IdempotentConfig{}, idempotency.Config{})
	var bodies []string
	inner := http.StripPrefix("/api", http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		body, err := io.ReadAll(r.Body)
		if err != nil || r.ContentLength != int64(len(body)) {
			t.Errorf("ContentLength %d, %d bytes, %v", r.ContentLength, len(body), err)
		}
		bodies = append(bodies, string(body))
		r.Body = io.NopCloser(strings.NewReader("other"))
		r.Header.Set("Content-Type", "text/plain")
		r.Header.Del("Idempotency-Key")
		r.URL.Path = "/rewritten"
		if len(bodies) == 1 {
			httpguard.RunOf(r.Context()).Means(httpguard.NoEffect)
			http.Error(w, "no", http.StatusInternalServerError)
			return
		}
		created(w, r)
	}))
	s.create = inner.ServeHTTP
	post := func() answer {
		r := keyed("k1", `{"skuId": 1}`)
		r.URL.Path = "/api/orders"
		return record(s.handler, r)
	}
	if a := post(); a.status != 500 {
		t.Errorf("%d %s", a.status, a.body)
	}
	isOrder(t, post(), false)
	isOrder(t, post(), true)
	if !slices.Equal(bodies, []string{`{"skuId": 1}`, `{"skuId": 1}`}) {
		t.Errorf("the handler read %q", bodies)
	}
}

func TestClientDisconnectDoesNotCancelHandler(t *testing.T) {
	forEachProtocol(t, func(t *testing.T, http2 bool) {
		s := newService(t, httpguard.IdempotentConfig{}, idempotency.Config{})
		ctx, hangUp := context.WithCancel(t.Context())
		gone := make(chan struct{}) // closed when the server detects the disconnect
		stored := make(chan struct{})
		s.create = func(w http.ResponseWriter, r *http.Request) {
			hangUp()
			<-gone
			if err := r.Context().Err(); err != nil {
				t.Errorf("the handler's context: %v", err)
			}
			created(w, r)
		}
		server := serve(t, http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			stop := context.AfterFunc(r.Context(), func() { close(gone) })
			s.handler.ServeHTTP(w, r)
			if !stop() && s.store.called("complete") == 1 {
				close(stored)
			}
		}), http2)
		if _, err := trySend(ctx, server, "POST", "/orders", strings.NewReader("{}"), "Idempotency-Key", "k1"); !errors.Is(err, context.Canceled) {
			t.Fatalf("the client got %v", err)
		}
		await(t, stored)
		isOrder(t, send(t, server, "POST", "/orders", "{}", "Idempotency-Key", "k1"), true)
		if runs := s.runs.Load(); runs != 1 {
			t.Errorf("%d runs", runs)
		}
	})
}

// The handler blocks until every duplicate has received a response.
func TestIdempotentRunsConcurrentDuplicatesOnce(t *testing.T) {
	forEachProtocol(t, func(t *testing.T, http2 bool) {
		const n = 100
		s := newService(t, httpguard.IdempotentConfig{}, idempotency.Config{})
		end := make(chan struct{})
		s.create = func(w http.ResponseWriter, r *http.Request) {
			<-end
			created(w, r)
		}
		server := serve(t, s.handler, http2)
		answers := make(chan answer, n)
		var all sync.WaitGroup
		for range n {
			all.Go(func() { answers <- send(t, server, "POST", "/orders", "{}", "Idempotency-Key", "k1") })
		}
		for range n - 1 {
			a := await(t, answers)
			wantProblem(t, a, http.StatusConflict, "in-progress")
			if after := a.header.Get("Retry-After"); len(after) != 1 || after < "1" {
				t.Errorf("Retry-After %q", after)
			}
		}
		var others sync.WaitGroup
		other := func() {
			a := send(t, server, "POST", "/orders", "[]", "Idempotency-Key", "k1")
			wantProblem(t, a, http.StatusUnprocessableEntity, "mismatch")
		}
		for range n {
			others.Go(other) // while the first is running
		}
		others.Wait()
		close(end)
		all.Wait()
		isOrder(t, await(t, answers), false)
		for range n {
			others.Go(other)
			all.Go(func() { answers <- send(t, server, "POST", "/orders", "{}", "Idempotency-Key", "k1") })
		}
		all.Wait()
		others.Wait()
		for range n {
			isOrder(t, await(t, answers), true)
		}
		if runs := s.runs.Load(); runs != 1 {
			t.Errorf("%d runs", runs)
		}
	})
}

// Leases use the store's clock, so an offset or jump of one hour on an instance
// has no effect.
func TestClientsClockDoesNotMatter(t *testing.T) {
	for _, by := range []time.Duration{-time.Hour, time.Hour} {
		s := newService(t, httpguard.IdempotentConfig{}, idempotency.Config{})
		wrong := clock.NewSkewed(1)
		wrong.Step(by)
		_, other := s.instance(httpguard.IdempotentConfig{}, idempotency.Config{}, wrong)
		begun, end := make(chan struct{}), make(chan struct{})
		s.create = func(w http.ResponseWriter, r *http.Request) {
			close(begun)
			<-end
			created(w, r)
		}
		first := make(chan answer)
		go func() { first <- s.post() }()
		await(t, begun)
		wantProblem(t, record(other, keyed("k1", `{"skuId":1}`)), http.StatusConflict, "in-progress")
		wrong.Step(by)
		r := keyed("k1", `{"skuId":1}`)
		r.Header.Set("Date", time.Now().Add(by).UTC().Format(http.TimeFormat))
		wantProblem(t, record(other, r), http.StatusConflict, "in-progress")
		close(end)
		isOrder(t, await(t, first), false)
		isOrder(t, record(other, keyed("k1", `{"skuId":1}`)), true)
		if runs := s.runs.Load(); runs != 1 {
			t.Errorf("%d runs", runs)
		}
	}
}

// Run.Means overrides the effect implied by the status code.
func TestFailureAfterTheEffectIsNotRunAgain(t *testing.T) {
	for _, c := range []struct {
		name   string
		create http.HandlerFunc
		want   string // expected response to a retry
		runs   int64
	}{
		{"500", answers(500), "409 outcome-unknown", 1},
		{"panic", func(http.ResponseWriter, *http.Request) { panic("boom") }, "409 outcome-unknown", 1},
		{"committed, then 500", func(w http.ResponseWriter, r *http.Request) {
			httpguard.RunOf(r.Context()).Means(httpguard.Final)
			http.Error(w, "no", http.StatusInternalServerError)
		}, "500", 1},
		{"NoEffect, then 500", func(w http.ResponseWriter, r *http.Request) {
			httpguard.RunOf(r.Context()).Means(httpguard.NoEffect)
			http.Error(w, "no", http.StatusInternalServerError)
		}, "500", 2},
		{"Ambiguous, then 409", func(w http.ResponseWriter, r *http.Request) {
			httpguard.RunOf(r.Context()).Means(httpguard.Ambiguous)
			http.Error(w, "no", http.StatusConflict)
		}, "409 outcome-unknown", 1},
	} {
		t.Run(c.name, func(t *testing.T) {
			s := newService(t, httpguard.IdempotentConfig{}, idempotency.Config{})
			s.create = c.create
			recorded(s.handler, keyed("k1", `{"skuId":1}`))
			checkAnswer(t, s.post(), c.want)
			if runs := s.runs.Load(); runs != c.runs {
				t.Errorf("%d runs, want %d", runs, c.runs)
			}
		})
	}
	var none *httpguard.Run
	none.Means(httpguard.Final) // as for a request without a key
}

// However the handler responds, its record is completed or freed when it
// returns, so a retry never finds it in progress.
func TestHandlerReturnLeavesNoKeyInProgress(t *testing.T) {
	for name, c := range map[string]struct {
		create http.HandlerFunc
		status int // expected for both the first response and the replay
	}{
		"nothing": {func(http.ResponseWriter, *http.Request) {}, 200},
		"status only": {func(w http.ResponseWriter, _ *http.Request) {
			w.WriteHeader(204)
			if _, err := io.WriteString(w, "body"); !errors.Is(err, http.ErrBodyNotAllowed) {
				t.Errorf("204 with a body: %v", err)
			}
		}, 204},
		"error":       {answers(422), 422},
		"redirect":    {func(w http.ResponseWriter, r *http.Request) { http.Redirect(w, r, "/orders/o1", http.StatusSeeOther) }, 303},
		"copy":        {func(w http.ResponseWriter, _ *http.Request) { io.Copy(w, strings.NewReader("copied")) }, 200},
		"early hints": {func(w http.ResponseWriter, _ *http.Request) { w.WriteHeader(103); w.WriteHeader(201) }, 201},
		"twice":       {func(w http.ResponseWriter, _ *http.Request) { w.WriteHeader(201); w.WriteHeader(500) }, 201},
		"flush": {func(w http.ResponseWriter, _ *http.Request) {
			io.WriteString(w, "half")
			http.NewResponseController(w).Flush()
			io.WriteString(w, "way")
		}, 200},
		"hijack": {func(w http.ResponseWriter, _ *http.Request) {
			if _, _, err := http.NewResponseController(w).Hijack(); !errors.Is(err, http.ErrNotSupported) {
				panic(err)
			}
			w.WriteHeader(202)
		}, 202},
	} {
		t.Run(name, func(t *testing.T) {
			s := newService(t, httpguard.IdempotentConfig{}, idempotency.Config{})
			s.create = c.create
			server := serve(t, s.handler, false)
			first := send(t, server, "POST", "/orders", "{}", "Idempotency-Key", "k1")
			again := send(t, server, "POST", "/orders", "{}", "Idempotency-Key", "k1")
			if first.status != c.status || again.status != c.status || first.body != again.body ||
				again.header.Get("Idempotent-Replayed") != "true" {
				t.Errorf("%d %q, then %d %q; want %d replayed", first.status, first.body, again.status, again.body, c.status)
			}
		})
	}
}

func TestGoexitLeavesNoKeyInProgress(t *testing.T) {
	s := newService(t, httpguard.IdempotentConfig{}, idempotency.Config{})
	s.create = func(http.ResponseWriter, *http.Request) { runtime.Goexit() }
	ended := make(chan struct{})
	go func() {
		defer close(ended)
		s.handler.ServeHTTP(httptest.NewRecorder(), keyed("k1", `{"skuId":1}`))
	}()
	<-ended
	wantProblem(t, s.post(), http.StatusConflict, "outcome-unknown")
}

// Each store call fails in each mode, and the store recovers after the
// response. Without a Reconciler, an operation that may have taken effect never
// runs again.
func TestStoreFailureNeverRepeatsEffect(t *testing.T) {
	slowly := func(w http.ResponseWriter, r *http.Request) {
		time.Sleep(20 * time.Second) // longer than the lease
		created(w, r)
	}
	for _, c := range []struct {
		call    string
		handler http.HandlerFunc
		faults  []fault
		first   string // first response, in the format of checkAnswer
		retry   string // response immediately after the store recovers
		later   string // response after the lease expires
		runs    int64
	}{
		{"claim", created, []fault{dead, lost, silent}, "503 store-unavailable", order201, replay201, 1},
		{"renew", slowly, []fault{dead, lost, silent}, order201, replay201, replay201, 1},
		{"complete", created, []fault{dead}, order201, "409 in-progress", "409 outcome-unknown", 1},
		{"complete", created, []fault{lost, silent}, order201, replay201, replay201, 1},
		{"unknown", answers(500), []fault{dead}, "500", "409 in-progress", "409 outcome-unknown", 1},
		{"unknown", answers(500), []fault{lost, silent}, "500", "409 outcome-unknown", "409 outcome-unknown", 1},
		{"abandon", answers(429), []fault{dead}, "429", "409 in-progress", "409 outcome-unknown", 1},
		{"abandon", answers(429), []fault{lost, silent}, "429", "429", "429", 3}, // the key is free each time
	} {
		for _, f := range c.faults {
			t.Run(fmt.Sprint(c.call, f), func(t *testing.T) {
				bubble.Test(t, func(t *testing.T) {
					s := newService(t, httpguard.IdempotentConfig{}, idempotency.Config{})
					s.create = c.handler
					s.store.set(f, c.call)
					check := func(when, want string) {
						t.Helper()
						a := s.post()
						checkAnswer(t, a, want)
						if t.Failed() {
							t.Fatalf("%s: %s", when, problemName(a))
						}
					}
					check("first", c.first)
					if s.store.called(c.call) == 0 {
						t.Fatal("the call was not made")
					}
					s.store.set(noFault, c.call)
					check("retry", c.retry)
					time.Sleep(16 * time.Second)
					check("later", c.later)
					time.Sleep(time.Hour)
					if runs := s.runs.Load(); runs != c.runs {
						t.Errorf("%d runs, want %d", runs, c.runs)
					}
				})
			})
		}
	}
}

// Authorization runs first, so a caller who has lost access cannot obtain a
// replay.
func TestReplayRequiresAuthorization(t *testing.T) {
	s := newService(t, httpguard.IdempotentConfig{}, idempotency.Config{})
	allowed := true
	server := serve(t, http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if !allowed {
			http.Error(w, "no", http.StatusForbidden)
			return
		}
		s.handler.ServeHTTP(w, r)
	}), false)
	isOrder(t, send(t, server, "POST", "/orders", "{}", "Idempotency-Key", "k1"), false)
	allowed = false
	if a := send(t, server, "POST", "/orders", "{}", "Idempotency-Key", "k1"); a.status != http.StatusForbidden {
		t.Errorf("%d %s", a.status, a.body)
	}
}

func TestMiddlewareRetainsNoMemoryPerKey(t *testing.T) {
	lock := newMemoryLock()
	lock.released = make(chan string, 1)
	s := newService(t, httpguard.IdempotentConfig{}, idempotency.Config{})
	s.create = answers(http.StatusTooManyRequests) // frees the key
	h := submitOnceOn(t, lock, httpguard.SubmitConfig{}, s.handler)
	heap := func(round int) int {
		for i := range 3000 {
			body := fmt.Sprintf("[%d,%d]", round, i)
			record(h, request("POST", "/orders", body))
			await(t, lock.released)
			record(h, keyed(fmt.Sprint(round, "-", i), body))
		}
		runtime.GC()
		var m runtime.MemStats
		runtime.ReadMemStats(&m)
		return int(m.HeapAlloc)
	}
	before := heap(1)
	if grown := heap(2) - before; grown > 300<<10 {
		t.Errorf("memory has grown by %d bytes in 6000 requests", grown)
	}
	if keys := lock.keys(); len(keys) > 0 {
		t.Errorf("%d keys are held", len(keys))
	}
}

func TestRunAgainRepeatsOnlyInterruptedRequests(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		s := newService(t, httpguard.IdempotentConfig{}, idempotency.Config{Reconciler: idempotency.RunAgain})
		s.claimAsCrashedOwner(time.Second)
		wantProblem(t, s.post(), http.StatusConflict, "in-progress")
		time.Sleep(2 * time.Second)
		s.create = answers(http.StatusBadGateway)
		if a := s.post(); a.status != http.StatusBadGateway {
			t.Errorf("got status %d after the lease, want the handler's 502", a.status)
		}
		s.create = created
		isOrder(t, s.post(), false)
		isOrder(t, s.post(), true)
	})
}
