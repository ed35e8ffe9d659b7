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
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/quorumlock/quorumlock/httpguard"
	"github.com/quorumlock/quorumlock/idempotency"
	"github.com/quorumlock/quorumlock/internal/bubble"
	"github.com/quorumlock/quorumlock/redlock"
)

func TestSubmitOnceRejectsDuplicateUntilRelease(t *testing.T) {
	forEachProtocol(t, func(t *testing.T, http2 bool) {
		lock, o := newMemoryLock(), newOrder()
		lock.released = make(chan string, 9)
		s := serve(t, submitOnceOn(t, lock, httpguard.SubmitConfig{}, o), http2)
		first := make(chan answer, 1)
		go func() { first <- send(t, s, "POST", "/orders", `{"skuId":1,"count":2}`) }()
		await(t, o.begun)

		second := send(t, s, "POST", "/orders", `{"count":2, "skuId":1}`)
		wantProblem(t, second, http.StatusTooManyRequests, "submitted-twice")
		if after := second.header.Get("Retry-After"); len(after) != 1 || after < "1" || after > "5" {
			t.Errorf("Retry-After %q, want 1 to 5", after)
		}
		if !strings.Contains(second.body, defaultMessage) {
			t.Errorf("got body %s, want the default message", second.body)
		}

		close(o.end)
		if a := await(t, first); a.status != http.StatusCreated {
			t.Errorf("first: %d", a.status)
		}
		await(t, lock.released)
		if a := send(t, s, "POST", "/orders", `{"skuId":1,"count":2}`); a.status != http.StatusCreated {
			t.Errorf("third: %d %s", a.status, a.body)
		}
		if runs := o.runs.Load(); runs != 2 {
			t.Errorf("%d runs, want 2", runs)
		}
	})
}

// The handler blocks until all 99 duplicates are rejected, so none can arrive
// after the release.
func TestSubmitOnceAdmitsOneConcurrentRequest(t *testing.T) {
	forEachProtocol(t, func(t *testing.T, http2 bool) {
		var decided decisions
		o := newOrder()
		s := serve(t, submitOnceOn(t, newMemoryLock(), httpguard.SubmitConfig{TTL: time.Minute, Decided: decided.count}, o), http2)
		statuses := make(chan int, 100)
		var all sync.WaitGroup
		for range 100 {
			all.Go(func() { statuses <- send(t, s, "POST", "/orders", `{"skuId":1}`).status })
		}
		for range 99 {
			if status := await(t, statuses); status != http.StatusTooManyRequests {
				t.Errorf("concurrent duplicate: got %d, want 429", status)
			}
		}
		close(o.end)
		all.Wait()
		if status := await(t, statuses); status != http.StatusCreated {
			t.Errorf("admitted request: got %d, want 201", status)
		}
		if runs := o.runs.Load(); runs != 1 {
			t.Errorf("%d runs", runs)
		}
		if decided[httpguard.Admitted].Load() != 1 || decided[httpguard.Refused].Load() != 99 {
			t.Errorf("got %d admitted and %d refused, want 1 and 99", decided[httpguard.Admitted].Load(), decided[httpguard.Refused].Load())
		}
	})
}

func TestOnlyTheSameSubmissionIsRefused(t *testing.T) {
	o := newOrder()
	s := serve(t, submitOnceOn(t, newMemoryLock(), httpguard.SubmitConfig{TTL: time.Minute}, o), false)
	var inside sync.WaitGroup
	defer inside.Wait()
	defer close(o.end)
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
		answered := make(chan answer, 1)
		inside.Go(func() {
			a, err := trySend(context.WithoutCancel(t.Context()), s, c.method, c.path, strings.NewReader(c.body), "User", c.user)
			if err != nil {
				t.Error(err)
			}
			answered <- a
		})
		select {
		case <-o.begun:
			if c.refused {
				t.Errorf("%s: handled", c.name)
			}
		case a := <-answered:
			if !c.refused || a.status != http.StatusTooManyRequests {
				t.Errorf("%s: %d %s", c.name, a.status, a.body)
			}
		}
	}
}

func TestIntentExcludesVolatileData(t *testing.T) {
	cfg := httpguard.SubmitConfig{TTL: time.Minute, Intent: func(r *http.Request, body []byte) []byte {
		order, _, _ := bytes.Cut(body, []byte(" at "))
		return order
	}}
	o := newOrder()
	s := serve(t, submitOnceOn(t, newMemoryLock(), cfg, o), false)
	handled := make(chan answer, 2)
	go func() { handled <- send(t, s, "POST", "/orders", "one tea at 10:00:00.0") }()
	await(t, o.begun)
	wantProblem(t, send(t, s, "POST", "/orders", "one tea at 10:00:00.1"), http.StatusTooManyRequests, "submitted-twice")
	go func() { handled <- send(t, s, "POST", "/orders", "two teas at 10:00:00.1") }()
	await(t, o.begun)
	close(o.end)
	await(t, handled)
	await(t, handled)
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
			lock := newMemoryLock()
			lock.released = make(chan string, 1)
			s := serve(t, submitOnceOn(t, lock, httpguard.SubmitConfig{}, handler), false)
			ctx, cancel := context.WithCancel(t.Context())
			defer cancel()
			go trySend(ctx, s, "POST", "/orders", strings.NewReader("{}")) // the goexit case never responds
			await(t, lock.released)
			if keys := lock.keys(); len(keys) > 0 {
				t.Errorf("still held: %q", keys)
			}
		})
	}
}

func TestSubmitOncePropagatesPanic(t *testing.T) {
	boom := errors.New("boom")
	h := submitOnceOn(t, newMemoryLock(), httpguard.SubmitConfig{}, http.HandlerFunc(func(http.ResponseWriter, *http.Request) { panic(boom) }))
	defer func() {
		if got := recover(); got != boom {
			t.Errorf("panicked with %v", got)
		}
	}()
	h.ServeHTTP(httptest.NewRecorder(), request("POST", "/orders", "{}"))
}

func TestResponseDoesNotWaitForRelease(t *testing.T) {
	lock := newMemoryLock()
	lock.hold, lock.released = make(chan struct{}), make(chan string, 1)
	s := serve(t, submitOnceOn(t, lock, httpguard.SubmitConfig{}, http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {})), false)
	if a := send(t, s, "POST", "/orders", "{}"); a.status != http.StatusOK {
		t.Errorf("%d", a.status)
	}
	if keys := lock.keys(); len(keys) != 1 {
		t.Errorf("got held keys %q, want one while Release is blocked", keys)
	}
	close(lock.hold)
	await(t, lock.released)
}

func TestLockIsReleasedAfterClientDisconnects(t *testing.T) {
	lock, o := newMemoryLock(), newOrder()
	lock.released = make(chan string, 1)
	s := serve(t, submitOnceOn(t, lock, httpguard.SubmitConfig{}, o), false)
	ctx, cancel := context.WithCancel(t.Context())
	go trySend(ctx, s, "POST", "/orders", strings.NewReader("{}"))
	await(t, o.begun)
	cancel()
	close(o.end)
	await(t, lock.released)
}

func TestSubmitConfigIsChecked(t *testing.T) {
	for want, cfg := range map[string]httpguard.SubmitConfig{
		"Principal": {},
		"TTL":       {Principal: userHeader, TTL: -1},
		"TTL is 1h": {Principal: userHeader, TTL: time.Hour},
		"MaxBody":   {Principal: userHeader, MaxBody: -1},
		"Window":    {Principal: userHeader, Window: true, Renew: true},
		"DocsURL":   {Principal: userHeader, DocsURL: "/docs#problems"},
	} {
		if _, err := httpguard.SubmitOnce(newMemoryLock(), cfg); err == nil || !strings.Contains(err.Error(), "SubmitConfig."+want) {
			t.Errorf("want an error about %s, got %v", want, err)
		}
	}
	if _, err := httpguard.SubmitOnce(nil, httpguard.SubmitConfig{Principal: userHeader}); err == nil {
		t.Error("without a locker: no error")
	}
}

// decisions counts SubmitOnce decisions by kind.
type decisions [httpguard.Abandoned + 1]atomic.Int64

func (d *decisions) count(_ *http.Request, decision httpguard.Decision, _ error) { d[decision].Add(1) }

func TestCustomLockerFailureCauses503(t *testing.T) {
	for _, err := range []error{
		redlock.ErrNoQuorum, redlock.ErrTooSlow, redlock.ErrClosed, redlock.ErrInvalid, errors.New("some other"),
		context.DeadlineExceeded,
	} {
		t.Run(err.Error(), func(t *testing.T) {
			lock, o := newMemoryLock(), newOrder()
			lock.fails = err
			close(o.end)
			var told []error
			var decided decisions
			cfg := httpguard.SubmitConfig{Decided: func(r *http.Request, d httpguard.Decision, err error) {
				decided.count(r, d, err)
				told = append(told, err)
			}}
			got := record(submitOnceOn(t, lock, cfg, o), request("POST", "/orders", "{}"))
			wantProblem(t, got, http.StatusServiceUnavailable, "guard-unavailable")
			if got.header.Get("Retry-After") == "" || decided[httpguard.Unavailable].Load() != 1 {
				t.Errorf("Retry-After %q, %d unavailable", got.header.Get("Retry-After"), decided[httpguard.Unavailable].Load())
			}
			if len(told) != 1 || !errors.Is(told[0], err) {
				t.Errorf("Decided received errors %v", told)
			}
			if runs := o.runs.Load(); runs != 0 {
				t.Errorf("%d runs", runs)
			}
		})
	}
}

// Browsers cancel the first request of a double click. If it bypassed the lock,
// both requests would run.
func TestCanceledRequestDoesNotBypassLock(t *testing.T) {
	var decided decisions
	o := newOrder()
	close(o.end)
	h := submitOnceOn(t, newMemoryLock(), httpguard.SubmitConfig{Decided: decided.count}, o)
	ctx, cancel := context.WithCancel(t.Context())
	cancel()
	record(h, request("POST", "/orders", "{}").WithContext(ctx))
	if o.runs.Load() != 0 || decided[httpguard.Abandoned].Load() != 1 {
		t.Errorf("%d runs, %d abandoned", o.runs.Load(), decided[httpguard.Abandoned].Load())
	}
}

func TestRequestsWithAKeyAreLeftToIdempotent(t *testing.T) {
	lock, o := newMemoryLock(), newOrder()
	lock.fails = redlock.ErrHeld
	close(o.end)
	keyed := request("POST", "/orders", "{}")
	keyed.Header.Set("Idempotency-Key", "k1")
	if got := record(submitOnceOn(t, lock, httpguard.SubmitConfig{}, o), keyed); got.status != http.StatusCreated {
		t.Errorf("%d, want it to pass", got.status)
	}
	if got := record(submitOnceOn(t, lock, httpguard.SubmitConfig{Keyed: true}, o), keyed); got.status != http.StatusTooManyRequests {
		t.Errorf("with Keyed: %d", got.status)
	}
}

func TestSafeMethodsPassThrough(t *testing.T) {
	lock, o := newMemoryLock(), newOrder()
	lock.fails = redlock.ErrHeld
	close(o.end)
	h := submitOnceOn(t, lock, httpguard.SubmitConfig{}, o)
	for _, method := range []string{"GET", "HEAD", "OPTIONS", "TRACE"} {
		if got := record(h, request(method, "/orders", "")); got.status != http.StatusCreated {
			t.Errorf("%s: %d", method, got.status)
		}
	}
	for _, method := range []string{"POST", "PUT", "PATCH", "DELETE", "LOCK"} {
		if got := record(h, request(method, "/orders", "")); got.status != http.StatusTooManyRequests {
			t.Errorf("%s: %d", method, got.status)
		}
	}
}

func TestEmptyPrincipalIsRejected(t *testing.T) {
	o := newOrder()
	close(o.end)
	h := submitOnceOn(t, newMemoryLock(), httpguard.SubmitConfig{Principal: func(*http.Request) string { return "" }}, o)
	wantProblem(t, record(h, request("POST", "/orders", "{}")), http.StatusForbidden, "principal-missing")
	if o.runs.Load() != 0 {
		t.Error("the handler ran")
	}
}

func TestDecidedPanicReleasesLock(t *testing.T) {
	lock := newMemoryLock()
	lock.released = make(chan string, 1)
	h := submitOnceOn(t, lock, httpguard.SubmitConfig{Decided: func(*http.Request, httpguard.Decision, error) { panic("hook") }}, newOrder())
	if _, panicked := recorded(h, request("POST", "/orders", "{}")); panicked != "hook" {
		t.Fatalf("panicked with %v", panicked)
	}
	await(t, lock.released)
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
			h := submitOnceOn(t, newMemoryLock(), httpguard.SubmitConfig{TTL: defaultTTL, Renew: c.renew}, slow(8*time.Second))
			go status(h)
			time.Sleep(c.at)
			if got := status(h); got != c.want {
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
		lock := newMemoryLock()
		h := submitOnceOn(t, lock, httpguard.SubmitConfig{Window: true}, slow(100*time.Millisecond))
		begun := time.Now()
		if got := status(h); got != 200 {
			t.Fatalf("first: %d", got)
		}
		for at, want := range map[time.Duration]string{
			200 * time.Millisecond: "5", 1800 * time.Millisecond: "4", 4800 * time.Millisecond: "1", 4999 * time.Millisecond: "1",
		} {
			go func() {
				time.Sleep(at - time.Since(begun))
				got := record(h, request("POST", "/orders", "{}"))
				wantProblem(t, got, http.StatusTooManyRequests, "submitted-twice")
				if after := got.header.Get("Retry-After"); after != want {
					t.Errorf("after %v: Retry-After %q, want %q", at, after, want)
				}
			}()
		}
		time.Sleep(5001*time.Millisecond - time.Since(begun))
		synctest.Wait()
		if keys := lock.keys(); len(keys) > 0 {
			t.Errorf("held after the window: %q", keys)
		}
		if got := status(h); got != 200 {
			t.Errorf("after the window: %d", got)
		}
		synctest.Wait()
	})
}

// SubmitOnce stops concurrent duplicates but not a retry after a lost response.
// An idempotency key stops both, and the retry receives the original response.
func TestOnlyIdempotencyKeyStopsSequentialDuplicates(t *testing.T) {
	s := newService(t, httpguard.IdempotentConfig{}, idempotency.Config{})
	lock := newMemoryLock()
	lock.released = make(chan string, 9)
	mux := http.NewServeMux()
	mux.Handle("POST /orders", submitOnceOn(t, lock, httpguard.SubmitConfig{TTL: time.Minute}, s.handler))
	server := serve(t, mux, false)
	loseAnswer := func(header ...string) {
		send(t, server, "POST", "/orders", `{"skuId":1}`, header...) // discard the response
	}

	loseAnswer()
	await(t, lock.released)
	loseAnswer()
	await(t, lock.released)
	if runs := s.runs.Load(); runs != 2 {
		t.Errorf("without a key: got %d orders, want 2 because the first lock was released", runs)
	}
	loseAnswer("Idempotency-Key", "k1")
	isOrder(t, send(t, server, "POST", "/orders", `{"skuId":1}`, "Idempotency-Key", "k1"), true)
	if runs := s.runs.Load(); runs != 3 {
		t.Errorf("with a key: %d more orders, want 1", runs-2)
	}

	begun, end := make(chan struct{}), make(chan struct{})
	s.create = func(w http.ResponseWriter, r *http.Request) {
		begun <- struct{}{}
		<-end
		created(w, r)
	}
	done := make(chan answer)
	for _, header := range [][]string{nil, {"Idempotency-Key", "k2"}} {
		go func() { done <- send(t, server, "POST", "/orders", `{"skuId":1}`, header...) }()
		await(t, begun)
	}
	wantProblem(t, send(t, server, "POST", "/orders", `{"skuId":1}`), http.StatusTooManyRequests, "submitted-twice")
	wantProblem(t, send(t, server, "POST", "/orders", `{"skuId":1}`, "Idempotency-Key", "k2"), http.StatusConflict, "in-progress")
	close(end)
	isOrder(t, await(t, done), false)
	isOrder(t, await(t, done), false)
}

// Each click of a double click generates a different key.
func TestKeyedRejectsDuplicateWithDifferentKey(t *testing.T) {
	s := newService(t, httpguard.IdempotentConfig{}, idempotency.Config{})
	o := newOrder()
	lock := newMemoryLock()
	lock.released = make(chan string, 9)
	s.create = submitOnceOn(t, lock, httpguard.SubmitConfig{TTL: time.Minute, Keyed: true}, o).ServeHTTP
	server := serve(t, s.handler, false)
	first := make(chan answer, 1)
	go func() { first <- send(t, server, "POST", "/orders", "{}", "Idempotency-Key", "k1") }()
	await(t, o.begun)
	wantProblem(t, send(t, server, "POST", "/orders", "{}", "Idempotency-Key", "k2"), http.StatusTooManyRequests, "submitted-twice")
	close(o.end)
	await(t, first)
	await(t, lock.released)
	// 429 maps to NoEffect, so the key is free.
	if a := send(t, server, "POST", "/orders", "{}", "Idempotency-Key", "k2"); a.status != http.StatusCreated {
		t.Errorf("%d %s", a.status, a.body)
	}
}

// If SubmitOnce rejects a request inside Idempotent, the idempotency key is
// freed.
func TestSubmitOnceRejectionFreesIdempotencyKey(t *testing.T) {
	s := newService(t, httpguard.IdempotentConfig{}, idempotency.Config{})
	lock := newMemoryLock()
	inner := submitOnceOn(t, lock, httpguard.SubmitConfig{Keyed: true, RequireLock: true}, http.HandlerFunc(created))
	s.create = inner.ServeHTTP
	lock.fails = redlock.ErrNoQuorum
	wantProblem(t, s.post(), http.StatusServiceUnavailable, "guard-unavailable")
	lock.fails = nil
	isOrder(t, s.post(), false)
}
