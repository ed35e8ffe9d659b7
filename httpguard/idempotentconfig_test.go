package httpguard_test

import (
	"errors"
	"io"
	"net/http"
	"strings"
	"testing"
	"time"

	"github.com/quorumlock/quorumlock/httpguard"
	"github.com/quorumlock/quorumlock/idempotency"
	"github.com/quorumlock/quorumlock/idempotency/memstore"
)

func TestIdempotentConfigIsChecked(t *testing.T) {
	guard := newGuard(t, memstore.New(nil), idempotency.Config{})
	for want, cfg := range map[string]httpguard.IdempotentConfig{
		"Principal":                  {},
		"Methods":                    {Principal: userHeader, Methods: []string{"POST", "GET"}},
		"MaxBody":                    {Principal: userHeader, MaxBody: -1},
		"MaxResponse":                {Principal: userHeader, MaxResponse: -1},
		"Statuses":                   {Principal: userHeader, Statuses: 2},
		"RunDegraded":                {Principal: userHeader, RunDegraded: true, StrictPersist: true},
		"Wait":                       {Principal: userHeader, Wait: -1},
		"KeylessWindow is":           {Principal: userHeader, KeylessWindow: 2*time.Second - 1},
		"KeylessWindow and Required": {Principal: userHeader, KeylessWindow: time.Minute, Required: true},
		"DocsURL":                    {Principal: userHeader, DocsURL: "docs"},
	} {
		if _, err := httpguard.Idempotent(guard, cfg); err == nil || !strings.Contains(err.Error(), "IdempotentConfig."+want) {
			t.Errorf("want an error about %s, got %v", want, err)
		}
	}
	if _, err := httpguard.Idempotent(nil, httpguard.IdempotentConfig{Principal: userHeader}); err == nil {
		t.Error("without a guard: no error")
	}
}

func TestCurrentReplacesReplayedResponse(t *testing.T) {
	var fails error
	s := newService(t, httpguard.IdempotentConfig{Current: func(r *http.Request, stored httpguard.Response) (httpguard.Response, error) {
		stored.Body = []byte(`{"orderId":"o1","status":"PAID"}`)
		return stored, fails
	}}, idempotency.Config{})
	isOrder(t, s.post(), false)
	if a := s.post(); a.status != 201 || a.body != `{"orderId":"o1","status":"PAID"}` || a.header.Get("Location") != "/orders/o1" {
		t.Errorf("%d %s", a.status, a.body)
	}
	fails = errors.New("no database")
	wantProblem(t, s.post(), http.StatusServiceUnavailable, "store-unavailable")
}

func TestRedactAppliesOnlyToReplays(t *testing.T) {
	s := newService(t, httpguard.IdempotentConfig{Redact: func(r *httpguard.Response) {
		copy(r.Body, "****")
		r.Header.Del("Location")
	}}, idempotency.Config{})
	s.create = func(w http.ResponseWriter, r *http.Request) {
		w.Header().Set("Location", "/cards/4000")
		io.WriteString(w, "4000 1234")
	}
	if a := s.post(); a.body != "4000 1234" || a.header.Get("Location") == "" {
		t.Errorf("first: %v %q", a.header, a.body)
	}
	if a := s.post(); a.body != "**** 1234" || a.header.Get("Location") != "" {
		t.Errorf("again: %v %q", a.header, a.body)
	}
}

// In-place changes by Redact must not affect the first response.
func TestRedactInPlaceKeepsFirstResponse(t *testing.T) {
	s := newService(t, httpguard.IdempotentConfig{Redact: func(r *httpguard.Response) { r.Header["Location"][0] = "/cards/****" }}, idempotency.Config{})
	s.create = func(w http.ResponseWriter, r *http.Request) { w.Header().Set("Location", "/cards/4000") }
	server := serve(t, s.handler, false)
	for _, want := range []string{"/cards/4000", "/cards/****"} {
		if got := send(t, server, "POST", "/orders", "{}", "Idempotency-Key", "k1").header.Get("Location"); got != want {
			t.Errorf("%q, want %q", got, want)
		}
	}
}

// The handler does not run if Operation returns an empty name.
func TestOperationMustHaveAName(t *testing.T) {
	s := newService(t, httpguard.IdempotentConfig{Operation: func(*http.Request) string { return "" }}, idempotency.Config{})
	wantProblem(t, s.post(), http.StatusInternalServerError, "misconfigured")
	if s.runs.Load() != 0 {
		t.Error("the handler ran")
	}
}
