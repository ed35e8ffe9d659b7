package httpguard_test

import (
	"fmt"
	"net/http"
	"strings"
	"testing"

	"github.com/quorumlock/quorumlock/httpguard"
	"github.com/quorumlock/quorumlock/idempotency"
	"github.com/quorumlock/quorumlock/idempotency/memstore"
)

func TestQuotedAndBareAreTheSameKey(t *testing.T) {
	s := newService(t, httpguard.IdempotentConfig{}, idempotency.Config{})
	isOrder(t, record(s.handler, keyed(`k1`, "{}")), false)
	isOrder(t, record(s.handler, keyed(`"k1"`, "{}")), true)
	isOrder(t, record(s.handler, keyed(` "k1"	`, "{}")), true)
}

func TestKeyHeaderIsConfigurable(t *testing.T) {
	guard := newGuard(t, memstore.New(nil), idempotency.Config{})
	idempotent, err := httpguard.Idempotent(guard, httpguard.IdempotentConfig{Principal: userHeader, Required: true, KeyHeader: "x-request-id"})
	if err != nil {
		t.Fatal(err)
	}
	lock := newMemoryLock()
	once, err := httpguard.SubmitOnce(lock, httpguard.SubmitConfig{
		Principal: userHeader, KeyHeader: "X-Request-Id",
		Decided: func(r *http.Request, _ httpguard.Decision, _ error) {
			if r.Header.Get("X-Request-Id") != "" {
				t.Error("SubmitOnce guarded a request with a key")
			}
		},
	})
	if err != nil {
		t.Fatal(err)
	}
	orders := 0
	server := serve(t, once(idempotent(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		orders++
		fmt.Fprint(w, orders)
	}))), false)
	for range 2 {
		if a := send(t, server, "POST", "/orders", "{}", "X-Request-Id", "k1"); a.status != http.StatusOK || a.body != "1" {
			t.Errorf("%d %s", a.status, a.body)
		}
	}
	for _, other := range []struct{ header, key, problem string }{
		{"Idempotency-Key", "k1", "key-missing"}, {"X-Request-Id", `"k1`, "key-invalid"},
	} {
		a := send(t, server, "POST", "/orders", "{}", other.header, other.key)
		wantProblem(t, a, http.StatusBadRequest, other.problem)
		if !strings.Contains(a.body, "X-Request-Id") || strings.Contains(a.body, "Idempotency-Key") {
			t.Errorf("%s names the wrong header: %s", other.problem, a.body)
		}
	}

	for _, name := range []string{"Idempotency Key", "Key:", "Schlüssel", " "} {
		if _, err := httpguard.Idempotent(guard, httpguard.IdempotentConfig{Principal: userHeader, KeyHeader: name}); err == nil || !strings.Contains(err.Error(), "IdempotentConfig.KeyHeader") {
			t.Errorf("Idempotent with KeyHeader %q: got %v, want a KeyHeader error", name, err)
		}
		if _, err := httpguard.SubmitOnce(lock, httpguard.SubmitConfig{Principal: userHeader, KeyHeader: name}); err == nil || !strings.Contains(err.Error(), "SubmitConfig.KeyHeader") {
			t.Errorf("SubmitOnce with KeyHeader %q: got %v, want a KeyHeader error", name, err)
		}
	}
}
