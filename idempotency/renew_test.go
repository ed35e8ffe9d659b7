package idempotency_test

import (
	"context"
	"errors"
	"sync"
	"testing"
	"time"

	"github.com/quorumlock/quorumlock/clock"
	"github.com/quorumlock/quorumlock/idempotency"
	"github.com/quorumlock/quorumlock/internal/harness/bubble"
)

// waitForCancel returns a Func that waits for cancellation and records the elapsed
// time in at and the cause in why.
func waitForCancel(at *time.Duration, why *error) idempotency.Func {
	return func(ctx context.Context, _ *idempotency.Execution) (idempotency.Result, error) {
		begun := time.Now()
		<-ctx.Done()
		*at, *why = time.Since(begun), context.Cause(ctx)
		return idempotency.Result{Response: []byte("late")}, nil
	}
}

// The first process's clock runs 60 times too slowly, which simulates a pause.
func TestStaleExecutionIsCanceledAndCannotOverwrite(t *testing.T) {
	for name, ends := range map[string]func() (idempotency.Result, error){
		"success": func() (idempotency.Result, error) { return idempotency.Result{Response: []byte("late")}, nil },
		"error":   func() (idempotency.Result, error) { return idempotency.Result{}, errors.New("500") },
		"no effect": func() (idempotency.Result, error) {
			return idempotency.Result{}, idempotency.NoEffect(errors.New("401"))
		},
	} {
		t.Run(name, func(t *testing.T) {
			bubble.Test(t, func(t *testing.T) {
				s := memory()
				var lost []idempotency.LostEvent
				stopped := guard(t, s, idempotency.Config{Clock: clock.NewSkewed(1.0 / 60), Trace: &idempotency.Trace{
					Lost: func(e idempotency.LostEvent) { lost = append(lost, e) },
				}})
				done := make(chan idempotency.Info)
				var at time.Duration
				var why error
				go func() {
					_, info, _ := stopped.Do(t.Context(), asked, func(ctx context.Context, ex *idempotency.Execution) (idempotency.Result, error) {
						waitForCancel(&at, &why)(ctx, ex)
						return ends()
					})
					done <- info
				}()
				time.Sleep(16 * time.Second)

				var questions []idempotency.Record
				g := guard(t, s, idempotency.Config{Reconciler: stubReconciler(idempotency.DidNotHappen(), nil, &questions)})
				var c counter
				if _, info, err := g.Do(t.Context(), asked, c.answering("second owner", 20*time.Second)); err != nil || !info.Stored || info.Attempt != 2 {
					t.Fatalf("%+v, %v", info, err)
				}
				info := <-done
				if !errors.Is(why, idempotency.ErrLeaseLost) || at != 5*time.Minute {
					t.Errorf("canceled after %v: %v", at, why)
				}
				if info.Stored || !errors.Is(info.StoreErr, idempotency.ErrLeaseLost) || len(lost) != 1 || lost[0].Attempt != 1 {
					t.Errorf("%+v, %+v", info, lost)
				}
				r, _, err := g.Do(t.Context(), asked, c.answering("", 0))
				if err != nil || string(r.Response) != "second owner" || c.runs() != 1 {
					t.Errorf("replayed: %q, %v, %d runs", r.Response, err, c.runs())
				}
			})
		})
	}
}

// While the store is unreachable, an execution continues for as long as its
// lease is certain to be valid. One failed renewal does not cancel it.
func TestExecutionIsCanceledBeforeLeaseExpiry(t *testing.T) {
	for name, c := range map[string]struct {
		from, to time.Duration // period in which renewals fail
		f        fault
		ends     time.Duration // expected cancellation time; zero means ExecTimeout
	}{
		"permanent outage":   {0, time.Hour, requestLost, 13500 * time.Millisecond},
		"permanent hang":     {0, time.Hour, hanging, 13500 * time.Millisecond},
		"after two renewals": {11 * time.Second, time.Hour, requestLost, 23500 * time.Millisecond},
		"temporary outage":   {4 * time.Second, 12 * time.Second, requestLost, 0},
		"replies lost":       {0, time.Hour, replyLost, 13500 * time.Millisecond},
	} {
		t.Run(name, func(t *testing.T) {
			bubble.Test(t, func(t *testing.T) {
				begun := time.Now()
				s := &faultyStore{Store: memory(), fails: func(_ int, step string) fault {
					if since := time.Since(begun); step == "renew" && since >= c.from && since < c.to {
						return c.f
					}
					return fine
				}}
				g := guard(t, s, idempotency.Config{Lease: 15 * time.Second, ExecTimeout: time.Minute})
				var at time.Duration
				var why error
				_, info, err := g.Do(t.Context(), asked, waitForCancel(&at, &why))
				want, because := c.ends, idempotency.ErrLeaseLost
				if want == 0 {
					want, because = time.Minute, context.DeadlineExceeded
				}
				if at != want || !errors.Is(why, because) {
					t.Errorf("canceled after %v: %v, want %v: %v", at, why, want, because)
				}
				// There was no takeover, so the late completion succeeds.
				if err != nil || !info.Stored {
					t.Errorf("%+v, %v", info, err)
				}
			})
		})
	}
}

// A lease is measured from when the request was sent, not when the reply
// arrived.
func TestLeaseIsMeasuredFromSendTime(t *testing.T) {
	for slow, ends := range map[string]time.Duration{
		"claim": 13500*time.Millisecond - 4*time.Second, // sent 4s before the execution started
		"renew": 13500*time.Millisecond + 5*time.Second, // sent at 5 s
	} {
		t.Run(slow, func(t *testing.T) {
			bubble.Test(t, func(t *testing.T) {
				renewals := 0
				s := &faultyStore{Store: memory(),
					takes: func(step string) time.Duration {
						if step == slow {
							return 2 * time.Second
						}
						return 0
					},
					fails: func(_ int, step string) fault {
						if step == "renew" {
							renewals++
						}
						if renewals > 1 || renewals == 1 && slow == "claim" {
							return requestLost
						}
						return fine
					}}
				g := guard(t, s, idempotency.Config{StoreTimeout: 10 * time.Second, ExecTimeout: time.Hour})
				var at time.Duration
				var why error
				g.Do(t.Context(), asked, waitForCancel(&at, &why))
				if at != ends || !errors.Is(why, idempotency.ErrLeaseLost) {
					t.Errorf("canceled after %v: %v, want %v", at, why, ends)
				}
			})
		})
	}
}

// If the machine is suspended past the lease expiry, the execution is canceled
// after it resumes.
func TestSuspendCancelsExecution(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		c := clock.NewSkewed(1)
		g := guard(t, memory(), idempotency.Config{Clock: c})
		var at time.Duration
		var why error
		time.AfterFunc(time.Second, func() { c.Suspend(time.Hour) })
		g.Do(t.Context(), asked, waitForCancel(&at, &why))
		if !errors.Is(why, idempotency.ErrLeaseLost) || at > 5*time.Second {
			t.Errorf("canceled after %v: %v", at, why)
		}
	})
}

// Ownership depends only on the store's clock, even if client clocks are off by
// an hour and drift by 5%.
func TestOwnershipIgnoresClientClocks(t *testing.T) {
	for _, wrong := range []time.Duration{-time.Hour, time.Hour} {
		bubble.Test(t, func(t *testing.T) {
			s := memory()
			a, b := clock.NewSkewed(1.05), clock.NewSkewed(0.95)
			a.Step(wrong)
			b.Step(-wrong)
			dead := &faultyStore{Store: s}
			first := guard(t, dead, idempotency.Config{Clock: a})
			second := guard(t, s, idempotency.Config{Clock: b})
			var c counter
			attempt(t, first, func(context.Context, *idempotency.Execution) (idempotency.Result, error) {
				c.n.Add(1)
				dead.die()
				panic("killed")
			})
			for range 14 {
				time.Sleep(time.Second)
				if _, _, err := second.Do(t.Context(), asked, c.answering("", 0)); !errors.Is(err, idempotency.ErrInProgress) {
					t.Fatalf("%v, off by %v: %v", time.Now(), wrong, err)
				}
			}
			time.Sleep(time.Second)
			if _, info, err := second.Do(t.Context(), asked, c.answering("", 0)); !errors.Is(err, idempotency.ErrUnknown) || info.Outcome != idempotency.Takeover {
				t.Errorf("off by %v: %+v, %v", wrong, info, err)
			}
			if c.runs() != 1 {
				t.Errorf("off by %v: %d runs", wrong, c.runs())
			}
		})
	}
}

func TestExecTimeoutCancelsExecution(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		s := memory()
		g := guard(t, s, idempotency.Config{Lease: 3 * time.Second, ExecTimeout: 10 * time.Second})
		began := time.Now()
		_, info, err := g.Do(t.Context(), asked, func(ctx context.Context, _ *idempotency.Execution) (idempotency.Result, error) {
			<-ctx.Done()
			return idempotency.Result{}, context.Cause(ctx)
		})
		if !errors.Is(err, context.DeadlineExceeded) || time.Since(began) != 10*time.Second {
			t.Errorf("%v after %v", err, time.Since(began))
		}
		if !info.Stored || state(t, s) != idempotency.StateUnknown {
			t.Errorf("%+v, %v", info, state(t, s))
		}
	})
}

// An execution that ignores cancellation holds its key for at most one more
// lease.
func TestRenewalStopsAfterExecTimeout(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		s := memory()
		g := guard(t, s, idempotency.Config{Lease: 3 * time.Second, ExecTimeout: 10 * time.Second})
		var c counter
		var hung sync.WaitGroup
		hung.Go(func() {
			_, info, err := g.Do(t.Context(), asked, c.answering("late", time.Minute))
			if err != nil || info.Stored || !errors.Is(info.StoreErr, idempotency.ErrLeaseLost) {
				t.Errorf("hung execution: %+v, %v", info, err)
			}
		})
		time.Sleep(14 * time.Second)
		happened := guard(t, s, idempotency.Config{Reconciler: func(context.Context, idempotency.Record) (idempotency.Verdict, error) {
			return idempotency.Happened(idempotency.Result{Response: []byte("from the table")}), nil
		}})
		if r, info, err := happened.Do(t.Context(), asked, c.answering("", 0)); err != nil || info.Outcome != idempotency.Takeover || string(r.Response) != "from the table" {
			t.Errorf("%q, %+v, %v", r.Response, info, err)
		}
		hung.Wait()
		if r, info, err := g.Do(t.Context(), asked, c.answering("", 0)); err != nil || !info.Replayed || string(r.Response) != "from the table" {
			t.Errorf("%q, %+v, %v", r.Response, info, err)
		}
	})
}

func TestLongExecutionKeepsLease(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		s := memory()
		g := guard(t, s, idempotency.Config{Lease: time.Second})
		var c counter
		var running sync.WaitGroup
		running.Go(func() {
			if _, info, err := g.Do(t.Context(), asked, c.answering("o1001", 25*time.Second)); err != nil || !info.Stored {
				t.Errorf("%+v, %v", info, err)
			}
		})
		time.Sleep(50 * time.Millisecond)
		for range 240 {
			if _, _, err := g.Do(t.Context(), asked, c.answering("o1002", 0)); !errors.Is(err, idempotency.ErrInProgress) {
				t.Fatalf("Do during the execution = %v, want ErrInProgress", err)
			}
			time.Sleep(100 * time.Millisecond)
		}
		running.Wait()
		if _, info, err := g.Do(t.Context(), asked, c.answering("o1002", 0)); err != nil || !info.Replayed {
			t.Errorf("%+v, %v", info, err)
		}
	})
}
