package idempotency_test

import (
	"context"
	"errors"
	"iter"
	"testing"
	"testing/synctest"
	"time"

	"github.com/quorumlock/quorumlock/idempotency"
	"github.com/quorumlock/quorumlock/idempotency/memstore"
	"github.com/quorumlock/quorumlock/internal/harness/bubble"
)

// blockingStore is a store whose calls block until it is unblocked.
type blockingStore struct {
	*memstore.Store
	unblock       chan struct{} // closed to unblock all calls
	ignoreContext bool          // keep blocking after the context is done
}

func (s blockingStore) wait(ctx context.Context) error {
	done := ctx.Done()
	if s.ignoreContext {
		done = nil
	}
	select {
	case <-s.unblock:
		return nil
	case <-done:
		return ctx.Err()
	}
}

func (s blockingStore) Claim(ctx context.Context, r idempotency.ClaimRequest) (idempotency.Claim, error) {
	return after(ctx, s, func() (idempotency.Claim, error) { return s.Store.Claim(ctx, r) })
}

func (s blockingStore) Renew(ctx context.Context, r idempotency.RenewRequest) error {
	return errors.Join(s.wait(ctx), s.Store.Renew(ctx, r))
}

func (s blockingStore) Complete(ctx context.Context, r idempotency.CompleteRequest) (idempotency.Completion, error) {
	return after(ctx, s, func() (idempotency.Completion, error) { return s.Store.Complete(ctx, r) })
}

func (s blockingStore) Abandon(ctx context.Context, r idempotency.AbandonRequest) error {
	_, err := after(ctx, s, func() (struct{}, error) { return struct{}{}, s.Store.Abandon(ctx, r) })
	return err
}

func (s blockingStore) Get(ctx context.Context, k idempotency.Key) (idempotency.Record, error) {
	return after(ctx, s, func() (idempotency.Record, error) { return s.Store.Get(ctx, k) })
}

func (s blockingStore) Resolve(ctx context.Context, r idempotency.Resolution) error {
	_, err := after(ctx, s, func() (struct{}, error) { return struct{}{}, s.Store.Resolve(ctx, r) })
	return err
}

func (s blockingStore) List(ctx context.Context, f idempotency.Filter) iter.Seq2[idempotency.Record, error] {
	return func(yield func(idempotency.Record, error) bool) {
		if err := s.wait(ctx); err != nil {
			yield(idempotency.Record{}, err)
		}
	}
}

// after waits until s is unblocked and then returns the result of call.
func after[T any](ctx context.Context, s blockingStore, call func() (T, error)) (none T, _ error) {
	if err := s.wait(ctx); err != nil {
		return none, err
	}
	return call()
}

const soon = 200 * time.Millisecond // the bound documented on Guard.Do

func TestCallsHonorContextWhenStoreHangs(t *testing.T) {
	var c counter
	calls := map[string]func(context.Context, *idempotency.Guard) error{
		"Do": func(ctx context.Context, g *idempotency.Guard) error {
			_, _, err := g.Do(ctx, asked, c.answering("", 0))
			return err
		},
		"Do, degraded": func(ctx context.Context, g *idempotency.Guard) error {
			r := asked
			r.RunDegraded = true
			_, _, err := g.Do(ctx, r, c.answering("", 0))
			return err
		},
		"Lookup": func(ctx context.Context, g *idempotency.Guard) error {
			_, _, err := g.Lookup(ctx, order)
			return err
		},
		"Resolve": func(ctx context.Context, g *idempotency.Guard) error {
			return g.Resolve(ctx, order, 1, idempotency.DidNotHappen())
		},
		"Sweep": func(ctx context.Context, g *idempotency.Guard) error {
			_, err := g.Sweep(ctx, 1)
			return err
		},
	}
	for name, call := range calls {
		for _, ignoreContext := range []bool{false, true} {
			for _, patience := range []time.Duration{0, time.Millisecond, 300 * time.Millisecond, 1900 * time.Millisecond} {
				bubble.Test(t, func(t *testing.T) {
					s := blockingStore{memory(), make(chan struct{}), ignoreContext}
					g := guard(t, s, idempotency.Config{Reconciler: (&table{}).truthful})
					ctx, cancel := context.WithTimeout(t.Context(), patience)
					defer cancel()
					begun := time.Now()
					if err := call(ctx, g); !errors.Is(err, context.DeadlineExceeded) {
						t.Errorf("%s: %v", name, err)
					}
					if took := time.Since(begun); took > patience+soon {
						t.Errorf("%s, store ignores context %v: returned after %v with a timeout of %v", name, ignoreContext, took, patience)
					}
					close(s.unblock)
					if err := g.Wait(context.WithoutCancel(ctx)); err != nil || c.runs() != 0 {
						t.Errorf("%s: %v, %d runs", name, err, c.runs())
					}
				})
			}
		}
	}
}

// The store applies a claim, but the caller times out before the reply.
// Background cleanup must free the key long before the lease expires.
func TestCanceledClaimIsAbandonedInBackground(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		s := memory()
		silentUntil := time.Now().Add(time.Second)
		g := guard(t, &faultyStore{Store: s, fails: func(int, string) fault {
			if time.Now().Before(silentUntil) {
				return hangingAfter
			}
			return fine
		}, takes: func(step string) time.Duration {
			if step == "abandon" {
				return 60 * time.Millisecond // longer than the grace period
			}
			return 0
		}}, idempotency.Config{})
		ctx, cancel := context.WithTimeout(t.Context(), 300*time.Millisecond)
		defer cancel()
		var c counter
		if _, _, err := g.Do(ctx, asked, c.answering("", 0)); !errors.Is(err, context.DeadlineExceeded) {
			t.Errorf("%v", err)
		}
		if state(t, s) != idempotency.StateInProgress {
			t.Errorf("state after Do = %v, want IN_PROGRESS", state(t, s))
		}
		short, cancel := context.WithTimeout(t.Context(), time.Millisecond)
		defer cancel()
		if err := g.Wait(short); !errors.Is(err, context.DeadlineExceeded) {
			t.Errorf("Wait during cleanup = %v, want DeadlineExceeded", err)
		}
		if err := g.Wait(t.Context()); err != nil || state(t, s) != 0 {
			t.Errorf("Wait = %v, state = %v, want nil and no record", err, state(t, s))
		}
		if took := time.Since(silentUntil); took > 2*time.Second {
			t.Errorf("cleanup took %v, want at most 2s", took)
		}
	})
}

// A store that hangs and ignores contexts must not delay the cancellation of an
// execution whose lease may expire, or prevent Do from returning.
func TestHungStoreDoesNotBlockExecution(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		s := blockingStore{memory(), make(chan struct{}), true}
		g := guard(t, blockingAfterClaim{s}, idempotency.Config{})
		begun := time.Now()
		_, info, err := g.Do(t.Context(), asked, func(ctx context.Context, _ *idempotency.Execution) (idempotency.Result, error) {
			<-ctx.Done()
			if took := time.Since(begun); took > 15*time.Second || !errors.Is(context.Cause(ctx), idempotency.ErrLeaseLost) {
				t.Errorf("canceled after %v with %v, want ErrLeaseLost within 15s", took, context.Cause(ctx))
			}
			return idempotency.Result{}, nil
		})
		if took := time.Since(begun); err != nil || info.Stored || took > 17*time.Second {
			t.Errorf("after %v: %+v, %v", took, info, err)
		}
		close(s.unblock)
		synctest.Wait()
	})
}

// blockingAfterClaim is a store that blocks on every call except Claim.
type blockingAfterClaim struct{ blockingStore }

func (s blockingAfterClaim) Claim(ctx context.Context, r idempotency.ClaimRequest) (idempotency.Claim, error) {
	return s.Store.Claim(ctx, r)
}

// A panic in the store is re-raised in the caller's goroutine, where it can be
// recovered.
func TestStorePanicPropagatesToCaller(t *testing.T) {
	g := guard(t, panicking{memory()}, idempotency.Config{})
	var c counter
	if _, panicked, _ := attempt(t, g, c.answering("", 0)); panicked != "nil map" {
		t.Errorf("recovered %v, want the store's panic", panicked)
	}
}

type panicking struct{ *memstore.Store }

func (panicking) Claim(context.Context, idempotency.ClaimRequest) (idempotency.Claim, error) {
	panic("nil map")
}

// Wait blocks during an execution even if no store call is in flight.
func TestWaitBlocksDuringExecution(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		g := guard(t, memory(), idempotency.Config{})
		var run counter
		go g.Do(t.Context(), asked, run.answering("o1001", 4*time.Second))
		time.Sleep(time.Second)
		began := time.Now()
		if err := g.Wait(t.Context()); err != nil || time.Since(began) != 3*time.Second {
			t.Errorf("after %v: %v", time.Since(began), err)
		}
	})
}
