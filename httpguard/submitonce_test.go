package httpguard_test

import (
	"bytes"
	"context"
	"errors"
	"net/http"
	"net/http/httptest"
	"runtime"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/quorumlock/quorumlock/httpguard"
	"github.com/quorumlock/quorumlock/httpguard/internal/guardtest"
	"github.com/quorumlock/quorumlock/idempotency"
	"github.com/quorumlock/quorumlock/internal/harness/bubble"
	"github.com/quorumlock/quorumlock/redlock"
)

func TestSubmitOnceRejectsDuplicateUntilRelease(t *testing.T) {
	guardtest.ForEachProtocol(t, func(t *testing.T, http2 bool) {
		lock, o := guardtest.NewMemoryLock(), guardtest.NewOrder()
		lock.Released = make(chan string, 9)
		s := guardtest.Serve(t, guardtest.SubmitOnceOn(t, lock, httpguard.SubmitConfig{}, o), http2)
		first := make(chan guardtest.Answer, 1)
		go func() { first <- guardtest.Send(t, s, "POST", "/orders", `{"skuId":1,"count":2}`) }()
		guardtest.Await(t, o.Begun)

		second := guardtest.Send(t, s, "POST", "/orders", `{"count":2, "skuId":1}`)
		guardtest.WantProblem(t, second, http.StatusTooManyRequests, "submitted-twice")
		if after := second.Header.Get("Retry-After"); len(after) != 1 || after < "1" || after > "5" {
			t.Errorf("Retry-After %q, want 1 to 5", after)
		}
		if !strings.Contains(second.Body, guardtest.DefaultMessage) {
			t.Errorf("got body %s, want the default message", second.Body)
		}

		close(o.End)
		if a := guardtest.Await(t, first); a.Status != http.StatusCreated {
			t.Errorf("first: %d", a.Status)
		}
		guardtest.Await(t, lock.Released)
		if a := guardtest.Send(t, s, "POST", "/orders", `{"skuId":1,"count":2}`); a.Status != http.StatusCreated {
			t.Errorf("third: %d %s", a.Status, a.Body)
		}
		if runs := o.Runs.Load(); runs != 2 {
			t.Errorf("%d runs, want 2", runs)
		}
	})
}

// The handler blocks until all 99 duplicates are rejected, so none can arrive
// after the release.
func TestSubmitOnceAdmitsOneConcurrentRequest(t *testing.T) {
	guardtest.ForEachProtocol(t, func(t *testing.T, http2 bool) {
		var decided guardtest.Decisions
		o := guardtest.NewOrder()
		s := guardtest.Serve(t, guardtest.SubmitOnceOn(t, guardtest.NewMemoryLock(), httpguard.SubmitConfig{TTL: time.Minute, Decided: decided.Count}, o), http2)
		statuses := make(chan int, 100)
		var all sync.WaitGroup
		for range 100 {
			all.Go(func() { statuses <- guardtest.Send(t, s, "POST", "/orders", `{"skuId":1}`).Status })
		}
		for range 99 {
			if status := guardtest.Await(t, statuses); status != http.StatusTooManyRequests {
				t.Errorf("concurrent duplicate: got %d, want 429", status)
			}
		}
		close(o.End)
		all.Wait()
		if status := guardtest.Await(t, statuses); status != http.StatusCreated {
			t.Errorf("admitted request: got %d, want 201", status)
		}
		if runs := o.Runs.Load(); runs != 1 {
			t.Errorf("%d runs", runs)
		}
		if decided[httpguard.Admitted].Load() != 1 || decided[httpguard.Refused].Load() != 99 {
			t.Errorf("got %d admitted and %d refused, want 1 and 99", decided[httpguard.Admitted].Load(), decided[httpguard.Refused].Load())
		}
	})
}

func TestOnlyTheSameSubmissionIsRefused(t *testing.T) {
	o := guardtest.NewOrder()
	s := guardtest.Serve(t, guardtest.SubmitOnceOn(t, guardtest.NewMemoryLock(), httpguard.SubmitConfig{TTL: time.Minute}, o), false)
	var inside sync.WaitGroup
	defer inside.Wait()
	defer close(o.End)
	for _, c := range []struct {
		name, user, method, path, body string
		refused                        bool
	}{
		{"original", "u1", "PATCH", "/loc/123", `{"a":1,"b":[2]}`, false},
		{"duplicate", "u1", "PATCH", "/loc/123", `{"a":1,"b":[2]}`, true},
		{"reordered members", "u1", "PATCH", "/loc/123", `{"b":[2.0], "a":1}`, true},
		{"another resource", "u1", "PATCH", "/loc/456", `{"a":1,"b":[2]}`, false},
		{"another method", "u1", "PUT", "/loc/123", `{"a":1,"b":[2]}`, false},
		{"another user", "u2", "PATCH", "/loc/123", `{"a":1,"b":[2]}`, false},
		{"another body", "u1", "PATCH", "/loc/123", `{"a":1,"b":[3]}`, false},
		{"no body", "u1", "PATCH", "/loc/123", ``, false},
		{"the empty object", "u1", "PATCH", "/loc/123", `{}`, true},
		{"a query", "u1", "PATCH", "/loc/123?x=1&y=2", `{"a":1,"b":[2]}`, false},
		{"the query in another order", "u1", "PATCH", "/loc/123?y=2&x=1", `{"a":1,"b":[2]}`, true},
		{"invalid JSON", "u1", "PATCH", "/loc/123", `{"a":`, false},
		{"duplicate invalid JSON", "u1", "PATCH", "/loc/123", `{"a":`, true},
	} {
		answered := make(chan guardtest.Answer, 1)
		inside.Go(func() {
			a, err := guardtest.TrySend(context.WithoutCancel(t.Context()), s, c.method, c.path, strings.NewReader(c.body), "User", c.user)
			if err != nil {
				t.Error(err)
			}
			answered <- a
		})
		select {
		case <-o.Begun:
			if c.refused {
				t.Errorf("%s: handled", c.name)
			}
		case a := <-answered:
			if !c.refused || a.Status != http.StatusTooManyRequests {
				t.Errorf("%s: %d %s", c.name, a.Status, a.Body)
			}
		}
	}
}

func TestIntentExcludesVolatileData(t *testing.T) {
	cfg := httpguard.SubmitConfig{TTL: time.Minute, Intent: func(r *http.Request, body []byte) []byte {
		order, _, _ := bytes.Cut(body, []byte(" at "))
		return order
	}}
	o := guardtest.NewOrder()
	s := guardtest.Serve(t, guardtest.SubmitOnceOn(t, guardtest.NewMemoryLock(), cfg, o), false)
	handled := make(chan guardtest.Answer, 2)
	go func() { handled <- guardtest.Send(t, s, "POST", "/orders", "one tea at 10:00:00.0") }()
	guardtest.Await(t, o.Begun)
	guardtest.WantProblem(t, guardtest.Send(t, s, "POST", "/orders", "one tea at 10:00:00.1"), http.StatusTooManyRequests, "submitted-twice")
	go func() { handled <- guardtest.Send(t, s, "POST", "/orders", "two teas at 10:00:00.1") }()
	guardtest.Await(t, o.Begun)
	close(o.End)
	guardtest.Await(t, handled)
	guardtest.Await(t, handled)
}

func TestLockIsReleasedOnEveryHandlerExit(t *testing.T) {
	for name, handler := range map[string]http.HandlerFunc{
		"success":  func(w http.ResponseWriter, r *http.Request) {},
		"error":    func(w http.ResponseWriter, r *http.Request) { http.Error(w, "no", http.StatusInternalServerError) },
		"panic":    func(w http.ResponseWriter, r *http.Request) { panic(http.ErrAbortHandler) },
		"goexit":   func(w http.ResponseWriter, r *http.Request) { runtime.Goexit() },
		"streamed": func(w http.ResponseWriter, r *http.Request) { http.NewResponseController(w).Flush() },
	} {
		t.Run(name, func(t *testing.T) {
			lock := guardtest.NewMemoryLock()
			lock.Released = make(chan string, 1)
			s := guardtest.Serve(t, guardtest.SubmitOnceOn(t, lock, httpguard.SubmitConfig{}, handler), false)
			ctx, cancel := context.WithCancel(t.Context())
			defer cancel()
			go guardtest.TrySend(ctx, s, "POST", "/orders", strings.NewReader("{}")) // the goexit case never responds
			guardtest.Await(t, lock.Released)
			if keys := lock.Keys(); len(keys) > 0 {
				t.Errorf("still held: %q", keys)
			}
		})
	}
}

func TestSubmitOncePropagatesPanic(t *testing.T) {
	boom := errors.New("boom")
	h := guardtest.SubmitOnceOn(t, guardtest.NewMemoryLock(), httpguard.SubmitConfig{}, http.HandlerFunc(func(http.ResponseWriter, *http.Request) { panic(boom) }))
	defer func() {
		if got := recover(); got != boom {
			t.Errorf("panicked with %v", got)
		}
	}()
	h.ServeHTTP(httptest.NewRecorder(), guardtest.Request("POST", "/orders", "{}"))
}

func TestResponseDoesNotWaitForRelease(t *testing.T) {
	lock := guardtest.NewMemoryLock()
	lock.Hold, lock.Released = make(chan struct{}), make(chan string, 1)
	s := guardtest.Serve(t, guardtest.SubmitOnceOn(t, lock, httpguard.SubmitConfig{}, http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {})), false)
	if a := guardtest.Send(t, s, "POST", "/orders", "{}"); a.Status != http.StatusOK {
		t.Errorf("%d", a.Status)
	}
	if keys := lock.Keys(); len(keys) != 1 {
		t.Errorf("got held keys %q, want one while Release is blocked", keys)
	}
	close(lock.Hold)
	guardtest.Await(t, lock.Released)
}

func TestLockIsReleasedAfterClientDisconnects(t *testing.T) {
	lock, o := guardtest.NewMemoryLock(), guardtest.NewOrder()
	lock.Released = make(chan string, 1)
	s := guardtest.Serve(t, guardtest.SubmitOnceOn(t, lock, httpguard.SubmitConfig{}, o), false)
	ctx, cancel := context.WithCancel(t.Context())
	go guardtest.TrySend(ctx, s, "POST", "/orders", strings.NewReader("{}"))
	guardtest.Await(t, o.Begun)
	cancel()
	close(o.End)
	guardtest.Await(t, lock.Released)
}

func TestSubmitConfigIsChecked(t *testing.T) {
	for want, cfg := range map[string]httpguard.SubmitConfig{
		"Principal": {},
		"TTL":       {Principal: guardtest.UserHeader, TTL: -1},
		"TTL is 1h": {Principal: guardtest.UserHeader, TTL: time.Hour},
		"MaxBody":   {Principal: guardtest.UserHeader, MaxBody: -1},
		"Window":    {Principal: guardtest.UserHeader, Window: true, Renew: true},
		"DocsURL":   {Principal: guardtest.UserHeader, DocsURL: "/docs#problems"},
	} {
		if _, err := httpguard.SubmitOnce(guardtest.NewMemoryLock(), cfg); err == nil || !strings.Contains(err.Error(), "SubmitConfig."+want) {
			t.Errorf("want an error about %s, got %v", want, err)
		}
	}
	if _, err := httpguard.SubmitOnce(nil, httpguard.SubmitConfig{Principal: guardtest.UserHeader}); err == nil {
		t.Error("without a locker: no error")
	}
}

func TestCustomLockerFailureCauses503(t *testing.T) {
	for _, err := range []error{
		redlock.ErrNoQuorum, redlock.ErrTooSlow, redlock.ErrClosed, redlock.ErrInvalid, errors.New("some other"),
		context.DeadlineExceeded,
	} {
		t.Run(err.Error(), func(t *testing.T) {
			lock, o := guardtest.NewMemoryLock(), guardtest.NewOrder()
			lock.Fails = err
			close(o.End)
			var told []error
			var decided guardtest.Decisions
			cfg := httpguard.SubmitConfig{Decided: func(r *http.Request, d httpguard.Decision, err error) {
				decided.Count(r, d, err)
				told = append(told, err)
			}}
			got := guardtest.Record(guardtest.SubmitOnceOn(t, lock, cfg, o), guardtest.Request("POST", "/orders", "{}"))
			guardtest.WantProblem(t, got, http.StatusServiceUnavailable, "guard-unavailable")
			if got.Header.Get("Retry-After") == "" || decided[httpguard.Unavailable].Load() != 1 {
				t.Errorf("Retry-After %q, %d unavailable", got.Header.Get("Retry-After"), decided[httpguard.Unavailable].Load())
			}
			if len(told) != 1 || !errors.Is(told[0], err) {
				t.Errorf("Decided received errors %v", told)
			}
			if runs := o.Runs.Load(); runs != 0 {
				t.Errorf("%d runs", runs)
			}
		})
	}
}

// Browsers cancel the first request of a double click. If it bypassed the lock,
// both requests would run.
func TestCanceledRequestDoesNotBypassLock(t *testing.T) {
	var decided guardtest.Decisions
	o := guardtest.NewOrder()
	close(o.End)
	h := guardtest.SubmitOnceOn(t, guardtest.NewMemoryLock(), httpguard.SubmitConfig{Decided: decided.Count}, o)
	ctx, cancel := context.WithCancel(t.Context())
	cancel()
	guardtest.Record(h, guardtest.Request("POST", "/orders", "{}").WithContext(ctx))
	if o.Runs.Load() != 0 || decided[httpguard.Abandoned].Load() != 1 {
		t.Errorf("%d runs, %d abandoned", o.Runs.Load(), decided[httpguard.Abandoned].Load())
	}
}

func TestSafeMethodsPassThrough(t *testing.T) {
	lock, o := guardtest.NewMemoryLock(), guardtest.NewOrder()
	lock.Fails = redlock.ErrHeld
	close(o.End)
	h := guardtest.SubmitOnceOn(t, lock, httpguard.SubmitConfig{}, o)
	for _, method := range []string{"GET", "HEAD", "OPTIONS", "TRACE"} {
		if got := guardtest.Record(h, guardtest.Request(method, "/orders", "")); got.Status != http.StatusCreated {
			t.Errorf("%s: %d", method, got.Status)
		}
	}
	for _, method := range []string{"POST", "PUT", "PATCH", "DELETE", "LOCK"} {
		if got := guardtest.Record(h, guardtest.Request(method, "/orders", "")); got.Status != http.StatusTooManyRequests {
			t.Errorf("%s: %d", method, got.Status)
		}
	}
}

func TestEmptyPrincipalIsRejected(t *testing.T) {
	o := guardtest.NewOrder()
	close(o.End)
	h := guardtest.SubmitOnceOn(t, guardtest.NewMemoryLock(), httpguard.SubmitConfig{Principal: func(*http.Request) string { return "" }}, o)
	guardtest.WantProblem(t, guardtest.Record(h, guardtest.Request("POST", "/orders", "{}")), http.StatusForbidden, "principal-missing")
	if o.Runs.Load() != 0 {
		t.Error("the handler ran")
	}
}

func TestDecidedPanicReleasesLock(t *testing.T) {
	lock := guardtest.NewMemoryLock()
	lock.Released = make(chan string, 1)
	h := guardtest.SubmitOnceOn(t, lock, httpguard.SubmitConfig{Decided: func(*http.Request, httpguard.Decision, error) { panic("hook") }}, guardtest.NewOrder())
	if _, panicked := guardtest.Recorded(h, guardtest.Request("POST", "/orders", "{}")); panicked != "hook" {
		t.Fatalf("panicked with %v", panicked)
	}
	guardtest.Await(t, lock.Released)
}

func TestLockExpiresUnlessRenewed(t *testing.T) {
	for _, c := range []struct {
		renew bool
		at    time.Duration
		want  int
	}{
		{false, 4900 * time.Millisecond, 429},
		{false, 5100 * time.Millisecond, 200},
		{true, 4900 * time.Millisecond, 429},
		{true, 7900 * time.Millisecond, 429},
		{true, 8100 * time.Millisecond, 200},
	} {
		bubble.Test(t, func(t *testing.T) {
			h := guardtest.SubmitOnceOn(t, guardtest.NewMemoryLock(), httpguard.SubmitConfig{TTL: guardtest.DefaultTTL, Renew: c.renew}, guardtest.Slow(8*time.Second))
			go guardtest.Status(h)
			time.Sleep(c.at)
			if got := guardtest.Status(h); got != c.want {
				t.Errorf("renewed %t, after %v: %d, want %d", c.renew, c.at, got, c.want)
			}
			time.Sleep(10 * time.Second)
		})
	}
}

// Retry-After is the remaining window rounded up to whole seconds, and at least
// 1.
func TestWindowOutlastsResponse(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		lock := guardtest.NewMemoryLock()
		h := guardtest.SubmitOnceOn(t, lock, httpguard.SubmitConfig{Window: true}, guardtest.Slow(100*time.Millisecond))
		begun := time.Now()
		if got := guardtest.Status(h); got != 200 {
			t.Fatalf("first: %d", got)
		}
		for at, want := range map[time.Duration]string{
			200 * time.Millisecond: "5", 1800 * time.Millisecond: "4", 4800 * time.Millisecond: "1", 4999 * time.Millisecond: "1",
		} {
			go func() {
				time.Sleep(at - time.Since(begun))
				got := guardtest.Record(h, guardtest.Request("POST", "/orders", "{}"))
				guardtest.WantProblem(t, got, http.StatusTooManyRequests, "submitted-twice")
				if after := got.Header.Get("Retry-After"); after != want {
					t.Errorf("after %v: Retry-After %q, want %q", at, after, want)
				}
			}()
		}
		time.Sleep(5001*time.Millisecond - time.Since(begun))
		synctest.Wait()
		if keys := lock.Keys(); len(keys) > 0 {
			t.Errorf("held after the window: %q", keys)
		}
		if got := guardtest.Status(h); got != 200 {
			t.Errorf("after the window: %d", got)
		}
		synctest.Wait()
	})
}

// SubmitOnce stops concurrent duplicates but not a retry after a lost response.
// An idempotency key stops both, and the retry receives the original response.
func TestOnlyIdempotencyKeyStopsSequentialDuplicates(t *testing.T) {
	s := guardtest.NewService(t, httpguard.IdempotentConfig{}, idempotency.Config{})
	lock := guardtest.NewMemoryLock()
	lock.Released = make(chan string, 9)
	mux := http.NewServeMux()
	mux.Handle("POST /orders", guardtest.SubmitOnceOn(t, lock, httpguard.SubmitConfig{TTL: time.Minute}, s.Handler))
	server := guardtest.Serve(t, mux, false)
	loseAnswer := func(header ...string) {
		guardtest.Send(t, server, "POST", "/orders", `{"skuId":1}`, header...) // discard the response
	}

	loseAnswer()
	guardtest.Await(t, lock.Released)
	loseAnswer()
	guardtest.Await(t, lock.Released)
	if runs := s.Runs.Load(); runs != 2 {
		t.Errorf("without a key: got %d orders, want 2 because the first lock was released", runs)
	}
	loseAnswer("Idempotency-Key", "k1")
	guardtest.IsOrder(t, guardtest.Send(t, server, "POST", "/orders", `{"skuId":1}`, "Idempotency-Key", "k1"), true)
	if runs := s.Runs.Load(); runs != 3 {
		t.Errorf("with a key: %d more orders, want 1", runs-2)
	}

	begun, end := make(chan struct{}), make(chan struct{})
	s.Create = func(w http.ResponseWriter, r *http.Request) {
		begun <- struct{}{}
		<-end
		guardtest.Created(w, r)
	}
	done := make(chan guardtest.Answer)
	for _, header := range [][]string{nil, {"Idempotency-Key", "k2"}} {
		go func() { done <- guardtest.Send(t, server, "POST", "/orders", `{"skuId":1}`, header...) }()
		guardtest.Await(t, begun)
	}
	guardtest.WantProblem(t, guardtest.Send(t, server, "POST", "/orders", `{"skuId":1}`), http.StatusTooManyRequests, "submitted-twice")
	guardtest.WantProblem(t, guardtest.Send(t, server, "POST", "/orders", `{"skuId":1}`, "Idempotency-Key", "k2"), http.StatusConflict, "in-progress")
	close(end)
	guardtest.IsOrder(t, guardtest.Await(t, done), false)
	guardtest.IsOrder(t, guardtest.Await(t, done), false)
}

// Each click of a double click generates a different key.
func TestKeyedRejectsDuplicateWithDifferentKey(t *testing.T) {
	s := guardtest.NewService(t, httpguard.IdempotentConfig{}, idempotency.Config{})
	o := guardtest.NewOrder()
	lock := guardtest.NewMemoryLock()
	lock.Released = make(chan string, 9)
	s.Create = guardtest.SubmitOnceOn(t, lock, httpguard.SubmitConfig{TTL: time.Minute, Keyed: true}, o).ServeHTTP
	server := guardtest.Serve(t, s.Handler, false)
	first := make(chan guardtest.Answer, 1)
	go func() { first <- guardtest.Send(t, server, "POST", "/orders", "{}", "Idempotency-Key", "k1") }()
	guardtest.Await(t, o.Begun)
	guardtest.WantProblem(t, guardtest.Send(t, server, "POST", "/orders", "{}", "Idempotency-Key", "k2"), http.StatusTooManyRequests, "submitted-twice")
	close(o.End)
	guardtest.Await(t, first)
	guardtest.Await(t, lock.Released)
	// 429 maps to NoEffect, so the key is free.
	if a := guardtest.Send(t, server, "POST", "/orders", "{}", "Idempotency-Key", "k2"); a.Status != http.StatusCreated {
		t.Errorf("%d %s", a.Status, a.Body)
	}
}

// If SubmitOnce rejects a request inside Idempotent, the idempotency key is
// freed.
func TestSubmitOnceRejectionFreesIdempotencyKey(t *testing.T) {
	s := guardtest.NewService(t, httpguard.IdempotentConfig{}, idempotency.Config{})
	lock := guardtest.NewMemoryLock()
	inner := guardtest.SubmitOnceOn(t, lock, httpguard.SubmitConfig{Keyed: true, RequireLock: true}, http.HandlerFunc(guardtest.Created))
	s.Create = inner.ServeHTTP
	lock.Fails = redlock.ErrNoQuorum
	guardtest.WantProblem(t, s.Post(), http.StatusServiceUnavailable, "guard-unavailable")
	lock.Fails = nil
	guardtest.IsOrder(t, s.Post(), false)
}
