package routers

import (
	"errors"
	"io"
	"net/http"
	"strings"
	"testing"
	"time"

	"github.com/quorumlock/quorumlock/httpguard"
	"github.com/quorumlock/quorumlock/idempotency"
)

var errDeclined = errors.New("card declined")

// routers build each recipe's router around a handler that uses the router's writer and request.
var routers = map[string]func(*service, http.HandlerFunc) http.Handler{
	"chi": newChi, "echo4": wrapInEcho4, "echo5": wrapInEcho5, "gin": wrapInGin,
}

// An answer is one way for a handler of type H to succeed or fail.
type answer[H any] struct {
	name    string
	status  int // without a guard
	handler H
}

// testAnswers checks that a guard changes neither the response nor the log, and checks the retry.
func testAnswers[H any](t *testing.T, newRouter func(*service, H) http.Handler, answers []answer[H]) {
	for _, a := range answers {
		forEachGuard(t, a.name, func(t *testing.T, s *service) {
			unguarded := &service{t: t}
			want := send(t, newRouter(unguarded, a.handler), newOrder(s.key, "{}"))
			if want.status != a.status {
				t.Fatalf("unguarded: got %+v, want status %d", want, a.status)
			}
			router := newRouter(s, a.handler)
			if got := send(t, router, newOrder(s.key, "{}")); got != want {
				t.Errorf("got %+v, want %+v", got, want)
			}
			if got, want := s.logged.Load(), unguarded.logged.Load(); got != want {
				t.Errorf("logged %+v, want %+v", got, want)
			}
			checkRetry(t, s, router, want, httpguard.EffectOf(want.status))
		})
	}
}

// checkRetry retries a request that got the reply first and should have had the given effect.
func checkRetry(t *testing.T, s *service, router http.Handler, first reply, effect httpguard.Effect) {
	t.Helper()
	got := send(t, router, newOrder(s.key, "{}"))
	if effect == httpguard.Ambiguous && !s.transactional() {
		if got.status != 409 || !strings.Contains(got.body, "#outcome-unknown") {
			t.Errorf("retry: got %+v, want 409 outcome-unknown", got)
		}
		s.checkEffects(1, 0)
		return
	}
	want := first
	want.replayed = effect == httpguard.Final
	if got != want {
		t.Errorf("retry: got %+v, want %+v", got, want)
	}
	switch {
	case want.succeeded():
		s.checkEffects(1, 1)
	case want.replayed:
		s.checkEffects(1, 0)
	default:
		s.checkEffects(2, 0)
	}
}

// checkNotStored checks a request whose outcome the guard cannot know. It gets status with a store,
// and 500 with the transactional guard.
func checkNotStored(t *testing.T, s *service, router http.Handler, status int) {
	t.Helper()
	if s.transactional() {
		status = 500
	}
	first := send(t, router, newOrder(s.key, "{}"))
	if first.status != status {
		t.Errorf("got %+v, want status %d", first, status)
	}
	checkRetry(t, s, router, first, httpguard.Ambiguous)
}

func checkReasonNamesRecipes(t *testing.T, s *service) {
	t.Helper()
	if s.transactional() {
		return // a rollback leaves no record
	}
	record, err := s.store.Get(t.Context(), idempotency.Key{Operation: "POST /orders", Principal: "alice", Value: s.key})
	if err != nil || !strings.Contains(record.Reason, "examples/routers") {
		t.Errorf("got reason %q and error %v, want a reason that names examples/routers", record.Reason, err)
	}
}

func answerWith(status int) http.HandlerFunc {
	return func(w http.ResponseWriter, _ *http.Request) { w.WriteHeader(status) }
}

func TestRecipesKeepPlainAnswers(t *testing.T) {
	for name, newRouter := range routers {
		t.Run(name, func(t *testing.T) {
			testAnswers(t, newRouter, []answer[http.HandlerFunc]{
				{"silence", 200, func(http.ResponseWriter, *http.Request) {}},
				{"header only", 200, func(w http.ResponseWriter, _ *http.Request) { w.Header().Set("Location", "/1") }},
				{"body only", 200, func(w http.ResponseWriter, _ *http.Request) { io.WriteString(w, "order") }},
				{"flush", 200, func(w http.ResponseWriter, _ *http.Request) {
					io.WriteString(w, "order")
					w.(http.Flusher).Flush()
					io.WriteString(w, " 1")
				}},
				{"no content", 204, answerWith(204)},
				{"redirect", 303, func(w http.ResponseWriter, r *http.Request) { http.Redirect(w, r, "/1", http.StatusSeeOther) }},
				{"rejection", 402, func(w http.ResponseWriter, _ *http.Request) { http.Error(w, "declined", http.StatusPaymentRequired) }},
				{"rate limit", 429, answerWith(429)},
				{"outage", 503, answerWith(503)},
				{"panic", 500, func(http.ResponseWriter, *http.Request) { panic(errDeclined) }},
			})
		})
	}
}

func TestRecipesDiscardSuccessBeforePanic(t *testing.T) {
	for name, newRouter := range routers {
		forEachGuard(t, name, func(t *testing.T, s *service) {
			checkNotStored(t, s, newRouter(s, func(w http.ResponseWriter, _ *http.Request) {
				io.WriteString(w, "order")
				panic(errDeclined)
			}), 500)
		})
	}
}

func TestRecipesDoNotConfirmCanceledHandler(t *testing.T) {
	for name, newRouter := range routers {
		t.Run(name, func(t *testing.T) {
			s := newMemoryService(t, idempotency.Config{ExecTimeout: time.Millisecond})
			router := newRouter(s, func(_ http.ResponseWriter, r *http.Request) {
				if httpguard.RunOf(r.Context()) == nil {
					t.Error("the handler ran outside the guard")
					return
				}
				<-r.Context().Done()
			})
			// On a busy machine, the time can run out before the handler starts.
			for s.runs.Load() == 0 {
				s.key += "+"
				if got := send(t, router, newOrder(s.key, "{}")); got.succeeded() {
					t.Fatalf("got %+v, want a failure", got)
				}
			}
			checkRetry(t, s, router, reply{}, httpguard.Ambiguous)
		})
	}
}

func TestRecipesScopeKeysAndStopAtProblems(t *testing.T) {
	for name, newRouter := range routers {
		forEachGuard(t, name, func(t *testing.T, s *service) {
			router := newRouter(s, answerWith(201))
			for _, c := range []struct {
				user, body string
				status     int
			}{{"alice", "{}", 201}, {"bob", "[]", 201}, {"alice", "{}", 201}, {"alice", "[]", 422}, {"", "{}", 403}} {
				r := newOrder(s.key, c.body)
				r.Header.Set("X-User", c.user)
				got := send(t, router, r)
				logged := s.logged.Load().(logEntry)
				if got.status != c.status || logged.status != c.status {
					t.Errorf("%+v: got %+v, and logged %+v", c, got, logged)
				}
			}
			s.checkEffects(2, 2)
		})
	}
}

func TestRecipesServeKeylessAndUnroutedRequests(t *testing.T) {
	for name, newRouter := range routers {
		forEachGuard(t, name, func(t *testing.T, s *service) {
			router := newRouter(s, func(http.ResponseWriter, *http.Request) {})
			for range 2 {
				r := newOrder("", "{}")
				r.Header.Del("Idempotency-Key")
				if got := send(t, router, r); got.status != 200 {
					t.Errorf("no key: got %+v, want 200", got)
				}
				r = newOrder(s.key, "{}")
				r.URL.Path = "/missing"
				if got := send(t, router, r); got.status != 404 {
					t.Errorf("no route: got %+v, want 404", got)
				}
			}
			s.checkEffects(2, 2)
		})
	}
}

func TestRecipesLetUnguardedRequestsStream(t *testing.T) {
	for name, newRouter := range routers {
		forEachGuard(t, name, func(t *testing.T, s *service) {
			server := serveHTTP1(t, newRouter(s, func(w http.ResponseWriter, r *http.Request) {
				io.WriteString(w, r.Header.Get("Connection")+" is the header")
				w.(http.Flusher).Flush()
				<-r.Context().Done()
			}))
			r := must(http.NewRequest("GET", server.URL+"/orders", nil))
			r.Header.Set("Connection", "Upgrade")
			response := must(server.Client().Do(r))
			defer response.Body.Close()
			if got := must(io.ReadAll(io.LimitReader(response.Body, 7))); string(got) != "Upgrade" {
				t.Errorf("got %q, want the Connection header", got)
			}
		})
	}
}

func TestRecipesReplaySecondClick(t *testing.T) {
	for name, newRouter := range routers {
		forEachGuard(t, name, func(t *testing.T, s *service) {
			s.window = time.Hour
			router := newRouter(s, answerWith(201))
			for _, replayed := range []bool{false, true} {
				r := newOrder("", `"`+s.key+`"`)
				r.Header.Del("Idempotency-Key")
				if got := send(t, router, r); got.status != 201 || got.replayed != replayed {
					t.Errorf("got %+v, want 201 with replayed=%t", got, replayed)
				}
			}
			s.checkEffects(1, 1)
		})
	}
}

func TestRecipesUseStatusAfterHint(t *testing.T) {
	for name, newRouter := range routers {
		for _, a := range []answer[http.HandlerFunc]{
			{"failure", 500, answerWith(500)},
			{"conflict", 409, answerWith(409)},
			{"success", 201, answerWith(201)},
			{"body only", 200, func(w http.ResponseWriter, _ *http.Request) { io.WriteString(w, "order") }},
			{"silence", 200, func(http.ResponseWriter, *http.Request) {}},
		} {
			forEachGuard(t, name+"/"+a.name, func(t *testing.T, s *service) {
				router := newRouter(s, func(w http.ResponseWriter, r *http.Request) {
					w.WriteHeader(http.StatusEarlyHints)
					a.handler(w, r)
				})
				if name == "echo4" { // w hides any later status, so the outcome is unknown
					first := send(t, router, newOrder(s.key, "{}"))
					checkRetry(t, s, router, first, httpguard.Ambiguous)
					return
				}
				checkFirstAndRetry(t, s, router, a.status)
			})
		}
	}
}

func checkFirstAndRetry(t *testing.T, s *service, router http.Handler, status int) {
	t.Helper()
	first := send(t, router, newOrder(s.key, "{}"))
	if first.status != status {
		t.Errorf("got %+v, want status %d", first, status)
	}
	checkRetry(t, s, router, first, httpguard.EffectOf(status))
}
