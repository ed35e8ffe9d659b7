package idempotency_test

import (
	"context"
	"errors"
	"testing"
	"time"

	"github.com/quorumlock/quorumlock/fingerprint"
	"github.com/quorumlock/quorumlock/idempotency"
	"github.com/quorumlock/quorumlock/idempotency/memstore"
	"github.com/quorumlock/quorumlock/internal/harness/bubble"
)

// A pausedStore is the store of a paused process, whose renewals do not arrive.
type pausedStore struct {
	*memstore.Store
	resolve func(apply func() error) error // if not nil, wraps each call of Resolve
}

func (pausedStore) Renew(context.Context, idempotency.RenewRequest) error { return errCut }

func (s pausedStore) Resolve(ctx context.Context, r idempotency.Resolution) error {
	if s.resolve == nil {
		return s.Store.Resolve(ctx, r)
	}
	return s.resolve(func() error { return s.Store.Resolve(ctx, r) })
}

type unclaimableStore struct{ *memstore.Store }

func (unclaimableStore) Claim(context.Context, idempotency.ClaimRequest) (idempotency.Claim, error) {
	return idempotency.Claim{}, errCut
}

var lateResult = idempotency.Result{Response: []byte("o1001")}

// pausedFor returns a Func that outlasts its lease, calls meanwhile, and returns r and err.
func pausedFor(meanwhile func(), r idempotency.Result, err error) idempotency.Func {
	return func(context.Context, *idempotency.Execution) (idempotency.Result, error) {
		time.Sleep(time.Minute)
		meanwhile()
		return r, err
	}
}

// makeUnknown sends r to a Guard without a Reconciler, which leaves its record UNKNOWN.
func makeUnknown(t *testing.T, s idempotency.Store, r idempotency.Request) {
	t.Helper()
	guard(t, s, idempotency.Config{}).Do(t.Context(), r, new(counter).failing(errors.New("500")))
	if got := state(t, s); got != idempotency.StateUnknown {
		t.Errorf("after the retry, the state is %v, want UNKNOWN", got)
	}
}

func TestLateSuccessResolvesUnknownRecord(t *testing.T) {
	seal, err := idempotency.NewSeal(idempotency.SealKey{ID: "a", Key: make([]byte, 16)})
	if err != nil {
		t.Fatal(err)
	}
	for name, c := range map[string]struct {
		config idempotency.Config
		want   string
		err    error
	}{
		"plain":     {want: "o1001"},
		"sealed":    {config: idempotency.Config{Seal: seal}, want: "o1001"},
		"too large": {config: idempotency.Config{MaxResponse: 2}, err: idempotency.ErrNotReplayable},
	} {
		t.Run(name, func(t *testing.T) {
			bubble.Test(t, func(t *testing.T) {
				s := memory()
				g := guard(t, pausedStore{Store: s}, c.config)
				_, info, err := g.Do(t.Context(), asked, pausedFor(func() { makeUnknown(t, s, asked) }, lateResult, nil))
				if err != nil || !info.Stored || info.StoreErr != nil {
					t.Errorf("%+v, %v", info, err)
				}
				r, info, err := g.Do(t.Context(), asked, new(counter).answering("again", 0))
				if !errors.Is(err, c.err) || string(r.Response) != c.want || info.Outcome != idempotency.Replay {
					t.Errorf("retry: %q, %+v, %v", r.Response, info, err)
				}
			})
		})
	}
}

func TestLateSuccessResolvesRecordWithAlternateFingerprint(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		s := memory()
		interrupted(t, s)
		upgraded := idempotency.Request{Key: order, Fingerprint: "v2:x", Alternates: []fingerprint.Print{asked.Fingerprint}}
		g := guard(t, pausedStore{Store: s}, idempotency.Config{Reconciler: idempotency.RunAgain})
		_, info, err := g.Do(t.Context(), upgraded, pausedFor(func() { makeUnknown(t, s, upgraded) }, lateResult, nil))
		if err != nil || !info.Stored || state(t, s) != idempotency.StateSuccess {
			t.Errorf("%+v, %v, %v", info, err, state(t, s))
		}
	})
}

// A degraded execution has no start time, so only the fingerprint identifies its record.
func TestDegradedSuccessResolvesRecordWithItsFingerprint(t *testing.T) {
	for print, want := range map[fingerprint.Print]idempotency.State{asked.Fingerprint: idempotency.StateSuccess, "v1:y": idempotency.StateUnknown} {
		bubble.Test(t, func(t *testing.T) {
			s := memory()
			r := idempotency.Request{Key: order, Fingerprint: print, RunDegraded: true}
			g := guard(t, unclaimableStore{s}, idempotency.Config{})
			_, info, err := g.Do(t.Context(), r, pausedFor(func() { makeUnknown(t, s, asked) }, lateResult, nil))
			if err != nil || !info.Degraded || state(t, s) != want {
				t.Errorf("%s: %+v, %v, and the record is %v, want %v", print, info, err, state(t, s), want)
			}
		})
	}
}

func TestLateFailureResolvesNothing(t *testing.T) {
	for _, failure := range []error{errors.New("500"), idempotency.NoEffect(errors.New("401"))} {
		bubble.Test(t, func(t *testing.T) {
			s := memory()
			g := guard(t, pausedStore{Store: s}, idempotency.Config{})
			_, info, _ := g.Do(t.Context(), asked, pausedFor(func() { makeUnknown(t, s, asked) }, lateResult, failure))
			if info.Stored || state(t, s) != idempotency.StateUnknown {
				t.Errorf("%v: %+v, %v", failure, info, state(t, s))
			}
		})
	}
}

func TestLateSuccessWithoutResolverIsDiscarded(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		s := memory()
		g := guard(t, struct{ idempotency.Store }{pausedStore{Store: s}}, idempotency.Config{})
		_, info, err := g.Do(t.Context(), asked, pausedFor(func() { makeUnknown(t, s, asked) }, lateResult, nil))
		if err != nil || !errors.Is(info.StoreErr, idempotency.ErrLeaseLost) || state(t, s) != idempotency.StateUnknown {
			t.Errorf("%+v, %v, %v", info, err, state(t, s))
		}
	})
}

// The record changes before the late success reads it, or between that and Resolve.
func TestLateSuccessChangesOnlyItsUnknownRecord(t *testing.T) {
	resolve := func(t *testing.T, s idempotency.Store, v idempotency.Verdict) {
		if err := guard(t, s, idempotency.Config{}).Resolve(t.Context(), order, 2, v); err != nil {
			t.Error(err)
		}
	}
	for name, c := range map[string]struct {
		change func(*testing.T, idempotency.Store)
		want   idempotency.State
	}{
		"resolved by an operator": {func(t *testing.T, s idempotency.Store) {
			resolve(t, s, idempotency.Happened(idempotency.Result{Response: []byte("by hand")}))
		}, idempotency.StateSuccess},
		"taken over": {func(t *testing.T, s idempotency.Store) {
			s.Claim(t.Context(), idempotency.ClaimRequest{Key: order, Fingerprint: asked.Fingerprint, Owner: "b", Lease: time.Hour, Retention: time.Hour})
		}, idempotency.StateInProgress},
		"reused for another request": {func(t *testing.T, s idempotency.Store) {
			resolve(t, s, idempotency.DidNotHappen())
			makeUnknown(t, s, idempotency.Request{Key: order, Fingerprint: "v1:y"})
		}, idempotency.StateUnknown},
		"reused for the same request": {func(t *testing.T, s idempotency.Store) {
			resolve(t, s, idempotency.DidNotHappen())
			makeUnknown(t, s, asked)
		}, idempotency.StateUnknown},
	} {
		for _, racing := range []bool{false, true} {
			bubble.Test(t, func(t *testing.T) {
				s := memory()
				paused := pausedStore{Store: s}
				if racing {
					paused.resolve = func(apply func() error) error {
						c.change(t, s)
						return apply()
					}
				}
				g := guard(t, paused, idempotency.Config{})
				_, info, err := g.Do(t.Context(), asked, pausedFor(func() {
					makeUnknown(t, s, asked)
					time.Sleep(time.Minute) // outlasts UnknownRetry
					if !racing {
						c.change(t, s)
					}
				}, lateResult, nil))
				record, result, _ := g.Lookup(t.Context(), order)
				if err != nil || !errors.Is(info.StoreErr, idempotency.ErrLeaseLost) || record.State != c.want || string(result.Response) == "o1001" {
					t.Errorf("%s, racing %v: %+v, %v, and the record is %v with %q", name, racing, info, err, record.State, result.Response)
				}
			})
		}
	}
}

func TestLateSuccessRetriesResolve(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		s := memory()
		calls := 0
		g := guard(t, pausedStore{s, func(apply func() error) error {
			calls++
			if calls == 1 {
				return errCut
			}
			return apply()
		}}, idempotency.Config{})
		_, info, err := g.Do(t.Context(), asked, pausedFor(func() { makeUnknown(t, s, asked) }, lateResult, nil))
		if err != nil || !info.Stored || calls != 2 || state(t, s) != idempotency.StateSuccess {
			t.Errorf("%+v, %v, %v after %d calls", info, err, state(t, s), calls)
		}
	})
}

func TestLateVerdictResolvesNothing(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		s := memory()
		interrupted(t, s)
		g := guard(t, pausedStore{Store: s}, idempotency.Config{Reconciler: func(context.Context, idempotency.Record) (idempotency.Verdict, error) {
			time.Sleep(time.Minute)
			makeUnknown(t, s, asked)
			return idempotency.Happened(lateResult), nil
		}})
		_, info, _ := g.Do(t.Context(), asked, new(counter).answering("again", 0))
		if info.Stored || state(t, s) != idempotency.StateUnknown {
			t.Errorf("%+v, %v", info, state(t, s))
		}
	})
}
