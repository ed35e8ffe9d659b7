package released

import (
	"context"
	"errors"
	"slices"
	"testing"

	"github.com/redis/go-redis/v9"

	"github.com/quorumlock/quorumlock/fence"
	"github.com/quorumlock/quorumlock/idempotency"
	"github.com/quorumlock/quorumlock/test/released/past"
	"github.com/quorumlock/quorumlock/test/released/scene"
)

// checkRecords checks that the current library can use the records that format
// wrote to store for scene.Leave and scene.Requests. The recorded HTTP
// responses have the body "then".
func checkRecords(t *testing.T, format past.Format, store idempotency.Store) {
	t.Helper()
	shop, err := scene.Shop(store, "now")
	if err != nil {
		t.Fatal(err)
	}
	for _, r := range scene.Requests {
		if a := r.Send(shop, r.Other); a.Code != 422 {
			t.Errorf("%s: different body with the same key got %d %s, want 422", r.Name, a.Code, a.Body)
		}
		if a := r.Send(shop, r.Body); a.Code != 201 || a.Body.String() != "then" || a.Header().Get("Content-Type") != "text/plain" {
			t.Errorf("%s: retry got %d %q, want the stored response", r.Name, a.Code, a.Body)
		}
	}
	if format.Version >= 2 {
		for _, r := range scene.Reencoded {
			if a := r.Send(shop, r.Body); a.Code != 201 || a.Body.String() != "then" {
				t.Errorf("%s: re-encoded retry got %d %q, want the stored response", r.Name, a.Code, a.Body)
			}
		}
	}

	var reconciled []string
	guard, err := scene.Guard(store, func(_ context.Context, r idempotency.Record) (idempotency.Verdict, error) {
		reconciled = append(reconciled, r.Key.Value)
		return idempotency.DidNotHappen(), nil
	})
	if err != nil {
		t.Fatal(err)
	}
	do := func(state string) (string, error) {
		r, _, err := guard.Do(t.Context(), idempotency.Request{Key: scene.Key(state), Fingerprint: scene.Print},
			func(context.Context, *idempotency.Execution) (idempotency.Result, error) {
				return idempotency.Result{Response: []byte("run now")}, nil
			})
		return string(r.Response), err
	}
	for _, c := range []struct {
		state, response string
		err             error
		reconciles      bool
	}{
		{state: "done", response: "paid\x00"},
		{state: "tombstone", err: idempotency.ErrNotReplayable},
		{state: "running", err: idempotency.ErrInProgress},
		{state: "unknown", response: "run now", reconciles: true},
		{state: "died", response: "run now", reconciles: true},
		{state: "died twice", response: "run now", reconciles: true},
		{state: "free", response: "run now"},
	} {
		response, err := do(c.state)
		if response != c.response || !errors.Is(err, c.err) {
			t.Errorf("%s: Do = %q, %v, want %q, %v", c.state, response, err, c.response, c.err)
		}
		if slices.Contains(reconciled, c.state) != c.reconciles {
			t.Errorf("%s: reconciler called = %v, want %v", c.state, !c.reconciles, c.reconciles)
		}
	}
}

// fenceCounter returns a node's fence counter, which is its only integer value.
func fenceCounter(t *testing.T, c *redis.Client) fence.Token {
	t.Helper()
	keys, err := c.Keys(t.Context(), "*").Result()
	if err != nil {
		t.Fatal(err)
	}
	for _, key := range keys {
		if n, err := c.Get(t.Context(), key).Int64(); err == nil {
			return fence.Token(n)
		}
	}
	t.Fatalf("no fence counter among keys %q", keys)
	return 0
}
