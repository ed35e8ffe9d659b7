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
	"github.com/quorumlock/quorumlock/httpguard/internal/guardtest"
	"github.com/quorumlock/quorumlock/idempotency"
	"github.com/quorumlock/quorumlock/internal/harness/bubble"
)

func TestKeysAreScopedToPrincipal(t *testing.T) {
	s := guardtest.NewService(t, httpguard.IdempotentConfig{Operation: func(*http.Request) string { return "orders" }}, idempotency.Config{})
	for _, c := range []struct {
		user, key string
		replayed  bool
	}{
		{"u1", "k1", false}, {"u2", "k1", false}, {"u1", "k1", true}, {"u2", "k1", true},
		{"a:b", "c", false}, {"a", "b:c", false},
		{strings.Repeat("u", 300), "k1", false}, {strings.Repeat("u", 299) + "v", "k1", false},
	} {
		r := guardtest.Keyed(c.key, "{}")
		r.Header.Set("User", c.user)
		guardtest.IsOrder(t, guardtest.Record(s.Handler, r), c.replayed)
	}
	r := guardtest.Keyed("k1", "{}")
	r.Header.Del("User")
	guardtest.WantProblem(t, guardtest.Record(s.Handler, r), http.StatusForbidden, "principal-missing")
}

// A shortened principal must not collide with another long principal or with
// one that equals its shortened form.
func TestLongPrincipalsDoNotCollide(t *testing.T) {
	s := guardtest.NewService(t, httpguard.IdempotentConfig{}, idempotency.Config{})
	long := strings.Repeat("p", 300)
	digest := sha256.Sum256([]byte(long))
	for n, principal := range []string{long, long + "p", long[:255], fmt.Sprintf("%s ~%x", long[:128], digest)} {
		for again := range 2 {
			r := guardtest.Keyed("k1", `{"skuId":1}`)
			r.Header.Set("User", principal)
			guardtest.IsOrder(t, guardtest.Record(s.Handler, r), again > 0)
		}
		if got := s.Runs.Load(); got != int64(n+1) {
			t.Errorf("after %q: %d runs, want %d", principal, got, n+1)
		}
	}
}

func TestKeysAreScopedToOperation(t *testing.T) {
	s := guardtest.NewService(t, httpguard.IdempotentConfig{Methods: []string{"POST", "PUT", "PATCH"}}, idempotency.Config{})
	long := "/loc/" + strings.Repeat("x", 400)
	for _, replayed := range []bool{false, true} {
		for _, c := range []struct{ method, path string }{
			{"PATCH", "/loc/123"}, {"PATCH", "/loc/456"}, {"POST", "/loc/123"}, {"PUT", "/loc/123"}, {"PUT", long + "1"}, {"PUT", long + "2"},
		} {
			r := guardtest.Request(c.method, c.path, "{}")
			r.Header.Set("Idempotency-Key", "k1")
			guardtest.IsOrder(t, guardtest.Record(s.Handler, r), replayed)
		}
	}
}

// The record is found even if the handler modifies the request.
func TestRequestMutationDoesNotAffectRecord(t *testing.T) {
	s := guardtest.NewService(t, httpguard.IdempotentConfig{}, idempotency.Config{})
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
		guardtest.Created(w, r)
	}))
	s.Create = inner.ServeHTTP
	post := func() guardtest.Answer {
		r := guardtest.Keyed("k1", `{"skuId": 1}`)
		r.URL.Path = "/api/orders"
		return guardtest.Record(s.Handler, r)
	}
	if a := post(); a.Status != 500 {
		t.Errorf("%d %s", a.Status, a.Body)
	}
	guardtest.IsOrder(t, post(), false)
	guardtest.IsOrder(t, post(), true)
	if !slices.Equal(bodies, []string{`{"skuId": 1}`, `{"skuId": 1}`}) {
		t.Errorf("the handler read %q", bodies)
	}
}

func TestClientDisconnectDoesNotCancelHandler(t *testing.T) {
	guardtest.ForEachProtocol(t, func(t *testing.T, http2 bool) {
		s := guardtest.NewService(t, httpguard.IdempotentConfig{}, idempotency.Config{})
		ctx, hangUp := context.WithCancel(t.Context())
		gone := make(chan struct{}) // closed when the server detects the disconnect
		stored := make(chan struct{})
		s.Create = func(w http.ResponseWriter, r *http.Request) {
			hangUp()
			<-gone
			if err := r.Context().Err(); err != nil {
				t.Errorf("the handler's context: %v", err)
			}
			guardtest.Created(w, r)
		}
		server := guardtest.Serve(t, http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			stop := context.AfterFunc(r.Context(), func() { close(gone) })
			s.Handler.ServeHTTP(w, r)
			if !stop() && s.Store.Called("complete") == 1 {
				close(stored)
			}
		}), http2)
		if _, err := guardtest.TrySend(ctx, server, "POST", "/orders", strings.NewReader("{}"), "Idempotency-Key", "k1"); !errors.Is(err, context.Canceled) {
			t.Fatalf("the client got %v", err)
		}
		guardtest.Await(t, stored)
		guardtest.IsOrder(t, guardtest.Send(t, server, "POST", "/orders", "{}", "Idempotency-Key", "k1"), true)
		if runs := s.Runs.Load(); runs != 1 {
			t.Errorf("%d runs", runs)
		}
	})
}

// The handler blocks until every duplicate has received a response.
func TestIdempotentRunsConcurrentDuplicatesOnce(t *testing.T) {
	guardtest.ForEachProtocol(t, func(t *testing.T, http2 bool) {
		const n = 100
		s := guardtest.NewService(t, httpguard.IdempotentConfig{}, idempotency.Config{})
		end := make(chan struct{})
		s.Create = func(w http.ResponseWriter, r *http.Request) {
			<-end
			guardtest.Created(w, r)
		}
		server := guardtest.Serve(t, s.Handler, http2)
		answers := make(chan guardtest.Answer, n)
		var all sync.WaitGroup
		for range n {
			all.Go(func() { answers <- guardtest.Send(t, server, "POST", "/orders", "{}", "Idempotency-Key", "k1") })
		}
		for range n - 1 {
			a := guardtest.Await(t, answers)
			guardtest.WantProblem(t, a, http.StatusConflict, "in-progress")
			if after := a.Header.Get("Retry-After"); len(after) != 1 || after < "1" {
				t.Errorf("Retry-After %q", after)
			}
		}
		var others sync.WaitGroup
		other := func() {
			a := guardtest.Send(t, server, "POST", "/orders", "[]", "Idempotency-Key", "k1")
			guardtest.WantProblem(t, a, http.StatusUnprocessableEntity, "mismatch")
		}
		for range n {
			others.Go(other) // while the first is running
		}
		others.Wait()
		close(end)
		all.Wait()
		guardtest.IsOrder(t, guardtest.Await(t, answers), false)
		for range n {
			others.Go(other)
			all.Go(func() { answers <- guardtest.Send(t, server, "POST", "/orders", "{}", "Idempotency-Key", "k1") })
		}
		all.Wait()
		others.Wait()
		for range n {
			guardtest.IsOrder(t, guardtest.Await(t, answers), true)
		}
		if runs := s.Runs.Load(); runs != 1 {
			t.Errorf("%d runs", runs)
		}
	})
}

// Leases use the store's clock, so an offset or jump of one hour on an instance
// has no effect.
func TestClientsClockDoesNotMatter(t *testing.T) {
	for _, by := range []time.Duration{-time.Hour, time.Hour} {
		s := guardtest.NewService(t, httpguard.IdempotentConfig{}, idempotency.Config{})
		wrong := clock.NewSkewed(1)
		wrong.Step(by)
		_, other := s.Instance(httpguard.IdempotentConfig{}, idempotency.Config{}, wrong)
		begun, end := make(chan struct{}), make(chan struct{})
		s.Create = func(w http.ResponseWriter, r *http.Request) {
			close(begun)
			<-end
			guardtest.Created(w, r)
		}
		first := make(chan guardtest.Answer)
		go func() { first <- s.Post() }()
		guardtest.Await(t, begun)
		guardtest.WantProblem(t, guardtest.Record(other, guardtest.Keyed("k1", `{"skuId":1}`)), http.StatusConflict, "in-progress")
		wrong.Step(by)
		r := guardtest.Keyed("k1", `{"skuId":1}`)
		r.Header.Set("Date", time.Now().Add(by).UTC().Format(http.TimeFormat))
		guardtest.WantProblem(t, guardtest.Record(other, r), http.StatusConflict, "in-progress")
		close(end)
		guardtest.IsOrder(t, guardtest.Await(t, first), false)
		guardtest.IsOrder(t, guardtest.Record(other, guardtest.Keyed("k1", `{"skuId":1}`)), true)
		if runs := s.Runs.Load(); runs != 1 {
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
		{"500", guardtest.Answers(500), "409 outcome-unknown", 1},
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
			s := guardtest.NewService(t, httpguard.IdempotentConfig{}, idempotency.Config{})
			s.Create = c.create
			guardtest.Recorded(s.Handler, guardtest.Keyed("k1", `{"skuId":1}`))
			checkAnswer(t, s.Post(), c.want)
			if runs := s.Runs.Load(); runs != c.runs {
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
		"error":       {guardtest.Answers(422), 422},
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
			s := guardtest.NewService(t, httpguard.IdempotentConfig{}, idempotency.Config{})
			s.Create = c.create
			server := guardtest.Serve(t, s.Handler, false)
			first := guardtest.Send(t, server, "POST", "/orders", "{}", "Idempotency-Key", "k1")
			again := guardtest.Send(t, server, "POST", "/orders", "{}", "Idempotency-Key", "k1")
			if first.Status != c.status || again.Status != c.status || first.Body != again.Body ||
				again.Header.Get("Idempotent-Replayed") != "true" {
				t.Errorf("%d %q, then %d %q; want %d replayed", first.Status, first.Body, again.Status, again.Body, c.status)
			}
		})
	}
}

func TestGoexitLeavesNoKeyInProgress(t *testing.T) {
	s := guardtest.NewService(t, httpguard.IdempotentConfig{}, idempotency.Config{})
	s.Create = func(http.ResponseWriter, *http.Request) { runtime.Goexit() }
	ended := make(chan struct{})
	go func() {
		defer close(ended)
		s.Handler.ServeHTTP(httptest.NewRecorder(), guardtest.Keyed("k1", `{"skuId":1}`))
	}()
	<-ended
	guardtest.WantProblem(t, s.Post(), http.StatusConflict, "outcome-unknown")
}

// Each store call fails in each mode, and the store recovers after the
// response. Without a Reconciler, an operation that may have taken effect never
// runs again.
func TestStoreFailureNeverRepeatsEffect(t *testing.T) {
	slowly := func(w http.ResponseWriter, r *http.Request) {
		time.Sleep(20 * time.Second) // longer than the lease
		guardtest.Created(w, r)
	}
	for _, c := range []struct {
		call    string
		handler http.HandlerFunc
		faults  []guardtest.Fault
		first   string // first response, in the format of checkAnswer
		retry   string // response immediately after the store recovers
		later   string // response after the lease expires
		runs    int64
	}{
		{"claim", guardtest.Created, []guardtest.Fault{guardtest.Dead, guardtest.Lost, guardtest.Silent}, "503 store-unavailable", order201, replay201, 1},
		{"renew", slowly, []guardtest.Fault{guardtest.Dead, guardtest.Lost, guardtest.Silent}, order201, replay201, replay201, 1},
		{"complete", guardtest.Created, []guardtest.Fault{guardtest.Dead}, order201, "409 in-progress", "409 outcome-unknown", 1},
		{"complete", guardtest.Created, []guardtest.Fault{guardtest.Lost, guardtest.Silent}, order201, replay201, replay201, 1},
		{"unknown", guardtest.Answers(500), []guardtest.Fault{guardtest.Dead}, "500", "409 in-progress", "409 outcome-unknown", 1},
		{"unknown", guardtest.Answers(500), []guardtest.Fault{guardtest.Lost, guardtest.Silent}, "500", "409 outcome-unknown", "409 outcome-unknown", 1},
		{"abandon", guardtest.Answers(429), []guardtest.Fault{guardtest.Dead}, "429", "409 in-progress", "409 outcome-unknown", 1},
		{"abandon", guardtest.Answers(429), []guardtest.Fault{guardtest.Lost, guardtest.Silent}, "429", "429", "429", 3}, // the key is free each time
	} {
		for _, f := range c.faults {
			t.Run(fmt.Sprint(c.call, f), func(t *testing.T) {
				bubble.Test(t, func(t *testing.T) {
					s := guardtest.NewService(t, httpguard.IdempotentConfig{}, idempotency.Config{})
					s.Create = c.handler
					s.Store.Set(f, c.call)
					check := func(when, want string) {
						t.Helper()
						a := s.Post()
						checkAnswer(t, a, want)
						if t.Failed() {
							t.Fatalf("%s: %s", when, guardtest.ProblemName(a))
						}
					}
					check("first", c.first)
					if s.Store.Called(c.call) == 0 {
						t.Fatal("the call was not made")
					}
					s.Store.Set(guardtest.NoFault, c.call)
					check("retry", c.retry)
					time.Sleep(16 * time.Second)
					check("later", c.later)
					time.Sleep(time.Hour)
					if runs := s.Runs.Load(); runs != c.runs {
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
	s := guardtest.NewService(t, httpguard.IdempotentConfig{}, idempotency.Config{})
	allowed := true
	server := guardtest.Serve(t, http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if !allowed {
			http.Error(w, "no", http.StatusForbidden)
			return
		}
		s.Handler.ServeHTTP(w, r)
	}), false)
	guardtest.IsOrder(t, guardtest.Send(t, server, "POST", "/orders", "{}", "Idempotency-Key", "k1"), false)
	allowed = false
	if a := guardtest.Send(t, server, "POST", "/orders", "{}", "Idempotency-Key", "k1"); a.Status != http.StatusForbidden {
		t.Errorf("%d %s", a.Status, a.Body)
	}
}

func TestMiddlewareRetainsNothingPerKey(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		lock := guardtest.NewMemoryLock()
		s := guardtest.NewService(t, httpguard.IdempotentConfig{}, idempotency.Config{})
		s.Create = guardtest.Answers(http.StatusTooManyRequests) // frees the key
		h := guardtest.SubmitOnceOn(t, lock, httpguard.SubmitConfig{}, s.Handler)
		heap := func(round int) int {
			goroutines := runtime.NumGoroutine()
			for i := range 3000 {
				body := fmt.Sprintf("[%d,%d]", round, i)
				guardtest.Record(h, guardtest.Request("POST", "/orders", body))
				guardtest.Record(h, guardtest.Keyed(fmt.Sprint(round, "-", i), body))
				time.Sleep(5 * time.Millisecond)
			}
			if more := runtime.NumGoroutine() - goroutines; more > len(lock.Keys())/2 {
				t.Errorf("%d more goroutines for %d locks", more, len(lock.Keys()))
			}
			time.Sleep(2 * time.Second)
			runtime.GC()
			var m runtime.MemStats
			runtime.ReadMemStats(&m)
			return int(m.HeapAlloc)
		}
		before := heap(1)
		if grown := heap(2) - before; grown > 300<<10 {
			t.Errorf("memory has grown by %d bytes in 6000 requests", grown)
		}
		if keys := lock.Keys(); len(keys) > 0 {
			t.Errorf("%d keys are held", len(keys))
		}
	})
}

func TestRunAgainRepeatsOnlyInterruptedRequests(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		s := guardtest.NewService(t, httpguard.IdempotentConfig{}, idempotency.Config{Reconciler: idempotency.RunAgain})
		s.ClaimAsCrashedOwner(time.Second)
		guardtest.WantProblem(t, s.Post(), http.StatusConflict, "in-progress")
		time.Sleep(2 * time.Second)
		s.Create = guardtest.Answers(http.StatusBadGateway)
		if a := s.Post(); a.Status != http.StatusBadGateway {
			t.Errorf("got status %d after the lease, want the handler's 502", a.Status)
		}
		s.Create = guardtest.Created
		guardtest.IsOrder(t, s.Post(), false)
		guardtest.IsOrder(t, s.Post(), true)
	})
}
